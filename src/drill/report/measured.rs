//! A figure that may not have been measured, or not to its end.
//!
//! The type has no default and no `Display`, so that a missing figure cannot appear as zero.

use std::time::Duration;

use serde::{Serialize, Serializer};

use crate::util::time::{Span as _, micros, optional_micros, whole_micros};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measured<T = u64> {
    Exactly(T),
    /// The measurement ended early, or covers only a part.
    AtLeast(T),
    Unknown,
}

impl<T: Copy + Default + PartialEq> Measured<T> {
    /// Returns the figure for an incomplete measurement. One that found nothing proves nothing.
    pub(crate) fn partial(value: T) -> Self {
        if value == T::default() { Self::Unknown } else { Self::AtLeast(value) }
    }

    pub(crate) const fn lower_bound(self) -> Option<T> {
        match self {
            Self::Exactly(value) | Self::AtLeast(value) => Some(value),
            Self::Unknown => None,
        }
    }

    pub(crate) fn describe(self, format: fn(T) -> String) -> String {
        match self {
            Self::Exactly(value) => format(value),
            Self::AtLeast(value) => format!("at least {}", format(value)),
            Self::Unknown => "unknown".to_owned(),
        }
    }

    /// Folds figures into their sum or maximum, which is exact only if all of them are.
    pub(crate) fn combine(figures: impl IntoIterator<Item = Self>, fold: fn(T, T) -> T) -> Self {
        let combined = figures.into_iter().reduce(|one, other| match (one, other) {
            (Self::Exactly(one), Self::Exactly(other)) => Self::Exactly(fold(one, other)),
            _ => Self::partial(fold(one.lower_bound().unwrap_or_default(), other.lower_bound().unwrap_or_default())),
        });
        combined.unwrap_or(Self::Unknown)
    }
}

impl<T> From<Option<T>> for Measured<T> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unknown, Self::Exactly)
    }
}

impl Serialize for Measured {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.lower_bound().serialize(serializer)
    }
}

impl Serialize for Measured<Duration> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        optional_micros::serialize(&self.lower_bound(), serializer)
    }
}

/// Returns `count` per second of `span`, rounded down. An empty span counts as a microsecond.
pub(crate) fn per_second(count: u64, span: Duration) -> u64 {
    count.saturating_mul(1_000_000) / span.micros().max(1)
}

/// A period in which the console could not observe the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct BlindSpot {
    #[serde(rename = "from_us", with = "micros")]
    pub from: Duration,
    #[serde(rename = "to_us", with = "micros")]
    pub to: Duration,
    pub reason: String,
}

impl BlindSpot {
    /// A blind spot of this length can hide or feign anything. A shorter one only distorts times.
    pub(crate) const LONG: Duration = Duration::from_secs(1);

    pub(crate) const fn duration(&self) -> Duration {
        self.to.saturating_sub(self.from)
    }

    pub(crate) fn is_long(&self) -> bool {
        self.duration() >= Self::LONG
    }

    pub(crate) fn overlaps(&self, from: Duration, to: Duration) -> bool {
        self.from < to && from < self.to
    }

    /// Returns whether the blind spot could account for much of a measured wait.
    pub(crate) fn distorts(&self, wait: Duration) -> bool {
        self.is_long() || self.duration() >= whole_micros(wait / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::Measured::{self, AtLeast, Exactly, Unknown};

    #[test]
    fn combined_figure_is_exact_only_if_every_part_is() {
        assert_eq!(Measured::combine([Exactly(1), Exactly(3)], u64::max), Exactly(3));
        assert_eq!(Measured::combine([Exactly(3), AtLeast(1)], u64::max), AtLeast(3));
        assert_eq!(Measured::combine([Exactly(3), Unknown], u64::max), AtLeast(3));
        assert_eq!(Measured::combine([Exactly(0), Unknown], u64::max), Unknown);
        assert_eq!(Measured::combine([], u64::max), Unknown);
    }
}
