//! What the console asks the terminal once, at its start, and what the terminal answers.
//!
//! Variables of the environment do not say it: SSH passes on little more than `TERM`. So the
//! terminal itself is asked for its background, for synchronized output (DEC mode 2026), and for
//! where its cursor is after two signs that some fonts draw two columns wide. The last question is
//! one that every terminal answers; what has not been answered by then will not be.
//!
//! Kept true: nothing is asked later; a terminal that does not answer is drawn on as if it had not
//! been asked. Not here: how answers are told from keys (`input.rs`), what follows from them
//! (`mod.rs`).

use std::time::Duration;

/// The queries sent to the terminal at startup, because SSH forwards little more than `TERM`.
///
/// They ask for the background color, for synchronized output (DEC mode 2026), and for the cursor
/// position after two ambiguous-width symbols, which are then erased. Every terminal answers the
/// last query, so that reply marks the end. Without replies, the defaults apply.
pub const QUESTIONS: &str = "\x1b]11;?\x1b\\\x1b[?2026$p\x1b[H●○\x1b[6n\x1b[H\x1b[K\x1b[c";

/// How long the first frame waits for the terminal's replies, which decide the colors.
pub const WAIT: Duration = Duration::from_millis(150);

/// The terminal's reply to a startup query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminalFact {
    /// The brightness of the terminal's background.
    Background { is_light: bool },
    /// The terminal can buffer a frame until the frame is complete.
    SynchronizedOutput,
    /// Ambiguous-width symbols take two columns, so only ASCII output stays aligned.
    WideSigns,
    /// No more replies will follow.
    End,
}

/// Parses an OSC reply, given the bytes between `ESC ]` and the terminator.
#[must_use]
pub fn of_command(text: &[u8]) -> Option<TerminalFact> {
    let color = str::from_utf8(text).ok()?.strip_prefix("11;")?;
    let parts = color.strip_prefix("rgb:").or_else(|| color.strip_prefix("rgba:"))?;
    let mut parts = parts.split('/').map(|part| {
        let most = 16_u32.checked_pow(u32::try_from(part.len()).ok()?)?.checked_sub(1).filter(|most| *most > 0)?;
        Some(f64::from(u32::from_str_radix(part, 16).ok()?) / f64::from(most))
    });
    let (red, green, blue) = (parts.next()??, parts.next()??, parts.next()??);
    Some(TerminalFact::Background { is_light: 0.2126 * red + 0.7152 * green + 0.0722 * blue > 0.5 })
}

/// Parses a CSI reply, given the bytes after `ESC [`. Returns `None` for other sequences.
#[must_use]
pub fn of_sequence(bytes: &[u8]) -> Option<TerminalFact> {
    match bytes {
        // Synchronized output is enabled, or can be enabled.
        b"?2026;1$y" | b"?2026;2$y" => Some(TerminalFact::SynchronizedOutput),
        // The cursor is in column 5, so each of the two test symbols took two columns.
        b"1;5R" => Some(TerminalFact::WideSigns),
        [b'?', .., b'c'] => Some(TerminalFact::End),
        _ => None,
    }
}

/// Reads the background brightness from `COLORFGBG`, which some terminals set instead of replying.
#[must_use]
pub fn background_of(colorfgbg: &str) -> Option<TerminalFact> {
    let background: u8 = colorfgbg.rsplit(';').next()?.parse().ok()?;
    Some(TerminalFact::Background { is_light: matches!(background, 7 | 9..=15) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_of_all_widths_are_light_or_dark() {
        let is_light = |text: &str| match of_command(text.as_bytes()) {
            Some(TerminalFact::Background { is_light }) => Some(is_light),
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
        assert_eq!(background_of("0;15"), Some(TerminalFact::Background { is_light: true }));
        assert_eq!(background_of("15;default;0"), Some(TerminalFact::Background { is_light: false }));
        assert_eq!(background_of("15;default"), None);
    }
}
