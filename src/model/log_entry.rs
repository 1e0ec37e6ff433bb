//! The contents of the newest log entries, so that a demo can show a write before it is committed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, LogPosition};
use crate::util::text::{clip, is_safe, safe};

/// The widest label and the widest description of a command, in terminal cells.
const LABEL_CELLS: usize = 12;
const TEXT_CELLS: usize = 60;

/// One entry of a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    pub position: LogPosition,
    pub content: EntryContent,
}

/// What an entry holds. All but commands are Raft's own entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryContent {
    /// The empty entry with which a leader begins its term.
    Elected,
    /// A new configuration.
    Members,
    /// A client opens a session.
    NewClient,
    Command {
        /// Such as `Oslo`.
        label: String,
        /// Such as `SET city Oslo`.
        text: String,
    },
}

impl LogEntry {
    /// Describes an entry in text that is safe to show.
    #[must_use]
    pub fn describe(entry: &Entry, commands: &dyn CommandSet) -> Self {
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

    /// Makes the texts of entries from a node or a file short and safe to show.
    pub fn sanitize_all(entries: &mut Arc<[Self]>) {
        // A recording has millions of entries, and nearly all are fine as they are.
        let is_fine = |text: &str, cells| {
            is_safe(text) && if text.is_ascii() { text.len() <= cells } else { clip(text, cells) == text }
        };
        let needs_work = |entry: &Self| matches!(&entry.content, EntryContent::Command { label, text } if !is_fine(label, LABEL_CELLS) || !is_fine(text, TEXT_CELLS));
        if entries.iter().any(needs_work) {
            *entries = entries.iter().cloned().map(Self::sanitized).collect();
        }
    }

    fn sanitized(mut self) -> Self {
        if let EntryContent::Command { label, text } = &mut self.content {
            (*label, *text) = (clip(&safe(label), LABEL_CELLS), clip(&safe(text), TEXT_CELLS));
        }
        self
    }
}

impl EntryContent {
    /// The label of a client's command.
    #[must_use]
    pub fn value(&self) -> Option<&str> {
        if let Self::Command { label, .. } = self { Some(label) } else { None }
    }

    /// The command, or the reason why Raft wrote the entry.
    #[must_use]
    pub fn text(&self) -> &str {
        match self {
            Self::Elected => "internal entry: every leader begins its term with an empty entry",
            Self::Members => "internal entry: a new cluster configuration",
            Self::NewClient => "internal entry: it registers a client, so a retried write is applied only once",
            Self::Command { text, .. } => text,
        }
    }
}
