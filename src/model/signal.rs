//! The vocabulary of the tables of signals. Each engine declares what shows that a member is slow,
//! saturated or failing, and `diagnosis::signals` evaluates all rows alike.

use std::fmt;
use std::time::Duration;

use super::cause::Cause;
use super::figures::{Figure, Unit};

/// What the console reads from the members of one engine.
#[derive(Clone, Copy, Debug)]
pub struct SignalTable {
    /// Lists of rows, some of which engines share. Their order matters to [`Corroboration::Excluding`].
    pub(crate) rows: &'static [&'static [Signal]],
    /// The metrics for the dashboard's charts and lists.
    pub(crate) figures: &'static [(Figure, Source)],
    /// What cannot be known from outside.
    pub(crate) blind_spots: &'static [&'static str],
    /// Whether the servers' own metrics show a pause or a stall after it has ended.
    pub(crate) keeps_history: bool,
}

impl SignalTable {
    pub const EMPTY: Self = Self { rows: &[], figures: &[], blind_spots: &[], keeps_history: true };

    pub(crate) fn signals(&self) -> impl Iterator<Item = &'static Signal> + use<> {
        self.rows.iter().copied().flatten()
    }
}

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Source {
    /// The API call, or [`CONSOLE`].
    pub(crate) call: &'static str,
    /// The name of a metric, or the path of a JSON field.
    pub(crate) metric: &'static str,
    pub(crate) aggregation: Aggregation,
    /// The factor that converts the server's value to `unit`.
    pub(crate) scale: f64,
    pub(crate) unit: Unit,
    /// Only the series that have one of the given values for each of these labels count.
    pub(crate) only: &'static [(&'static str, &'static [&'static str])],
    pub(crate) peers: Peers,
}

/// Stands for the call if the console measures a value itself.
pub(crate) const CONSOLE: &str = "the console";

/// Stands for the call that reads the metrics of Vault, Nomad or Consul.
pub(crate) const TELEMETRY: &str = "telemetry";

/// What is taken from a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Aggregation {
    Gauge,
    /// A gauge together with its limit, which is the metric of this name.
    Limited(&'static str),
    /// A counter, or the sum of a timer.
    Sum,
    /// The number of observations of a timer.
    Count,
    Mean,
    /// The mean of a timer that is observed less often than it is read.
    SparseMean,
    Least,
    /// How often a timer exceeded this value.
    Above(f64),
    /// Whether a timer that runs regularly has missed a part of the period.
    Gaps,
}

/// Whom a metric concerns. The text is the label that names the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peers {
    /// The member that reports it.
    Own,
    /// A peer, if all other members agree.
    Agreed(&'static str),
    /// A follower, as its leader sees it.
    Follower(&'static str),
    /// The link to a peer. A member is blamed if all of its links are affected.
    Link(&'static str),
}

impl Peers {
    pub(crate) const fn label(self) -> Option<&'static str> {
        match self {
            Self::Own => None,
            Self::Agreed(label) | Self::Follower(label) | Self::Link(label) => Some(label),
        }
    }
}

impl Source {
    pub(crate) const fn new(call: &'static str, metric: &'static str, aggregation: Aggregation) -> Self {
        Self { call, metric, aggregation, scale: 1.0, unit: Unit::Count, only: &[], peers: Peers::Own }
    }

    /// Declares a time, of which the server's unit has `us` microseconds.
    pub(crate) const fn time(self, us: f64) -> Self {
        Self { scale: us, unit: Unit::Microseconds, ..self }
    }

    pub(crate) const fn bytes(self) -> Self {
        Self { unit: Unit::Bytes, ..self }
    }

    /// Declares a value from 0 to 1. Of a counter, it is the share that passes the last filter in `only`.
    pub(crate) const fn share(self) -> Self {
        Self { unit: Unit::Share, ..self }
    }

    pub(crate) const fn is_share_of_counter(&self) -> bool {
        matches!((self.aggregation, self.unit), (Aggregation::Sum, Unit::Share))
    }

    pub(crate) const fn only(self, only: &'static [(&'static str, &'static [&'static str])]) -> Self {
        Self { only, ..self }
    }

    pub(crate) const fn about(self, peers: Peers) -> Self {
        Self { peers, ..self }
    }

    pub(crate) const fn taking(self, aggregation: Aggregation) -> Self {
        Self { aggregation, ..self }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.call == CONSOLE {
            return f.write_str(self.metric);
        }
        write!(f, "`{}`", self.metric)?;
        for (label, values) in self.only {
            write!(f, ", {label} {}", values.join(" or "))?;
        }
        match self.aggregation {
            _ if self.is_share_of_counter() => f.write_str(", share"),
            Aggregation::Gauge | Aggregation::Sum => Ok(()),
            Aggregation::Limited(limit) => write!(f, " of `{limit}`"),
            Aggregation::Count => f.write_str(", count"),
            Aggregation::Mean | Aggregation::SparseMean => f.write_str(", mean"),
            Aggregation::Least => f.write_str(", minimum"),
            Aggregation::Gaps => f.write_str(", gaps"),
            Aggregation::Above(bound) => write!(f, " over {}", self.unit.format(bound)),
        }
    }
}

