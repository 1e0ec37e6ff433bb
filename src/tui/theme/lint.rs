//! What makes a theme hard to use: text that can hardly be read, and colours that cannot be told apart.
//!
//! Not here: mistakes in the file (`file.rs`).

use super::color::{contrast, difference, rgb};
use super::{Slot, Theme};

/// Contrast that text needs, and signs and lines, as WCAG 2 has it.
const LEAST: (f64, f64) = (4.5, 3.0);
/// Colours that are nearer to each other look alike: a distance in `OKLab`.
const ALIKE: f64 = 0.055;

/// Lines and signs, which need less contrast than text.
const SIGNS: [Slot; 5] = [Slot::Border, Slot::BorderFocus, Slot::TimerRest, Slot::TimerElapsed, Slot::EntryMissing];
/// The colours that mean something. None may look like another, like plain information, or like a term.
pub const MEANINGS: [Slot; 5] = [Slot::Leader, Slot::Candidate, Slot::Down, Slot::Warn, Slot::Ok];

/// What is hard to read or to tell apart, one sentence each. Only colours that the theme itself defines can be judged, not those
/// of the terminal.
#[must_use]
pub fn lint(theme: &Theme) -> Vec<String> {
    let ground = |slot: Slot| Some((slot.name(), theme.style(slot).bg.and_then(rgb)?));
    let grounds: Vec<_> =
        [Slot::Background, Slot::Selection, Slot::Overlay, Slot::Bar].into_iter().filter_map(ground).collect();
    let mut found = Vec::new();
    let mut judge = |what: &str, fg, least: f64, grounds: &[(&str, (u8, u8, u8))]| {
        for (ground, bg) in grounds {
            let reached = contrast(fg, *bg);
            if reached < least {
                found.push(format!("{what} on {ground} has a contrast of {reached:.1}, and needs {least}"));
            }
        }
    };
    for slot in Slot::ALL.iter().copied() {
        let style = theme.style(slot);
        let Some(fg) = style.fg.and_then(rgb) else { continue };
        match style.bg.and_then(rgb) {
            Some(bg) => judge(slot.name(), fg, LEAST.0, &[("its own background", bg)]),
            // Lines lie on the page and on overlays only.
            None if SIGNS.contains(&slot) => judge(slot.name(), fg, LEAST.1, &grounds[..grounds.len().min(3)]),
            None => judge(slot.name(), fg, LEAST.0, &grounds),
        }
    }
    for (term, fg) in theme.terms().iter().enumerate().filter_map(|(at, style)| Some((at + 1, style.fg.and_then(rgb)?)))
    {
        judge(&format!("color {term} of term_cycle"), fg, LEAST.0, &grounds);
    }
    let slots = MEANINGS.into_iter().chain([Slot::Info]).map(|slot| (slot.name(), theme.style(slot)));
    let terms = theme.terms().iter().map(|style| ("a color of term_cycle", *style));
    let colors: Vec<_> = slots.chain(terms).map(|(name, style)| (name, style.fg.and_then(rgb))).collect();
    for (at, (one, color)) in colors.iter().enumerate().take(MEANINGS.len()) {
        let is_alike = |other: Option<_>| color.zip(other).is_some_and(|(one, other)| difference(one, other) < ALIKE);
        let alike = colors[at + 1..].iter().filter(|(_, other)| is_alike(*other));
        found.extend(alike.map(|(other, _)| format!("{one} and {other} look alike")));
    }
    found
}
