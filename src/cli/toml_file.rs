//! Edits a user's TOML file in place: comments, order, line endings, mode and links are kept.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use toml_edit::{DocumentMut, Item, TableLike};

use crate::util::{durable, input, output};

/// Locks the file at `path` for editing, until the returned handle is dropped. An edit replaces the
/// file, which would defeat a lock on the file itself, so its directory is locked instead.
pub(super) fn lock(path: &Path) -> io::Result<File> {
    let target = durable::link_target(path);
    durable::create_dir_all(durable::parent(&target))?;
    let directory = File::open(durable::parent(&target))?;
    // Ignore the error, because some file systems do not support locks.
    let _ = directory.lock();
    Ok(directory)
}

/// Edits the TOML file at `path`. `old` and `new` are the serialized settings before and after a
/// change, and only their differences are written.
pub(super) fn update(path: &Path, old: &str, new: &str) -> anyhow::Result<()> {
    anyhow::ensure!(!output::is_stream(path), io::Error::other("it is not a regular file"));
    let text = if path.exists() { input::read_text(path, input::SETTINGS)? } else { String::new() };
    let (mut document, old, new): (DocumentMut, DocumentMut, DocumentMut) = (text.parse()?, old.parse()?, new.parse()?);
    let is_blank = document.is_empty();
    let orphaned = apply(document.as_table_mut(), old.as_table(), new.as_table());
    let mut edited = if is_blank && !text.trim().is_empty() {
        format!("{}\n{new}", text.trim_end())
    } else {
        format!("{orphaned}{document}")
    };
    if text.contains("\r\n") {
        edited = edited.replace("\r\n", "\n").replace('\n', "\r\n");
    }
    let mode = path.metadata().map_or(durable::PRIVATE, |meta| meta.mode() & 0o777);
    durable::replace(&durable::link_target(path), durable::PRIVATE, edited.as_bytes())?;
    Ok(std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(mode))?)
}

/// Edits `table` according to the differences between `old` and `new`. Returns the comments that
/// preceded removed keys. The caller keeps them, because they may include the file's header
/// comment.
fn apply(table: &mut dyn TableLike, old: &dyn TableLike, new: &dyn TableLike) -> String {
    let mut orphaned = String::new();
    for (key, _) in old.iter().filter(|(key, _)| !new.contains_key(key)) {
        let above = table.key(key).and_then(|key| key.leaf_decor().prefix()?.as_str());
        orphaned += above.filter(|text| text.contains('#')).unwrap_or_default();
        table.remove(key);
    }
    for (key, item) in new.iter() {
        let before = old.get(key);
        let is_present = table.contains_key(key);
        match (if is_present { table.get_mut(key) } else { None }, item) {
            (Some(existing), Item::Table(inner)) => {
                if let Some((existing, before)) = existing.as_table_like_mut().zip(before.and_then(Item::as_table_like))
                {
                    orphaned += &apply(existing, before, inner);
                }
            }
            (Some(Item::Value(existing)), Item::Value(value)) => {
                if before.map(ToString::to_string) != Some(item.to_string()) {
                    let comments = existing.decor().clone();
                    existing.clone_from(value);
                    *existing.decor_mut() = comments;
                }
            }
            _ => drop(table.insert(key, without_position(item))),
        }
    }
    orphaned
}

/// Copies an item without its document position, so that the copy is written after its siblings.
fn without_position(item: &Item) -> Item {
    let Item::Table(table) = item else { return item.clone() };
    let mut copy: toml_edit::Table = table.iter().map(|(key, item)| (key, without_position(item))).collect();
    copy.set_implicit(true);
    Item::Table(copy)
}
