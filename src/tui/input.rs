//! Parses the terminal's byte stream into keys, mouse events, pasted text and replies to queries.
//!
//! Escape sequences can arrive in pieces over a slow connection, and may be replies to another
//! program's queries. The parser therefore reads whole sequences and drops unknown ones, so that no
//! fragment acts as a key. A lone ESC counts as the Esc key only after a short timeout. An
//! unterminated sequence also times out, so it cannot block the keyboard.

use std::time::Duration;

use super::event::{Key, KeyCode, Mouse, MouseAction, UiEvent};
use crate::util::time::RealTime;

/// How long to wait after ESC for the rest of a sequence.
const ESCAPE_TIMEOUT: Duration = Duration::from_millis(100);

/// An ESC that was reported as the Esc key may really have started a slow escape sequence. For this
/// long afterwards, further bytes may still be parsed as the rest of that sequence.
const LATE_SEQUENCE_TIME: Duration = Duration::from_secs(1);

/// The maximum pause within an escape sequence. `SEQUENCE_TIMEOUT` limits the sequence's total
/// duration.
const SEQUENCE_IDLE: Duration = Duration::from_secs(1);
const SEQUENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest time that may pass between two bytes of a paste. `PASTE_MAX` limits the size of a
/// paste, and further bytes are dropped.
const PASTE_IDLE: Duration = Duration::from_secs(5);
const PASTE_MAX: usize = 1 << 20;

/// The maximum number of bytes kept from an OSC or DCS string.
const TEXT_MAX: usize = 64;

/// The terminator of a bracketed paste.
const PASTE_END: &[u8] = b"\x1b[201~";

const ESC: u8 = 0x1b;

/// The queries sent to the terminal at startup. Environment variables are not enough to detect its
/// features, because SSH forwards little more than `TERM`.
///
/// The queries ask for the background color and for synchronized output (DEC mode 2026). They also
/// print two ambiguous-width symbols, ask for the cursor position, and erase the symbols. The last
/// query asks for the device attributes. Every terminal answers it, so its reply marks the end.
/// Without replies, the defaults apply.
pub(crate) const STARTUP_QUERIES: &str = "\x1b]11;?\x1b\\\x1b[?2026$p\x1b[H●○\x1b[6n\x1b[H\x1b[K\x1b[c";

/// How long the first frame waits for the terminal to answer `STARTUP_QUERIES`. The answers decide
/// the colors.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_millis(150);

/// The parser's position within an escape sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum ParseState {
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
pub(crate) struct InputParser {
    state: ParseState,
    begun: RealTime,
    last_at: RealTime,
    /// When a lone ESC was last reported as the Esc key.
    escaped_at: Option<RealTime>,
    /// A byte that may start a sequence, and is reported as a key if nothing follows.
    ambiguous_key: Option<u8>,
    /// A `[` or `]` that was reported as a key, and when. It may still be part of a very slow reply.
    reported_bracket: Option<(u8, RealTime)>,
    /// Whether replies to the startup queries are still expected.
    expects_replies: bool,
    previous_byte: u8,
}

impl InputParser {
    /// Creates a parser that expects replies to the startup queries, including a cursor position
    /// report.
    pub(crate) fn expecting_replies() -> Self {
        Self { expects_replies: true, ..Self::default() }
    }

    /// Parses bytes that arrived at `now`, and appends the resulting events to `events`.
    pub(crate) fn read(&mut self, bytes: &[u8], now: RealTime, events: &mut Vec<UiEvent>) {
        self.expire(now, events);
        for byte in bytes {
            self.last_at = now;
            self.feed(*byte, now, events);
            self.previous_byte = *byte;
        }
    }

    /// Returns when the current sequence times out, unless more bytes arrive.
    pub(crate) fn deadline(&self) -> Option<RealTime> {
        match self.state {
            ParseState::Nothing => None,
            ParseState::Escape | ParseState::TwoEscapes => Some(self.last_at + ESCAPE_TIMEOUT),
            _ if self.ambiguous_key.is_some() => Some(self.last_at + ESCAPE_TIMEOUT),
            ParseState::Paste(_) => Some(self.last_at + PASTE_IDLE),
            _ => Some((self.last_at + SEQUENCE_IDLE).min(self.begun + SEQUENCE_TIMEOUT)),
        }
    }

