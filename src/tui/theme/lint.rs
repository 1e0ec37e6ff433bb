//! Checks a theme for low contrast and for colors that look alike.

use super::color::{contrast, difference, rgb};
use super::{Slot, Theme};

/// The minimum WCAG 2 contrast ratios for text and for graphics.
const MIN_CONTRAST: (f64, f64) = (4.5, 3.0);
/// The `OKLab` distance below which two colors look alike.
const MIN_DISTANCE: f64 = 0.055;

/// The slots for lines and symbols, which need less contrast than text.
const GRAPHIC_SLOTS: [Slot; 5] =
    [Slot::Border, Slot::BorderFocus, Slot::TimerRest, Slot::TimerElapsed, Slot::EntryMissing];
/// The slots whose colors carry meaning. They must differ from each other and from the info color.
pub(crate) const STATUS_SLOTS: [Slot; 5] = [Slot::Leader, Slot::Candidate, Slot::Down, Slot::Warn, Slot::Ok];

/// Returns one message per readability problem. Only RGB colors are checked, because palette colors
/// depend on the terminal.
pub(crate) fn lint(theme: &Theme) -> Vec<String> {
    let ground = |slot: Slot| Some((slot.name(), theme.style(slot).bg.and_then(rgb)?));
    let backgrounds: Vec<_> =
        [Slot::Background, Slot::Selection, Slot::Overlay, Slot::Bar].into_iter().filter_map(ground).collect();
    let mut found = Vec::new();
    let mut check_contrast = |what: &str, fg, min: f64, backgrounds: &[(&str, (u8, u8, u8))]| {
        for (ground, bg) in backgrounds {
            let reached = contrast(fg, *bg);
            if reached < min {
                found.push(format!("{what} on {ground} has a contrast of {reached:.1}, and needs {min}"));
            }
        }
    };
    for slot in Slot::ALL.iter().copied() {
        let style = theme.style(slot);
        let Some(fg) = style.fg.and_then(rgb) else { continue };
        match style.bg.and_then(rgb) {
            Some(bg) => check_contrast(slot.name(), fg, MIN_CONTRAST.0, &[("its own background", bg)]),
            // Lines and symbols never appear on the header bar, so skip that background.
            None if GRAPHIC_SLOTS.contains(&slot) => {
                check_contrast(slot.name(), fg, MIN_CONTRAST.1, &backgrounds[..backgrounds.len().min(3)]);
            }
            None => check_contrast(slot.name(), fg, MIN_CONTRAST.0, &backgrounds),
        }
    }
    for (term, fg) in theme.terms().iter().enumerate().filter_map(|(at, style)| Some((at + 1, style.fg.and_then(rgb)?)))
    {
        check_contrast(&format!("color {term} of term_cycle"), fg, MIN_CONTRAST.0, &backgrounds);
    }
    let slots = STATUS_SLOTS.into_iter().chain([Slot::Info]).map(|slot| (slot.name(), theme.style(slot)));
    let colors: Vec<_> = slots.map(|(name, style)| (name, style.fg.and_then(rgb))).collect();
    for (at, (one, color)) in colors.iter().enumerate().take(STATUS_SLOTS.len()) {
        let is_alike =
            |other: Option<_>| color.zip(other).is_some_and(|(one, other)| difference(one, other) < MIN_DISTANCE);
        let alike = colors[at + 1..].iter().filter(|(_, other)| is_alike(*other));
        found.extend(alike.map(|(other, _)| format!("{one} and {other} look alike")));
    }
    found
}
