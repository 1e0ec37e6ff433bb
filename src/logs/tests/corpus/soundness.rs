//! A report on a part of the logs may know less, but says nothing that the truth contradicts.

use super::sets::{Excerpt, Line, SETS};
use super::truth::{Run, State, Truth};
use super::{Document, Downtime, Finding, MEMBERS, Member, SECOND, Tally, clock, document, forms};
use crate::util::sweep::sample;

/// How far the recorded time of a change may be from the real one.
const SLACK: i64 = 2 * SECOND;

/// For this long after a member is ready again, it may still be reported as faulty. For this long after a fault has
/// begun, it may still be missed.
const SETTLING: i64 = 5 * SECOND;

/// A downtime that has ended may be dated by the last complaint about it, which can be this much too early.
const RETRY: i64 = 15 * SECOND;

/// The kinds of findings that blame a server's own storage.
const STORAGE_KINDS: [&str; 5] = ["disk-full", "no-space", "storage-limit", "log-error", "disk-alarm"];

fn is_unhealthy(state: State) -> bool {
    !matches!(state, State::Healthy | State::Relaying)
}

/// Whether a member in this state may have a downtime with this reason.
fn explains(state: State, reason: &str) -> bool {
    match reason {
        "crash" => matches!(state, State::Killed | State::Failing),
        "fatal" => matches!(state, State::Failing | State::Removed),
        "shutdown" => matches!(state, State::Stopped | State::Restarting | State::Removed),
        "restart" => explains(state, "crash") || explains(state, "shutdown"),
        // Autopilot removes any member that it misses.
        _ => true,
    }
}

fn is_warning(line: &Line) -> bool {
    let levels = ["[WARN]", "[ERROR]", "[WRN]", "[ERR]", r#""level":"warn""#, r#""level":"error""#, " W | ", " E | "];
    levels.iter().any(|level| line.text.contains(level))
}

/// Compares a report with the truth. Each of its checks describes the contradiction that it finds.
struct Judge<'a> {
    excerpt: &'a Excerpt<'a>,
    truth: &'a Truth,
    document: Document,
    /// The time of the last line.
    end: i64,
}

