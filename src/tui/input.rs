//! Parses the terminal's byte stream into keys, mouse events, pasted text and replies to queries.
//!
//! Escape sequences can arrive in pieces over a slow connection, and may be replies to another
//! program's queries. The parser therefore reads whole sequences and drops unknown ones, so that no
//! fragment acts as a key. A lone ESC counts as the Esc key only after a short timeout. An
//! unterminated sequence also times out, so it cannot block the keyboard.

use super::answers::{self, TerminalFact};
use super::event::{Code, Key, Mouse, MouseAction, UiEvent};

/// How long to wait after ESC for the rest of a sequence.
const ESCAPE_MS: u64 = 100;

/// How long after a reported Esc key the following bytes may still be parsed as a delayed sequence.
const LATE_MS: u64 = 1_000;

/// The maximum pause within an escape sequence, and the maximum duration of a sequence.
const SILENCE_MS: u64 = 1_000;
const SEQUENCE_MS: u64 = 5_000;

/// The maximum pause within a paste, and the maximum paste size. Excess bytes are dropped.
const PASTE_SILENCE_MS: u64 = 5_000;
const PASTE_MAX: usize = 1 << 20;

/// The maximum number of bytes kept from an OSC or DCS string.
const TEXT_MAX: usize = 64;

/// The terminator of a bracketed paste.
const PASTE_END: &[u8] = b"\x1b[201~";

const ESC: u8 = 0x1b;

/// The parser's position within an escape sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Within {
    #[default]
    Nothing,
    /// Inside a multi-byte UTF-8 character.
    Character { left: usize, bytes: Vec<u8> },
    /// After an escape.
    Escape,
    /// After `ESC [`, with the bytes read so far.
    Csi(Vec<u8>),
    /// After `ESC O`.
    Ss3,
    /// After two ESC bytes. This is either Esc pressed twice, or Alt with a special key in iTerm2
    /// and rxvt.
    TwoEscapes,
    /// Inside a legacy mouse report (`ESC [ M`), with the number of remaining bytes.
    Mouse(u8),
    /// Inside an OSC, DCS or similar string, which ends with BEL or `ESC \`.
    Text { escaped: bool, text: Vec<u8> },
    /// Inside a bracketed paste.
    Paste(Vec<u8>),
}

/// An incremental parser for terminal input.
#[derive(Debug, Default)]
pub struct TerminalInput {
    within: Within,
    begun_ms: u64,
    last_ms: u64,
    /// When a lone ESC was last reported as the Esc key.
    escaped_ms: Option<u64>,
    /// A byte that may start a sequence, and is reported as a key if nothing follows.
    maybe: Option<u8>,
    /// Whether replies to the startup queries are still expected.
    asked: bool,
}

impl TerminalInput {
    /// Creates a parser that expects replies to the startup queries, including a cursor position
    /// report.
    #[must_use]
    pub fn of_asked() -> Self {
        Self { asked: true, ..Self::default() }
    }

    /// Parses bytes that arrived at `now_ms`, and appends the resulting events to `events`.
    pub fn read(&mut self, bytes: &[u8], now_ms: u64, events: &mut Vec<UiEvent>) {
        self.pass(now_ms, events);
        for byte in bytes {
            self.last_ms = now_ms;
            self.take(*byte, now_ms, events);
        }
    }

    /// Returns when the current sequence times out, unless more bytes arrive.
    #[must_use]
    pub fn due_ms(&self) -> Option<u64> {
        match self.within {
            Within::Nothing => None,
            Within::Escape | Within::TwoEscapes => Some(self.last_ms + ESCAPE_MS),
            _ if self.maybe.is_some() => Some(self.last_ms + ESCAPE_MS),
            Within::Paste(_) => Some(self.last_ms + PASTE_SILENCE_MS),
            _ => Some((self.last_ms + SILENCE_MS).min(self.begun_ms + SEQUENCE_MS)),
        }
    }

