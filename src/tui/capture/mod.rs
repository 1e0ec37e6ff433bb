//! Exports the screen, cell by cell, as plain text, ANSI text or a self-contained SVG image.

mod shapes;

use std::sync::Arc;

use ratatui::backend::{Backend as _, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier};

use super::current_theme::CurrentTheme;
use super::event::UiEvent;
use super::replay::{self, Replay};
use super::seek::{Position, Seek};
use super::state::State;
use super::theme::{Theme, color};
use super::update::update;
use super::{TuiError, TuiOptions, layout, terminal, view};
use crate::recording::RecordedLayout;
use crate::util::text::{escape_markup, width};
use shapes::Shape;

/// The width and height of a cell in SVG units, chosen so that box lines of adjacent rows join.
const CELL: (f64, f64) = (8.4, 16.0);
/// The offset of the text baseline from the top of a cell.
const BASELINE: f64 = 12.5;

/// The foreground and background that stand in for the terminal's default colors.
const DEFAULT_COLORS: (Color, Color) = (Color::Rgb(212, 212, 212), Color::Rgb(18, 18, 18));

/// How long an asciicast keeps its full frame rate after the cluster changes. This is long enough
/// to show an election timeout in slow motion.
const FULL_RATE_MS: u64 = 3_000;

/// Adjacent cells with the same style.
struct Run {
    column: u16,
    cells: u16,
    text: String,
    colors: (Color, Color),
    modifier: Modifier,
    /// How an image draws the cells, if not as text.
    shape: Option<Shape>,
}

fn runs(buffer: &Buffer, row: u16) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let mut column = buffer.area.x;
    while column < buffer.area.right() {
        let cell = &buffer[(column, row)];
        // A wide character also covers the cells that follow it.
        let cells = u16::try_from(width(cell.symbol())).unwrap_or(1).max(1);
        let colors = (cell.fg, cell.bg);
        let modifier = cell.modifier;
        let shape = Shape::of(cell.symbol());
        match runs.last_mut().filter(|run| (run.colors, run.modifier, run.shape) == (colors, modifier, shape)) {
            Some(run) => {
                run.text.push_str(cell.symbol());
                run.cells += cells;
            }
            None => runs.push(Run { column, cells, text: cell.symbol().to_owned(), colors, modifier, shape }),
        }
        column += cells;
    }
    runs
}

fn rows(buffer: &Buffer) -> impl Iterator<Item = Vec<Run>> + '_ {
    (buffer.area.y..buffer.area.bottom()).map(|row| runs(buffer, row))
}

/// Returns the screen as plain text, one line per row.
pub(crate) fn text(buffer: &Buffer) -> String {
    let line = |runs: Vec<Run>| runs.iter().map(|run| run.text.as_str()).collect::<String>();
    rows(buffer).map(|runs| line(runs).trim_end().to_owned() + "\n").collect()
}

/// Returns the SGR parameters for `color`. `offset` is 0 for a foreground and 10 for a background.
fn sgr(color: Color, offset: u8) -> String {
    match color {
        Color::Reset => String::new(),
        Color::Rgb(r, g, b) => format!(";{};2;{r};{g};{b}", 38 + offset),
        Color::Indexed(number) => format!(";{};5;{number}", 38 + offset),
        named => color::ansi_number(named).map_or_else(String::new, |place| {
            let first = if place < 8 { 30 + place } else { 82 + place };
            format!(";{}", first + offset)
        }),
    }
}

/// Returns the screen with ANSI colors, for `cat` and `less -R`.
pub(crate) fn ansi(buffer: &Buffer) -> String {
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

/// Returns the start of an SVG image of a screen of this size.
pub(super) fn svg_start(area: Rect) -> String {
    let (wide, high) = (f64::from(area.width) * CELL.0, f64::from(area.height) * CELL.1);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {wide:.1} {high:.1}\" font-size=\"14\" \
         font-family=\"ui-monospace, 'DejaVu Sans Mono', Menlo, Consolas, monospace\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"{}\"/>\n",
        hex(Color::Reset, DEFAULT_COLORS.1)
    )
}

