//! Measures the time to render, diff and encode one dashboard frame.
//!
//! The goal for the 99th percentile is 4 ms at 120x40 and 8 ms at 200x60.
#![allow(missing_docs, dead_code, unreachable_pub, clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "../tests/it/support/board.rs"]
mod board;
#[path = "support/samples.rs"]
mod samples;
#[path = "../tests/it/support/views.rs"]
mod views;

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use raft_tui::model::ClusterView;
use raft_tui::tui::event::UiEvent;
use raft_tui::tui::state::State;
use raft_tui::tui::theme::{Depth, Theme};
use raft_tui::tui::update::update;
use raft_tui::tui::view;
use ratatui::backend::CrosstermBackend;
use ratatui::layout::Rect;
use ratatui::{Terminal, TerminalOptions, Viewport};
use samples::Samples;

/// The number of frames sampled for the percentiles.
const FRAMES: usize = 2_000;

/// Counts the bytes that a terminal would be sent.
struct CountingWriter(Rc<Cell<usize>>);

impl io::Write for CountingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.set(self.0.get() + bytes.len());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Console {
    state: State,
    theme: Theme,
    terminal: Terminal<CrosstermBackend<CountingWriter>>,
    written: Rc<Cell<usize>>,
    frames: usize,
    views: Vec<Arc<ClusterView>>,
    turn: usize,
}

impl Console {
    fn new(width: u16, height: u16, shows_diagram: bool) -> Self {
        // Alternate between two views, so that the timers, logs and rates change in every frame.
        let first = if shows_diagram { views::partitioned() } else { views::healthy(9) };
        let mut second = first.clone();
        for node in &mut second.nodes {
            views::change(node, |own| {
                own.status.election_elapsed = (own.status.election_elapsed + 7) % 16;
                own.status.last.index.0 += 3;
                own.metrics.in_per_second += 11.5;
                own.metrics.messages_in += 40;
            });
        }
        let views = vec![Arc::new(first), Arc::new(second)];
        let mut state = State::new(views[0].clone(), views::ALL);
        update(&mut state, UiEvent::Resize { width, height });
        for observation in views::failover_events() {
            update(&mut state, UiEvent::Observed(observation));
        }
        state.layout.show_diagram(shows_diagram);
        let written = Rc::new(Cell::new(0));
        let viewport = Viewport::Fixed(Rect { x: 0, y: 0, width, height });
        let terminal = Terminal::with_options(
            CrosstermBackend::new(CountingWriter(written.clone())),
            TerminalOptions { viewport },
        );
        let terminal = terminal.expect("a terminal over bytes");
        Self { state, theme: Theme::built_in("dark", Depth::True), terminal, written, frames: 0, views, turn: 0 }
    }

    fn frame(&mut self) {
        self.frames += 1;
        self.turn = (self.turn + 1) % self.views.len();
        update(&mut self.state, UiEvent::View(self.views[self.turn].clone()));
        let mut frame = self.terminal.get_frame();
        let area = frame.area();
        view::draw(&self.state, &self.theme, area, frame.buffer_mut());
        self.terminal.flush().expect("bytes can be written");
        self.terminal.swap_buffers();
    }
}

fn main() {
    for (width, height, shows_diagram) in [(120, 40, false), (200, 60, false), (120, 40, true), (200, 60, true)] {
        let what = if shows_diagram { "a partition" } else { "9 nodes" };
        let mut console = Console::new(width, height, shows_diagram);
        let times = Samples::take(FRAMES, || {
            let started = Instant::now();
            console.frame();
            started.elapsed()
        });
        let bytes = console.written.get() / console.frames;
        println!("draw {what} {width}x{height}: {times}, {bytes} bytes a frame");
    }
}
