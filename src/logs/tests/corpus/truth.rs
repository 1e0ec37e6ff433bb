//! What was done to each member of a set, and when.

use std::fs::File;
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{MEMBERS, SECOND, clock};

/// `tests/fixtures/log-incidents/README.md` describes these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum State {
    Healthy,
    Starting,
    Recovering,
    /// It was stopped cleanly and started again, at unknown times in this period.
    Restarting,
    Stopped,
    Killed,
    Failing,
    Removed,
    Frozen,
    CutOff,
    Unjoined,
    Faulty,
    Relaying,
}

impl State {
    /// Whether the member certainly takes no part in its cluster.
    pub(super) fn is_down(self) -> bool {
        matches!(
            self,
            Self::Stopped | Self::Killed | Self::Failing | Self::Removed | Self::Frozen | Self::CutOff | Self::Unjoined
        )
    }

    /// Whether the member may find that its healthy peers do not respond.
    pub(super) fn may_miss_peers(self) -> bool {
        !matches!(self, Self::Healthy | Self::Relaying | Self::Stopped | Self::Killed)
    }
}

/// A member enters a state.
#[derive(Deserialize)]
struct Change {
    /// Unix time, in seconds.
    at: f64,
    member: usize,
    state: State,
    /// The length of its log at that time.
    lines: Option<usize>,
}

/// A fragment of the line that says what is wrong at the end, and the member that logs it.
#[derive(Deserialize)]
pub(super) struct Cause {
    pub member: usize,
    pub text: String,
}

#[derive(Deserialize)]
struct Record {
    cause: Option<Cause>,
    changes: Vec<Change>,
}

