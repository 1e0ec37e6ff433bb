//! How faults end: they are taken back, that is proved, and the cluster is looked at once more. A step that is cut short is
//! written down as far as it came.
//!
//! Kept true: whatever ends a drill, what its faults did stands in the report.
//! Not here: what shows that a fault is over (`over.rs`).

use std::collections::BTreeMap;

use super::{Runner, STEADY_WITHIN_US, said};
use crate::drill::file::Step;
use crate::drill::proof::{FaultClaim, FaultProof, Measured, Reading, read};
use crate::drill::report::StepReport;
use crate::drill::verdict::{DrillVerdict, Finding};
use crate::model::{ClusterView, NodeView, Operation, Target};
use crate::raft::NodeId;
use crate::session::handle::AskResult;
use crate::util::units::duration;

/// How long it is measured at a time whether a fault is over, in microseconds: a probe comes every second.
const MEASURED_US: u64 = 1_500_000;

/// How long nodes may show a fault that was taken back, in microseconds.
const OVER_WITHIN_US: u64 = 10_000_000;

/// How long nodes get to run again once a fault is taken back, in microseconds.
const RUN_WITHIN_US: u64 = 30_000_000;

/// How long somebody who ends a drill waits to hear whether the cluster is steady again, in microseconds.
const AFTER_INTERRUPT_US: u64 = 10_000_000;

/// The faults that were put in force last, for a step that is cut short.
#[derive(Clone, Debug)]
pub(super) struct Begun {
    pub(super) texts: Vec<String>,
    pub(super) claims: Vec<FaultClaim>,
    /// What nodes had measured just before.
    pub(super) before: BTreeMap<NodeId, Reading>,
    pub(super) at_us: u64,
    /// How long they lasted, once they are taken back.
    pub(super) lasted_us: Option<u64>,
}

