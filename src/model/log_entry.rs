//! The contents of the newest log entries, so that a demo can show a write before it is committed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, LogPosition};
use crate::util::text::{clip, is_safe, safe};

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
        let is_clean = |text: &str, cells| {
            is_safe(text) && if text.is_ascii() { text.len() <= cells } else { clip(text, cells) == text }
        };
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