/// Returns the SVG elements of a screen: its backgrounds, and the texts that go over them.
pub(super) fn svg_elements(buffer: &Buffer) -> [Vec<String>; 2] {
    let mut backgrounds = Vec::new();
    let mut texts = Vec::new();
    let colors = |run: &Run| {
        let foreground = hex(run.colors.0, DEFAULT_COLORS.0);
        let background = hex(run.colors.1, DEFAULT_COLORS.1);
        if run.modifier.contains(Modifier::REVERSED) { (background, foreground) } else { (foreground, background) }
    };
    let size = |cells: u16| f64::from(cells) * CELL.0;
    for (row, runs) in rows(buffer).enumerate() {
        let y = row as f64 * CELL.1;
        for band in runs.chunk_by(|one, next| colors(one).1 == colors(next).1) {
            let x = size(band[0].column - buffer.area.x);
            let width = size(band.iter().map(|run| run.cells).sum());
            let background = colors(&band[0]).1;
            let height = CELL.1;
            if background != hex(Color::Reset, DEFAULT_COLORS.1) {
                backgrounds.push(format!(
                    "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height}\" fill=\"{background}\" shape-rendering=\"crispEdges\"/>\n"
                ));
            }
        }
        texts.extend(runs.iter().filter(|run| !run.text.trim().is_empty()).map(|run| {
            if let Some(shape) = run.shape {
                let opacity = if run.modifier.contains(Modifier::DIM) { 0.65 } else { 1.0 };
                return shape.svg(&run.text, (size(run.column - buffer.area.x), y), &colors(run).0, opacity);
            }
            format!(
                "<text x=\"{:.1}\" y=\"{:.1}\" textLength=\"{:.1}\" lengthAdjust=\"spacingAndGlyphs\" \
                 xml:space=\"preserve\" fill=\"{}\"{}>{}</text>\n",
                size(run.column - buffer.area.x),
                y + BASELINE,
                size(run.cells),
                colors(run).0,
                svg_attributes(run.modifier),
                escape_markup(&run.text)
            )
        }));
    }
    [backgrounds, texts]
}

/// Returns the screen as an SVG image, whose text can be selected and searched.
pub(crate) fn svg(buffer: &Buffer) -> String {
    svg_start(buffer.area) + &svg_elements(buffer).concat().concat() + "</svg>\n"
}

fn svg_attributes(modifier: Modifier) -> String {
    let looks = [
        (Modifier::BOLD, " font-weight=\"bold\""),
        (Modifier::DIM, " fill-opacity=\"0.65\""),
        (Modifier::ITALIC, " font-style=\"italic\""),
        (Modifier::UNDERLINED, " text-decoration=\"underline\""),
    ];
    looks.iter().filter(|(one, _)| modifier.contains(*one)).map(|(_, attribute)| *attribute).collect()
}

/// An off-screen buffer for rendering recordings.
pub(crate) struct Canvas {
    state: State,
    theme: Theme,
    area: Rect,
}

impl Canvas {
    /// Creates a canvas of the given size, with the theme and glyphs from `options`.
    pub(crate) fn new(options: &TuiOptions, (width, height): (u16, u16)) -> Result<Self, TuiError> {
        let theme = CurrentTheme::new(options)?.active;
        let mut state = State::new(Arc::default(), replay::CAPABILITIES);
        state.display.set_ascii(options.ascii || theme.ascii.unwrap_or(false));
        state.display.set_animated(options.motion);
        update(&mut state, UiEvent::Resize { width, height });
        Ok(Self { state, theme, area: Rect { x: 0, y: 0, width, height } })
    }

    /// Draws the present moment of a replay, in the layout that the user saw.
    pub(crate) fn draw(&mut self, replay: &Replay) -> Buffer {
        replay.show(&mut self.state);
        let recorded = replay.layout();
        self.state.restore_layout(
            recorded.unwrap_or_else(|| RecordedLayout { is_automatic: true, ..self.state.recorded_layout() }),
        );
        // The export may be too small for a diagram that the user's terminal had room for.
        if recorded.is_none_or(|recorded| recorded.shows_diagram) {
            layout::apply_automatic(&mut self.state);
        }
        // Hide the playback controls in exported images.
        self.state.replay = None;
        let mut buffer = Buffer::empty(self.area);
        view::draw(&self.state, &self.theme, self.area, &mut buffer);
        buffer
    }

    /// Plays the replay to its end. Returns each frame as `(time in milliseconds, terminal
    /// output)`.
    ///
    /// Just after the cluster changes, frames are `every_ms` apart. The interval grows while the
    /// cluster is idle. Of more than `frames_max` frames, an even selection is drawn.
    pub(crate) fn play(&mut self, replay: &mut Replay, every_ms: u64, frames_max: usize) -> Vec<(u64, String)> {
        let Position { at_ms: first_ms, last_ms, .. } = *replay.position();
        let mut times = Vec::new();
        let mut at_ms = first_ms;
        while at_ms < last_ms {
            times.push(at_ms);
            let (quiet_ms, until_change_ms) = replay.distance_to_changes_ms(at_ms);
            at_ms += (quiet_ms.saturating_sub(FULL_RATE_MS) / 4).min(until_change_ms).max(every_ms);
        }

        terminal::force_colors();
        let mut shown = Buffer::empty(self.area);
        let mut frames = vec![(0, "\x1b[?25l\x1b[2J".to_owned())];
        for &at_ms in times.iter().step_by(times.len().div_ceil(frames_max).max(1)).chain([&last_ms]) {
            replay.seek(Seek::By(at_ms.cast_signed() - replay.position().at_ms.cast_signed()));
            let next = self.draw(replay);
            let changes = shown.diff(&next);
            if !changes.is_empty() {
                let mut bytes = Vec::new();
                // Writing to a `Vec` cannot fail.
                let _ = CrosstermBackend::new(&mut bytes).draw(changes.into_iter());
                frames.push((at_ms - first_ms, String::from_utf8_lossy(&bytes).into_owned()));
            }
            shown = next;
        }
        frames
    }
}
