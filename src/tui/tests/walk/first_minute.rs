//! What a newcomer sees of `raft-tui --nodes 5` on a terminal of 80x24, without pausing.

use std::sync::Arc;

use ratatui::buffer::Buffer;

use super::{Demo, has_converged};
use crate::diagnosis::{Kind, diagnose, forecast};
use crate::drill::scene::catalog;
use crate::drill::scene::rehearsal::rehearse;
use crate::engine::native::{self, Spec};
use crate::model::{ElectionRules, ExpectedWrites, Operation, Pace, Target, Topic};
use crate::raft::NodeId;
use crate::support::golden::assert_generated_file;
use crate::support::screen::buffer_text;
use crate::tui::theme::{Depth, Theme};
use crate::tui::{animation, capture};

/// The dashboard, and the ten frames per second that it has shown.
struct Film {
    demo: Demo,
    frames: Vec<Buffer>,
}

impl Film {
    fn start(seed: u64) -> Self {
        let mut demo = Demo::start(&Spec { seed, ..Spec::new(5).demo() }, 80, 24);
        demo.screen.state.display.set_ascii(false);
        demo.screen.state.panels.nodes.set_selects_leader(true);
        demo.screen.theme = Theme::built_in("dark", Depth::True);
        Self { demo, frames: Vec::new() }
    }

    async fn watch(&mut self, frames: usize) {
        for _ in 0..frames {
            self.demo.frame().await;
            self.frames.push(self.demo.screen.buffer());
        }
    }

    /// Types a key in each frame, and watches until the screen has `text`. Returns the screens on the way.
    async fn type_until(&mut self, keys: &str, text: &str) -> Vec<String> {
        let first = self.frames.len();
        for key in keys.chars() {
            self.demo.screen.keys(&if key == '\n' { "<enter>".to_owned() } else { key.to_string() });
            self.watch(1).await;
        }
        while !self.demo.screen.shows(&[text]) {
            assert!(self.frames.len() < first + 300, "there is no `{text}`:\n{}", self.demo.screen.text());
            self.watch(1).await;
        }
        self.frames[first..].iter().map(buffer_text).collect()
    }
}

fn assert_half_a_second(screens: &[String], texts: &[&str]) {
    let count = screens.iter().filter(|screen| texts.iter().any(|text| screen.contains(text))).count();
    assert!(count >= 5, "{texts:?} is on {count} frames:\n{}", screens.join("\n"));
}

/// This also draws the picture in the README.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn write_partition_and_crash_can_be_followed() {
    let mut film = Film::start(3);
    let start = film.type_until("", "leads term 1").await;
    assert!(start.len() <= 30, "{}", start.join("\n"));
    film.type_until("", "writes work").await;
    film.watch(10).await;
    film.frames.clear();
    film.watch(10).await;

    let write = film.type_until("scity=Oslo\n", "city = Oslo").await;
    assert_half_a_second(&write, &["t1 Oslo"]);
    assert_eq!(film.demo.screen.text().matches("stored (entry").count(), 1);
    film.watch(20).await;

    film.type_until("p", "Enter applies this split").await;
    film.watch(15).await;
    film.type_until("\n", "2 LEADERS").await;
    film.watch(25).await;
    film.type_until("scity=Rome\n", "!Rome!").await;
    film.watch(30).await;
    film.type_until("H", "replaced by a newer leader").await;
    film.watch(30).await;
    assert_eq!(film.demo.screen.text().matches("city = Oslo").count(), 5);

    let mut election = film.type_until("Lc", "leads term 3").await;
    assert!(election.len() <= 65, "the election took {} frames", election.len());
    election.extend(film.type_until("", "writes work").await);
    assert_half_a_second(&election, &["vote ›", "‹ vote"]);
    assert_half_a_second(&election, &["yes ›", "‹ yes"]);
    film.type_until("Lr", "5 of 5 up").await;
    film.watch(40).await;

    let frames: Vec<_> = film.frames.iter().map(capture::svg_elements).collect();
    assert_generated_file("docs/demo.svg", &animation::to_svg(film.frames[0].area, &frames));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn snapshot_transfer_is_seen_at_any_typing_speed() {
    for pause in [0, 5, 20, 60] {
        let mut film = Film::start(3);
        film.demo.until("a leader", |demo| has_converged(demo.view())).await;
        let follower = film.demo.view().leader().unwrap().id.0 % 5 + 1;
        for keys in [&format!("{follower}c"), "sa=1<enter>", "Z"] {
            film.demo.screen.keys(keys);
            for _ in 0..=pause {
                film.demo.frame().await;
            }
        }
        // A node that is back before the write arrives has missed nothing.
        film.watch(5).await;
        let mut screens = film.type_until("r", "sends its snapshot").await;
        screens.extend(film.type_until("", "Its heartbeats").await);
        assert_half_a_second(&screens, &["sends its snapshot"]);
    }
}

