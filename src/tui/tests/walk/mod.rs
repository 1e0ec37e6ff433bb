//! A seeded walk over the main keys, on a simulated cluster. After each key, everything that the
//! screen says is compared with the state of the nodes.
//!
//! `WALK_SEED=7 cargo test walk` repeats one walk.

mod claims;
mod explanations;
mod first_minute;
mod small_screen;
mod truth;

use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::truth::Truth;
use crate::engine::native::{self, Spec};
use crate::model::{Answer, ClusterEventKind, ClusterView, NodeView, Observation, Operation, Request, RunState};
use crate::raft::NodeId;
use crate::raft::rng::Rng;
use crate::session::{Channels, Guard, Session};
use crate::support::screen::Screen;
use crate::tui::effect::Effect;
use crate::tui::layout;
use crate::tui::state::InputMode;

/// The time between two frames.
const FRAME: Duration = Duration::from_millis(100);

/// The number of moves in a walk.
const MOVES: usize = 30;

/// The dashboard of a simulated cluster.
struct Demo {
    screen: Screen,
    session: Session,
    channels: Channels,
    guard: Guard,
    started: Instant,
    truth: Truth,
    /// The keys so far, for the message of a failure.
    pressed: Vec<String>,
    falsehoods: Vec<String>,
    sent: Vec<Request>,
    answers: Vec<(Operation, Answer)>,
}

impl Demo {
    fn start(spec: &Spec, width: u16, height: u16) -> Self {
        let (mut session, guard) = native::start_simulated(spec).unwrap();
        let channels = session.open_channels();
        let view = ClusterView::clone(&session.view.borrow_and_update());
        let mut screen = Screen::with(width, height, view, session.capabilities);
        screen.state.display.set_ascii(true);
        screen.state.layout.set_automatic(true);
        layout::apply_automatic(&mut screen.state);
        let pressed = vec![format!("seed {}:", spec.seed)];
        let truth = Truth::default();
        Self {
            screen,
            session,
            channels,
            guard,
            started: Instant::now(),
            truth,
            pressed,
            falsehoods: vec![],
            sent: vec![],
            answers: vec![],
        }
    }

    fn view(&self) -> &ClusterView {
        &self.screen.state.view
    }

    /// Does what the event loop does between two frames.
    async fn frame(&mut self) {
        for effect in std::mem::take(&mut self.screen.effects) {
            if let Effect::Send(request) = effect {
                self.sent.push(request.clone());
                self.channels.requests.send(request).await.unwrap();
            }
        }
        sleep(FRAME).await;
        self.screen.tick(self.started.elapsed().as_millis() as u64);
        while let Ok(observation) = self.channels.observations.try_recv() {
            match &observation {
                Observation::Event(event) => {
                    if let ClusterEventKind::Node { node, event } = &event.kind {
                        self.truth.record_event(*node, event);
                    }
                }
                Observation::Answered { id, answer } => {
                    let request = self.sent.iter().find(|request| request.id == *id).unwrap();
                    self.answers.push((request.operation.clone(), answer.clone()));
                }
                Observation::Branch { .. } => {}
            }
            self.screen.observe(observation);
        }
        if self.session.view.has_changed().unwrap() {
            let view = ClusterView::clone(&self.session.view.borrow_and_update());
            self.truth.record_view(&view);
            self.screen.view(view);
        }
    }

    fn check(&mut self) {
        if let Err(wrong) = claims::check_screen(&self.screen, &mut self.truth) {
            self.falsehoods.push(self.report(&wrong));
        }
    }

    fn report(&self, wrong: &str) -> String {
        format!("{wrong}\n{}\n{}", self.pressed.join(" "), self.screen.text())
    }

    fn fail(&self, wrong: &str) -> ! {
        panic!("{}\n\n{}", self.falsehoods.join("\n\n"), self.report(wrong));
    }

    /// Presses keys, and watches the screen for a number of frames.
    async fn press(&mut self, keys: &str, frames: u64) {
        self.pressed.push(format!("{keys}+{frames}"));
        self.screen.keys(keys);
        if !matches!(self.screen.state.mode, InputMode::Browse) {
            // An editor stays open if its draft is not valid.
            self.screen.keys("<esc>");
        }
        for frame in 0..frames {
            self.frame().await;
            if frame % 3 == 0 {
                self.check();
            }
        }
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..3_000 {
            if holds(self) {
                return self.check();
            }
            self.frame().await;
        }
        self.fail(&format!("{what} did not happen"));
    }

    /// Presses keys that send one operation, and requires that it succeeds.
    async fn must_work(&mut self, keys: &str) {
        let before = self.sent.len();
        self.press(keys, 1).await;
        let Some(operation) = self.sent.get(before).map(|request| request.operation.clone()) else {
            self.fail(&format!("{keys} did nothing"));
        };
        self.until("every answer", |demo| demo.answers.len() == demo.sent.len()).await;
        let (_, answer) = self.answers.iter().rfind(|(sent, _)| *sent == operation).unwrap();
        if !answer.is_ok() {
            self.fail(&format!("{keys} got {answer:?}"));
        }
    }

    /// Returns keys that select a node. Digits select only the first ten.
    fn select(&mut self, id: NodeId) -> String {
        self.screen.state.panels.nodes.select(id);
        if id.0 < 10 { id.0.to_string() } else { String::new() }
    }

