//! The contents of the newest log entries, so that a demo can show a write before it is committed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, LogPosition};
use crate::util::text::{clip, is_printable_ascii, is_safe, safe};

/// The maximum widths of a command's label and description, in terminal cells.
const LABEL_CELLS: usize = 12;
const TEXT_CELLS: usize = 60;

/// One entry of a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    pub position: LogPosition,
    pub content: EntryContent,
}

/// The content of a log entry. All variants except `Command` are internal to Raft.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryContent {
    /// The empty entry with which a leader begins its term.
    Elected,
    /// A new configuration.
    Members,
    /// A client opens a session.
    NewClient,
    Command {
        /// A short label for the command, such as `Oslo`.
        label: String,
        /// The full command, such as `SET city Oslo`.
        text: String,
    },
}

impl LogEntry {
    /// Describes an entry in text that is safe to show.
    pub(crate) fn describe(entry: &Entry, commands: &dyn CommandSet) -> Self {
        let command = |bytes: &[u8]| EntryContent::Command {
            label: commands.label_command(bytes),
            text: commands.describe_command(bytes),
        };
        let content = match entry.kind {
            EntryKind::NoOp => EntryContent::Elected,
            EntryKind::Configuration => EntryContent::Members,
            EntryKind::Command => command(&entry.command),
            EntryKind::Session => match SessionRequest::decode(&entry.command) {
                Some(SessionRequest::Open) => EntryContent::NewClient,
                Some(SessionRequest::Submit { command: bytes, .. }) => command(&bytes),
                None => command(&entry.command),
            },
        };
        Self { position: entry.position(), content }.sanitized()
    }

    /// Truncates and sanitizes the texts of entries that came from a node or a file.
    pub(crate) fn sanitize_all(entries: &mut Arc<[Self]>) {
        // Copy the entries only if one needs sanitizing, because a recording has millions of
        // entries.
        let needs_work = |entry: &Self| matches!(&entry.content, EntryContent::Command { label, text } if !is_clean(label, LABEL_CELLS) || !is_clean(text, TEXT_CELLS));
        if entries.iter().any(needs_work) {
            *entries = entries.iter().cloned().map(Self::sanitized).collect();
        }
    }

    fn sanitized(mut self) -> Self {
        if let EntryContent::Command { label, text } = &mut self.content {
            *label = clip(&safe(label), LABEL_CELLS);
            *text = clip(&safe(text), TEXT_CELLS);
        }
        self
    }
}

/// Whether `text` is safe and fits into `cells`.
fn is_clean(text: &str, cells: usize) -> bool {
    // Most texts are ASCII, apart from the ellipsis of those that were clipped.
    let kept = text.trim_suffix('…');
    if is_printable_ascii(kept) {
        let ellipsis_cells = usize::from(kept.len() < text.len());
        return kept.len() + ellipsis_cells <= cells;
    }
    is_safe(text) && clip(text, cells) == text
}

impl EntryContent {
    /// Returns the command's short label, or `None` if the entry is not a client command.
    pub(crate) fn value(&self) -> Option<&str> {
        if let Self::Command { label, .. } = self { Some(label) } else { None }
    }

    /// Returns the text of a client command. For an internal entry, explains why Raft wrote it.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Elected => "internal entry: every leader begins its term with an empty entry",
            Self::Members => "internal entry: a new cluster configuration",
            Self::NewClient => "internal entry: it registers a client, so a retried write is applied only once",
            Self::Command { text, .. } => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_clean_exactly_if_sanitizing_leaves_it_unchanged() {
        let parts = ["", "a", "ab", "…", "é", "e\u{301}", "日", "\u{1b}", "\u{7f}", "\u{202e}"];
        for first in parts {
            for second in parts {
                for third in parts {
                    let text = [first, second, third].concat();
                    for cells in 1..=6 {
                        let is_unchanged =
                            text.chars().all(crate::util::text::is_visible) && clip(&text, cells) == text;
                        assert_eq!(is_clean(&text, cells), is_unchanged, "{text:?} in {cells} cells");
                    }
                }
            }
        }
    }
}
