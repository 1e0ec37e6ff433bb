//! Points and spans of time, with a type for each clock.
//!
//! Cluster time can be stopped, slowed down and sped up, so it must not be mixed with real time.
//! Only a `Pace` or a `ClusterClock` converts between the two.
//!
//! | clock | point | span |
//! | --- | --- | --- |
//! | the cluster's | [`ClusterTime`] | [`ClusterDuration`] |
//! | real time since a session began | [`RealTime`] | `Duration` |
//! | the calendar | [`UnixTime`] | `Duration` |
//!
//! All of them are serialized as plain microseconds. A `Duration` needs [`micros`] for that.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Div, Mul};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A span of time on any clock, for code that only displays or stores it.
pub trait Span: Copy {
    fn from_micros(micros: u64) -> Self;

    /// Returns the length in whole microseconds, or `u64::MAX` if it is longer than that.
    fn micros(self) -> u64;
}

impl Span for Duration {
    fn from_micros(micros: u64) -> Self {
        Self::from_micros(micros)
    }

    fn micros(self) -> u64 {
        u64::try_from(self.as_micros()).unwrap_or(u64::MAX)
    }
}

impl Span for ClusterDuration {
    fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    fn micros(self) -> u64 {
        self.0
    }
}

/// Plain microseconds, as the core and the protocols count them.
impl Span for u64 {
    fn from_micros(micros: u64) -> Self {
        micros
    }

    fn micros(self) -> u64 {
        self
    }
}

/// Rounds a span down to whole microseconds, the resolution in which times are stored.
pub(crate) fn whole_micros(span: Duration) -> Duration {
    Duration::from_micros(span.micros())
}

/// A span of cluster time. How long it really takes depends on the pace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterDuration(u64);

impl ClusterDuration {
    pub const ZERO: Self = Self(0);
    pub const MAX: Self = Self(u64::MAX);

    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    pub const fn from_secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000))
    }

    pub const fn as_micros(self) -> u64 {
        self.0
    }

    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000
    }

    pub const fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }

    pub const fn is_zero(self) -> bool {
        self.0 == 0
    }

    #[must_use]
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    #[must_use]
    pub const fn abs_diff(self, other: Self) -> Self {
        Self(self.0.abs_diff(other.0))
    }
}

/// Saturates, because a span may come from a file or from another process.
impl Add for ClusterDuration {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl AddAssign for ClusterDuration {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for ClusterDuration {
    fn sum<I: Iterator<Item = Self>>(spans: I) -> Self {
        spans.fold(Self::ZERO, Add::add)
    }
}

/// Saturates, like addition.
impl Mul<u64> for ClusterDuration {
    type Output = Self;

    fn mul(self, factor: u64) -> Self {
        Self(self.0.saturating_mul(factor))
    }
}

impl Mul<ClusterDuration> for u64 {
    type Output = ClusterDuration;

    fn mul(self, span: ClusterDuration) -> ClusterDuration {
        span * self
    }
}

impl Div<u64> for ClusterDuration {
    type Output = Self;

    fn div(self, divisor: u64) -> Self {
        Self(self.0 / divisor)
    }
}

impl Div for ClusterDuration {
    type Output = u64;

