//! Escapes the control characters that JSON lets through, in output that goes to a terminal.
//!
//! JSON escapes only the characters below U+0020, but a terminal also acts on DEL and on U+0080 to
//! U+009F. In JSON they occur only inside strings, where `\u009b` means the same, so they can be
//! replaced without parsing. Text for people is escaped earlier, and contains none of them.
//!
//! A write must not end in the middle of a character.

use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite;

/// A stream that escapes control characters if it is a terminal, and otherwise changes nothing.
#[derive(Debug)]
pub(crate) struct TerminalSafe<W> {
    stream: W,
    is_terminal: bool,
    /// How many bytes of the current escape an asynchronous stream has accepted.
    accepted_bytes: usize,
}

impl<W: AsFd> TerminalSafe<W> {
    pub(crate) fn new(stream: W) -> Self {
        Self { is_terminal: stream.as_fd().is_terminal(), stream, accepted_bytes: 0 }
    }
}

/// What to write for the start of some output.
enum Piece<'a> {
    Unchanged(&'a [u8]),
    Escape { text: String, replaced_bytes: usize },
}

impl<W> TerminalSafe<W> {
    fn first_piece<'a>(&self, bytes: &'a [u8]) -> Piece<'a> {
        if !self.is_terminal {
            return Piece::Unchanged(bytes);
        }
        if let Some(control) = leading_control(bytes) {
            return Piece::Escape {
                text: format!("\\u{:04x}", u32::from(control)),
                replaced_bytes: control.len_utf8(),
            };
        }

        let next_control = (0..bytes.len()).find(|at| leading_control(&bytes[*at..]).is_some());
        Piece::Unchanged(&bytes[..next_control.unwrap_or(bytes.len())])
    }
}

/// Returns the first character of UTF-8 text, if it is one that must be escaped.
fn leading_control(bytes: &[u8]) -> Option<char> {
    match bytes {
        [code @ 0x7f, ..] | [0xc2, code @ 0x80..=0x9f, ..] => Some(char::from(*code)),
        _ => None,
    }
}

impl<W: Write> Write for TerminalSafe<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.first_piece(bytes) {
            Piece::Unchanged(piece) => self.stream.write(piece),
            Piece::Escape { text, replaced_bytes } => {
                self.stream.write_all(text.as_bytes())?;
                Ok(replaced_bytes)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for TerminalSafe<W> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.first_piece(bytes) {
            Piece::Unchanged(piece) => Pin::new(&mut self.stream).poll_write(context, piece),
            Piece::Escape { text, replaced_bytes } => {
                while self.accepted_bytes < text.len() {
                    let rest = &text.as_bytes()[self.accepted_bytes..];
                    match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                        0 => return Poll::Ready(Ok(0)),
                        accepted => self.accepted_bytes += accepted,
                    }
                }

                self.accepted_bytes = 0;
                Poll::Ready(Ok(replaced_bytes))
            }
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(json: &str, is_terminal: bool) -> String {
        let mut output = TerminalSafe { stream: Vec::new(), is_terminal, accepted_bytes: 0 };
        output.write_all(json.as_bytes()).unwrap();
        String::from_utf8(output.stream).unwrap()
    }

    #[test]
    fn json_on_a_terminal_has_no_control_character_and_keeps_its_value() {
        let text: String = ('\0'..='\u{2ff}').flat_map(|c| [c, '\\', c]).collect();
        let json = serde_json::to_string(&text).unwrap();
        assert_eq!(written(&json, false), json);

        let shown = written(&json, true);
        assert!(!shown.contains(char::is_control), "{shown:?}");
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
    }

    #[tokio::test]
    async fn stream_that_takes_an_escape_in_parts_gets_all_of_it_once() {
        let json = "\"a\u{7f}\u{9b}b\u{85}\"";
        for capacity in 1..8 {
            let (stream, mut reader) = tokio::io::duplex(capacity);
            let mut output = TerminalSafe { stream, is_terminal: true, accepted_bytes: 0 };
            let write = async {
                tokio::io::AsyncWriteExt::write_all(&mut output, json.as_bytes()).await?;
                tokio::io::AsyncWriteExt::shutdown(&mut output).await
            };

            let mut shown = String::new();
            tokio::try_join!(write, tokio::io::AsyncReadExt::read_to_string(&mut reader, &mut shown)).unwrap();
            assert_eq!(shown, written(json, true), "{capacity} bytes at a time");
        }
    }
}
