//! Runs console commands on a session, one at a time.

use raft_tui::engine::native;
use raft_tui::node::ClientOutcome;
use std::sync::Arc;

use raft_tui::engine::native::Spec;
use raft_tui::model::{Answer, ClusterView, Observation, Operation, Request, grammar};
use raft_tui::session::{Channels, Guard, Session};
use tokio::sync::mpsc;

use super::wait::TIMEOUT;

/// Returns a real-time cluster in memory, with an election timeout of a second, so that a busy
/// machine does not cause elections.
pub fn calm_cluster(nodes: u64) -> Spec {
    let mut spec = Spec { seed: 7, ..Spec::new(nodes).real_time().in_memory() };
    spec.timing.election_timeout_ticks = 100;
    spec.timing.heartbeat_ticks = 5;
    spec
}

pub struct TestSession {
    pub session: Session,
    pub channels: Channels,
    guard: Option<Guard>,
    last_id: u64,
    pub events: Vec<String>,
}

impl TestSession {
    pub fn start(spec: Spec) -> Self {
        Self::new(native::start(spec).expect("the cluster should start"))
    }

    /// Wraps an existing session.
    pub fn new((session, guard): (Session, Guard)) -> Self {
        Self { channels: session.open_channels(), session, guard: Some(guard), last_id: 0, events: Vec::new() }
    }

    /// Waits until the cluster view meets a condition. `what` names the condition on failure.
    pub async fn until(&mut self, what: &str, holds: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
        let mut view = self.session.view.clone();
        let waited = tokio::time::timeout(TIMEOUT, view.wait_for(|view| holds(view))).await;
        match waited {
            Ok(Ok(view)) => view.clone(),
            Ok(Err(_)) => panic!("{what}: the cluster has ended"),
            Err(tokio::time::error::Elapsed { .. }) => {
                panic!("{what}: not in time; {}\n{:#?}", raft_tui::diagnosis::summary(&self.view()), self.view())
            }
        }
    }

    /// Runs a command and returns its answer, which may be a failure.
    pub async fn request(&mut self, line: &str) -> Answer {
        self.last_id += 1;
        let id = self.last_id;
        let operation = grammar::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        self.channels.requests.send(Request::new(id, operation)).await.expect("the session should accept requests");
        let answered = async {
            loop {
                match self.channels.observations.recv().await.expect("the session should be open") {
                    Observation::Answered { id: answered, answer } if answered == id => return answer,
                    Observation::Answered { .. } | Observation::Branch { .. } => {}
                    Observation::Event(event) => self.events.push(format!("{:?}", event.kind)),
                }
            }
        };
        match tokio::time::timeout(TIMEOUT, answered).await {
            Ok(answer) => answer,
            Err(tokio::time::error::Elapsed { .. }) => panic!(
                "`{line}` was not answered; last events: {:#?}",
                &self.events[self.events.len().saturating_sub(20)..]
            ),
        }
    }

    /// Runs a command and panics if it fails.
    pub async fn request_ok(&mut self, line: &str) -> Answer {
        let answer = self.request(line).await;
        assert!(
            answer.is_ok(),
            "`{line}` got {answer:?}; last events: {:#?}\n{:#?}",
            &self.events[self.events.len().saturating_sub(40)..],
            self.view()
        );
        answer
    }

    /// Runs commands in order and panics if any fails.
    pub async fn request_all_ok(&mut self, lines: &[&str]) {
        for line in lines {
            self.request_ok(line).await;
        }
    }

    /// Runs a read or write, and returns the state machine's reply as text.
    pub async fn value(&mut self, line: &str) -> String {
        match self.request_ok(line).await {
            Answer::Client {
                outcome: ClientOutcome::Value { reply, .. } | ClientOutcome::Applied { reply, .. },
                ..
            } => raft_tui::machine::kv::describe_reply(&reply),
            other => panic!("`{line}` gave {other:?}"),
        }
    }

    pub fn view(&self) -> Arc<ClusterView> {
        self.session.view.borrow().clone()
    }

    /// Shuts down the cluster and returns all received events.
    pub async fn finish(mut self) -> Vec<String> {
        self.request_ok("quit").await;
        let guard = self.guard.take().expect("the guard should be present");
        assert_eq!(guard.join().await, None, "no node should have halted");
        self.events
    }
}

/// Wraps a session so that fault requests report success but inject nothing.
pub fn without_injectors(session: Session) -> Session {
    let is_fault = |operation: &Operation| {
        matches!(
            operation,
            Operation::Crash(_)
                | Operation::Restart(_)
                | Operation::Pause(_)
                | Operation::Unpause(_)
                | Operation::Isolate(_)
                | Operation::Partition(_)
                | Operation::Link { .. }
                | Operation::SlowDisk { .. }
                | Operation::FillDisk(_)
                | Operation::FailDisk(_)
                | Operation::SkewClock { .. }
                | Operation::FlipByte { .. }
        )
    };
    skipping(session, is_fault, Some("so it is"))
}

/// Wraps a session so that operations for which `is_skipped` is true never reach the cluster. They
/// succeed with the text `answer`, or get no reply if it is `None`.
pub fn skipping(session: Session, is_skipped: fn(&Operation) -> bool, answer: Option<&'static str>) -> Session {
    let view = session.view.clone();
    let Session { capabilities, commands, .. } = session;
    let Channels { requests, mut observations } = session.into_channels();
    let (sender, mut intercepted) = mpsc::channel::<Request>(256);
    let (answers, answered) = mpsc::channel(8_192);
    let done = answers.clone();
    tokio::spawn(async move {
        while let Some(request) = intercepted.recv().await {
            if !is_skipped(&request.operation) {
                let _ = requests.send(request).await;
            } else if let Some(text) = answer {
                let answer = Answer::Done(text.into());
                let _ = done.send(Observation::Answered { id: request.id, answer }).await;
            }
        }
    });
    tokio::spawn(async move {
        while let Some(observation) = observations.recv().await {
            let _ = answers.send(observation).await;
        }
    });
    Session::new(Channels { requests: sender, observations: answered }, view, capabilities, commands)
}