impl Runner<'_> {
    /// Takes all faults back that are in force.
    pub(super) async fn take_back(&mut self) {
        self.clients.overload(0);
        self.bystanders = None;
        if let Some(lease) = self.lease.take()
            && let Err(why) = lease.undo().await
        {
            let context = self.settings.hooks.journal.file_stem().unwrap_or_default().display();
            self.undo_failure = Some(format!(
                "the fault may still be active: {why}. Retry with `raft-tui drill undo --context {context}`"
            ));
        }
        let mut undo = std::mem::take(&mut self.undo);
        undo.dedup();
        let view = self.hand.now();
        // A node that was removed meanwhile never comes back.
        let is_gone = |operation: &Operation| matches!(operation, Operation::Restart(Target::Node(node)) if view.node(*node).is_none());
        undo.retain(|operation| !is_gone(operation));
        for operation in undo {
            let asked = self.hand.ask(operation.clone(), Some(self.settings.patience)).await;
            let good = matches!(&asked, AskResult::Answered(answer) if answer.is_good());
            let what = crate::model::grammar::print(&operation);
            if good {
                self.record_operation(&what, &view);
            } else {
                self.report
                    .notes
                    .push(format!("`{what}` failed: {}; faults expire when this session closes", said(&asked)));
            }
        }
        self.outdate_probes();
        let now_us = self.now_us();
        if let Some(begun) = &mut self.begun {
            begun.lasted_us.get_or_insert_with(|| now_us.saturating_sub(begun.at_us));
        }
    }

    /// Waits until nodes measure nothing of these faults any more. Where they do not stop, that is no proof.
    pub(super) async fn ended(
        &mut self,
        claims: &[FaultClaim],
        measured: &Measured,
    ) -> Result<Option<FaultProof>, Finding> {
        self.doing("verifying that the faults are healed");
        let unseen: Vec<_> = claims.iter().filter(|claim| claim.ends_unseen()).collect();
        let until_us = self.now_us() + OVER_WITHIN_US;
        while !unseen.is_empty() {
            let early = self.measure().await?;
            let early_us = self.now_us();
            self.seen.write_waits_us.clear();
            self.watch(early_us + MEASURED_US, &mut [], false).await?;
            let late = self.measure().await?;
            let after = Measured {
                before: measured.before.clone(),
                slowdown_us: self.slowdown_us(),
                early: read(&early),
                late: read(&late),
                lasted_us: self.now_us().saturating_sub(early_us),
                cluster_us: late.now_us.saturating_sub(early.now_us),
                write_waits_us: std::mem::take(&mut self.seen.write_waits_us),
                ..Measured::default()
            };
            let Some(why) = unseen.iter().find_map(|claim| claim.remains(&after)) else { break };
            if self.now_us() >= until_us {
                let evidence = format!("the fault persisted after it was undone: {why}");
                return Ok(Some(FaultProof { proved: false, evidence }));
            }
        }
        Ok(None)
    }

    /// Waits until the nodes run again that these faults had stopped.
    pub(super) async fn run_again(&mut self, claims: &[FaultClaim]) -> Result<bool, Finding> {
        let stopped: Vec<_> = claims.iter().flat_map(FaultClaim::stopped).copied().collect();
        let within_us = if self.interrupted || self.was_disturbed { AFTER_INTERRUPT_US } else { RUN_WITHIN_US };
        // One that was removed never runs again.
        let run = |view: &ClusterView| stopped.iter().all(|node| view.node(*node).is_none_or(NodeView::is_running));
        self.until(within_us, run).await
    }

    /// Measures whether the faults of a step that was cut short are over, now that they are taken back.
    pub(super) async fn ended_early(&mut self) -> Result<(), Finding> {
        let Some(begun) = self.begun.take() else { return Ok(()) };
        let faults = begun.texts.join("; ");
        let before = Measured { before: begun.before, ..Measured::default() };
        let runs = self.run_again(&begun.claims).await?;
        match self.ended(&FaultClaim::merged(begun.claims), &before).await? {
            Some(remains) => self.report.notes.push(format!("`{faults}`: {}", remains.evidence)),
            None if runs => self.tell(&format!("healed: {faults}")),
            None => self.report.notes.push(format!("`{faults}` was undone, but some nodes are still not running")),
        }
        Ok(())
    }

    /// What is known of a step that did not come to its end; nothing where no fault was put in force.
    pub(super) fn cut_short(&mut self, step: &Step, finding: &Finding) -> Option<StepReport> {
        let begun = self.begun.clone()?;
        let lasted_us = begun.lasted_us.unwrap_or_else(|| self.now_us().saturating_sub(begun.at_us));
        let report = self.report_of(step, begun.texts, begun.at_us, lasted_us);
        let (figures, expect) =
            (self.recorder.ranges(self.report.baseline.as_ref()), std::mem::take(&mut self.seen.cut_short));
        Some(StepReport { verdict: finding.verdict, reason: finding.why.clone(), figures, expect, ..report })
    }

    /// Whether the cluster is steady again after its faults. `went` is what came of the drill until then.
    pub(super) async fn recovered(&mut self, went: &Finding) -> Finding {
        let within_us = if self.interrupted || self.was_disturbed { AFTER_INTERRUPT_US } else { STEADY_WITHIN_US };
        let (is_steady, ruled) = match self.steady(within_us).await {
            Ok(steady) => steady,
            Err(finding) => return finding,
        };
        self.report.steady_after = ruled;
        if is_steady {
            return Finding::new(DrillVerdict::Held, "");
        }
        let (within, why) = (duration(within_us), self.failed(&self.report.steady_after));
        let sentence = format!("the cluster did not return to steady state within {within}: {why}");
        if self.interrupted || self.was_disturbed {
            // Nobody waited for long enough to say more.
            self.report.notes.push(sentence);
            return Finding::new(DrillVerdict::Held, "");
        }
        let before = if went.verdict == DrillVerdict::Held { String::new() } else { format!("{}; then ", went.why) };
        Finding::new(DrillVerdict::Broke, before + &sentence)
    }
}
