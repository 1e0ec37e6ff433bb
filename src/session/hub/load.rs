//! Implements `load RATE`, which submits commands at a fixed rate.

use std::fmt;
use std::sync::{Arc, Mutex};

use super::clients::Clients;
use crate::machine::CommandSet;
use crate::model::{Answer, LoadView};
use crate::node::ClientOutcome;
use crate::util::sync::lock;

/// The maximum number of in-flight load commands. Further commands are skipped.
const LOAD_WAITING_MAX: u64 = 1_024;

/// The number of load commands with each outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LoadCount {
    pub(super) applied: u64,
    pub(super) not_applied: u64,
    pub(super) unknown: u64,
    /// The number of commands skipped because too many were in flight.
    pub(super) held_back: u64,
}

impl fmt::Display for LoadCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { applied, not_applied, unknown, held_back } = self;
        write!(f, "{applied} applied, {not_applied} not applied, {unknown} unknown")?;
        if *held_back > 0 {
            write!(f, ", {held_back} held back because too many were waiting")?;
        }
        Ok(())
    }
}

/// A running load generator, which stops when dropped.
pub(super) struct Load {
    per_second: u32,
    until_us: Option<u64>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    /// Starts submitting `per_second` commands per second of cluster time. Calls `finished` with
    /// the totals at the end.
    pub(super) fn start(
        clients: Clients,
        commands: &'static dyn CommandSet,
        per_second: u32,
        duration_us: Option<u64>,
        finished: impl FnOnce(LoadCount) + Send + 'static,
    ) -> Self {
        let started_us = clients.now_us();
        let until_us = duration_us.map(|duration_us| started_us + duration_us);
        let task = tokio::spawn(async move {
            let count = Arc::new(Mutex::new((LoadCount::default(), 0_u64)));
            let mut requests = tokio::task::JoinSet::new();
            let mut sent = 0_u64;
            while until_us.is_none_or(|until_us| due_us(started_us, sent, per_second) < until_us) {
                clients.clock().cluster_sleep_until(due_us(started_us, sent, per_second)).await;
                let number = sent;
                sent += 1;
                while requests.try_join_next().is_some() {}
                if requests.len() as u64 >= LOAD_WAITING_MAX {
                    lock(&count).0.held_back += 1;
                    continue;
                }
                let (clients, count) = (clients.clone(), Arc::clone(&count));
                requests.spawn(async move {
                    let answer = clients.submit(commands.generate(number), None, None).await;
                    let count = &mut lock(&count).0;
                    match answer {
                        Answer::Client { outcome: ClientOutcome::Applied { .. }, .. } => count.applied += 1,
                        Answer::Client { outcome: ClientOutcome::Unknown { .. }, .. } => count.unknown += 1,
                        _ => count.not_applied += 1,
                    }
                });
            }
            while requests.join_next().await.is_some() {}
            let result = lock(&count).0;
            finished(result);
        });
        Self { per_second, until_us, task }
    }

    pub(super) fn view(&self, now_us: u64) -> Option<LoadView> {
        let left_us = self.until_us.map(|until_us| until_us.saturating_sub(now_us));
        (!self.task.is_finished()).then_some(LoadView { per_second: self.per_second, left_us })
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn due_us(started_us: u64, number: u64, per_second: u32) -> u64 {
    started_us + number * 1_000_000 / u64::from(per_second.max(1))
}