    /// Returns keys that cut every link towards a node.
    fn deafen(&self, id: NodeId) -> String {
        let others = self.view().nodes.iter().filter(|node| node.id != id);
        others.map(|node| format!(":cut {}>{id}<enter>", node.id)).collect::<Vec<_>>().concat()
    }

    async fn random_move(&mut self, random: &mut Rng, number: usize) {
        let id = self.view().nodes[random.below(self.view().nodes.len() as u64) as usize].id;
        let node = self.select(id);
        let keys = match random.below(26) {
            0..=4 => format!("{node}sSET city c{number}<enter>"),
            5 => format!("sCAS city c{} s{number}<enter>", random.below(number as u64 + 1)),
            6 | 7 => "<space>".to_owned(),
            8 => format!("{node}c"),
            9 => "Lc".to_owned(),
            10 | 11 => {
                let down = self.view().nodes.iter().find(|node| !node.is_running()).map_or(id, |node| node.id);
                format!("{}r", self.select(down))
            }
            12 => format!("{node}i"),
            13 => "Li".to_owned(),
            14 | 15 => format!("pp<enter>{node}sSET city c{number}<enter>"),
            16 | 17 => "H".to_owned(),
            18 => format!("{node}P"),
            19 => format!("{node}t"),
            20 => "Z".to_owned(),
            21 if self.view().nodes.len() < 7 => "Ma<enter>".to_owned(),
            22 if self.view().nodes.len() > 3 => format!("M{node}x<enter>"),
            23 => self.deafen(self.view().leader().map_or(id, |leader| leader.id)),
            24 => {
                self.press(&format!("H{node}i"), 40).await;
                "H".to_owned()
            }
            _ => format!("{node}T"),
        };
        let frames = [1, 2, 6, 25][random.below(4) as usize];
        self.press(&keys, frames).await;
    }

    /// Undoes every fault with the keys that a user would press.
    async fn repair(&mut self) {
        if self.view().stopped {
            self.press("<space>", 3).await;
        }
        self.press("H", 2).await;
        for _ in 0..2 {
            for node in self.view().nodes.clone() {
                let key = match node.run_state {
                    RunState::Paused => "P",
                    RunState::Crashed { .. } => "r",
                    _ => continue,
                };
                let keys = self.select(node.id) + key;
                self.press(&keys, 2).await;
            }
            self.until("every answer", |demo| demo.answers.len() == demo.sent.len()).await;
        }
        self.until("convergence", |demo| has_converged(demo.view())).await;
    }

    /// Requires that each fault key works, and that writes do afterwards.
    async fn try_fault_keys(&mut self) {
        for (fault, undo) in [("Li", "H"), ("pp<enter>", "H"), ("LP", "P"), ("Lc", "r")] {
            self.must_work(fault).await;
            self.must_work(undo).await;
            self.until("convergence", |demo| has_converged(demo.view())).await;
        }
        self.must_work("LsSET city last<enter>").await;
        self.until("convergence", |demo| has_converged(demo.view())).await;
    }
}

/// Returns whether all members follow one leader, and have applied its whole log.
fn has_converged(view: &ClusterView) -> bool {
    let Some(leader) = view.leader() else { return false };
    let is_level = |node: &NodeView| {
        node.is_running() && node.leader == Some(leader.id) && node.applied == leader.last.map(|last| last.index)
    };
    !view.members.is_joint() && view.nodes.iter().filter(|node| view.members.is_member(node.id)).all(is_level)
}

fn walk(seed: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let mut random = Rng::new(seed);
        let spec = Spec { seed, ..Spec::new([5, 5, 3, 4][seed as usize % 4]) };
        // Two of three walks have the rules of the demo. All have the same pace, so that they get as far.
        let spec = if seed % 3 == 1 { spec } else { Spec { pace: spec.pace, ..spec.demo() } };
        let mut demo = Demo::start(&spec, 180, 44);
        demo.until("the first election", |demo| has_converged(demo.view())).await;
        for number in 0..MOVES {
            demo.random_move(&mut random, number).await;
        }
        demo.repair().await;
        demo.try_fault_keys().await;
        if let Err(wrong) = claims::check_past(&demo.screen, &demo.truth) {
            demo.fail(&wrong);
        }
        assert!(demo.falsehoods.is_empty(), "{}", demo.falsehoods.join("\n\n"));
        let Demo { session, channels, guard, .. } = demo;
        drop((session, channels));
        assert_eq!(guard.join().await, None, "no node should have halted");
    });
}

fn walk_all(seeds: std::ops::Range<u64>) {
    if let Ok(seed) = std::env::var("WALK_SEED") {
        return walk(seed.parse().expect("WALK_SEED should be a number"));
    }
    let failed: Vec<_> = seeds.filter(|seed| std::panic::catch_unwind(|| walk(*seed)).is_err()).collect();
    assert!(failed.is_empty(), "the walks of these seeds failed: {failed:?}");
}

#[test]
fn screen_is_true_on_one_walk() {
    walk_all(0..1);
}

#[test]
#[ignore = "slow"]
fn screen_is_true_on_a_few_walks() {
    walk_all(1..4);
}

mod nightly {
    #[test]
    #[ignore = "slow"]
    fn screen_is_true_on_many_walks() {
        super::walk_all(4..204);
    }
}
