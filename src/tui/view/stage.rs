//! The stage: few and large words, and the diagram of the cluster.
//!
//! Kept true: parts keep their places from step to step. Not here: what is said (`drill/scene/`),
//! the diagram (`diagram/`), the log (`log.rs`).

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::widgets::{Pen, span, spans_width, wrap};
use super::{log, picture};
use crate::drill::scene::Show;
use crate::tui::big::{self, Dots};
use crate::tui::glyphs::Glyphs;
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::or_dash;

/// The minimum height for the larger headline.
const TALL: u16 = 36;
/// The minimum diagram height at which messages are easy to follow.
const RING: u16 = 14;
/// The minimum height of the narration.
const WORDS: u16 = 4;
/// The width of the longest headline in the largest letters.
const WIDE: u16 = 150;

pub(super) fn draw(state: &State, show: &Show, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let is_tall = area.height >= TALL;
    let dots = if is_tall { largest_dots(state) } else { Dots::of(state.ascii) };
    let mut below = area;
    let mut take = |rows: u16| {
        let rows = rows.min(below.height);
        let taken = Rect { height: rows, ..below };
        below = Rect { y: below.y + rows, height: below.height - rows, ..below };
        taken
    };
    draw_title(state, show, theme, take(1), buf);
    take(u16::from(is_tall));
    // On a small screen, a scene that shows logs has no space for the headline.
    if is_tall || show.scenes.get(show.scene).is_none_or(|scene| !scene.shows_logs) {
        draw_headline(state, theme, take(dots.rows()), dots, buf);
    }
    take(u16::from(is_tall));
    let words = words(state, show, area.width.saturating_sub(4).min(110));
    let place = take(WORDS.max(words.len() as u16));
    for (row, (line, slot)) in (0..).zip(&words) {
        Pen::new(buf, place, row, state).skip(2).put(line, theme.style(*slot));
    }
    let left = below.height;
    let logs = log_rows(state, show, left);
    let areas = layout::Areas {
        picture: Rect { height: left - logs, ..below },
        log: Rect { y: below.y + left - logs, height: logs, ..below },
        nodes: Rect::ZERO,
        is_joined: false,
        ..layout::areas(state.width, state.height, state)
    };
    picture::draw(state, theme, &areas, buf);
    log::draw(state, theme, &areas, buf);
}

/// Returns how many of the `left` rows the logs get. The diagram has the others.
fn log_rows(state: &State, show: &Show, left: u16) -> u16 {
    let frame = 1 + u16::from(layout::areas(state.width, state.height, state).boxed);
    let rows = u16::try_from(state.view.nodes.len()).unwrap_or(u16::MAX).saturating_add(1 + frame);
    let is_about_logs = show.scenes.get(show.scene).is_some_and(|scene| scene.shows_logs);
    if is_about_logs || left.saturating_sub(rows) > RING { rows.min(left.saturating_sub(frame + 2)) } else { 0 }
}

/// Returns the largest letters in which a headline fits the width of the screen.
pub(super) const fn largest_dots(state: &State) -> Dots {
    if state.width >= WIDE && !state.ascii { Dots::Double } else { Dots::of(state.ascii) }
}

fn draw_title(state: &State, show: &Show, theme: &Theme, row: Rect, buf: &mut Buffer) {
    let bar = theme.style(Slot::Bar);
    buf.set_style(row, bar);
    let scene = show.scenes.get(show.scene);
    let title = scene.map_or("", |scene| scene.title.as_str());
    let paper = scene.and_then(|scene| scene.paper.as_deref()).map(|paper| format!("  {paper}")).unwrap_or_default();
    let mut pen = Pen::new(buf, row, 0, state);
    pen.skip(1).put(&format!("{}/{}  ", show.scene + 1, show.scenes.len()), bar);
    pen.put(title, bar.patch(theme.style(Slot::Title))).put(&paper, bar);
    let mut right = Vec::new();
    if show.score.1 > 0 {
        right.push(span(format!("guesses {} of {}   ", show.score.0, show.score.1), bar));
    }
    if state.view.stopped {
        right.extend([span(" PAUSED ", bar.patch(theme.style(Slot::Stopped))), span("  ", bar)]);
    }
    right.push(span(if show.is_ready() { "PgDn: next" } else { "wait " }, bar));
    let column = row.right().saturating_sub(spans_width(&right) + 1);
    pen.to(column).spans(&right);
}

/// Draws the leader and the term in large letters.
pub(super) fn draw_headline(state: &State, theme: &Theme, area: Rect, dots: Dots, buf: &mut Buffer) {
    let leaders = state.view.self_declared_leaders();
    let (text, slot) = match leaders[..] {
        [_, _, ..] => (format!("{} leaders", leaders.len()), Slot::Bad),
        [leader] => (format!("{} leads  term {}", leader.id, or_dash(leader.term)), Slot::Leader),
        [] => (String::from("No leader"), Slot::Bad),
    };
    for (row, line) in (0..).zip(big::rows(&text, dots)) {
        Pen::new(buf, area, row, state).skip(2).put(&line, theme.style(slot));
    }
}

/// Returns the step's narration, its result, and any question for the audience.
fn words(state: &State, show: &Show, columns: u16) -> Vec<(String, Slot)> {
    let view = &state.view;
    let (say, then) = show.sentences(view);
    let mut lines = Vec::new();
    let mut add = |text: &str, slot: Slot| lines.extend(wrap(text, columns).into_iter().map(|line| (line, slot)));
    match show.question(view).filter(|_| show.asks()) {
        Some(question) => {
            add(&question, Slot::Title);
            let choices = show.choices(view);
            let choices: Vec<String> = choices.iter().map(|(number, what)| format!("{number} {what}")).collect();
            add(&choices.join("   "), Slot::Key);
            if let Some(said) = said(show, state) {
                add(&format!("You say: {said}"), Slot::Text);
            }
        }
        None => add(&say, Slot::Title),
    }
    if let Some(then) = then {
        add(&then, Slot::Text);
    }
    if let Some((text, slot)) = verdict(show, state) {
        add(&text, slot);
    }
    if let Some(trouble) = &show.trouble {
        add(trouble, Slot::Bad);
    }
    lines
}

fn choice(show: &Show, state: &State, number: usize) -> Option<String> {
    show.choices(&state.view).into_iter().find(|(known, _)| *known == number).map(|(_, what)| what)
}

fn said(show: &Show, state: &State) -> Option<String> {
    choice(show, state, show.guess.said?)
}

/// Returns the audience's guess, and the right answer if the guess was wrong.
fn verdict(show: &Show, state: &State) -> Option<(String, Slot)> {
    let (said, right) = (said(show, state)?, choice(show, state, show.guess.right?)?);
    let glyphs = Glyphs::of(state.ascii);
    Some(if said == right {
        (format!("{} You said {said}.", glyphs.good), Slot::Ok)
    } else {
        (format!("{} You said {said}. The answer is {right}.", glyphs.bad), Slot::Warn)
    })
}
