//! Builds the status reports of a simulated node, as the driver of a real node would.

use std::sync::Arc;

use super::Host;
use crate::node::meters::Metrics;
use crate::raft::{Status, Ticks};
use crate::sim::driven::DrivenReport;

/// The state of a node's process, as its supervisor would see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessStatus {
    Up,
    Paused,
    Down,
    /// The node is down, and its disk is too damaged for it to start again.
    Lost,
}

/// The observable state of one simulated node.
#[derive(Clone, Debug)]
pub struct ReportedNode {
    pub running: ProcessStatus,
    /// The node's status and metrics, or `None` while it is down.
    pub report: Option<(Status, Metrics)>,
    pub heartbeat_ticks: Ticks,
    /// The minimum election timeout.
    pub election_timeout_ticks: Ticks,
    /// The extra write latency caused by a disk fault, in microseconds. `u64::MAX` means that
    /// writes never complete.
    pub disk_delay_us: Option<u64>,
}

impl Host {
    /// Returns the node's current observable state. `normal_us` is the disk latency without faults.
    pub(in crate::sim) fn reported(&mut self, now_us: u64, normal_us: u64) -> ReportedNode {
        let clock_us = self.clock.now_us(now_us);
        let running = match &self.running {
            None if self.dead || self.fence_lost => ProcessStatus::Lost,
            None => ProcessStatus::Down,
            Some(incarnation) if incarnation.paused => ProcessStatus::Paused,
            Some(_) => ProcessStatus::Up,
        };
        let report = self.running.as_mut().map(|incarnation| {
            let status = incarnation.node.status();
            let unsynced_us = incarnation.unsynced_since_us.map(|since_us| now_us.saturating_sub(since_us));
            let metrics = Metrics { unsynced_us, ..incarnation.node.meters().metrics(clock_us, &status) };
            (status, metrics)
        });
        let slower_us = self.disk_faults.rules().latency_us.saturating_sub(normal_us);
        let disk_delay_us = if self.disk_faults.is_stalled() { Some(u64::MAX) } else { Some(slower_us) };
        ReportedNode {
            running,
            report,
            heartbeat_ticks: self.options.heartbeat_ticks,
            election_timeout_ticks: self.options.election_timeout_ticks,
            disk_delay_us: disk_delay_us.filter(|us| *us > 0),
        }
    }

    /// Returns the node's report for an external driver, or `None` if the node is not running.
    pub(in crate::sim) fn driven_report(&mut self, now_us: u64) -> Option<DrivenReport> {
        let clock_us = self.clock.now_us(now_us);
        let incarnation = self.running.as_mut()?;
        let node = &mut incarnation.node;
        let status = node.status();
        let unsynced_us = incarnation.unsynced_since_us.map(|since_us| now_us.saturating_sub(since_us));
        let metrics = Metrics { unsynced_us, ..node.meters().metrics(clock_us, &status) };
        Some(DrivenReport {
            metrics,
            facts: node.log_facts(&status),
            tail: node.tail(status.last.index),
            histograms: node.meters().histograms(),
            waiting: node.waiting(),
            present_version: node.present_version(),
            notes: Arc::clone(&self.notes),
            ended: node.ended(),
            status,
        })
    }

    /// Cancels the node's scheduled restart and any planned crash.
    pub(in crate::sim) fn cancel_restart_and_crash(&mut self) {
        self.crash_after = None;
        if self.running.is_none() {
            self.incarnation += 1;
        }
    }
}