    /// Ends the current sequence if it has timed out.
    pub(crate) fn expire(&mut self, now: RealTime, events: &mut Vec<UiEvent>) {
        if self.deadline().is_none_or(|due| now < due) {
            return;
        }
        let state = std::mem::take(&mut self.state);
        match (self.ambiguous_key.take(), state) {
            (Some(byte), _) => {
                self.reported_bracket = (byte != b'P').then_some((byte, now));
                events.push(key(KeyCode::Char(char::from(byte))));
            }
            (None, ParseState::TwoEscapes) => {
                self.escaped_at = Some(now);
                events.extend([key(KeyCode::Esc), key(KeyCode::Esc)]);
            }
            (None, ParseState::Escape) => {
                self.escaped_at = Some(now);
                events.push(key(KeyCode::Esc));
            }
            (None, ParseState::Paste(text)) => events.extend(paste_event(&text)),
            (None, _) => {}
        }
    }

    fn begin(&mut self, state: ParseState, now: RealTime) {
        self.state = state;
        self.begun = now;
    }

    fn feed(&mut self, byte: u8, now: RealTime, events: &mut Vec<UiEvent>) {
        // Another byte has arrived, so the ambiguous byte was part of a sequence.
        self.ambiguous_key = None;
        match std::mem::take(&mut self.state) {
            ParseState::Nothing => self.feed_outside_sequence(byte, now, events),
            ParseState::Character { left, mut bytes } => {
                if byte & 0xc0 != 0x80 {
                    return self.feed_outside_sequence(byte, now, events);
                }
                bytes.push(byte);
                if left > 1 {
                    self.state = ParseState::Character { left: left - 1, bytes };
                } else if let Some(c) = str::from_utf8(&bytes).ok().and_then(|text| text.chars().next()) {
                    match c {
                        // These are C1 control codes, encoded as UTF-8.
                        '\u{80}'..='\u{9f}' => self.control(c as u8, now),
                        c => events.push(key(KeyCode::Char(c))),
                    }
                }
            }
            ParseState::Escape => self.after_escape(byte, now, events),
            ParseState::TwoEscapes => self.after_two_escapes(byte, now, events),
            ParseState::Csi(bytes) => self.csi(bytes, byte, now, events),
            // Konsole and old GNOME terminals put modifiers here: `ESC O 2 P`.
            ParseState::Ss3 if byte.is_ascii_digit() || byte == b';' => self.state = ParseState::Ss3,
            ParseState::Ss3 => events.extend(match byte {
                b'P'..=b'S' => Some(key(KeyCode::F(1 + byte - b'P'))),
                b'M' => Some(key(KeyCode::Enter)),
                byte => arrow(byte).map(key),
            }),
            ParseState::Mouse(left) => {
                self.state = if left > 1 { ParseState::Mouse(left - 1) } else { ParseState::Nothing }
            }
            ParseState::Text { escaped, mut text } => match byte {
                0x18 | 0x1a => {}
                0x07 => events.extend(parse_control_string(&text)),
                b'\\' if escaped => events.extend(parse_control_string(&text)),
                ESC => self.state = ParseState::Text { escaped: true, text },
                // A new escape sequence began before the control string ended. Discard the string.
                byte if escaped && self.start_sequence(byte, now) => {}
                _ => {
                    if text.len() < TEXT_MAX {
                        text.push(byte);
                    }
                    self.state = ParseState::Text { escaped: false, text };
                }
            },
            ParseState::Paste(mut text) => {
                text.push(byte);
                if text.ends_with(PASTE_END) {
                    text.truncate(text.len() - PASTE_END.len());
                    events.extend(paste_event(&text));
                } else {
                    if text.len() > PASTE_MAX + PASTE_END.len() {
                        text.remove(PASTE_MAX);
                    }
                    self.state = ParseState::Paste(text);
                }
            }
        }
    }