/// How a value is compared with the floor of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The recent mean, once this many observations have reached the floor.
    Level(u32),
    /// The recent increase per second.
    Rate,
    /// The number of events in the last ten minutes.
    Total,
    /// The number of the last three reports that have an event.
    Often,
    /// The share by which the member's last report is below that of every peer.
    Shortfall,
    /// The time until the limit is reached, in microseconds. Here the floor is the longest time.
    TimeToLimit,
}

/// What else a row needs before it becomes a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Corroboration {
    Alone,
    /// Load is normal, unless the member is slow too.
    WithDelay,
    /// Other resources can cause the same value. No earlier row may suspect one of them, and the
    /// console must have watched the member's process for this many seconds.
    Excluding(u64),
    /// It only keeps later rows from being proven by exclusion.
    Veto,
    /// It only makes `check` and `why` watch longer.
    Suspicion,
    /// It only makes `why` watch longer.
    Hint,
}

/// The members to which a row applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Always,
    /// The member has started within the last ten minutes.
    Restarted,
}

/// What is wrong if a row fails. The cause determines the kind of finding and its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub cause: Cause,
    /// The next step. `{node}` stands for the member, `{logs}` for looking in its log, and `{client}`
    /// for the engine's own program.
    pub step: &'static str,
}

/// The console counts the restarts of every engine's members, and some rows show them too.
pub(crate) const RESTARTING: Fault = Fault { cause: Cause::Restarts, step: super::steps::LOGS };

/// One row of a table.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Signal {
    pub source: Source,
    pub form: Form,
    pub floor: f64,
    /// If set, the floor is at least this share of the election timeout.
    pub timeout_share: Option<f64>,
    /// If set, the value must also be this many times that of every peer.
    pub ratio: Option<f64>,
    pub when: When,
    pub corroboration: Corroboration,
    pub fault: Fault,
    /// The evidence. `{}` stands for the value, and `{s}` for the ending of a plural after it.
    pub says: &'static str,
}

/// The microseconds in a millisecond and in a second, for floors and scales.
pub(crate) const MS: f64 = 1e3;
pub(crate) const SECOND: f64 = 1e6;

impl Signal {
    pub(crate) const fn new(source: Source, form: Form, floor: f64, fault: Fault, says: &'static str) -> Self {
        Self {
            source,
            form,
            floor,
            timeout_share: None,
            ratio: None,
            when: When::Always,
            corroboration: Corroboration::Alone,
            fault,
            says,
        }
    }

    pub(crate) const fn or_timeout_share(self, share: f64) -> Self {
        Self { timeout_share: Some(share), ..self }
    }

    pub(crate) const fn times_peers(self, ratio: f64) -> Self {
        Self { ratio: Some(ratio), ..self }
    }

    pub(crate) const fn when(self, when: When) -> Self {
        Self { when, ..self }
    }

    pub(crate) const fn with(self, corroboration: Corroboration) -> Self {
        Self { corroboration, ..self }
    }

    /// Formats a value of this row, or its floor.
    pub(crate) fn format(&self, value: f64) -> String {
        let is_share = matches!(self.source.aggregation, Aggregation::Limited(_) | Aggregation::Above(_));
        match self.form {
            Form::Total | Form::Often => Unit::Count.format(value),
            Form::TimeToLimit => crate::util::units::age(value as u64),
            Form::Shortfall => Unit::Share.format(value),
            Form::Level(_) if is_share => Unit::Share.format(value),
            Form::Level(_) => self.source.unit.format(value),
            Form::Rate if self.source.unit == Unit::Count => Unit::PerSecond.format(value),
            Form::Rate => format!("{}/s", self.source.unit.format(value)),
        }
    }

    /// Returns the evidence for a value.
    pub(crate) fn describe(&self, value: f64) -> String {
        let value = self.format(value);
        if value == "1" {
            return self.says.replace("{} time{s}", "once").replace("{s}", "").replace("{}", &value);
        }
        self.says.replace("{s}", "s").replace("{}", &value)
    }
}

/// A value as it was read, in the unit of its source.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value {
    Gauge(f64),
    Limited {
        value: f64,
        limit: f64,
    },
    /// The sum and the number of the observations since the process started.
    Totals {
        sum: f64,
        count: f64,
    },
    /// The same for one period. Reading a period again gives the same `id`.
    Period {
        sum: f64,
        count: f64,
        span: Duration,
        id: u64,
    },
}

/// Something that the console has read about one member.
#[derive(Clone, Debug, PartialEq)]
pub enum Reading {
    Value {
        source: Source,
        /// The engine's ID of the peer that the value concerns.
        peer: Option<String>,
        value: Value,
    },
    /// `at_ms` is the start of the process by any clock, and only has to differ between starts.
    Started { at_ms: u64, uptime: Duration },
    /// Counters that fall only when the process restarts, for engines that report no start time.
    Odometer([f64; 3]),
    /// The age of the present leadership.
    LeaderAge(Duration),
    /// The console would have noticed a pause of the process during this time.
    Watched(Duration),
}

impl Reading {
    /// Returns a single observation of the member itself.
    pub(crate) const fn observed(source: Source, value: f64) -> Self {
        Self::Value { source, peer: None, value: Value::Gauge(value) }
    }
}
