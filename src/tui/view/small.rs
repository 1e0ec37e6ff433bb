//! One line for a terminal that has room for no more.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::widgets::{Pen, width};
use super::{dialog, health};
use crate::insight;
use crate::model::{Hosting, SessionMode};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};

/// Draws the longest one-line status that fits, for terminals that are too small for panes.
pub(super) fn draw(state: &State, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let view = &state.view;
    let leaders = view.self_declared_leaders();
    let leads = match leaders[..] {
        [] => String::from("no leader"),
        [leader] => format!("{} leads", leader.id),
        [..] => format!("{} leaders", leaders.len()),
    };
    let is_violated = view.safety.violations().next().is_some();
    let (writes, slot) =
        if is_violated { ("SAFETY VIOLATED", Slot::Bad) } else { health::verdict_words(&insight::as_running(view)) };
    if let InputMode::Dialog(dialog) = &state.mode {
        Pen::new(buf, area, 0, state).put(&dialog::line(dialog), theme.style(Slot::Key));
        return;
    }
    let stopped = if view.stopped { "PAUSED " } else { "" };
    let held = match (view.session.hosting, &view.session.mode) {
        (Hosting::InProcess, _) => String::new(),
        (held, SessionMode::Own) => format!("{} ", held.name().to_uppercase()),
        (held, mode) => format!("{} {} ", held.name().to_uppercase(), mode.name().to_uppercase()),
    };
    let up =
        format!("{}/{} up", insight::up(view).map_or_else(|| String::from("?"), |up| up.to_string()), view.nodes.len());
    let forms = [
        format!("raft-tui {held}{stopped}{leads}, {up}, {writes}, enlarge to 60x16"),
        format!("{held}{stopped}{leads}, {up}, {writes}, enlarge to 60x16"),
        format!("{held}{stopped}{leads}, {up}, {writes}"),
        format!("{leads}, {writes}, enlarge to 60x16"),
        format!("{leads}, {up}, {writes}"),
        format!("{leads}, {writes}"),
        leads,
    ];
    let second = "enlarge to 60x16";
    let fits = forms.iter().find(|form| width(form) <= area.width);
    let shown = fits.or_else(|| forms.last()).map_or("", String::as_str);
    Pen::new(buf, area, 0, state).put(shown, theme.style(slot));
    if area.height > 1 && !shown.contains(second) && width(second) <= area.width {
        Pen::new(buf, area, 1, state).put(second, theme.style(Slot::Muted));
    }
}
