//! Tests of what an attached console shows and signals during an incident.

use std::sync::Arc;
use std::time::Duration;

use crate::model::{
    Access, Alarm, ClusterEvent, ClusterEventKind, ClusterView, FaultKind, Incident, Observation, RunState, SessionMode,
};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::attention::{self, Attention};
use crate::tui::event::UiEvent;
use crate::util::time::{ClusterDuration, RealTime};

fn with_down(members: &[usize]) -> ClusterView {
    let mut view = views::attached();
    for member in members {
        view.nodes[*member].run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    view
}

fn emit(screen: &mut Screen, seconds: u64, kind: ClusterEventKind) {
    let at = screen.state.view.now + ClusterDuration::from_secs(seconds);
    screen.observe(Observation::Event(Arc::new(ClusterEvent { number: seconds, at, kind })));
}

#[test]
fn beginning_of_an_open_incident_stays_visible_however_much_follows() {
    for (width, height) in [(80, 24), (120, 40)] {
        for later in [0, 1, 2, 3, 5, 8, 40] {
            let mut view = with_down(&[0]);
            let kind = FaultKind::Found(crate::diagnosis::Kind::Down);
            let incident = Incident::new(vec![NodeId(1)], kind, "n1 crashed".into(), view.now);
            Arc::make_mut(&mut view.history).incidents.push(incident);
            let run_state = view.nodes[0].run_state.clone();
            let mut screen = Screen::new(width, height, view.clone());
            emit(&mut screen, 0, ClusterEventKind::RunState { node: NodeId(1), run_state });
            for second in 1..=later {
                emit(&mut screen, second, ClusterEventKind::Note { node: NodeId(2), note: format!("news {second}.") });
            }
            assert_eq!(screen.text().matches("n1 crashed: any data").count(), 1, "{}", screen.text());
            assert!(later == 0 || screen.shows(&[&format!("news {later}.")]), "{}", screen.text());

            Arc::make_mut(&mut view.history).incidents.last_mut().unwrap().ended = Some(view.now);
            screen.view(view);
            assert!(later < 40 || !screen.shows(&["n1 crashed: any data"]), "{}", screen.text());
        }
    }
}

#[test]
fn details_show_only_the_alarms_about_that_member() {
    let mut view = views::attached();
    view.alarms = [1, 3].map(|id| Alarm::new(NodeId(id), format!("trouble of member {id}"))).to_vec();
    let mut screen = Screen::new(120, 60, view);
    screen.keys("3<enter>");
    assert!(screen.shows(&["┃ alarm", "trouble of member 3"]), "{}", screen.text());
    assert!(!screen.shows(&["┃ alarm", "trouble of member 1"]), "{}", screen.text());
}

#[test]
fn bell_rings_once_for_each_trouble() {
    let mut attention = Attention::default();
    let mut screen = Screen::new(80, 24, views::attached());
    let mut rings = Vec::new();
    // The loss of the majority follows at once in the first incident, and much later in the second.
    let steps: [(u64, &[usize]); 8] =
        [(1, &[]), (2, &[0]), (3, &[0]), (4, &[0, 1, 3]), (30, &[]), (32, &[1]), (60, &[1]), (61, &[0, 1, 3])];
    for (second, down) in steps {
        screen.event(UiEvent::Tick { now: RealTime::from_millis(second * 1_000) });
        screen.view(with_down(down));
        rings.extend(attention.rings(&screen.state).then_some(second));
    }
    assert_eq!(rings, [2, 32, 61]);
}

#[test]
fn title_has_the_cluster_and_its_state_as_text() {
    let mut view = with_down(&[0]);
    assert_eq!(attention::title(&Screen::new(80, 24, view.clone()).state), "prod-eu: writes work, 4 of 5 up");
    view.name = format!("a\x1b\\\x07\u{9c}\n{}", "b".repeat(5_000));
    let title = attention::title(&Screen::new(80, 24, view).state);
    assert!(!title.contains(char::is_control) && title.len() < 200, "{title:?}");
}

#[test]
fn raising_the_level_offers_the_reason_that_the_console_has() {
    let mut view = views::drill();
    view.session.mode =
        SessionMode::Armed { access: Access::Operator, remaining: Duration::from_mins(1), reason: "ticket 12".into() };
    let mut screen = Screen::new(80, 24, view);
    assert!(screen.keys("c").shows(&["reason", "ticket 12"]), "{}", screen.text());
}
