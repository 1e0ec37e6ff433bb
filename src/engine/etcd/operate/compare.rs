//! Checks that all members have the same data. Revisions are compared in every `Survey`, but hashes
//! only once per plan.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;

use super::survey::{Problem, Survey, SurveyedMember};
use super::{EtcdError, POLL_INTERVAL};
use crate::engine::etcd::messages::{HashKvRequest, HashKvResponse};
use crate::safety::revisions::outliers;

/// The timeout is long because `HashKV` scans the whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(PartialEq, Eq)]
struct Hash {
    /// The revisions that the hash covers, as (latest revision, compacted revision). Hashes of
    /// different ranges cannot be compared.
    range: (i64, i64),
    value: u32,
}

async fn hash(member: &SurveyedMember, revision: i64) -> Option<(u64, Hash)> {
    let api = member.api.as_ref()?;
    for revision in [revision, 0] {
        match api.call::<HashKvResponse>("Maintenance/HashKV", &HashKvRequest { revision }, HASH_TIMEOUT).await {
            Ok(reply) => {
                let revision = if revision == 0 { reply.header?.revision } else { revision };
                return Some((member.id, Hash { range: (revision, reply.compact_revision), value: reply.hash }));
            }
            // Older etcd releases reject a compacted revision even if it is the current one. Retry
            // with revision 0, which means the latest.
            Err(error) if error.message.contains("compacted") => {}
            Err(_) => break,
        }
    }
    None
}

impl Survey {
    async fn hashes(&self) -> BTreeMap<u64, Hash> {
        let revisions = self.voters().filter_map(|it| Some((it.problem.is_some(), it.status.header?.revision)));
        let (_, revision) = revisions.min().unwrap_or_default();
        join_all(self.voters().map(|voter| hash(voter, revision)).collect::<Vec<_>>())
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Compares hashes of the voters' data at a common revision. Learners are skipped because they
    /// refuse `HashKV`.
    pub(super) async fn compare_hashes(&mut self) {
        let mut hashes = self.hashes().await;
        // Retry once if the hashes differ, because a compaction may not have reached all members
        // yet.
        if hashes.values().any(|hash| Some(hash) != hashes.values().next()) {
            tokio::time::sleep(POLL_INTERVAL).await;
            hashes = self.hashes().await;
        }
        let needed = self.majority().needed;
        let is_corrupt = self.has_alarm("CORRUPT");
        let hashed = || self.members.iter().filter_map(|member| Some((member, hashes.get(&member.id)?)));
        for (one, own) in hashed() {
            if hashes.values().filter(|hash| *hash == own).count() >= needed {
                self.verified.insert(one.id);
            }
            for (other, theirs) in hashed() {
                // Different etcd versions may hash the same data differently. Compare across
                // versions only if etcd has raised a CORRUPT alarm.
                let is_comparable =
                    own.range == theirs.range && (is_corrupt || one.status.version == other.status.version);
                self.differences.extend((is_comparable && own.value != theirs.value).then_some((one.id, other.id)));
            }
        }
    }

    /// Marks the members whose data cannot be trusted. Fails if the data differs and no majority
    /// agrees.
    pub(super) fn check_data(mut self) -> Result<Self, EtcdError> {
        let sampled = || self.members.iter().filter_map(|member| Some((member.id, member.revision?)));
        for (one, own) in sampled() {
            self.differences
                .extend(sampled().filter(|(_, theirs)| own.contradicts(*theirs)).map(|(other, _)| (one, other)));
        }
        let roles = self.roles();
        self.differences.retain(|(one, other)| roles.contains_key(one) && roles.contains_key(other));
        let is_corrupt = self.has_alarm("CORRUPT");
        let found = outliers(&self.differences, &self.voters().map(|it| it.id).collect::<Vec<_>>());
        let Some(found) = found.filter(|_| !is_corrupt || !self.verified.is_empty()) else {
            let differing: BTreeSet<_> =
                self.differences.iter().flat_map(|(id, _)| self.member(*id)).map(|it| &*it.name).collect();
            let finding = if is_corrupt {
                "etcd has raised CORRUPT".to_owned()
            } else {
                format!("the data of {} differs", Vec::from_iter(differing).join(" "))
            };
            return Err(EtcdError::Refused(format!(
                "{finding}, and no majority is known to agree: start any member that is down, or save each member's data \
                 with `etcdctl snapshot save` and compare it"
            )));
        };
        for member in self.members.iter_mut().filter(|member| member.api.is_some()) {
            if found.contains(&member.id) {
                member.problem = Some(Problem::Diverged);
            } else if is_corrupt && !self.verified.contains(&member.id) {
                member.problem = Some(Problem::Unverified);
            }
        }
        Ok(self)
    }
}

impl SurveyedMember {
    pub(super) const fn has_suspect_data(&self) -> bool {
        matches!(self.problem, Some(Problem::Diverged | Problem::Unverified))
    }
}
