//! One step: its moment comes, faults are put in force and proved, what is expected is judged, the faults are taken back.
//!
//! Kept true: a fault is measured by reports that nodes made after it was in force; a step whose fault was not proved is
//! inconclusive, whatever was seen.
//! Not here: what proves a fault (`proof.rs`).

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::admission::new_node;
use super::bystanders::Bystanders;
use super::ending::Begun;
use super::{Runner, said};
use crate::drill::fault::StepFault;
use crate::drill::figures::highest_term;
use crate::drill::file::{Start, Step};
use crate::drill::hooks::lease::HookLease;
use crate::drill::names;
use crate::drill::proof::{FaultClaim, FaultProof, Measured, read};
use crate::drill::report::{Outage, StepForecast, StepReport};
use crate::drill::verdict::{DrillVerdict, Finding};
use crate::drill::watch::{ConditionWatch, Ruled, Ruling};
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::{Answer, ClusterView, Judgement, Operation, PastForecast, RefusalCode, grammar, impact};
use crate::raft::NodeId;
use crate::session::handle::AskResult;

/// How long the moment of a step may take to come, in microseconds.
const MOMENT_WITHIN_US: u64 = 60_000_000;

/// How long nodes get to be as they were once a fault is taken back, in microseconds.
const RECOVERY_US: u64 = 30_000_000;

/// How long messages are counted before a fault, in microseconds.
const TRAFFIC_US: u64 = 300_000;

/// What was sent before a fault was in force may arrive for so long, in microseconds.
const UNDER_WAY_US: u64 = 100_000;

/// The faults of a step, in force.
struct InForce {
    claims: Vec<FaultClaim>,
    texts: Vec<String>,
    /// When they were asked for.
    at_us: u64,
}

/// What is done while faults are in force.
struct Meanwhile {
    texts: Vec<String>,
    answers: mpsc::UnboundedReceiver<AskResult>,
    /// Ends with this.
    task: JoinSet<()>,
}

impl Meanwhile {
    /// What came of it by now; what is not done yet has failed.
    async fn end(&mut self) -> Vec<Ruled> {
        self.task.abort_all();
        let mut all = Vec::new();
        for text in &self.texts {
            let answer = self.answers.recv().await;
            let is_done = matches!(&answer, Some(AskResult::Answered(answer)) if answer.is_good());
            let ruling = if is_done { Ruling::Held } else { Ruling::Failed };
            let seen = answer.map_or_else(|| "not finished in time".to_owned(), |answer| said(&answer));
            all.push(Ruled { condition: text.clone(), ruling, seen, after_us: None });
        }
        all
    }
}

fn refused(why: String) -> Finding {
    Finding::new(DrillVerdict::Refused, why)
}