    fn after_escape(&mut self, byte: u8, now: RealTime, events: &mut Vec<UiEvent>) {
        match byte {
            ESC => self.begin(ParseState::TwoEscapes, now),
            // The Linux console sends Shift-Tab as ESC followed by Tab.
            b'\t' => events.push(key(KeyCode::BackTab)),
            _ if self.start_sequence(byte, now) => {}
            _ => {
                // ESC followed by a character means Alt with that character.
                let before = events.len();
                self.feed_outside_sequence(byte, now, events);
                if let Some(UiEvent::Key(key)) = events.get_mut(before) {
                    key.alt = true;
                }
            }
        }
    }

    fn after_two_escapes(&mut self, byte: u8, now: RealTime, events: &mut Vec<UiEvent>) {
        if !matches!(byte, b'[' | b'O') {
            events.push(key(KeyCode::Esc));
        }
        self.after_escape(byte, now, events);
    }

    /// Handles a byte outside any sequence.
    fn feed_outside_sequence(&mut self, byte: u8, now: RealTime, events: &mut Vec<UiEvent>) {
        if let Some((bracket, reported_at)) = self.reported_bracket.take()
            && now <= reported_at + LATE_SEQUENCE_TIME
            && (byte.is_ascii_digit() || (bracket == b'[' && b"?<>=IOM".contains(&byte)))
        {
            self.start_sequence(bracket, now);
            return self.feed(byte, now, events);
        }
        let late = self.escaped_at.take().is_some_and(|escaped_at| now <= escaped_at + LATE_SEQUENCE_TIME);
        if late && self.start_sequence(byte, now) {
            // `byte` is either a key pressed after Esc, or the rest of an escape sequence that
            // arrived slowly. Of the bytes that start a sequence, some are also bound to an
            // action. Remember those, so that they can be reported as keys if nothing follows.
            self.ambiguous_key = matches!(byte, b'P' | b'[' | b']').then_some(byte);
            return;
        }
        match byte {
            ESC => self.begin(ParseState::Escape, now),
            b'\r' => events.push(key(KeyCode::Enter)),
            // CRLF ends one line. A second Enter could confirm what the first has asked for.
            b'\n' if self.previous_byte == b'\r' => {}
            b'\t' => events.push(key(KeyCode::Tab)),
            0x7f => events.push(key(KeyCode::Backspace)),
            0 => events.push(ctrl(' ')),
            0x01..=0x1a => events.push(ctrl(char::from(byte - 1 + b'a'))),
            0x1c..=0x1f => events.push(ctrl(char::from(byte - 0x1c + b'4'))),
            b' '..=b'~' => events.push(key(KeyCode::Char(char::from(byte)))),
            0x80..=0x9f => self.control(byte, now),
            0xc2..=0xf4 => {
                let left = match byte {
                    0xc2..=0xdf => 1,
                    0xe0..=0xef => 2,
                    _ => 3,
                };
                self.begin(ParseState::Character { left, bytes: vec![byte] }, now);
            }
            // No other byte value can start a UTF-8 character.
            _ => {}
        }
    }

    /// Handles a C1 control code, which is equivalent to ESC followed by `byte - 0x40`.
    fn control(&mut self, byte: u8, now: RealTime) {
        self.start_sequence(byte - 0x40, now);
    }

    /// Starts the sequence that `byte` introduces after ESC. Returns `false` if there is no such
    /// sequence.
    fn start_sequence(&mut self, byte: u8, now: RealTime) -> bool {
        let state = match byte {
            b'[' => ParseState::Csi(Vec::new()),
            b'O' => ParseState::Ss3,
            b']' | b'P' | b'X' | b'^' | b'_' => ParseState::Text { escaped: false, text: vec![byte] },
            _ => return false,
        };
        self.begin(state, now);
        true
    }