    /// Ends the current sequence if it has timed out.
    pub fn pass(&mut self, now_ms: u64, events: &mut Vec<UiEvent>) {
        if self.due_ms().is_none_or(|due_ms| now_ms < due_ms) {
            return;
        }
        let within = std::mem::take(&mut self.within);
        match (self.maybe.take(), within) {
            (Some(byte), _) => events.push(key(Code::Char(char::from(byte)))),
            (None, Within::TwoEscapes) => {
                self.escaped_ms = Some(now_ms);
                events.extend([key(Code::Esc), key(Code::Esc)]);
            }
            (None, Within::Escape) => {
                self.escaped_ms = Some(now_ms);
                events.push(key(Code::Esc));
            }
            (None, Within::Paste(text)) => events.extend(pasted(&text)),
            (None, _) => {}
        }
    }

    fn begin(&mut self, within: Within, now_ms: u64) {
        (self.within, self.begun_ms) = (within, now_ms);
    }

    fn take(&mut self, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        // Another byte has arrived, so the ambiguous byte was part of a sequence.
        self.maybe = None;
        match std::mem::take(&mut self.within) {
            Within::Nothing => self.first(byte, now_ms, events),
            Within::Character { left, mut bytes } => {
                if byte & 0xc0 != 0x80 {
                    return self.first(byte, now_ms, events);
                }
                bytes.push(byte);
                if left > 1 {
                    self.within = Within::Character { left: left - 1, bytes };
                } else if let Some(c) = str::from_utf8(&bytes).ok().and_then(|text| text.chars().next()) {
                    match c {
                        // These are C1 control codes, encoded as UTF-8.
                        '\u{80}'..='\u{9f}' => self.control(c as u8, now_ms),
                        c => events.push(key(Code::Char(c))),
                    }
                }
            }
            Within::Escape => self.after_escape(byte, now_ms, events),
            Within::TwoEscapes => self.after_two_escapes(byte, now_ms, events),
            Within::Csi(bytes) => self.csi(bytes, byte, now_ms, events),
            // Konsole and old GNOME terminals put modifiers here: `ESC O 2 P`.
            Within::Ss3 if byte.is_ascii_digit() || byte == b';' => self.within = Within::Ss3,
            Within::Ss3 => events.extend(match byte {
                b'P'..=b'S' => Some(key(Code::F(1 + byte - b'P'))),
                b'M' => Some(key(Code::Enter)),
                byte => arrow(byte).map(key),
            }),
            Within::Mouse(left) => self.within = if left > 1 { Within::Mouse(left - 1) } else { Within::Nothing },
            Within::Text { escaped, mut text } => match byte {
                0x18 | 0x1a => {}
                0x07 => events.extend(said(&text)),
                b'\\' if escaped => events.extend(said(&text)),
                ESC => self.within = Within::Text { escaped: true, text },
                // The text was cut off by another sequence.
                byte if escaped && self.introduce(byte, now_ms) => {}
                _ => {
                    if text.len() < TEXT_MAX {
                        text.push(byte);
                    }
                    self.within = Within::Text { escaped: false, text };
                }
            },
            Within::Paste(mut text) => {
                text.push(byte);
                if text.ends_with(PASTE_END) {
                    text.truncate(text.len() - PASTE_END.len());
                    events.extend(pasted(&text));
                } else {
                    if text.len() > PASTE_MAX + PASTE_END.len() {
                        text.remove(PASTE_MAX);
                    }
                    self.within = Within::Paste(text);
                }
            }
        }
    }

    fn after_escape(&mut self, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        match byte {
            ESC => self.begin(Within::TwoEscapes, now_ms),
            // The Linux console sends Shift-Tab as ESC followed by Tab.
            b'\t' => events.push(key(Code::BackTab)),
            _ if self.introduce(byte, now_ms) => {}
            _ => {
                // ESC followed by a character means Alt with that character.
                let before = events.len();
                self.first(byte, now_ms, events);
                if let Some(UiEvent::Key(key)) = events.get_mut(before) {
                    key.alt = true;
                }
            }
        }
    }