impl Runner<'_> {
    pub(super) async fn step(&mut self, number: usize) -> Result<StepReport, Finding> {
        let drill = self.drill;
        let step = &drill.steps[number];
        let long_before = read(&*self.measure().await?);
        let long_before_us = self.now_us();
        // What passes now shows that silence means something.
        self.watch(self.now_us() + TRAFFIC_US, &mut [], false).await?;
        self.moment(step).await?;
        let mut view = self.measure().await?;
        let roles = names::roles(&view);
        if !step.prepare.is_empty() {
            self.prepare(step, &roles).await?;
            view = self.measure().await?;
        }
        let queue_before = std::mem::take(&mut self.seen.queues);
        self.seen.was_busy = false;
        let before_lasted_us = self.now_us().saturating_sub(long_before_us);
        let mut measured = Measured { long_before, before: read(&view), before_lasted_us, ..Measured::default() };
        let earlier = view.forecast_log.forecasts.last().map_or(0, |last| last.number);
        let members: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
        let faults = self.inject(step, &roles, &view, &members).await?;
        self.watch_alert();
        self.watch_guess(faults.at_us);
        (self.progress.faults, self.until_us) = (faults.texts.clone(), faults.at_us + step.ttl_us);
        self.recorder.follow(&step.figures);
        self.watch(self.now_us() + UNDER_WAY_US, &mut [], false).await?;
        let early = self.measure().await?;
        measured.early = read(&early);
        let early_us = self.now_us();
        self.seen.write_waits_us.clear();
        let mut meanwhile = self.meanwhile(step, &roles, &early)?;
        let until_us = faults.at_us + step.ttl_us;
        let mut expect: Vec<_> =
            step.expect.iter().map(|condition| ConditionWatch::new(*condition, faults.at_us)).collect();
        self.watch(until_us, &mut expect, false).await?;
        let late = self.measure().await?;
        (measured.late, measured.cluster_us) = (read(&late), late.now_us.saturating_sub(early.now_us));
        (measured.queues, measured.was_busy) =
            ([queue_before, std::mem::take(&mut self.seen.queues)], self.seen.was_busy);
        let over_us = self.now_us();
        measured.slowdown_us = self.slowdown_us();
        let figures = self.recorder.ranges(self.report.baseline.as_ref());
        let forecasts = if drill.forecast { forecasts(&self.hand.now(), earlier) } else { Vec::new() };
        measured.lasted_us = over_us.saturating_sub(early_us);
        measured.write_waits_us = std::mem::take(&mut self.seen.write_waits_us);
        self.clients.ask_target(&[]);
        let done = meanwhile.end().await;
        self.judge_guess();
        self.take_back().await;
        self.progress.faults.clear();
        self.tell(&format!("healed: {}", faults.texts.join("; ")));
        let after = self.afterwards(step, &faults).await?;
        measured.after = read(&*self.measure().await?);
        let mut proofs: Vec<_> = faults.claims.iter().map(|claim| claim.judge(&measured)).collect();
        proofs.extend(self.ended(&faults.claims, &measured).await?);
        let mut expect: Vec<_> = expect.iter().map(ConditionWatch::end).collect();
        expect.extend(done);
        let lasted_us = over_us.saturating_sub(faults.at_us);
        self.begun = None;
        let judged = self.judged(step, faults, lasted_us, all(&proofs), expect, after);
        Ok(StepReport { forecasts, figures, ..judged })
    }

    /// Waits until the step is to begin.
    async fn moment(&mut self, step: &Step) -> Result<(), Finding> {
        if step.manual {
            self.line(&format!("press Enter to continue: {}", step.note)).await?;
        }
        match step.start {
            Start::Now => Ok(()),
            Start::At(us) => self.watch(self.steps_us + us, &mut [], false).await,
            Start::When(condition) => {
                let now_us = self.now_us();
                let mut when = [ConditionWatch::within(condition, MOMENT_WITHIN_US, now_us)];
                self.watch(now_us + MOMENT_WITHIN_US, &mut when, true).await?;
                if when[0].has_held() {
                    return Ok(());
                }
                let why = format!("the start condition `{condition}` was never met");
                Err(Finding::new(DrillVerdict::Inconclusive, why))
            }
        }
    }

    /// Does what comes before the faults.
    async fn prepare(&mut self, step: &Step, roles: &[NodeId]) -> Result<(), Finding> {
        for text in &step.prepare {
            let (operation, text) = self.preparation(text, roles, &self.hand.now())?;
            let hand = self.hand.clone();
            let asked = self.looking(hand.ask(operation, None)).await?;
            let good = matches!(&asked, AskResult::Answered(answer) if answer.is_good());
            if !good {
                let why = format!("`{text}` failed: {}", said(&asked));
                return Err(Finding::new(DrillVerdict::Inconclusive, why));
            }
            self.record_operation(&text, &hand.now());
            self.tell(&format!("{text}: {}", said(&asked)));
        }
        Ok(())
    }

    /// An operation that is no fault, and how it is written.
    fn preparation(
        &mut self,
        text: &str,
        roles: &[NodeId],
        view: &ClusterView,
    ) -> Result<(Operation, String), Finding> {
        match self.fault(text, roles, new_node(view))? {
            StepFault::Operation(operation) => {
                let text = Grammar::new(self.hand.commands).print(&operation);
                if let Operation::Members(change) = &operation {
                    self.member_changes.push(change.clone());
                }
                Ok((operation, text))
            }
            StepFault::Overload(_) => Err(refused(format!("`{text}` is a fault"))),
        }
    }

    /// Begins what is to be done while the faults are in force, one after another.
    fn meanwhile(&mut self, step: &Step, roles: &[NodeId], view: &ClusterView) -> Result<Meanwhile, Finding> {
        let operations = step.meanwhile.iter().map(|text| self.preparation(text, roles, view));
        let operations: Vec<_> = operations.collect::<Result<_, _>>()?;
        for (_, text) in &operations {
            self.record_operation(text, &self.hand.now());
        }
        let texts = operations.iter().map(|(_, text)| text.clone()).collect();
        let hand = self.hand.clone();
        let (told, answers) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            for (operation, _) in operations {
                // Whoever asked may have given up.
                let _ = told.send(hand.ask(operation, None).await);
            }
        });
        Ok(Meanwhile { texts, answers, task })
    }

    /// Puts the faults of a step in force, one after another, each judged by the cluster as it is then.
    async fn inject(
        &mut self,
        step: &Step,
        roles: &[NodeId],
        view: &Arc<ClusterView>,
        members: &[NodeId],
    ) -> Result<InForce, Finding> {
        let new = new_node(view);
        let faults: Vec<_> = step.faults.iter().map(|text| self.fault(text, roles, new)).collect::<Result<_, _>>()?;
        let mut targets: Vec<NodeId> = Vec::new();
        let of = |fault: &StepFault| match fault {
            StepFault::Operation(operation) => FaultClaim::targets(operation, members),
            StepFault::Overload(_) => roles.first().copied().into_iter().collect(),
        };
        for node in faults.iter().flat_map(of) {
            if !targets.contains(&node) {
                targets.push(node);
            }
        }
        let term_before = highest_term(view);
        let at_us = self.now_us();
        (self.context.targets, self.context.term_before) = (targets.clone(), term_before);
        // A node that has failed since the baseline counts too.
        let running =
            view.nodes.iter().chain(&self.before.nodes).filter(|node| node.is_running()).map(|node| node.id).collect();
        self.bystanders =
            Some(Bystanders { running, targets: targets.clone(), keeps_majority: true, failing_since_us: None });
        self.since_us = at_us;
        (self.seen.campaign_us, self.seen.elected_us, self.seen.worst) = (None, None, None);
        // Just now the view said what time it is in the cluster.
        self.seen.fault = term_before.map(|term| (view.now_us, term));
        let grammar = Grammar::new(self.hand.commands);
        let texts: Vec<_> = faults.iter().map(|fault| fault.print(grammar)).collect();
        let mut claims = Vec::new();
        for (place, (fault, text)) in faults.iter().zip(&texts).enumerate() {
            let now = if place == 0 { Arc::clone(view) } else { self.hand.status(self.settings.patience).await };
            self.allowed(&now, fault)?;
            let claim = FaultClaim::of_step(fault, members).map_err(refused)?;
            if let (StepFault::Operation(operation), Some(bystanders)) = (fault, &mut self.bystanders) {
                bystanders.expect(&now, operation, &claim, self.settings.hooks.covers(operation));
            }
            claims.push(claim);
            let (texts, claims, before) = (texts[..=place].to_vec(), claims.clone(), read(view));
            self.begun = Some(Begun { texts, claims, before, at_us, lasted_us: None });
            self.record_view(&now);
            self.put(fault, text, step.ttl_us).await?;
            self.record_operation(text, &now);
        }
        self.outdate_probes();
        // A hook may take seconds to reach its member.
        let at_us = if self.lease.is_some() { self.now_us() } else { at_us };
        self.tell(&format!("{}: {}", step.note, texts.join("; ")));
        if step.expect.iter().any(|condition| condition.figure == crate::drill::condition::Figure::TargetWrites) {
            self.clients.ask_target(&targets);
        }
        Ok(InForce { claims: FaultClaim::merged(claims), texts, at_us })
    }

    /// Puts one fault in force.
    async fn put(&mut self, fault: &StepFault, text: &str, ttl_us: u64) -> Result<(), Finding> {
        let operation = match fault {
            StepFault::Operation(operation) => operation,
            StepFault::Overload(times) => {
                self.clients.overload((times - 1) * self.drill.clients);
                return Ok(());
            }
        };
        if let Some(call) = self.settings.hooks.call(operation, ttl_us).map_err(refused)? {
            let mut lease = HookLease::record(&call, &self.settings.hooks.journal).map_err(refused)?;
            let started = self.looking(lease.start()).await;
            self.lease = Some(lease);
            return started?.map_err(|why| Finding::new(DrillVerdict::Inconclusive, why));
        }
        // Also where it is not answered: it may have been done.
        self.undo.extend(impact::undo_all(operation));
        match self.hand.ask(operation.clone(), Some(self.settings.patience)).await {
            AskResult::Answered(answer) if answer.is_good() => Ok(()),
            AskResult::Answered(Answer::Refused { code, why }) if code != RefusalCode::Unreachable => {
                Err(refused(format!("`{text}`: {why}")))
            }
            asked => {
                let why = format!("`{text}` could not be injected: {}", said(&asked));
                Err(Finding::new(DrillVerdict::Inconclusive, why))
            }
        }
    }

    /// Waits until nodes run again, and for what is expected then.
    async fn afterwards(&mut self, step: &Step, faults: &InForce) -> Result<Vec<Ruled>, Finding> {
        let now_us = self.now_us();
        let mut after: Vec<_> =
            step.after.iter().map(|condition| ConditionWatch::within(*condition, RECOVERY_US, now_us)).collect();
        self.watch(now_us + 2 * RECOVERY_US, &mut after, true).await?;
        self.run_again(&faults.claims).await?;
        Ok(after.iter().map(ConditionWatch::end).collect())
    }

    fn judged(
        &mut self,
        step: &Step,
        faults: InForce,
        lasted_us: u64,
        proof: FaultProof,
        expect: Vec<Ruled>,
        after: Vec<Ruled>,
    ) -> StepReport {
        let first = |ruling: Ruling| expect.iter().chain(&after).find(|ruled| ruled.ruling == ruling);
        let (verdict, reason) = if !proof.proved {
            (DrillVerdict::Inconclusive, format!("the fault could not be verified: {}", proof.evidence))
        } else if let Some(ruled) = first(Ruling::Failed) {
            (DrillVerdict::Broke, format!("expected `{}`, but got {}", ruled.condition, ruled.seen))
        } else if let Some(ruled) = first(Ruling::Unknown) {
            (DrillVerdict::Inconclusive, format!("`{}` could not be evaluated", ruled.condition))
        } else {
            (DrillVerdict::Held, "as expected".to_owned())
        };
        let report = self.report_of(step, faults.texts, faults.at_us, lasted_us);
        StepReport { verdict, reason, proof: Some(proof), expect, after, ..report }
    }

    /// What was measured of a step; nothing is judged yet.
    pub(super) fn report_of(&mut self, step: &Step, faults: Vec<String>, at_us: u64, lasted_us: u64) -> StepReport {
        let view = self.hand.now();
        let figures = self.clients.ledger().figures(self.since_us, self.now_us());
        let terms =
            highest_term(&view).zip(self.context.term_before).map(|(now, before)| now.0.saturating_sub(before.0));
        StepReport {
            note: step.note.clone(),
            targets: self.context.targets.iter().map(ToString::to_string).collect(),
            verdict: DrillVerdict::Inconclusive,
            reason: String::new(),
            faults,
            at_us,
            lasted_us,
            proof: None,
            expect: Vec::new(),
            after: Vec::new(),
            longest_outage_us: (self.drill.clients > 0).then_some(figures.outage_us),
            outage: self.outage(at_us, terms.unwrap_or(0)),
            elections: terms.unwrap_or(0),
            forecasts: Vec::new(),
            figures: Vec::new(),
            worst: self.seen.worst.take().map(|(_, sentence)| sentence),
        }
    }

    /// The parts of the outage, where another node became leader.
    fn outage(&self, at_us: u64, terms: u64) -> Option<Outage> {
        let ((fault_us, _), elected_us) = self.seen.fault.zip(self.seen.elected_us)?;
        // A leader that hands over lets another one campaign at once.
        let campaign_us = self.seen.campaign_us.unwrap_or(elected_us).min(elected_us);
        let elected_at_us = at_us + elected_us.saturating_sub(fault_us);
        let (_, first_us) = self.clients.ledger().writes_between(elected_at_us, u64::MAX);
        Some(Outage {
            detect_us: campaign_us.saturating_sub(fault_us),
            elect_us: elected_us - campaign_us,
            first_commit_us: first_us?.saturating_sub(elected_at_us),
            terms,
        })
    }
}

/// What was forecast after the forecast with this number, and what came of it until now.
fn forecasts(view: &ClusterView, since: u64) -> Vec<StepForecast> {
    let new = view.forecast_log.forecasts.iter().filter(|past| past.number > since);
    let one = |past: &PastForecast| StepForecast {
        fault: grammar::print(&past.forecast.operation),
        expected: insight::forecast_sentence(view, &past.forecast),
        judged: past.judged.as_ref().map_or("undecided", Judgement::name),
        came: insight::outcome_in_words(past),
    };
    new.map(one).collect()
}

/// Several proofs as one: all must be.
fn all(proofs: &[FaultProof]) -> FaultProof {
    let unproved: Vec<_> = proofs.iter().filter(|proof| !proof.proved).collect();
    let shown = if unproved.is_empty() { proofs.iter().collect() } else { unproved };
    let evidence: Vec<_> = shown.iter().map(|proof| proof.evidence.clone()).collect();
    FaultProof { proved: proofs.iter().all(|proof| proof.proved), evidence: evidence.join("; ") }
}