    fn csi(&mut self, mut bytes: Vec<u8>, byte: u8, now: RealTime, events: &mut Vec<UiEvent>) {
        bytes.push(byte);
        match byte {
            ESC => self.begin(ParseState::Escape, now),
            0x18 | 0x1a => {}
            // In rxvt, a key pressed with Shift is sent as one number and a final `$`. A terminal
            // report can contain `$` too, but has two numbers before it and does not end there.
            b'$' if bytes[..bytes.len() - 1].iter().all(u8::is_ascii_digit) => {}
            // The function keys of the Linux console: `ESC [ [ A`.
            b'[' if bytes.len() == 1 => self.state = ParseState::Csi(bytes),
            b'A'..=b'E' if bytes == [b'[', byte] => events.push(key(KeyCode::F(1 + byte - b'A'))),
            b'M' if bytes.len() == 1 => self.state = ParseState::Mouse(3),
            b'~' if bytes == b"200~" => self.begin(ParseState::Paste(Vec::new()), now),
            0x40..=0x7e => match parse_csi_reply(&bytes).filter(|_| self.expects_replies) {
                Some(reply) => {
                    self.expects_replies = reply != TerminalReply::End;
                    events.push(UiEvent::Terminal(reply));
                }
                None => events.extend(parse_csi_input(&bytes)),
            },
            _ => self.state = ParseState::Csi(bytes),
        }
    }
}

/// Parses a completed control string. Returns `None` unless the string replies to a startup query.
fn parse_control_string(text: &[u8]) -> Option<UiEvent> {
    text.strip_prefix(b"]").and_then(parse_osc_reply).map(UiEvent::Terminal)
}

