//! A session driven by lines of the grammar, each answered before the next is asked.

use raft_tui::engine::native;
use raft_tui::node::ClientOutcome;
use std::sync::Arc;

use raft_tui::engine::native::Spec;
use raft_tui::model::{Answer, ClusterView, Observation, Operation, Request, grammar};
use raft_tui::session::{Guard, Session, SessionClients};
use tokio::sync::mpsc;

use super::wait::TIMEOUT;

pub struct Driven {
    pub session: Session,
    guard: Option<Guard>,
    asked: u64,
    pub heard: Vec<String>,
}

impl Driven {
    pub fn start(spec: Spec) -> Self {
        Self::over(native::start(spec).expect("the cluster starts"))
    }

    /// Drives a session over any cluster.
    pub fn over((session, guard): (Session, Guard)) -> Self {
        Self { session, guard: Some(guard), asked: 0, heard: Vec::new() }
    }

    /// Waits until the cluster looks like this; `what` says it in words.
    pub async fn until(&mut self, what: &str, holds: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
        let mut view = self.session.view.clone();
        let waited = tokio::time::timeout(TIMEOUT, view.wait_for(|view| holds(view))).await;
        match waited {
            Ok(Ok(view)) => view.clone(),
            Ok(Err(_)) => panic!("{what}: the cluster has ended"),
            Err(tokio::time::error::Elapsed { .. }) => {
                panic!("{what}: not in time; {}\n{:#?}", raft_tui::insight::summary(&self.view()), self.view())
            }
        }
    }

    /// Asks and gives the answer, whatever it is.
    pub async fn ask(&mut self, line: &str) -> Answer {
        self.asked += 1;
        let id = self.asked;
        let operation = grammar::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        self.session.operations.send(Request::new(id, operation)).await.expect("the cluster listens");
        let answered = async {
            loop {
                match self.session.observations.recv().await.expect("the cluster lives") {
                    Observation::Answered { id: answered, answer } if answered == id => return answer,
                    Observation::Answered { .. } | Observation::Branch { .. } => {}
                    Observation::Event(happened) => self.heard.push(format!("{:?}", happened.what)),
                }
            }
        };
        match tokio::time::timeout(TIMEOUT, answered).await {
            Ok(answer) => answer,
            Err(tokio::time::error::Elapsed { .. }) => panic!(
                "`{line}` was not answered; heard last: {:#?}",
                &self.heard[self.heard.len().saturating_sub(20)..]
            ),
        }
    }

    /// Asks and expects a good answer.
    pub async fn good(&mut self, line: &str) -> Answer {
        let answer = self.ask(line).await;
        assert!(
            answer.is_good(),
            "`{line}` got {answer:?}; heard last: {:#?}\n{:#?}",
            &self.heard[self.heard.len().saturating_sub(40)..],
            self.view()
        );
        answer
    }

    /// Asks several things in a row, all with good answers.
    pub async fn all_good(&mut self, lines: &[&str]) {
        for line in lines {
            self.good(line).await;
        }
    }

    /// What a read gives, in words.
    pub async fn value(&mut self, line: &str) -> String {
        match self.good(line).await {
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

    /// Ends the cluster; gives all that happened.
    pub async fn end(mut self) -> Vec<String> {
        self.good("quit").await;
        let guard = self.guard.take().expect("it ends once");
        assert_eq!(guard.ended().await, None, "no node halted");
        self.heard
    }
}

/// The same session, but who asks for a fault is told that it is in force, and nothing is done.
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
    without(session, is_fault, Some("so it is"))
}

/// The same session, but these operations are not done: they are answered so, or never.
pub fn without(session: Session, is_left_out: fn(&Operation) -> bool, answer: Option<&'static str>) -> Session {
    let Session { operations, observations, view, capabilities, commands, backups, clients: _ } = session;
    let (asked, mut asks) = mpsc::channel::<Request>(256);
    let (answers, answered) = mpsc::channel(8_192);
    let (done, mut observations) = (answers.clone(), observations);
    tokio::spawn(async move {
        while let Some(request) = asks.recv().await {
            if !is_left_out(&request.operation) {
                let _ = operations.send(request).await;
            } else if let Some(said) = answer {
                let answer = Answer::Done(said.into());
                let _ = done.send(Observation::Answered { id: request.id, answer }).await;
            }
        }
    });
    tokio::spawn(async move {
        while let Some(observation) = observations.recv().await {
            let _ = answers.send(observation).await;
        }
    });
    // All requests go by this test.
    let clients = SessionClients::default();
    Session { operations: asked, observations: answered, view, capabilities, commands, backups, clients }
}
