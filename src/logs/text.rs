//! Formats a report for people.

use std::fmt;

use super::causes::Cause;
use super::overview::Overview;
use super::report::{End, Report, Time};
use crate::model::narrate::describe_leaderless;
use crate::util::text::utc_micros;
use crate::util::time::ClusterDuration;

pub(super) struct Wording {
    pub label: &'static str,
    /// Goes between "after" and a member's name.
    pub summary: &'static str,
    /// `{node}` stands for the member's name.
    pub advice: &'static str,
}

pub(super) fn wording(cause: Cause) -> Wording {
    let (label, summary, advice) = match cause {
        Cause::SlowDisk => {
            ("slow disk", "slow syncs on", "check the disk latency of {node}, and what else writes to that disk")
        }
        Cause::WriteError => ("write error", "a write error on", "check the disk of {node}"),
        Cause::Crash => {
            ("crash", "a crash of", "look for a panic, an OOM kill, a failed liveness probe or a reboot on {node}")
        }
        Cause::Down => ("down", "an outage of", "check the system log of {node} for why the server stopped"),
        Cause::Stall => ("stall", "a stall of", "check {node} for CPU throttling, swapping, blocked I/O and VM pauses"),
        Cause::LostQuorum => (
            "lost quorum",
            "a loss of contact between the majority and",
            "check that the other members were running and not overloaded, then the network to and from {node}",
        ),
        Cause::MajorityDown => (
            "majority down",
            "an outage of the followers of",
            "find out why the followers of {node} were down at the same time",
        ),
        Cause::HigherTerm => {
            ("higher term", "a higher term from", "check the network and the load of {node}, and turn on pre-vote")
        }
        Cause::Restart => {
            ("restart", "a restart of", "check the service manager's log on {node} for the reason of the restart")
        }
        Cause::Removed => ("removed", "the removal of", "if it was not planned, find out who removed {node}"),
        Cause::Shutdown => ("shutdown", "a shutdown of", "if it was not planned, find out what stopped {node}"),
        Cause::Transfer => {
            ("transfer", "a transfer by", "if it was not planned, find out who asked {node} to step down")
        }
        Cause::Unknown => (
            "unknown",
            "an unexplained loss of",
            "get the complete log of {node}, including the run before a restart, and its system log",
        ),
    };
    Wording { label, summary, advice }
}

pub(super) fn duration(us: i64) -> String {
    crate::util::units::duration(us.max(0) as u64)
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().filter(|file| *file != "-").unwrap_or("stdin")
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&utc_micros(self.0).trim_end_matches('Z').replace('T', " "))
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}  {}", self.at, describe_leaderless(self.leaderless_us().map(ClusterDuration::from_micros)))?;
        writeln!(f, "  {}: {}", wording(self.cause).label, self.text)?;
        for line in &self.evidence {
            let time = line.at.to_string();
            let clock = time.rsplit(' ').next().unwrap_or_default();
            let file = file_name(&line.file);
            writeln!(f, "    {clock} {}  {} ({file}:{})", line.member.as_deref().unwrap_or("?"), line.text, line.line)?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let overview = Overview::of(self);
        for line in &overview.lines {
            writeln!(f, "{line}")?;
        }
        if !overview.rest.is_empty() {
            writeln!(f, "\n{}", overview.rest.join("\n"))?;
        }
        if self.leaderships.is_empty() {
            return Ok(());
        }
        writeln!(f, "\nLeaders among these members. Followers notice a fault only after a timeout.")?;
        for member in &self.members {
            let id = if member.id.ends_with(&member.name) { String::new() } else { format!("  {}", member.id) };
            writeln!(f, "  {}{id}{}", member.name, if member.has_log { "" } else { "  (no log)" })?;
        }
        for period in &self.leaderships {
            let term = period.term.map_or_else(|| "an unknown term".to_owned(), |term| format!("term {term}"));
            let leader = &period.leader;
            match (period.elected_at, &period.end) {
                (Some(from), Some(end)) if end.at.0 > from.0 => {
                    writeln!(f, "\n{from}  {leader} leads {term} for {}", duration(end.at.0 - from.0))?;
                }
                (Some(from), _) => writeln!(f, "\n{from}  {leader} leads {term}")?,
                // A follower may name its leader only when it has lost it.
                (None, end) => {
                    let seen = end.as_ref().map_or(period.first_seen_at, |end| end.at.min(period.first_seen_at));
                    writeln!(f, "\nBefore {seen}, {leader} won {term}; that election is not in these logs")?;
                }
            }
            period.end.iter().try_for_each(|end| end.fmt(f))?;
        }
        Ok(())
    }
}