/// Parses the bytes after `ESC [` as a key or mouse event. Returns `None` for terminal reports.
fn parse_csi_input(bytes: &[u8]) -> Option<UiEvent> {
    let (end, parameters) = bytes.split_last()?;
    if let Some((b'<', numbers)) = parameters.split_first() {
        return (*end == b'M').then(|| parse_mouse(numbers)).flatten();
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
    let mut modifiers = number(1, 0);
    let first = number(0, 0);
    let code = match end {
        b'Z' => KeyCode::BackTab,
        b'P' | b'Q' | b'S' if first <= 1 => KeyCode::F(1 + end - b'P'),
        // With parameters, `R` is a cursor position report instead of F3.
        b'R' if parameters.is_empty() => KeyCode::F(3),
        b'~' if first == 27 => {
            modifiers = number(1, 0);
            character(number(2, 0))?
        }
        b'~' => match first {
            1 | 7 => KeyCode::Home,
            4 | 8 => KeyCode::End,
            3 => KeyCode::Delete,
            5 => KeyCode::PageUp,
            6 => KeyCode::PageDown,
            11..=15 => KeyCode::F(first as u8 - 10),
            17..=21 => KeyCode::F(first as u8 - 11),
            23..=26 => KeyCode::F(first as u8 - 12),
            2 => KeyCode::Other,
            _ => return None,
        },
        b'u' => character(first)?,
        end if first <= 1 => arrow(*end)?,
        _ => return None,
    };
    let held = modifiers.saturating_sub(1);
    let code = if code == KeyCode::Tab && held & 1 == 1 { KeyCode::BackTab } else { code };
    Some(UiEvent::Key(Key { code, ctrl: held & 4 == 4, alt: held & 2 == 2 }))
}

/// Parses an SGR mouse report, which holds the button and a one-based cell position.
fn parse_mouse(numbers: &[u8]) -> Option<UiEvent> {
    let mut numbers = str::from_utf8(numbers).ok()?.split(';').map(|number| number.parse::<u16>().ok());
    let button = numbers.next()??;
    let column = numbers.next()??;
    let row = numbers.next()??;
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
fn character(number: u32) -> Option<KeyCode> {
    match char::from_u32(number)? {
        '\r' => Some(KeyCode::Enter),
        '\t' => Some(KeyCode::Tab),
        '\u{1b}' => Some(KeyCode::Esc),
        '\u{7f}' => Some(KeyCode::Backspace),
        c if c.is_control() || ('\u{e000}'..='\u{f8ff}').contains(&c) => None,
        c => Some(KeyCode::Char(c)),
    }
}

const fn arrow(byte: u8) -> Option<KeyCode> {
    match byte {
        b'A' => Some(KeyCode::Up),
        b'B' => Some(KeyCode::Down),
        b'C' => Some(KeyCode::Right),
        b'D' => Some(KeyCode::Left),
        b'H' => Some(KeyCode::Home),
        b'F' => Some(KeyCode::End),
        _ => None,
    }
}

const fn key(code: KeyCode) -> UiEvent {
    UiEvent::Key(Key::plain(code))
}

const fn ctrl(c: char) -> UiEvent {
    UiEvent::Key(Key { code: KeyCode::Char(c), ctrl: true, alt: false })
}

fn paste_event(text: &[u8]) -> Option<UiEvent> {
    let text = String::from_utf8_lossy(text);
    (!text.is_empty()).then(|| UiEvent::Paste(text.replace("\r\n", "\n").replace('\r', "\n")))
}

/// The terminal's reply to a startup query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminalReply {
    /// The brightness of the terminal's background.
    Background { is_light: bool },
    /// The terminal can buffer a frame until the frame is complete.
    SynchronizedOutput,
    /// Ambiguous-width symbols take two columns, so only ASCII output stays aligned.
    WideSymbols,
    /// No more replies will follow.
    End,
}

/// Parses an OSC reply, given the bytes between `ESC ]` and the terminator.
fn parse_osc_reply(text: &[u8]) -> Option<TerminalReply> {
    let color = str::from_utf8(text).ok()?.strip_prefix("11;")?;
    let parts = color.strip_prefix("rgb:").or_else(|| color.strip_prefix("rgba:"))?;
    let mut parts = parts.split('/').map(|part| {
        let max = 16_u32.checked_pow(u32::try_from(part.len()).ok()?)?.checked_sub(1).filter(|max| *max > 0)?;
        Some(f64::from(u32::from_str_radix(part, 16).ok()?) / f64::from(max))
    });
    let (red, green, blue) = (parts.next()??, parts.next()??, parts.next()??);
    Some(TerminalReply::Background { is_light: 0.2126 * red + 0.7152 * green + 0.0722 * blue > 0.5 })
}

/// Parses a CSI reply, given the bytes after `ESC [`. Returns `None` for other sequences.
fn parse_csi_reply(bytes: &[u8]) -> Option<TerminalReply> {
    match bytes {
        // Synchronized output is enabled, or can be enabled.
        b"?2026;1$y" | b"?2026;2$y" => Some(TerminalReply::SynchronizedOutput),
        // The cursor is in column 5, so each of the two test symbols took two columns.
        b"1;5R" => Some(TerminalReply::WideSymbols),
        [b'?', .., b'c'] => Some(TerminalReply::End),
        _ => None,
    }
}

/// Reads the background brightness from `COLORFGBG`, which some terminals set instead of replying.
pub(crate) fn parse_colorfgbg(colorfgbg: &str) -> Option<TerminalReply> {
    let background: u8 = colorfgbg.rsplit(';').next()?.parse().ok()?;
    Some(TerminalReply::Background { is_light: matches!(background, 7 | 9..=15) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_reply_is_classified_at_any_precision() {
        let is_light = |text: &str| match parse_osc_reply(text.as_bytes()) {
            Some(TerminalReply::Background { is_light }) => Some(is_light),
            _ => None,
        };
        for light in ["11;rgb:ffff/ffff/ffff", "11;rgb:fd/f6/e3", "11;rgba:ffff/ffff/dddd/ffff", "11;rgb:f/f/f"] {
            assert_eq!(is_light(light), Some(true), "{light}");
        }
        for dark in ["11;rgb:0000/0000/0000", "11;rgb:28/28/28", "11;rgb:0000/2b2b/3636"] {
            assert_eq!(is_light(dark), Some(false), "{dark}");
        }
        for neither in
            ["11;?", "10;rgb:ffff/ffff/ffff", "11;rgb:ffff/ffff", "11;rgb://", "11;rgb:fffffffff/0/0", "11;rgb:x/y/z"]
        {
            assert_eq!(is_light(neither), None, "{neither}");
        }
        assert_eq!(parse_colorfgbg("0;15"), Some(TerminalReply::Background { is_light: true }));
        assert_eq!(parse_colorfgbg("15;default;0"), Some(TerminalReply::Background { is_light: false }));
        assert_eq!(parse_colorfgbg("15;default"), None);
    }
}
