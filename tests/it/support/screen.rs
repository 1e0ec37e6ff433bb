//! A test harness that runs the dashboard without a terminal.

use std::fmt::Write as _;
use std::sync::Arc;

use raft_tui::model::{Capabilities, ClusterView, Hosting, Observation, Operation};
use raft_tui::tui::effect::Effect;
use raft_tui::tui::event::{Key, UiEvent};
use raft_tui::tui::state::State;
use raft_tui::tui::theme::{Depth, Theme};
use raft_tui::tui::update::update;
use raft_tui::tui::view;
use raft_tui::util::time::RealTime;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};

use super::views;

/// A dashboard that tests drive with keys and events.
pub struct Screen {
    pub state: State,
    pub theme: Theme,
    pub effects: Vec<Effect>,
}

impl Screen {
    pub fn new(width: u16, height: u16, view: ClusterView) -> Self {
        let capabilities = if view.session.hosting == Hosting::InProcess { views::IN_PROCESS } else { views::ALL };
        Self::with(width, height, view, capabilities)
    }

    pub fn with(width: u16, height: u16, view: ClusterView, capabilities: Capabilities) -> Self {
        let mut state = State::new(Arc::new(view), capabilities);
        update(&mut state, UiEvent::Resize { width, height });
        Self { state, theme: Theme::built_in("default", Depth::Sixteen), effects: Vec::new() }
    }

    pub fn theme(mut self, name: &str, depth: Depth) -> Self {
        self.theme = Theme::built_in(name, depth);
        self
    }

    /// Returns a copy with the same state and no collected effects.
    pub fn duplicate(&self) -> Self {
        Self { state: self.state.clone(), theme: self.theme.clone(), effects: Vec::new() }
    }

    /// Applies the sample events of [`views::failover_events`].
    pub fn with_sample_events(mut self) -> Self {
        for observation in views::failover_events() {
            self.observe(observation);
        }
        self
    }

    pub fn event(&mut self, event: UiEvent) {
        let effects = update(&mut self.state, event);
        // Collect the effects for the test to inspect. Skip `Effect::Record`, because it is not a
        // response to a key press.
        self.effects.extend(effects.into_iter().filter(|effect| !matches!(effect, Effect::Record(_))));
    }

    pub fn observe(&mut self, observation: Observation) {
        self.event(UiEvent::Observed(observation));
    }

    pub fn view(&mut self, view: ClusterView) {
        self.event(UiEvent::View(Arc::new(view)));
    }

    pub fn tick(&mut self, now_ms: u64) {
        self.event(UiEvent::Tick { now: RealTime::from_millis(now_ms) });
    }

    /// Presses keys: characters, and names such as `<enter>`.
    pub fn keys(&mut self, script: &str) -> &mut Self {
        for key in keys(script) {
            self.event(UiEvent::Key(key));
        }
        self
    }

    /// Returns the operations requested since the last call.
    pub fn take_requests(&mut self) -> Vec<Operation> {
        let asked = |effect| if let Effect::Send(request) = effect { Some(request.operation) } else { None };
        std::mem::take(&mut self.effects).into_iter().filter_map(asked).collect()
    }

    pub fn buffer(&self) -> Buffer {
        let mut buffer = Buffer::empty(Rect::new(0, 0, self.state.display.width(), self.state.display.height()));
        view::draw(&self.state, &self.theme, buffer.area, &mut buffer);
        buffer
    }

    /// Returns the screen as text, without trailing spaces.
    pub fn text(&self) -> String {
        buffer_text(&self.buffer())
    }

    /// Returns the screen as text, followed by one line per run of equally styled cells.
    pub fn text_with_styles(&self) -> String {
        let buffer = self.buffer();
        let mut out = buffer_text(&buffer);
        out += "\n";
        for y in 0..buffer.area.height {
            let style = |x: u16| buffer[(x, y)].style();
            let mut x = 0;
            while x < buffer.area.width {
                let start = x;
                while x < buffer.area.width && style(x) == style(start) {
                    x += 1;
                }
                let words = describe_style(style(start));
                if !words.is_empty() {
                    let text: String = (start..x).map(|x| buffer[(x, y)].symbol()).collect();
                    if !text.trim().is_empty() || words.contains(" on ") {
                        writeln!(out, "{y}:{start}-{} {words} {:?}", x - 1, text.trim())
                            .expect("strings can be written");
                    }
                }
            }
        }
        out
    }

    /// Returns whether one line of the screen contains all of `texts`.
    pub fn shows(&self, texts: &[&str]) -> bool {
        self.text().lines().any(|line| texts.iter().all(|text| line.contains(text)))
    }
}

pub fn keys(script: &str) -> Vec<Key> {
    let mut keys = Vec::new();
    let mut rest = script;
    while let Some(c) = rest.chars().next() {
        let named = rest.strip_prefix('<').and_then(|inner| inner.split_once('>')).filter(|(name, _)| name.len() > 1);
        if let Some((name, after)) = named {
            keys.push(name.parse().expect("a key's name"));
            rest = after;
        } else {
            keys.push(Key::char(c));
            rest = rest.get(c.len_utf8()..).unwrap_or("");
        }
    }
    keys
}

pub fn buffer_text(buffer: &Buffer) -> String {
    let mut out = String::new();
    for y in 0..buffer.area.height {
        let mut line = String::new();
        let mut skip = 0;
        for x in 0..buffer.area.width {
            let symbol = buffer[(x, y)].symbol();
            if skip > 0 {
                skip -= 1;
                continue;
            }
            skip = raft_tui::util::text::width(symbol).saturating_sub(1);
            line += symbol;
        }
        out += line.trim_end();
        out += "\n";
    }
    out
}

fn describe_style(style: Style) -> String {
    let name = |color: Color| match color {
        Color::Rgb(r, g, b) => format!("#{r:02x}{g:02x}{b:02x}"),
        Color::Indexed(number) => number.to_string(),
        color => color.to_string().to_lowercase(),
    };
    let mut words = Vec::new();
    if let Some(fg) = style.fg.filter(|fg| *fg != Color::Reset) {
        words.push(name(fg));
    }
    if let Some(bg) = style.bg.filter(|bg| *bg != Color::Reset) {
        words.push(format!(" on {}", name(bg)));
    }
    if !style.add_modifier.is_empty() {
        words.push(format!("{:?}", style.add_modifier).to_lowercase());
    }
    words.join(" ")
}
