//! The screen as a file: as text, with colours for a terminal, and as a picture that browsers and slides show.
//!
//! Kept true: what was on the screen is in the file, cell by cell; a picture needs nothing from elsewhere.
//! Not here: what is drawn (`view/`), who wants a file (`mod.rs`, `cli/export/`).

use std::sync::Arc;

use ratatui::backend::{Backend as _, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier};

use super::current_theme::CurrentTheme;
use super::event::UiEvent;
use super::replay::{self, Replay};
use super::seek::Seek;
use super::state::State;
use super::theme::{Theme, color};
use super::update::update;
use super::{TuiError, TuiOptions, layout, view};
use crate::recording::RecordedLayout;
use crate::util::text::{escape_markup, width};

/// A cell in a picture, in its units: at this size lines of neighbouring rows meet.
const CELL: (f64, f64) = (8.4, 16.0);
/// Where the text of a row stands in its cells.
const BASELINE: f64 = 12.5;

/// What a terminal shows that was not told which colours to use.
const PLAIN: (Color, Color) = (Color::Rgb(212, 212, 212), Color::Rgb(18, 18, 18));

/// How long an asciicast keeps its full frame rate after a change: an election timeout in slow motion fits into it.
const FULL_RATE_MS: u64 = 3_000;

/// Neighbouring cells that look alike.
struct Run {
    column: u16,
    cells: u16,
    text: String,
    colors: (Color, Color),
    modifier: Modifier,
}

fn runs(buffer: &Buffer, row: u16) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let mut column = buffer.area.x;
    while column < buffer.area.right() {
        let cell = &buffer[(column, row)];
        // The cells behind a wide character belong to it.
        let cells = u16::try_from(width(cell.symbol())).unwrap_or(1).max(1);
        let (colors, modifier) = ((cell.fg, cell.bg), cell.modifier);
        match runs.last_mut().filter(|run| run.colors == colors && run.modifier == modifier) {
            Some(run) => {
                run.text.push_str(cell.symbol());
                run.cells += cells;
            }
            None => runs.push(Run { column, cells, text: cell.symbol().to_owned(), colors, modifier }),
        }
        column += cells;
    }
    runs
}

fn rows(buffer: &Buffer) -> impl Iterator<Item = Vec<Run>> + '_ {
    (buffer.area.y..buffer.area.bottom()).map(|row| runs(buffer, row))
}

/// The screen without colours, a line for each row.
#[must_use]
pub fn text(buffer: &Buffer) -> String {
    let line = |runs: Vec<Run>| runs.iter().map(|run| run.text.as_str()).collect::<String>();
    rows(buffer).map(|runs| line(runs).trim_end().to_owned() + "\n").collect()
}

/// The numbers that choose a colour; `more` is 10 for backgrounds.
fn sgr(color: Color, more: u8) -> String {
    match color {
        Color::Reset => String::new(),
        Color::Rgb(r, g, b) => format!(";{};2;{r};{g};{b}", 38 + more),
        Color::Indexed(number) => format!(";{};5;{number}", 38 + more),
        named => color::ansi_number(named).map_or_else(String::new, |place| {
            let first = if place < 8 { 30 + place } else { 82 + place };
            format!(";{}", first + more)
        }),
    }
}

/// The screen for `cat` and `less -R`.
#[must_use]
pub fn ansi(buffer: &Buffer) -> String {
    const MODIFIERS: [(Modifier, &str); 6] = [
        (Modifier::BOLD, ";1"),
        (Modifier::DIM, ";2"),
        (Modifier::ITALIC, ";3"),
        (Modifier::UNDERLINED, ";4"),
        (Modifier::REVERSED, ";7"),
        (Modifier::CROSSED_OUT, ";9"),
    ];
    let mut out = String::new();
    for runs in rows(buffer) {
        for run in runs {
            out.push_str("\x1b[0");
            MODIFIERS
                .iter()
                .filter(|(one, _)| run.modifier.contains(*one))
                .for_each(|(_, number)| out.push_str(number));
            out += &sgr(run.colors.0, 0);
            out += &sgr(run.colors.1, 10);
            out.push('m');
            out += &run.text;
        }
        out.push_str("\x1b[0m\n");
    }
    out
}

fn hex(color: Color, plain: Color) -> String {
    let (r, g, b) = color::usual_rgb(if color == Color::Reset { plain } else { color }).unwrap_or_default();
    format!("#{r:02x}{g:02x}{b:02x}")
}

/// The start of an SVG image of a screen of this size.
pub(super) fn svg_start(area: Rect) -> String {
    let (wide, high) = (f64::from(area.width) * CELL.0, f64::from(area.height) * CELL.1);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {wide:.1} {high:.1}\" font-size=\"14\" \
         font-family=\"ui-monospace, 'DejaVu Sans Mono', Menlo, Consolas, monospace\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"{}\"/>\n",
        hex(Color::Reset, PLAIN.1)
    )
}

