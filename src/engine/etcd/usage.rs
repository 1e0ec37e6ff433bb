//! Counts the bytes, keys and revisions in a snapshot by key prefix.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;

use xxhash_rust::xxh3::xxh3_128;

use super::bolt;
use super::operate::snapshot;
use crate::engine::backup::{BackupFormat, BackupUsage, PrefixUsage, Usage};
use crate::util::text::sanitize;

pub(super) const FORMAT: BackupFormat = BackupFormat { matches: bolt::has_magic, inspect };

/// Further prefixes are counted together.
const PREFIXES_MAX: usize = 100_000;
const PREFIX_BYTES_MAX: usize = 256;

/// Returns the first `depth` segments of a key. The default is at most two, without the last.
fn prefix(key: &[u8], depth: Option<u8>) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
    let mut parents = (1..key.len()).filter(|at| key[*at] == b'/').map(|at| &key[..=at]);
    if let Some(depth) = depth {
        return parents.nth(usize::from(depth).saturating_sub(1)).unwrap_or(key);
    }
    let parent = parents.by_ref().take(2).last().unwrap_or_default();
    // Kubernetes stores custom resources under the domain name of their API group.
    let is_group = parent.starts_with(b"/registry/") && parent.contains(&b'.');
    parents.next().filter(|_| is_group).unwrap_or(parent)
}

fn inspect(file: &File, depth: Option<u8>) -> io::Result<BackupUsage> {
    std::thread::scope(|scope| {
        let verifying = std::thread::Builder::new().spawn_scoped(scope, || snapshot::verify(file))?;
        let usage = count(file, depth);
        // A wrong checksum explains any other error.
        let checksum_verified = verifying.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(BackupUsage { checksum_verified, ..usage? })
    })
}

fn count(file: &File, depth: Option<u8>) -> io::Result<BackupUsage> {
    let mut by_prefix = BTreeMap::<_, Usage>::new();
    let mut live = HashMap::new();
    let revision = snapshot::for_each_revision(file, |key, bytes, is_deletion| {
        let name = Some(prefix(key, depth).to_vec());
        let has_room = by_prefix.len() < PREFIXES_MAX || by_prefix.contains_key(&name);
        let usage = by_prefix.entry(name.filter(|_| has_room)).or_default();
        usage.bytes += bytes;
        usage.revisions += 1;
        let hash = xxh3_128(key);
        if let Some(replaced) = live.remove(&hash) {
            usage.keys = usage.keys.saturating_sub(1);
            usage.live_bytes = usage.live_bytes.saturating_sub(replaced);
        }
        if !is_deletion {
            live.insert(hash, bytes);
            usage.keys += 1;
            usage.live_bytes += bytes;
        }
    })?;
    let mut prefixes: Vec<_> = by_prefix
        .into_iter()
        .map(|(name, usage)| PrefixUsage { prefix: name.as_deref().map(sanitize), usage })
        .collect();
    prefixes.sort_by_key(|it| Reverse(it.usage.bytes));
    let size_bytes = file.metadata()?.len();
    let total = Usage::total(&prefixes);
    Ok(BackupUsage { engine: super::ENGINE.scheme, size_bytes, checksum_verified: false, revision, total, prefixes })
}

#[cfg(test)]
mod tests {
    #[test]
    fn keys_are_grouped_by_resource_unless_a_depth_is_given() {
        for (key, depth, expected) in [
            ("/registry/pods/default/web", None, "/registry/pods/"),
            ("/registry/cert-manager.io/orders/default/a", None, "/registry/cert-manager.io/orders/"),
            ("jobs/17", None, "jobs/"),
            ("flat", None, ""),
            ("flat", Some(1), "flat"),
            ("/registry/pods/default/web", Some(3), "/registry/pods/default/"),
        ] {
            assert_eq!(super::prefix(key.as_bytes(), depth), expected.as_bytes(), "{key}");
        }
    }
}
