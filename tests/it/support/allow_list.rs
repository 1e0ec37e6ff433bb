//! A strict allow list for the bytes that a program may write to a terminal.
//!
//! The list shares no code with the program's sanitizer, so that the two cannot have the same bug.

/// The kind of process that writes to the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The program under test, without a shell.
    Program,
    /// An interactive shell that uses line editing, together with the programs that it starts.
    Shell,
}

/// The queries that the dashboard sends once at startup. They ask for the background color, support
/// for synchronized output, the width of two glyphs, and the terminal type.
const STARTUP_QUERIES: &str = "\x1b]11;?\x1b\\\x1b[?2026$p\x1b[H●○\x1b[6n\x1b[H\x1b[K\x1b[c";

/// The start of the sequence that sets the clipboard, which is only sent with `--clipboard`.
const CLIPBOARD_PREFIX: &[u8] = b"\x1b]52;c;";

/// The start of the sequence that sets the title, which only an attached console sends.
const TITLE_PREFIX: &[u8] = b"\x1b]2;";

/// The terminal modes that the dashboard may switch: synchronized output, cursor visibility, the
/// alternate screen, bracketed paste and mouse reporting.
const MODES: [&str; 12] = [
    "?2026h", "?2026l", "?25h", "?25l", "?1049h", "?1049l", "?2004h", "?2004l", "?1002h", "?1002l", "?1006h", "?1006l",
];

/// The number of recent bytes that are quoted in a violation message.
const CONTEXT_BYTES: usize = 60;

/// The maximum length of a control sequence.
const SEQUENCE_MAX: usize = 40;

/// Checks terminal output incrementally, so the output may be split at any byte.
pub struct AllowList {
    source: Source,
    /// The bytes of an incomplete escape sequence or character.
    pending: Vec<u8>,
    /// Whether the program has sent its startup queries.
    pub sent_queries: bool,
    /// The number of frames that were drawn with synchronized output.
    pub frames: usize,
    /// Whether the program is allowed to set the clipboard.
    pub may_copy: bool,
    /// The text that was last copied to the clipboard, in base64.
    pub copied: Option<String>,
    /// The titles that were set, in order.
    pub titles: Vec<String>,
    /// How many titles have been saved and not yet restored.
    pub saved_titles: i32,
    pub bells: usize,
    recent: Vec<u8>,
    violation: Option<String>,
}

impl AllowList {
    pub const fn new(source: Source) -> Self {
        Self {
            source,
            pending: Vec::new(),
            sent_queries: false,
            frames: 0,
            may_copy: false,
            copied: None,
            titles: Vec::new(),
            saved_titles: 0,
            bells: 0,
            recent: Vec::new(),
            violation: None,
        }
    }

    /// Takes the description of the first forbidden output, if there was any.
    pub fn take_violation(&mut self) -> Option<String> {
        self.violation.take()
    }

