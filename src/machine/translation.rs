//! Remote parsing and formatting for state machines that raft-tui does not include.
//!
//! A console attached to a cluster with a custom state machine knows only that machine's name, so
//! it uses [`RemoteCommandSet`] in place of the real [`CommandSet`]. Typed text becomes a
//! [`Translation`] request, which a node answers with the encoded command. Replies are likewise
//! sent to a node, which returns a [`DescribedReply`].
//!
//! Text formatted by a node is sanitized again before it is displayed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command_set::{CommandSet, PlainText, ReplyValue};
use crate::util::codec;
use crate::util::text::safe;

/// A request for a node to parse or format something with its state machine's [`CommandSet`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Translation {
    /// Parses the text of a command into bytes.
    Command(String),
    /// Parses the text of a query into bytes.
    Query(String),
    /// Builds the nth command for the load generator.
    Generated(u64),
    /// Formats a state machine's reply as a `DescribedReply`.
    Reply(Bytes),
}

impl Translation {
    /// Performs the translation using `commands`. Returns the parse error if the text is invalid.
    pub(crate) fn translate(&self, commands: &dyn CommandSet) -> Result<Bytes, String> {
        match self {
            Self::Command(text) => commands.parse_command(text),
            Self::Query(text) => commands.parse_query(text),
            Self::Generated(number) => Ok(commands.generate(*number)),
            Self::Reply(reply) => Ok(encoded(&DescribedReply {
                line: commands.describe_reply(reply),
                whole: commands.print_reply(reply),
                value: commands.reply_value(reply),
                swapped: commands.swapped(reply),
            })),
        }
    }

    /// Decodes a translation request that was encoded by [`RemoteCommandSet`].
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes).ok()
    }
}

/// A reply in every representation that a [`CommandSet`] can produce.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DescribedReply {
    line: String,
    whole: String,
    value: ReplyValue,
    swapped: Option<bool>,
}

fn encoded(value: &impl Serialize) -> Bytes {
    // A value too large to encode is also too large to send, so fall back to empty bytes, which the
    // node rejects.
    codec::encode(value).unwrap_or_default().into()
}

/// A placeholder command set for a state machine that raft-tui does not include.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemoteCommandSet;

impl RemoteCommandSet {
    fn described(reply: &[u8]) -> Option<DescribedReply> {
        codec::decode(reply).ok()
    }
}

impl CommandSet for RemoteCommandSet {
    fn name(&self) -> &'static str {
        "foreign"
    }

    fn parse_command(&self, text: &str) -> Result<Bytes, String> {
        Ok(encoded(&Translation::Command(text.trim().to_owned())))
    }

    fn parse_query(&self, text: &str) -> Result<Bytes, String> {
        Ok(encoded(&Translation::Query(text.trim().to_owned())))
    }

    fn describe_command(&self, command: &[u8]) -> String {
        match Translation::from_bytes(command) {
            Some(Translation::Command(text) | Translation::Query(text)) => PlainText.describe_command(text.as_bytes()),
            Some(Translation::Generated(number)) => format!("command {number} of the load"),
            Some(Translation::Reply(_)) | None => PlainText.describe_command(command),
        }
    }

    fn describe_query(&self, query: &[u8]) -> String {
        self.describe_command(query)
    }

    fn describe_reply(&self, reply: &[u8]) -> String {
        Self::described(reply).map_or_else(|| PlainText.describe_reply(reply), |reply| safe(&reply.line))
    }

    fn print_reply(&self, reply: &[u8]) -> String {
        let lines = |whole: &str| whole.split('\n').map(safe).collect::<Vec<_>>().join("\n");
        Self::described(reply).map_or_else(|| PlainText.print_reply(reply), |reply| lines(&reply.whole))
    }

    fn reply_value(&self, reply: &[u8]) -> ReplyValue {
        Self::described(reply).map_or_else(|| PlainText.reply_value(reply), |reply| reply.value)
    }

    fn swapped(&self, reply: &[u8]) -> Option<bool> {
        Self::described(reply)?.swapped
    }

    fn generate(&self, number: u64) -> Bytes {
        encoded(&Translation::Generated(number))
    }
}