/// The SVG elements of a screen: its backgrounds, and the texts that go over them.
pub(super) fn svg_elements(buffer: &Buffer) -> [Vec<String>; 2] {
    let (mut backgrounds, mut texts) = (Vec::new(), Vec::new());
    let colors = |run: &Run| {
        let (ink, paper) = (hex(run.colors.0, PLAIN.0), hex(run.colors.1, PLAIN.1));
        if run.modifier.contains(Modifier::REVERSED) { (paper, ink) } else { (ink, paper) }
    };
    let size = |cells: u16| f64::from(cells) * CELL.0;
    for (row, runs) in rows(buffer).enumerate() {
        let y = row as f64 * CELL.1;
        for band in runs.chunk_by(|one, next| colors(one).1 == colors(next).1) {
            let (x, width) = (size(band[0].column - buffer.area.x), size(band.iter().map(|run| run.cells).sum()));
            let (paper, height) = (colors(&band[0]).1, CELL.1);
            if paper != hex(Color::Reset, PLAIN.1) {
                backgrounds.push(format!(
                    "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height}\" fill=\"{paper}\" shape-rendering=\"crispEdges\"/>\n"
                ));
            }
        }
        texts.extend(runs.iter().filter(|run| !run.text.trim().is_empty()).map(|run| {
            format!(
                "<text x=\"{:.1}\" y=\"{:.1}\" textLength=\"{:.1}\" lengthAdjust=\"spacingAndGlyphs\" \
                 xml:space=\"preserve\" fill=\"{}\"{}>{}</text>\n",
                size(run.column - buffer.area.x),
                y + BASELINE,
                size(run.cells),
                colors(run).0,
                look(run.modifier),
                escape_markup(&run.text)
            )
        }));
    }
    [backgrounds, texts]
}

/// The screen as an SVG image, whose text can be selected and searched.
#[must_use]
pub fn svg(buffer: &Buffer) -> String {
    svg_start(buffer.area) + &svg_elements(buffer).concat().concat() + "</svg>\n"
}

fn look(modifier: Modifier) -> String {
    let looks = [
        (Modifier::BOLD, " font-weight=\"bold\""),
        (Modifier::DIM, " fill-opacity=\"0.65\""),
        (Modifier::ITALIC, " font-style=\"italic\""),
        (Modifier::UNDERLINED, " text-decoration=\"underline\""),
    ];
    looks.iter().filter(|(one, _)| modifier.contains(*one)).map(|(_, look)| *look).collect()
}

/// A screen that nobody sees, on which moments of a recording are drawn.
pub struct Canvas {
    state: State,
    theme: Theme,
    area: Rect,
}

impl Canvas {
    /// One of this size, with the theme and the glyphs of the options.
    pub fn new(options: &TuiOptions, (width, height): (u16, u16)) -> Result<Self, TuiError> {
        let theme = CurrentTheme::new(options)?.colours;
        let mut state = State::new(Arc::default(), replay::CAPABILITIES);
        state.ascii = options.ascii || theme.ascii.unwrap_or(false);
        state.motion = options.motion;
        state.theme.clone_from(&theme.name);
        update(&mut state, UiEvent::Resize { width, height });
        Ok(Self { state, theme, area: Rect { x: 0, y: 0, width, height } })
    }

    /// Draws the present moment of a replay, in the layout that the user saw.
    pub fn draw(&mut self, replay: &Replay) -> Buffer {
        replay.show(&mut self.state);
        let recorded = replay.layout();
        self.state.set_layout(recorded.unwrap_or_else(|| RecordedLayout { is_automatic: true, ..self.state.layout() }));
        // The export may be too small for a picture that the user's terminal had room for.
        if recorded.is_none_or(|recorded| recorded.shows_picture) {
            layout::choose(&mut self.state);
        }
        // The way through a recording is of no use in a picture.
        self.state.replay = None;
        let mut buffer = Buffer::empty(self.area);
        view::draw(&self.state, &self.theme, self.area, &mut buffer);
        buffer
    }

    /// What a terminal is sent while the replay plays from where it is to its end: when, in milliseconds, and what.
    ///
    /// Frames are `every_ms` apart after each change, and further and further apart while nothing happens.
    pub fn play(&mut self, replay: &mut Replay, every_ms: u64) -> Vec<(u64, String)> {
        let first_ms = replay.position().at_ms;
        super::terminal::force_colors();
        let mut shown = Buffer::empty(self.area);
        let mut frames = vec![(0, "\x1b[?25l\x1b[2J".to_owned())];
        loop {
            let next = self.draw(replay);
            let changes = shown.diff(&next);
            if !changes.is_empty() {
                let mut bytes = Vec::new();
                // Memory takes all that is written.
                let _ = CrosstermBackend::new(&mut bytes).draw(changes.into_iter());
                frames.push((replay.position().at_ms - first_ms, String::from_utf8_lossy(&bytes).into_owned()));
            }
            shown = next;
            let (quiet_ms, until_change_ms) = replay.distance_to_changes_ms();
            let gap_ms = (quiet_ms.saturating_sub(FULL_RATE_MS) / 4).min(until_change_ms).max(every_ms);
            if !replay.seek(Seek::By(gap_ms.cast_signed())) {
                return frames;
            }
        }
    }
}
