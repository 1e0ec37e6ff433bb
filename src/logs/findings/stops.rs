//! Quotes the last words of the logs that end badly, and the starts of members that keep being restarted.

use super::{Ending, Finding, Sources, Standing, Weight};
use crate::diagnosis::Kind;
use crate::logs::bursts::{QUIET, Span};
use crate::logs::complaints::Topic;
use crate::logs::downtime::Reason;
use crate::logs::entry::Level;
use crate::logs::event::{Id, SECOND};
use crate::logs::faults::Meaning;
use crate::logs::groups::Group;

/// A member keeps being restarted after this many restarts in a row. It takes more if only some
/// are clean, or if the others are shut down in turn.
const LOOP_RESTARTS: usize = 3;
const ROLLING_RESTARTS: usize = 5;
/// Kubernetes waits five minutes before a restart, and a failing probe may take as long again.
const LOOP_WITHIN: i64 = 600 * SECOND;

const ERROR_STEP: &str = "correct what the last words of {node} name; the lines around them may say more";
const DEATH_STEP: &str = "find out in the system log of {node} why it stopped, and start it";
const START_STEP: &str = "read what {node} logged after its latest start";
const UNSEAL_STEP: &str = "if {node} is sealed, unseal it";
const LOOP_STEP: &str =
    "unless that was planned, find out what restarts {node}: a failing liveness probe, an OOM kill or a crash";

impl Sources<'_> {
    /// Returns the last words of a member, unless it runs or was shut down in good health.
    pub(super) fn last_words(&self, member: Id, ending: &Ending<'_>) -> Option<Finding> {
        let stop = self.timelines.open(member).filter(|it| it.reason != Reason::Unreachable);
        let words = ending.words(stop.map(|it| it.from));
        let is_vault = self.groups.iter().any(|it| it.is_banner_of("Vault") || it.is_banner_of("OpenBao"));
        let is_fatal = words.iter().any(|it| it.level == Level::Fatal);
        // A log may also begin with the start that it ends in.
        let is_starting = ending.attempts > 0 && self.timelines.starts(member).is_empty();
        let is_stuck = is_starting && (is_vault || words.iter().any(|it| it.level == Level::Error));

        // Vault is unsealed only once its Raft runs, even if the lines of that are missing.
        let is_current = |group: &Group| group.latest.at().is_some_and(|at| !self.timelines.is_superseded(member, at));
        let mut unsealings =
            self.groups.iter().filter(|it| it.topic == Topic::Unsealed && it.place.member == Some(member));
        let is_unsealed = unsealings.any(|group| is_current(group));

        let name = self.cluster.name(member);
        let (mut text, weight, step) = if ending.error.is_some() || (is_fatal && stop.is_some()) {
            (format!("the log of {name} ends with an error"), Weight::Deadly, ERROR_STEP)
        } else if stop.is_some_and(|it| it.reason == Reason::Crash && !it.is_running) {
            (format!("the system log says that {name} died"), Weight::Deadly, DEATH_STEP)
        } else if is_unsealed {
            return None;
        } else if is_stuck || ending.attempts > 1 || stop.is_some_and(|it| it.was_launched) {
            let step = if is_vault { UNSEAL_STEP } else { START_STEP };
            (format!("the log of {name} shows no return after its latest start"), Weight::Starting, step)
        } else {
            return None;
        };
        if ending.attempts > 1 {
            text = format!("{text}; it {}", ending.retries());
        }

        // A pattern gives its step only to the line that is quoted first.
        let first = words.first()?;
        let fault = first.meaning.fault().filter(|_| matches!(first.meaning, Meaning::Cause(_)));
        let (kind, step) = fault.map_or((Kind::Down, step), |fault| (fault.kind, fault.step));
        let mut finding = self.finding(kind, weight, text, step, name, &words[..1]);
        finding.evidence = words.iter().map(|group| self.cite(group, i64::MAX)).collect();
        finding.last_words = finding.evidence.iter().map(|line| line.text.clone()).collect();

        // If the others have long stopped missing it, it may have been replaced, or its later log may be missing.
        let end = self.timelines.last_line(member);
        let is_old = end.is_some_and(|end| self.timelines.logged_after(end) > QUIET) && !self.is_missed(name);
        let is_shown = stop.is_some() || is_fatal || ending.attempts > 1;
        let standing = if is_shown && !is_old { Standing::Lasts } else { Standing::Unknown };
        let episode = end.map(|to| Span { from: stop.map_or(to, |it| it.from.min(to)), to });
        Some(finding.during(Vec::from_iter(episode), standing))
    }

    /// Returns a member's latest series of restarts, if it is too long to be maintenance.
    pub(super) fn restarts(&self, member: Id) -> Option<Vec<Span>> {
        let first_stop = self.timelines.of_member(member).find(|it| it.reason != Reason::Unreachable)?.from;
        let starts = self.timelines.starts(member);
        let restarts = &starts[starts.partition_point(|start| *start <= first_stop)..];
        let series = restarts.chunk_by(|one, next| *next < one + LOOP_WITHIN).rfind(|it| it.len() >= LOOP_RESTARTS)?;

        let whole = Span { from: series[0], to: series[series.len() - 1] }.widened(QUIET, 0);
        let planned = self.timelines.downtimes.iter().filter(|it| whole.contains(it.from) && it.reason.is_planned());
        let own = planned.clone().filter(|it| it.member == member).count();
        let is_rolling = own > 0 && planned.count() >= 2 * own;
        let is_mixed = own > 0 && own + 1 < series.len();
        if (is_rolling || is_mixed) && series.len() < ROLLING_RESTARTS {
            return None;
        }
        Some(series.iter().copied().map(Span::at).collect())
    }

    pub(super) fn restart_loop(&self, member: Id) -> Option<Finding> {
        let restarts = self.restarts(member)?;
        let since = restarts[0].from - QUIET;
        let most_frequent = |topic| {
            let lines = self.groups.iter().copied().filter(|it| it.place.member == Some(member) && it.topic == topic);
            lines.max_by_key(|it| it.count_since(since)).filter(|it| it.count_since(since) > 1)
        };
        let lines: Vec<&Group> = [Topic::Start, Topic::Shutdown].into_iter().filter_map(most_frequent).collect();
        if lines.is_empty() {
            return None;
        }

        let name = self.cluster.name(member);
        let text = format!("{name} has started again {} times in a row", restarts.len());
        let mut finding = self.finding(Kind::Restarts, Weight::Restarts, text, LOOP_STEP, name, &lines);
        finding.evidence = lines.iter().map(|group| self.cite(group, since)).collect();
        // What repeats is also absent between two rounds, so the last start shows no end.
        let standing = if self.has_ceased(member, &restarts) { Standing::Ceased } else { Standing::Unknown };
        let whole = Span { from: restarts[0].from, to: restarts[restarts.len() - 1].to };
        Some(finding.during(vec![whole], standing))
    }
}