impl Judge<'_> {
    fn contradictions(&self) -> Vec<String> {
        let mut found = Vec::new();
        for member in &self.document.members {
            for downtime in &member.downtimes {
                found.extend(self.of_downtime(member, downtime));
            }
        }
        for finding in &self.document.findings {
            if let Some(problem) = self.of_finding(finding) {
                found.push(format!("{problem}: {} {}, \"{}\"", finding.state, finding.kind, finding.text));
            }
        }
        found.extend(self.false_all_clear());
        if !found.is_empty() {
            found.push(format!("true at the cut: {}", self.truth.describe(self.excerpt.cut)));
        }
        found
    }

    /// A downtime of a member that cannot be identified has to be true of some member.
    fn of_downtime(&self, member: &Member, downtime: &Downtime) -> Option<String> {
        let set = self.excerpt.set;
        let known = set.identify(&member.name).or_else(|| set.identify(&member.id));
        let mut problem = "";
        for candidate in known.map_or_else(|| MEMBERS.to_vec(), |number| vec![number]) {
            problem = self.problem_with(candidate, downtime)?;
        }
        let Downtime { from, to, reason, .. } = downtime;
        let to = to.map_or_else(|| "the end".to_owned(), |to| clock(to.0));
        Some(format!("{problem}: {} is down from {} to {to} ({reason})", member.name, clock(from.0)))
    }

    fn problem_with(&self, member: usize, downtime: &Downtime) -> Option<&'static str> {
        if !self.has_happened(member, downtime) {
            return Some("did not happen");
        }
        match downtime.to {
            Some(to) if self.stays_down(member, to.0) => Some("was not back"),
            // Nothing need show the end of what peers saw.
            None if self.is_healthy(member) && downtime.reason != "unreachable" => Some("is healthy"),
            _ => None,
        }
    }

    fn has_happened(&self, member: usize, downtime: &Downtime) -> bool {
        let from = downtime.from.0 - SETTLING;
        let to = downtime.to.map_or(self.end, |to| to.0) + SLACK;
        for outage in self.truth.runs(member, is_unhealthy) {
            let overlaps = outage.from <= to && from < outage.to;
            if overlaps && outage.states.iter().any(|state| explains(*state, &downtime.reason)) {
                return true;
            }
        }
        downtime.reason == "unreachable" && self.may_anyone_miss_peers(from, to)
    }

    fn may_anyone_miss_peers(&self, from: i64, to: i64) -> bool {
        let mut periods = self.truth.periods.iter().filter(|period| period.overlaps(from, to));
        periods.any(|period| period.state.may_miss_peers() && self.excerpt.has_log_of(period.member))
    }

    /// Whether a member was down at this time, and remained so to the cut or for long.
    fn stays_down(&self, member: usize, time: i64) -> bool {
        self.is_down(member, time, (time + RETRY).min(self.excerpt.cut + SLACK))
    }

    fn is_down(&self, member: usize, from: i64, to: i64) -> bool {
        // A removal also ends a downtime.
        if self.truth.of_member(member).any(|it| it.state == State::Removed && it.overlaps(from - SLACK, from)) {
            return false;
        }
        self.truth.runs(member, State::is_down).iter().any(|run| run.from + SLACK < from && to < run.to)
    }

    /// Whether a member had settled at the cut, and the logs reach far enough to have shown its repair.
    fn is_healthy(&self, member: usize) -> bool {
        let cut = self.excerpt.cut;
        let runs = self.truth.runs(member, |state| state == State::Healthy);
        let Some(run) = runs.iter().find(|run| run.from + SETTLING <= cut && cut < run.to) else { return false };
        // A member that starts writes all that shows its return before it is ready. It may be silent after that.
        let repair = self.truth.at(member, run.from - 1);
        let has_started = matches!(repair.state, State::Starting | State::Restarting);
        self.end >= run.from || (has_started && self.excerpt.has_log_of(member))
    }

    fn of_finding(&self, finding: &Finding) -> Option<&'static str> {
        let is_relayed = self.truth.periods.iter().any(|period| period.state == State::Relaying);
        if is_relayed && STORAGE_KINDS.contains(&finding.kind.as_str()) {
            return Some("is another service's fault");
        }
        if finding.state == "unknown" {
            return None;
        }
        if finding.is_ongoing() {
            return MEMBERS.iter().all(|member| self.is_healthy(*member)).then_some("all are healthy");
        }
        let last = finding.last_at?.0;
        let is_outage = finding.kind == "down" || finding.kind == "unreachable";
        // A finding about a downtime is judged with that downtime, which says whose it is.
        let mut downtimes = self.document.members.iter().flat_map(|member| &member.downtimes);
        let is_judged = downtimes.any(|downtime| downtime.to.is_some_and(|to| to.0 == last));
        if is_outage && !is_judged && self.is_only_lasting_outage(last) {
            return Some("is not over");
        }
        let is_of_cause = self.last_statement_of_cause().is_some_and(|at| at.abs_diff(last) <= 1_000);
        let is_all_over = !self.document.findings.iter().any(Finding::is_ongoing);
        (is_of_cause && is_all_over).then_some("is not over")
    }

    /// Whether some members were not healthy at this time, and all of them stayed down until the cut.
    fn is_only_lasting_outage(&self, time: i64) -> bool {
        let periods = self.truth.periods.iter().filter(|period| period.overlaps(time - SETTLING, time + SLACK));
        let affected: Vec<_> = periods.filter(|period| is_unhealthy(period.state)).collect();
        !affected.is_empty()
            && affected.iter().all(|period| self.is_down(period.member, time, self.excerpt.cut + SLACK))
    }

    /// Returns the fault that a member has at the cut.
    fn lasting_fault(&self, member: usize) -> Option<Run> {
        let faults = self.truth.runs(member, |state| state.is_down() || state == State::Faulty);
        faults.into_iter().find(|run| run.from <= self.excerpt.cut && self.excerpt.cut < run.to)
    }

    /// Returns the time of the last line that states the cause of the set's final fault.
    fn last_statement_of_cause(&self) -> Option<i64> {
        let cause = self.truth.cause.as_ref()?;
        let fault = self.lasting_fault(cause.member).filter(|fault| fault.to == i64::MAX)?;
        let statements = self.excerpt.lines().filter(|line| line.at >= fault.from && line.text.contains(&cause.text));
        statements.map(|line| line.at).max()
    }

    /// Whether the logs have lines that come from a member's lasting fault.
    fn shows_fault_of(&self, member: usize) -> bool {
        let Some(fault) = self.lasting_fault(member) else { return false };
        let period = self.truth.at(member, self.excerpt.cut);
        for log in &self.excerpt.logs {
            let Some(last) = log.lines.last() else { continue };
            let is_own = log.member == member;
            if is_own && matches!(period.state, State::Failing | State::Unjoined) {
                // The log has a whole start, after which the member has not joined.
                let has_start = log.lines[0].at < period.from && period.from <= last.at;
                if has_start && self.excerpt.cut >= fault.from + SETTLING {
                    return true;
                }
            }
            let is_shutting_down = is_own && period.state == State::Stopped;
            if !is_shutting_down && log.lines.iter().any(|line| line.at >= fault.from + SETTLING && is_warning(line)) {
                return true;
            }
        }
        false
    }

    fn false_all_clear(&self) -> Option<String> {
        let line = self.document.summary.iter().find(|line| line.starts_with("No fault found"))?;
        let is_stated =
            self.last_statement_of_cause().is_some() || MEMBERS.iter().any(|member| self.shows_fault_of(*member));
        is_stated.then(|| format!("the logs state a fault: \"{line}\""))
    }
}

fn check<'a>(property: &str, excerpts: impl IntoIterator<Item = Excerpt<'a>>) {
    let mut tally = Tally::default();
    for excerpt in excerpts {
        let Some(end) = excerpt.last_line_at() else { continue };
        let document = document(&forms::plain(&excerpt));
        let judge = Judge { excerpt: &excerpt, truth: &excerpt.set.truth, document, end };
        tally.add(&excerpt, &judge.contradictions());
    }
    tally.finish(property);
}

#[test]
fn whole_logs_give_no_false_claim_together_or_alone() {
    check("soundness, whole logs", sample(3, SETS.iter().flat_map(|set| set.excerpts(set.end()))));
}

#[test]
#[ignore = "slow"]
fn logs_that_end_at_any_moment_give_no_false_claim() {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        for cut in set.moments() {
            excerpts.extend(set.excerpts(cut));
        }
    }
    check("soundness, cut at the end", sample(151, excerpts));
}

#[test]
fn logs_that_begin_at_any_moment_give_no_false_claim() {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        let whole = set.excerpts(set.end());
        for begin in set.moments() {
            excerpts.extend(whole.iter().map(|excerpt| excerpt.clone().since(begin)));
        }
    }
    check("soundness, cut at the beginning", sample(151, excerpts));
}

#[test]
fn the_last_lines_of_logs_give_no_false_claim() {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        for cut in set.turning_points() {
            for count in [10, 30, 100] {
                excerpts.extend(set.excerpts(cut).into_iter().map(|excerpt| excerpt.tail(count)));
            }
        }
    }
    check("soundness, last lines", sample(151, excerpts));
}
