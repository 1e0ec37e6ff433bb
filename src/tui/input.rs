//! What a terminal sends, byte by byte, as keys and pasted text.
//!
//! A terminal sends more than keys: answers to questions that another program asked (OSC, DCS, CSI), reports of a mouse
//! that another program left on, and keys as sequences of bytes. Over a slow line all of them arrive in pieces, and a key
//! that means something must never be made of a piece. So whole sequences are read, what is no key is dropped, and a lone
//! escape is the key Esc only when nothing has followed it for a moment.
//!
//! Kept true: no byte of a sequence acts as a key, however it is cut; a sequence that never ends does not hold the keyboard.
//! Not here: the terminal (`terminal.rs`), what keys mean (`keymap.rs`).

use super::answers::{self, TerminalFact};
use super::event::{Code, Key, Mouse, MouseAction, UiEvent};

/// How long an escape waits for what follows it.
const ESCAPE_MS: u64 = 100;

/// For how long after it was taken for a key something may still turn out to be the rest of its sequence.
const LATE_MS: u64 = 1_000;

/// The longest silence within a sequence, and the longest time that one may take.
const SILENCE_MS: u64 = 1_000;
const SEQUENCE_MS: u64 = 5_000;

/// The longest silence within a paste, and most bytes of one; what is beyond is dropped.
const PASTE_SILENCE_MS: u64 = 5_000;
const PASTE_MAX: usize = 1 << 20;

/// So much of an answer is looked at.
const TEXT_MAX: usize = 64;

/// What ends a paste.
const PASTE_END: &[u8] = b"\x1b[201~";

const ESC: u8 = 0x1b;

/// Where in a sequence the bytes are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Within {
    #[default]
    Nothing,
    /// In a character of several bytes.
    Character { left: usize, bytes: Vec<u8> },
    /// After an escape.
    Escape,
    /// `ESC [`, and what came of it so far.
    Csi(Vec<u8>),
    /// `ESC O`.
    Ss3,
    /// Two escapes: Esc twice, or Alt with a key that is a sequence, as iTerm2 and rxvt send it.
    TwoEscapes,
    /// `ESC [ M`: so many bytes of an old mouse report follow.
    Mouse(u8),
    /// OSC, DCS and their like, up to BEL or `ESC \`, and how it began.
    Text { escaped: bool, text: Vec<u8> },
    /// Between the marks of a paste.
    Paste(Vec<u8>),
}

/// Reads what a terminal sends.
#[derive(Debug, Default)]
pub struct TerminalInput {
    within: Within,
    begun_ms: u64,
    last_ms: u64,
    /// When a lone escape was taken for a key.
    escaped_ms: Option<u64>,
    /// The sequence began with this key, if nothing follows it.
    maybe: Option<u8>,
    /// The terminal was asked, and has not answered the last question.
    asked: bool,
}

impl TerminalInput {
    /// The same after [`answers::QUESTIONS`]: where the cursor is counts as an answer, until the last one is here.
    #[must_use]
    pub fn of_asked() -> Self {
        Self { asked: true, ..Self::default() }
    }

    /// Takes bytes that arrived at this time; what they mean is added to `events`.
    pub fn read(&mut self, bytes: &[u8], now_ms: u64, events: &mut Vec<UiEvent>) {
        self.pass(now_ms, events);
        for byte in bytes {
            self.last_ms = now_ms;
            self.take(*byte, now_ms, events);
        }
    }

    /// When [`pass`](Self::pass) has something to decide, if nothing arrives before.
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

    /// Time has passed: a sequence that has not gone on in time is over.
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
        // A second byte: the first was the rest of a sequence, and no key.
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
                        // The controls of eight bits, written as characters.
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
            // The Linux console.
            b'\t' => events.push(key(Code::BackTab)),
            _ if self.introduce(byte, now_ms) => {}
            _ => {
                // A character with Alt.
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

    /// A byte outside of any sequence.
    fn first(&mut self, byte: u8, now_ms: u64, events: &mut Vec<UiEvent>) {
        let late = self.escaped_ms.take().is_some_and(|escaped_ms| now_ms <= escaped_ms + LATE_MS);
        if late && self.introduce(byte, now_ms) {
            // Esc was pressed, and then this key; or both begin a sequence that was slow. Of all bytes that begin one, only
            // `P` is a key that means something right after Esc.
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
            // No text begins so.
            _ => {}
        }
    }

    /// A control of eight bits is an escape and another byte.
    fn control(&mut self, byte: u8, now_ms: u64) {
        self.introduce(byte - 0x40, now_ms);
    }

    /// Begins the sequence that this byte begins after an escape, if it is one of those.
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
            // rxvt ends shifted keys with `$`. In a report, `$` follows two numbers and is not the end.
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

/// What a text says that began with this; `None` for other than answers.
fn said(text: &[u8]) -> Option<UiEvent> {
    text.strip_prefix(b"]").and_then(answers::of_command).map(UiEvent::Terminal)
}

/// The key that a control sequence means, from what follows `ESC [`; `None` for reports and answers.
fn sequence(bytes: &[u8]) -> Option<UiEvent> {
    let (end, parameters) = bytes.split_last()?;
    if let Some((b'<', numbers)) = parameters.split_first() {
        return (*end == b'M').then(|| mouse(numbers)).flatten();
    }
    // Only numbers: answers begin with `?`, `>` or `<`, or have something else in them.
    if !parameters.iter().all(|byte| byte.is_ascii_digit() || b";:".contains(byte)) {
        return None;
    }
    let text = str::from_utf8(parameters).ok()?;
    let numbers: Vec<Vec<u32>> =
        text.split(';').map(|part| part.split(':').map(|number| number.parse().unwrap_or(0)).collect()).collect();
    let number = |at: usize, sub: usize| numbers.get(at).and_then(|part| part.get(sub)).copied().unwrap_or(0);
    // 3 is the release of a key.
    if number(1, 1) == 3 {
        return None;
    }
    let (mut modifiers, first) = (number(1, 0), number(0, 0));
    let code = match end {
        b'Z' => Code::BackTab,
        b'P' | b'Q' | b'S' if first <= 1 => Code::F(1 + end - b'P'),
        // With numbers it is where the cursor is.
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

/// What the mouse did: the button, and the cell counted from 1.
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

/// A key that is told by its character.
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
