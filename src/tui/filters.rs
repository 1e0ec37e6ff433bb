//! The word matching that all filters use, and the pins of a pane.

/// The maximum number of pins per pane. A further pin replaces the oldest.
const PINS_MAX: usize = 3;

/// Returns whether `text` contains every word of `filter`, ignoring case.
pub(crate) fn matches_filter(filter: &str, text: &str) -> bool {
    let text = text.to_lowercase();
    filter.split_whitespace().all(|word| text.contains(&word.to_lowercase()))
}

/// Adds `item` to a pane's pins, or removes it if it is already pinned.
pub(super) fn toggle_pin<P>(pins: &mut Vec<P>, item: P, is_same: impl Fn(&P, &P) -> bool) {
    match pins.iter().position(|pin| is_same(pin, &item)) {
        Some(index) => drop(pins.remove(index)),
        None => pins.push(item),
    }
    pins.drain(..pins.len().saturating_sub(PINS_MAX));
}
