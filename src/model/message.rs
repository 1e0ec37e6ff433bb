//! A message for a person, which remembers where it gives [`Advice`].
//!
//! It reads as the command line words it. The library and the dashboard call [`Message::worded`].
//! Formatting a message into a `String` forgets its advice, so join messages with [`message!`].

use std::fmt;
use std::ops::{Deref, Range};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::advice::{Advice, Setting};

/// Joins string literals, which are formatted as by `format!`, with advice, settings and other messages.
macro_rules! message {
    (@add $message:ident) => {};
    (@add $message:ident $text:literal $(, $($rest:tt)*)?) => {
        $message.push_text(format_args!($text));
        $crate::model::message!(@add $message $($($rest)*)?);
    };
    (@add $message:ident $part:expr $(, $($rest:tt)*)?) => {
        $message.push($part);
        $crate::model::message!(@add $message $($($rest)*)?);
    };
    ($($parts:tt)+) => {{
        let mut message = $crate::model::Message::default();
        $crate::model::message!(@add message $($parts)+);
        message
    }};
}
pub(crate) use message;

/// It is encoded as its text alone.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Message {
    text: String,
    #[serde(skip)]
    pub(super) advice: Vec<Placed>,
}

/// Advice, and the bytes of the text that say it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Placed {
    advice: Advice,
    bytes: Range<usize>,
}

impl Message {
    pub(crate) fn push(&mut self, other: impl Into<Self>) {
        let other = other.into();
        let offset = self.text.len();
        for Placed { advice, bytes } in other.advice {
            let bytes = bytes.start.saturating_add(offset)..bytes.end.saturating_add(offset);
            self.advice.push(Placed { advice, bytes });
        }
        self.text.push_str(&other.text);
    }

    pub(crate) fn push_text(&mut self, text: fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = fmt::Write::write_fmt(&mut self.text, text);
    }

    /// Puts `separator` between the messages.
    pub(crate) fn join(parts: impl IntoIterator<Item = Self>, separator: impl Into<Self>) -> Self {
        let separator = separator.into();
        let mut parts = parts.into_iter();
        let mut joined = parts.next().unwrap_or_default();
        for part in parts {
            joined.push(&separator);
            joined.push(part);
        }
        joined
    }

    /// Returns the text with each advice in the given words.
    pub(crate) fn worded(&self, words: impl Fn(&Advice) -> String) -> String {
        let mut worded = String::new();
        let mut rest = 0;
        for Placed { advice, bytes } in &self.advice {
            // The places may come from another process, and need not fit the text.
            let Some(before) = self.text.get(rest..bytes.start) else { continue };
            if self.text.get(bytes.clone()).is_none() {
                continue;
            }

            worded.push_str(before);
            worded.push_str(&words(advice));
            rest = bytes.end;
        }
        worded + self.text.get(rest..).unwrap_or_default()
    }

    /// Cleans a message from an untrusted source. It keeps its advice only if nothing needs cleaning.
    pub(crate) fn clean_with(&mut self, clean: impl Fn(&mut String)) {
        let cleans = |text: &mut String| {
            let before = text.clone();
            clean(text);
            *text != before
        };
        if self.advice.is_empty() {
            return clean(&mut self.text);
        }

        let has_unclean_advice = self.advice.iter().any(|placed| cleans(&mut placed.advice.to_string()));
        if cleans(&mut self.text) || has_unclean_advice {
            self.advice.clear();
        }
    }

    #[must_use]
    pub const fn as_str(&self) -> &str {
        self.text.as_str()
    }
}

impl From<Advice> for Message {
    fn from(advice: Advice) -> Self {
        let text = advice.to_string();
        let bytes = 0..text.len();
        Self { text, advice: vec![Placed { advice, bytes }] }
    }
}

impl From<Setting> for Message {
    fn from(setting: Setting) -> Self {
        Advice::Setting(setting).into()
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self { text, advice: Vec::new() }
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<&PathBuf> for Message {
    fn from(path: &PathBuf) -> Self {
        path.display().to_string().into()
    }
}

impl From<&Self> for Message {
    fn from(message: &Self) -> Self {
        message.clone()
    }
}

impl From<Message> for String {
    fn from(message: Message) -> Self {
        message.text
    }
}

impl Deref for Message {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl PartialEq<&str> for Message {
    fn eq(&self, text: &&str) -> bool {
        self.text == *text
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(message: &Message) -> String {
        message.worded(|advice| format!("<{advice}>"))
    }

    #[test]
    fn only_advice_is_reworded_and_it_survives_joining() {
        let path = "/srv/é --data-dir `why`";
        let inner = message!["{path} is full: choose another ", Setting::DataDir];
        let outer = Message::join([message!["n1: ", &inner], inner], message![", or ", Advice::AskWhy, "; "]);

        let said = format!("{path} is full: choose another");
        assert_eq!(outer.as_str(), format!("n1: {said} --data-dir, or run `why`; {said} --data-dir"));
        assert_eq!(marked(&outer), format!("n1: {said} <--data-dir>, or <run `why`>; {said} <--data-dir>"));
    }

    #[test]
    fn advice_whose_place_does_not_fit_the_text_is_ignored() {
        #[expect(clippy::reversed_empty_ranges, reason = "another process can send this")]
        for bytes in [0..1, 1..2, 3..2, 2..9, usize::MAX..usize::MAX] {
            let message = Message { text: "éab".into(), advice: vec![Placed { advice: Advice::Status, bytes }] };
            assert_eq!(marked(&message![&message]), "éab");
        }
    }

    #[test]
    fn cleaning_keeps_advice_only_if_it_changes_nothing() {
        let clean = |text: &mut String| text.retain(|c| c != '\x1b');
        let mut plain = message!["see ", Advice::Status];
        let mut in_text = message!["\x1bsee ", Advice::Status];
        let mut in_advice = plain.clone();
        in_advice.advice[0].advice = Advice::ConsoleCommand("\x1b".into());

        for message in [&mut plain, &mut in_text, &mut in_advice] {
            message.clean_with(clean);
        }
        assert_eq!(
            [plain, in_text, in_advice].each_ref().map(marked),
            ["see <`status`>", "see `status`", "see `status`"]
        );
    }
}