    pub fn read(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if self.violation.is_some() {
                return;
            }
            self.recent.push(*byte);
            let surplus = self.recent.len().saturating_sub(CONTEXT_BYTES);
            self.recent.drain(..surplus);
            self.pending.push(*byte);
            match self.check_pending() {
                Ok(true) => {
                    self.frames += usize::from(self.pending == b"\x1b[?2026h");
                    self.pending.clear();
                }
                Ok(false) => {}
                Err(reason) => {
                    let recent = String::from_utf8_lossy(&self.recent);
                    self.violation = Some(format!("{reason}, at the end of {recent:?}"));
                }
            }
        }
    }

    /// Returns whether `pending` holds a complete character or escape sequence. Fails if the bytes
    /// are not on the allow list.
    fn check_pending(&mut self) -> Result<bool, String> {
        // This sequence enters the alternate screen. It marks the start of a new dashboard, which
        // may send the startup queries again.
        self.sent_queries &= self.pending != b"\x1b[?1049h";
        if !self.sent_queries
            && self.pending.len() > 2
            && let Some(queries) = [STARTUP_QUERIES.to_owned(), STARTUP_QUERIES.replace("●○", "  ")]
                .iter()
                .find(|queries| queries.as_bytes().starts_with(&self.pending))
        {
            self.sent_queries = self.pending.len() == queries.len();
            return Ok(self.sent_queries);
        }
        if let Some(copied) = self.pending.strip_prefix(CLIPBOARD_PREFIX).filter(|_| self.may_copy) {
            let copied = String::from_utf8_lossy(copied).into_owned();
            return self.check_clipboard(&copied);
        }
        if let Some(title) = self.pending.strip_prefix(TITLE_PREFIX).filter(|_| self.saved_titles > 0) {
            let Some(title) = title.strip_suffix(b"\x1b\\") else { return Ok(false) };
            let title = String::from_utf8_lossy(title).into_owned();
            let is_text = title.chars().all(is_visible);
            self.titles.push(title.clone());
            return if is_text { Ok(true) } else { Err(format!("the title {title:?}")) };
        }
        match self.pending.as_slice() {
            [0x1b] | [0x1b, b'['] => Ok(false),
            pending if self.saved_titles > 0 && TITLE_PREFIX.starts_with(pending) => Ok(false),
            pending @ (b"\x1b[22;2t" | b"\x1b[23;2t") => {
                self.saved_titles += if pending == b"\x1b[22;2t" { 1 } else { -1 };
                Ok(true)
            }
            [0x07] if self.saved_titles > 0 => {
                self.bells += 1;
                Ok(true)
            }
            [0x1b, b']'] if !self.sent_queries => Ok(false),
            pending if self.may_copy && CLIPBOARD_PREFIX.starts_with(pending) => Ok(false),
            [0x1b, b'[', .., last] => self.check_sequence(*last),
            [0x1b, second, ..] => Err(format!("ESC {:?}", char::from(*second))),
            [b'\r' | b'\n'] => Ok(true),
            [0x07 | 0x08] if self.source == Source::Shell => Ok(true),
            [control @ (..0x20 | 0x7f)] => Err(format!("the control character {control:#04x}")),
            bytes => match str::from_utf8(bytes) {
                Ok(text) => text.chars().all(is_visible).then_some(true).ok_or_else(|| format!("{text:?}")),
                Err(error) if error.error_len().is_none() => Ok(false),
                Err(_) => Err(format!("{bytes:x?}, which is not UTF-8")),
            },
        }
    }

    fn check_clipboard(&mut self, text: &str) -> Result<bool, String> {
        let (text, is_complete) = text.strip_suffix("\x1b\\").map_or((text, false), |text| (text, true));
        let text = if is_complete { text } else { text.trim_end_matches('\x1b') };
        if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte)) {
            return Err(format!("{text:?} is not base64"));
        }
        self.copied = is_complete.then(|| text.to_owned()).or_else(|| self.copied.take());
        Ok(is_complete)
    }

    fn check_sequence(&self, last: u8) -> Result<bool, String> {
        let text = String::from_utf8_lossy(&self.pending[2..]);
        match last {
            b'0'..=b'9' | b';' | b'?' if text.len() < SEQUENCE_MAX => return Ok(false),
            _ => {}
        }
        let numbers = text.get(..text.len() - 1).unwrap_or_default();
        let plain = numbers.bytes().all(|byte| byte.is_ascii_digit() || byte == b';');
        let known = match last {
            // These sequences set colors, move the cursor or erase text.
            b'm' | b'H' | b'J' | b'K' => plain,
            // bash 3.2, as on macOS, turns on the meta key before its first prompt.
            b'h' if text == "?1034h" => self.source == Source::Shell,
            b'h' | b'l' => MODES.contains(&text.as_ref()),
            b'A' | b'B' | b'C' | b'D' | b'P' | b'@' => plain && self.source == Source::Shell,
            _ => false,
        };
        if known { Ok(true) } else { Err(format!("CSI {text:?}")) }
    }
}

/// Returns false for control characters, and for characters that reorder, join or hide other text.
const fn is_visible(c: char) -> bool {
    !matches!(c,
        '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{9f}'
        | '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{fffe}' | '\u{ffff}'
        | '\u{e0000}'..='\u{e007f}')
}
