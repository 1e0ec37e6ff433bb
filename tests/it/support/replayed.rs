//! Records a session, and compares what its replay says with what the session said.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use raft_tui::diagnosis::diagnose;
use raft_tui::diagnosis::report::status::StatusDocument;
use raft_tui::diagnosis::report::why::WhyDocument;
use raft_tui::model::grammar::Grammar;
use raft_tui::model::{ClusterEvent, ClusterEventKind, ClusterView, Incident, Interruption, Target, Topic};
use raft_tui::recording::{DEFAULT_LIMIT_BYTES, Record, Recording, SessionRecorder};
use raft_tui::session::Session;
use raft_tui::tui::replay::Replay;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Watches a session until it is asked for its [`Recorded`].
pub struct Witness {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Recorded>,
}

#[derive(Default)]
pub struct Recorded {
    pub views: Vec<Arc<ClusterView>>,
    /// Each event, with the number of views before it.
    events: Vec<(usize, Arc<ClusterEvent>)>,
}

impl Witness {
    pub fn of(session: &Session) -> Self {
        let mut session = session.clone();
        let mut events = session.subscribe();
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            let mut recorded = Recorded::default();
            loop {
                tokio::select! {
                    biased;
                    Some(event) = events.recv() => recorded.events.push((recorded.views.len(), event)),
                    Ok(()) = session.view.changed() => recorded.views.push(session.latest()),
                    _ = &mut stopped, if recorded.has_settled() => return recorded,
                    else => return recorded,
                }
            }
        });
        Self { stop, task }
    }

    pub async fn finish(self) -> Recorded {
        drop(self.stop);
        self.task.await.expect("the witness should not panic")
    }
}

/// Returns everything that the console says about a view, one fact on each line.
fn account(view: &ClusterView) -> String {
    let status = serde_json::to_value(StatusDocument::of(view)).unwrap();
    let mut account = format!("{:#?}\n{status:#}", diagnose(view, None));

    let members = view.nodes.iter().map(|node| Topic::Node(Target::Node(node.id)));
    let topics = [Topic::Writes, Topic::Reads, Topic::Refusals, Topic::Elections, Topic::Failures];
    for topic in topics.into_iter().chain(members) {
        let why = serde_json::to_value(WhyDocument::of(view, topic)).unwrap();
        writeln!(account, "{why:#}").unwrap();
    }
    account
}

fn compare(what: &str, live: &str, replayed: &str) -> Result<(), String> {
    if live == replayed {
        return Ok(());
    }
    let same = live.lines().zip(replayed.lines()).take_while(|(live, replayed)| live == replayed).count();
    let excerpt = |text: &str| text.lines().skip(same.saturating_sub(2)).take(6).collect::<Vec<_>>().join("\n");
    Err(format!("{what} was live:\n{}\nbut is in the replay:\n{}", excerpt(live), excerpt(replayed)))
}

/// Returns what is known about the past. A replay dates it as the session finally did, which can be
/// earlier than the session first knew.
fn past(view: &ClusterView, has_final_names: bool) -> String {
    let mut incidents: Vec<Incident> = view.history.incidents.clone();
    if !has_final_names {
        for incident in &mut incidents {
            incident.text.clear();
        }
    }
    let outage = serde_json::to_value(WhyDocument::of(view, Topic::Outage)).unwrap();
    format!("{incidents:#?}\n{outage:#}")
}

impl Recorded {
    /// Whether the last view has changed no incident, and comes after the event of each outage. Events pass
    /// through one more task than views, so those that make a change can arrive after the view that shows it.
    fn has_settled(&self) -> bool {
        let [.., before, last] = self.views.as_slice() else { return true };
        let is_measured = |it: &&Interruption| it.ended.is_some() && !it.is_lower_bound && it.logged.is_none();
        let measured = last.history.interruptions.iter().filter(is_measured).count();
        let earlier = self.events.iter().filter(|(views, _)| *views < self.views.len());
        let reported = earlier.filter(|(_, event)| matches!(event.kind, ClusterEventKind::Outage(_))).count();
        before.history.incidents == last.history.incidents && reported >= measured
    }

    /// Returns a replay, by way of a file, that has the view number `n` at millisecond `n`.
    fn replay(&self) -> Replay {
        let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
        let mut events = self.events.iter().peekable();
        for (number, view) in self.views.iter().enumerate() {
            while let Some((_, event)) = events.next_if(|(before, _)| *before == number) {
                recorder.record(number as u64, Record::Event((**event).clone()));
            }
            recorder.record(number as u64, Record::View(Box::new((**view).clone())));
        }

        let mut file = Vec::new();
        recorder.recording().write_to(&mut file).unwrap();
        let recording = Recording::read(Path::new("session"), &file).unwrap().recording;
        Replay::from_recording(recording, Grammar::default())
    }

    /// Whether no member has changed its name, as one of NATS does when it first answers.
    fn has_final_names(&self) -> bool {
        let mut names = BTreeMap::new();
        let mut nodes = self.views.iter().flat_map(|view| &view.nodes);
        nodes.all(|node| {
            node.label.as_ref().is_none_or(|label| **names.entry(node.id).or_insert(&label.name) == label.name)
        })
    }

    /// Fails unless a replay says the same about the past, and about each of `samples` views.
    pub fn check_replay(&self, samples: usize) -> Result<(), String> {
        let Some(last) = self.views.last() else { return Ok(()) };
        let mut replay = self.replay();

        let step = self.views.len().div_ceil(samples);
        for (number, live) in self.views.iter().enumerate().rev().step_by(step) {
            replay.seek_to_ms(number as u64);
            compare(&format!("the view at {:?}", live.now), &account(live), &account(&replay.view()))?;
        }

        replay.seek_to_ms(self.views.len() as u64);
        let has_final_names = self.has_final_names();
        compare("the past", &past(last, has_final_names), &past(&replay.view(), has_final_names))
    }
}