#[tokio::test(start_paused = true)]
async fn restart_of_a_frozen_node_says_how_to_thaw_it() {
    let mut film = Film::start(3);
    film.demo.until("a leader", |demo| has_converged(demo.view())).await;
    film.type_until("2P", "4 of 5").await;
    film.type_until("r", "P thaws it").await;
    film.type_until(":restart n2\n", "`thaw n2`").await;
}

async fn quick_demo() -> (Demo, NodeId) {
    let mut demo = Demo::start(&Spec { pace: Pace::INTERACTIVE, ..Spec::new(5).demo() }, 180, 44);
    demo.until("a leader", |demo| has_converged(demo.view())).await;
    let leader = demo.view().leader().unwrap().id;
    (demo, leader)
}

#[tokio::test(start_paused = true)]
async fn returning_node_is_named_when_it_deposes_the_leader() {
    let (mut demo, leader) = quick_demo().await;
    let lone = NodeId(leader.0 % 5 + 1);
    demo.press(&format!("{}isSET city Oslo<enter>", lone.0), 1).await;
    demo.until("three campaigns", |demo| demo.view().node(lone).unwrap().term.unwrap().0 > 3).await;
    assert!(demo.screen.shows(&[&format!("{lone} is cut off and cannot win")]));
    demo.press("H", 1).await;
    demo.until("the step-down", |demo| demo.view().leader().is_none()).await;
    assert!(demo.screen.shows(&[&format!("{lone} came back")]), "{}", demo.screen.text());
    assert!(demo.screen.shows(&[&format!("{lone} returns"), &format!("deposes {leader}")]));
    demo.until("convergence", |demo| has_converged(demo.view())).await;
    assert!(demo.screen.keys("w").shows(&[&format!("the return of {lone} deposed {leader}"), "`o r`"]));
    let outage = diagnose(demo.view(), None).about(demo.view(), Topic::Outage).reason.to_string();
    assert!(outage.ends_with(&format!("which deposed {leader}")), "{outage}");
    assert_eq!(demo.falsehoods, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn no_election_is_promised_while_a_deaf_leader_sends_heartbeats() {
    let (mut demo, leader) = quick_demo().await;
    demo.press(&demo.deafen(leader), 40).await;
    assert_eq!(demo.view().leader().unwrap().id, leader);
    assert!(demo.screen.shows(&["WRITES STALLED"]));
    assert!(demo.screen.keys("w").shows(&["no election comes"]), "{}", demo.screen.text());
    let crash = Operation::Crash(Target::Node(NodeId(leader.0 % 5 + 1)));
    assert_eq!(forecast(demo.view(), &crash).unwrap().writes, ExpectedWrites::Stop);
    assert_ne!(forecast(demo.view(), &Operation::Crash(Target::Leader)).unwrap().writes, ExpectedWrites::Stop);
    assert_eq!(demo.falsehoods, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn timeout_key_elects_its_node_and_nobody_is_blamed() {
    let mut demo = Demo::start(&Spec { pace: Pace::INTERACTIVE, ..Spec::new(5).demo() }, 120, 40);
    demo.until("a leader", |demo| has_converged(demo.view())).await;
    for round in 0..6 {
        let leader = demo.view().leader().unwrap().clone();
        let chosen = NodeId(leader.id.0 % 5 + 1);
        if round % 2 == 0 {
            demo.must_work("Lc").await;
        }
        demo.must_work(&format!("{}t", chosen.0)).await;
        demo.until("the election", |demo| demo.view().leader().is_some_and(|new| new.term > leader.term)).await;
        let new = demo.view().leader().unwrap();
        assert_eq!((new.id, new.term), (chosen, Some(leader.term.unwrap().next())));
        demo.press("r", 1).await;
        demo.until("convergence", |demo| has_converged(demo.view())).await;
    }
    assert!(diagnose(demo.view(), None).findings.iter().all(|finding| finding.kind != Kind::Elections));
    assert_eq!(demo.falsehoods, [""; 0]);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow, long"]
async fn scenes_play_on_the_links_of_the_demo() {
    for seed in 0..3 {
        let spec = Spec { seed, rules: ElectionRules::Production, pace: Pace::INTERACTIVE, ..Spec::new(5).demo() };
        let (session, guard) = native::start_simulated(&spec).unwrap();
        rehearse(session, Arc::new(catalog::built_in())).await.unwrap();
        guard.join().await;
    }
}