    fn after_two_escapes(&mut self, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        if !matches!(byte, b'[' | b'O') {
            events.push(key(Code::Esc));
        }
        self.after_escape(byte, now_ms, events);
    }

    /// Handles a byte outside any sequence.
    fn first(&mut self, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        let late = self.escaped_ms.take().is_some_and(|escaped_ms| now_ms <= escaped_ms + LATE_MS);
        if late && self.introduce(byte, now_ms) {
            // This is either a key pressed after Esc, or the rest of a slow sequence. Among the
            // bytes that start a sequence, only `P` is also a bound key.
            self.maybe = (byte == b'P').then_some(byte);
            return;
        }
        match byte {
            ESC => self.begin(Within::Escape, now_ms),
            b'\r' => events.push(key(Code::Enter)),
            b'\t' => events.push(key(Code::Tab)),
            0x7f => events.push(key(Code::Backspace)),
            0 => events.push(ctrl(' ')),
            0x01..=0x1a => events.push(ctrl(char::from(byte - 1 + b'a'))),
            0x1c..=0x1f => events.push(ctrl(char::from(byte - 0x1c + b'4'))),
            b' '..=b'~' => events.push(key(Code::Char(char::from(byte)))),
            0x80..=0x9f => self.control(byte, now_ms),
            0xc2..=0xf4 => {
                let left = match byte {
                    0xc2..=0xdf => 1,
                    0xe0..=0xef => 2,
                    _ => 3,
                };
                self.begin(Within::Character { left, bytes: vec![byte] }, now_ms);
            }
            // The remaining bytes cannot start a UTF-8 character.
            _ => {}
        }
    }

    /// Handles a C1 control code, which is equivalent to ESC followed by `byte - 0x40`.
    fn control(&mut self, byte: u8, now_ms: u64) {
        self.introduce(byte - 0x40, now_ms);
    }

    /// Starts the sequence that `byte` introduces after ESC. Returns `false` if there is no such
    /// sequence.
    fn introduce(&mut self, byte: u8, now_ms: u64) -> bool {
        let within = match byte {
            b'[' => Within::Csi(Vec::new()),
            b'O' => Within::Ss3,
            b']' | b'P' | b'X' | b'^' | b'_' => Within::Text { escaped: false, text: vec![byte] },
            _ => return false,
        };
        self.begin(within, now_ms);
        true
    }

    fn csi(&mut self, mut bytes: Vec<u8>, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        bytes.push(byte);
        match byte {
            ESC => self.begin(Within::Escape, now_ms),
            0x18 | 0x1a => {}
            // rxvt ends shifted keys with `$`. In a report, `$` follows two numbers and is not the
            // end.
            b'$' if bytes[..bytes.len() - 1].iter().all(u8::is_ascii_digit) => {}
            // The function keys of the Linux console: `ESC [ [ A`.
            b'[' if bytes.len() == 1 => self.within = Within::Csi(bytes),
            b'A'..=b'E' if bytes == [b'[', byte] => events.push(key(Code::F(1 + byte - b'A'))),
            b'M' if bytes.len() == 1 => self.within = Within::Mouse(3),
            b'~' if bytes == b"200~" => self.begin(Within::Paste(Vec::new()), now_ms),
            0x40..=0x7e => match answers::of_sequence(&bytes).filter(|_| self.asked) {
                Some(fact) => {
                    self.asked = fact != TerminalFact::End;
                    events.push(UiEvent::Terminal(fact));
                }
                None => events.extend(sequence(&bytes)),
            },
            _ => self.within = Within::Csi(bytes),
        }
    }
}

/// Parses a completed control string. Returns `None` unless the string replies to a startup query.
fn said(text: &[u8]) -> Option<UiEvent> {
    text.strip_prefix(b"]").and_then(answers::of_command).map(UiEvent::Terminal)
}