impl Record {
    fn note(&mut self, at: f64, members: &[usize], state: State) {
        for &member in members {
            self.changes.push(Change { at, member, state, lines: None });
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Period {
    pub member: usize,
    pub state: State,
    pub from: i64,
    /// `i64::MAX` if it lasts beyond the end of the logs.
    pub to: i64,
    /// The length of the member's log at `from`.
    pub lines: Option<usize>,
}

impl Period {
    pub(super) fn overlaps(&self, from: i64, to: i64) -> bool {
        self.from <= to && from < self.to
    }
}

pub(super) struct Truth {
    pub cause: Option<Cause>,
    /// In the order of their beginnings.
    pub periods: Vec<Period>,
}

/// An entry of `stages.json` in `tests/fixtures/log-histories`.
#[derive(Deserialize)]
struct Stage {
    name: String,
    members: Vec<usize>,
    began: f64,
}

/// An entry of `truth.json` in `tests/fixtures/logs`.
#[derive(Deserialize)]
struct Fault {
    t: f64,
    k: String,
    n: usize,
    repaired: f64,
}

fn read<T: DeserializeOwned>(path: &Path) -> T {
    serde_json::from_reader(std::io::BufReader::new(File::open(path).unwrap())).unwrap()
}

impl Truth {
    pub(super) fn of_incident(directory: &Path) -> Self {
        Self::new(read(&directory.join("truth.json")))
    }

    /// The seconds here are the pauses in `tests/deployments/log_history.sh`, whose times are rounded down.
    pub(super) fn of_history(directory: &Path) -> Self {
        let stages: Vec<Stage> = read(&directory.join("stages.json"));
        let mut record = Record { cause: None, changes: Vec::new() };
        let mut previous_end = 0.0;
        for Stage { name, members, began } in stages {
            let members = if members.is_empty() { MEMBERS.to_vec() } else { members };
            match name.as_str() {
                "started" => record.note(0.0, &members, State::Starting),
                "restarted" => record.note(previous_end, &members, State::Restarting),
                "link-back" => record.note(previous_end, &members, State::Recovering),
                "follower-back" | "leader-back" | "majority-back" => {
                    record.note(previous_end + 6.0, &members, State::Starting);
                }
                "follower-killed" | "leader-killed" | "majority-killed" => {
                    record.note(previous_end, &members, State::Killed);
                }
                "follower-isolated" => record.note(previous_end, &members, State::CutOff),
                "follower-stopped" => record.note(previous_end, &members, State::Stopped),
                "follower-sealed" => record.note(previous_end + 6.0, &members, State::Unjoined),
                _ => panic!("unknown stage {name}"),
            }
            if name.ends_with("started") || name.ends_with("-back") {
                record.note(began + 1.0, &members, State::Healthy);
            }
            previous_end = began + 25.0;
        }
        Self::new(record)
    }

    /// In `tests/deployments/logs.sh`, all members are ready for `pause` seconds before the next fault, and for half
    /// as long before the first.
    pub(super) fn of_elections(directory: &Path, pause: f64) -> Self {
        let faults: Vec<Fault> = read(&directory.join("truth.json"));
        let mut record = Record { cause: None, changes: Vec::new() };
        record.note(0.0, &MEMBERS, State::Starting);
        record.note(faults[0].t - pause / 2.0, &MEMBERS, State::Healthy);
        for (index, fault) in faults.iter().enumerate() {
            let state = match fault.k.as_str() {
                "kill" => State::Killed,
                "term" => State::Stopped,
                "pause" => State::Frozen,
                "isolate" | "isolate-follower" => State::CutOff,
                "deaf" | "disk" | "disk-follower" => State::Faulty,
                "transfer" => State::Recovering,
                kind => panic!("unknown fault {kind}"),
            };
            let repair =
                if matches!(state, State::Killed | State::Stopped) { State::Starting } else { State::Recovering };
            record.note(fault.t, &[fault.n], state);
            record.note(fault.repaired, &[fault.n], repair);
            if let Some(next) = faults.get(index + 1) {
                record.note(next.t - pause, &[fault.n], State::Healthy);
            }
        }
        Self::new(record)
    }

    fn new(record: Record) -> Self {
        let mut periods: Vec<Period> = Vec::new();
        for Change { at, member, state, lines } in record.changes {
            let from = (at * SECOND as f64) as i64;
            if let Some(previous) = periods.iter_mut().rfind(|period| period.member == member) {
                assert!(previous.from <= from, "the changes of m{member} are out of order at {at}");
                previous.to = from;
            }
            periods.push(Period { member, state, from, to: i64::MAX, lines });
        }
        Self { cause: record.cause, periods }
    }

    pub(super) fn of_member(&self, member: usize) -> impl DoubleEndedIterator<Item = &Period> {
        self.periods.iter().filter(move |period| period.member == member)
    }

    pub(super) fn at(&self, member: usize, time: i64) -> &Period {
        self.of_member(member).find(|period| time < period.to).unwrap()
    }

    /// Returns the runs of a member's consecutive periods whose states are `included`.
    pub(super) fn runs(&self, member: usize, included: fn(State) -> bool) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for period in self.of_member(member).filter(|period| included(period.state)) {
            match runs.last_mut() {
                Some(run) if run.to == period.from => {
                    run.to = period.to;
                    run.states.push(period.state);
                }
                _ => runs.push(Run { from: period.from, to: period.to, states: vec![period.state] }),
            }
        }
        runs
    }

    /// Returns the end of the latest time before `limit` in which all members were healthy for `length`.
    pub(super) fn last_calm(&self, limit: i64, length: i64) -> Option<i64> {
        let mut ends: Vec<_> = self.periods.iter().map(|period| period.from - 1).filter(|end| *end < limit).collect();
        ends.push(limit);
        ends.into_iter().rfind(|end| {
            let mut during = self.periods.iter().filter(|period| period.overlaps(end - length, *end));
            self.periods[0].from < end - length && during.all(|period| period.state == State::Healthy)
        })
    }

    /// Describes the state of each member at a time.
    pub(super) fn describe(&self, time: i64) -> String {
        let states = MEMBERS.map(|member| {
            let period = self.at(member, time);
            format!("m{member} {:?} since {}", period.state, clock(period.from))
        });
        states.join(", ")
    }
}

/// Consecutive periods of one member.
pub(super) struct Run {
    pub from: i64,
    pub to: i64,
    pub states: Vec<State>,
}
