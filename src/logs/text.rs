//! Formats a report for people.

use std::fmt;

use super::causes::Cause;
use super::overview;
use super::report::{End, Report, Time};
use crate::model::narrate::describe_leaderless;
use crate::util::text::utc_micros;
use crate::util::time::ClusterDuration;

pub(super) struct Wording {
    pub label: &'static str,
    /// Goes between "after" and a member's name.
    pub summary: &'static str,
}

pub(super) fn wording(cause: Cause) -> Wording {
    let (label, summary) = match cause {
        Cause::SlowDisk => ("slow disk", "slow syncs on"),
        Cause::WriteError => ("write error", "a write error on"),
        Cause::Crash => ("crash", "a crash of"),
        Cause::Down => ("down", "an outage of"),
        Cause::Stall => ("stall", "a stall of"),
        Cause::LostQuorum => ("lost quorum", "a loss of contact between the majority and"),
        Cause::MajorityDown => ("majority down", "an outage of the followers of"),
        Cause::HigherTerm => ("higher term", "a higher term from"),
        Cause::Restart => ("restart", "a restart of"),
        Cause::Removed => ("removed", "the removal of"),
        Cause::Shutdown => ("shutdown", "a shutdown of"),
        Cause::Transfer => ("transfer", "a transfer by"),
        Cause::Unknown => ("unknown", "an unexplained loss of"),
    };
    Wording { label, summary }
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
        for line in overview::lines(self) {
            writeln!(f, "{line}")?;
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