/// Parses the bytes after `ESC [` as a key or mouse event. Returns `None` for terminal reports.
fn sequence(bytes: &[u8]) -> Option<UiEvent> {
    let (end, parameters) = bytes.split_last()?;
    if let Some((b'<', numbers)) = parameters.split_first() {
        return (*end == b'M').then(|| mouse(numbers)).flatten();
    }
    // Keys have only numeric parameters. Anything else is a terminal report.
    if !parameters.iter().all(|byte| byte.is_ascii_digit() || b";:".contains(byte)) {
        return None;
    }
    let text = str::from_utf8(parameters).ok()?;
    let numbers: Vec<Vec<u32>> =
        text.split(';').map(|part| part.split(':').map(|number| number.parse().unwrap_or(0)).collect()).collect();
    let number = |at: usize, sub: usize| numbers.get(at).and_then(|part| part.get(sub)).copied().unwrap_or(0);
    // Event type 3 is a key release.
    if number(1, 1) == 3 {
        return None;
    }
    let (mut modifiers, first) = (number(1, 0), number(0, 0));
    let code = match end {
        b'Z' => Code::BackTab,
        b'P' | b'Q' | b'S' if first <= 1 => Code::F(1 + end - b'P'),
        // With parameters, `R` is a cursor position report instead of F3.
        b'R' if parameters.is_empty() => Code::F(3),
        b'~' if first == 27 => {
            modifiers = number(1, 0);
            character(number(2, 0))?
        }
        b'~' => match first {
            1 | 7 => Code::Home,
            4 | 8 => Code::End,
            3 => Code::Delete,
            5 => Code::PageUp,
            6 => Code::PageDown,
            11..=15 => Code::F(first as u8 - 10),
            17..=21 => Code::F(first as u8 - 11),
            23..=26 => Code::F(first as u8 - 12),
            2 => Code::Other,
            _ => return None,
        },
        b'u' => character(first)?,
        end if first <= 1 => arrow(*end)?,
        _ => return None,
    };
    let held = modifiers.saturating_sub(1);
    let code = if code == Code::Tab && held & 1 == 1 { Code::BackTab } else { code };
    Some(UiEvent::Key(Key { code, ctrl: held & 4 == 4, alt: held & 2 == 2 }))
}

/// Parses an SGR mouse report, which holds the button and a one-based cell position.
fn mouse(numbers: &[u8]) -> Option<UiEvent> {
    let mut numbers = str::from_utf8(numbers).ok()?.split(';').map(|number| number.parse::<u16>().ok());
    let (button, column, row) = (numbers.next()??, numbers.next()??, numbers.next()??);
    let action = match button {
        0 => MouseAction::Click,
        2 => MouseAction::RightClick,
        32 => MouseAction::Drag,
        64 => MouseAction::Up,
        65 => MouseAction::Down,
        _ => return None,
    };
    Some(UiEvent::Mouse(Mouse { column: column.checked_sub(1)?, row: row.checked_sub(1)?, action }))
}

/// Returns the key for a Unicode code point.
fn character(number: u32) -> Option<Code> {
    match char::from_u32(number)? {
        '\r' => Some(Code::Enter),
        '\t' => Some(Code::Tab),
        '\u{1b}' => Some(Code::Esc),
        '\u{7f}' => Some(Code::Backspace),
        c if c.is_control() || ('\u{e000}'..='\u{f8ff}').contains(&c) => None,
        c => Some(Code::Char(c)),
    }
}

const fn arrow(byte: u8) -> Option<Code> {
    match byte {
        b'A' => Some(Code::Up),
        b'B' => Some(Code::Down),
        b'C' => Some(Code::Right),
        b'D' => Some(Code::Left),
        b'H' => Some(Code::Home),
        b'F' => Some(Code::End),
        _ => None,
    }
}

const fn key(code: Code) -> UiEvent {
    UiEvent::Key(Key::plain(code))
}

const fn ctrl(c: char) -> UiEvent {
    UiEvent::Key(Key { code: Code::Char(c), ctrl: true, alt: false })
}

fn pasted(text: &[u8]) -> Option<UiEvent> {
    let text = String::from_utf8_lossy(text);
    (!text.is_empty()).then(|| UiEvent::Paste(text.replace("\r\n", "\n").replace('\r', "\n")))
}