    fn div(self, divisor: Self) -> u64 {
        self.0 / divisor.0
    }
}

/// Defines the readings of a clock that counts microseconds from zero, with `$span` between them.
macro_rules! point_in_time {
    ($(#[$doc:meta])* $name:ident, $span:ty) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(u64);

        impl $name {
            pub const ZERO: Self = Self(0);
            pub const MAX: Self = Self(u64::MAX);

            pub const fn from_micros(micros: u64) -> Self {
                Self(micros)
            }

            pub const fn from_millis(millis: u64) -> Self {
                Self(millis.saturating_mul(1_000))
            }

            pub const fn from_secs(secs: u64) -> Self {
                Self(secs.saturating_mul(1_000_000))
            }

            pub const fn as_micros(self) -> u64 {
                self.0
            }

            pub const fn as_millis(self) -> u64 {
                self.0 / 1_000
            }

            pub const fn as_secs(self) -> u64 {
                self.0 / 1_000_000
            }

            /// Returns the time since `earlier`, or zero if that is in the future.
            pub const fn since(self, earlier: Self) -> $span {
                <$span>::from_micros(self.0.saturating_sub(earlier.0))
            }

            /// Returns the time since `earlier`, or `None` if that is in the future.
            pub fn checked_since(self, earlier: Self) -> Option<$span> {
                self.0.checked_sub(earlier.0).map(<$span>::from_micros)
            }

            /// Returns the time between the two, whichever is earlier.
            pub const fn abs_diff(self, other: Self) -> $span {
                <$span>::from_micros(self.0.abs_diff(other.0))
            }

            #[must_use]
            pub const fn midpoint(self, other: Self) -> Self {
                Self(self.0.midpoint(other.0))
            }

            /// Returns the number of whole periods since the clock read zero.
            pub fn periods(self, period: $span) -> u64 {
                self.0 / period.micros()
            }

            /// Returns the time since the clock read zero.
            pub const fn since_start(self) -> $span {
                self.since(Self::ZERO)
            }

            /// Returns the time that is `span` earlier, or zero if the clock had not started then.
            #[must_use]
            pub fn saturating_sub(self, span: $span) -> Self {
                Self(self.0.saturating_sub(span.micros()))
            }

            /// Returns the time that is `span` earlier, or `None` if the clock had not started then.
            pub fn checked_sub(self, span: $span) -> Option<Self> {
                self.0.checked_sub(span.micros()).map(Self)
            }
        }

        /// Saturates, because a time may come from a file or from another process.
        impl Add<$span> for $name {
            type Output = Self;

            fn add(self, span: $span) -> Self {
                Self(self.0.saturating_add(span.micros()))
            }
        }

        impl AddAssign<$span> for $name {
            fn add_assign(&mut self, span: $span) {
                *self = *self + span;
            }
        }
    };
}

point_in_time! {
    /// A reading of a cluster clock, which starts at zero.
    ClusterTime, ClusterDuration
}

point_in_time! {
    /// A point in real time, counted from the start of a session.
    RealTime, Duration
}

point_in_time! {
    /// A point in real time, counted from the start of 1970.
    UnixTime, Duration
}

impl ClusterTime {
    /// Returns the microseconds, for an axis that also has times before the start.
    pub(crate) const fn as_signed_micros(self) -> i64 {
        self.0.cast_signed()
    }

    /// Returns the first multiple of `period` that is later than this time.
    pub(crate) const fn next_boundary(self, period: ClusterDuration) -> Self {
        Self((self.0 + 1).next_multiple_of(period.0))
    }
}

impl RealTime {
    /// Returns the time at which `elapsed` has passed since the start.
    pub fn after(elapsed: Duration) -> Self {
        Self::ZERO + elapsed
    }
}

/// Stores a `Duration` as whole microseconds: `#[serde(with = "micros")]`.
pub mod micros {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Span;

    pub fn serialize<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        span.micros().serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_micros)
    }
}

/// Stores a time of the calendar, or a span of real time, as whole milliseconds.
pub(crate) mod millis {
    use std::time::Duration;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::UnixTime;

    pub(crate) trait Stored: Copy {
        type Millis: Serialize + DeserializeOwned;

        fn store(self) -> Self::Millis;
        fn load(millis: Self::Millis) -> Self;
    }

    impl Stored for Duration {
        type Millis = u64;

        fn store(self) -> u64 {
            u64::try_from(self.as_millis()).unwrap_or(u64::MAX)
        }

        fn load(millis: u64) -> Self {
            Self::from_millis(millis)
        }
    }

    impl Stored for UnixTime {
        type Millis = u64;

        fn store(self) -> u64 {
            self.as_millis()
        }

        fn load(millis: u64) -> Self {
            Self::from_millis(millis)
        }
    }

    impl<T: Stored> Stored for Option<T> {
        type Millis = Option<T::Millis>;

        fn store(self) -> Self::Millis {
            self.map(T::store)
        }

        fn load(millis: Self::Millis) -> Self {
            millis.map(T::load)
        }
    }

    pub(crate) fn serialize<S: Serializer>(time: &impl Stored, serializer: S) -> Result<S::Ok, S::Error> {
        time.store().serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: Stored>(deserializer: D) -> Result<T, D::Error> {
        T::Millis::deserialize(deserializer).map(T::load)
    }
}

/// Like [`micros`], for an `Option`. The field also needs `default`, or it cannot be left out.
pub mod optional_micros {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Span;

    pub fn serialize<S: Serializer>(span: &Option<impl Span>, serializer: S) -> Result<S::Ok, S::Error> {
        span.map(Span::micros).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>, T: Span>(deserializer: D) -> Result<Option<T>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(T::from_micros))
    }
}

/// Parses a duration as Go prints it, such as `1m2.5s` or `552µs`, or with spelled-out units.
#[cfg(feature = "console")]
pub(crate) fn parse_go_duration(text: &str) -> Option<Duration> {
    // `humantime` panics on a sum that just overflows. No real duration has over 20 digits.
    if text.bytes().filter(u8::is_ascii_digit).count() > 20 {
        return None;
    }
    humantime::parse_duration(text).ok()
}
