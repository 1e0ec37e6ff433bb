//! Implements `load RATE`, which submits commands at a fixed rate.

use std::fmt;
use std::sync::{Arc, Mutex};

use super::Hub;
use super::clients::Clients;
use super::operations::Progress;
use crate::machine::CommandSet;
use crate::model::{Answer, LoadView, OperationId};
use crate::node::ClientOutcome;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// The maximum number of in-flight load commands. Further commands are skipped.
const IN_FLIGHT_MAX: u64 = 1_024;

/// The number of load commands with each outcome.
#[derive(Clone, Copy, Debug, Default)]
struct LoadCount {
    applied: u64,
    not_applied: u64,
    unknown: u64,
    /// The number of commands skipped because too many were in flight.
    skipped: u64,
}

impl fmt::Display for LoadCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { applied, not_applied, unknown, skipped } = self;
        write!(f, "{applied} applied, {not_applied} not applied, {unknown} unknown")?;
        if *skipped > 0 {
            write!(f, ", {skipped} held back because too many were waiting")?;
        }
        Ok(())
    }
}

/// A running load generator, which stops when dropped.
pub(super) struct Load {
    /// The operation that started the generator. If the generator has a time limit, the operation
    /// is answered when it stops.
    id: OperationId,
    per_second: u32,
    until: Option<ClusterTime>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    /// Starts submitting `per_second` commands per second of cluster time. Calls `finished` with
    /// the totals at the end.
    fn start(
        id: OperationId,
        clients: Clients,
        commands: &'static dyn CommandSet,
        per_second: u32,
        duration: Option<ClusterDuration>,
        finished: impl FnOnce(LoadCount) + Send + 'static,
    ) -> Self {
        let started = clients.now();
        let until = duration.map(|duration| started + duration);
        let task = tokio::spawn(async move {
            let count = Arc::new(Mutex::new(LoadCount::default()));
            let mut requests = tokio::task::JoinSet::new();
            let mut sent = 0_u64;
            while until.is_none_or(|until| due_at(started, sent, per_second) < until) {
                clients.clock().cluster_sleep_until(due_at(started, sent, per_second)).await;
                let number = sent;
                sent += 1;
                while requests.try_join_next().is_some() {}
                if requests.len() as u64 >= IN_FLIGHT_MAX {
                    lock(&count).skipped += 1;
                    continue;
                }
                let clients = clients.clone();
                let count = Arc::clone(&count);
                requests.spawn(async move {
                    let answer = clients.submit(commands.generate(number), None, None).await;
                    let mut count = lock(&count);
                    match answer {
                        Answer::Client { outcome: ClientOutcome::Applied { .. }, .. } => count.applied += 1,
                        Answer::Client { outcome: ClientOutcome::Unknown { .. }, .. } => count.unknown += 1,
                        _ => count.not_applied += 1,
                    }
                });
            }
            while requests.join_next().await.is_some() {}
            let result = *lock(&count);
            finished(result);
        });
        Self { id, per_second, until, task }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    pub(super) fn view(&self, now: ClusterTime) -> Option<LoadView> {
        let remaining = self.until.map(|until| until.since(now));
        (!self.task.is_finished()).then_some(LoadView { per_second: self.per_second, remaining })
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn due_at(started: ClusterTime, number: u64, per_second: u32) -> ClusterTime {
    started + ClusterDuration::from_secs(number) / u64::from(per_second.max(1))
}

impl Hub {
    pub(super) fn start_load(
        &mut self,
        id: OperationId,
        per_second: u32,
        duration: Option<ClusterDuration>,
    ) -> Progress {
        let responder = self.events.responder(id);
        let finished = move |count: LoadCount| {
            if duration.is_some() {
                responder.spawn(std::future::ready(Answer::Done(count.to_string())));
            }
        };
        // A new load generator replaces the running one.
        self.stop_load();
        self.load = Some(Load::start(id, self.clients.clone(), self.commands(), per_second, duration, finished));
        match duration {
            Some(_) => Progress::Pending,
            None => Progress::Done(format!("a load of {per_second}/s runs until `load stop`")),
        }
    }

    /// Stops the load generator early. Returns whether there was one.
    pub(super) fn stop_load(&mut self) -> bool {
        let Some(load) = self.load.take() else { return false };
        if load.until.is_some() && !load.is_finished() {
            self.answer(load.id, Answer::Done("the load was stopped early".into()));
        }
        true
    }
}
