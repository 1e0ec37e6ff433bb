//! Tests of the time types.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::util::codec;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime, UnixTime, micros, optional_micros};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Typed {
    points: (ClusterTime, RealTime, UnixTime),
    cluster: ClusterDuration,
    #[serde(with = "micros")]
    real: Duration,
    #[serde(default, with = "optional_micros")]
    optional: Option<Duration>,
}

#[derive(Serialize)]
struct Plain {
    points: (u64, u64, u64),
    cluster: u64,
    real: u64,
    optional: Option<u64>,
}

#[test]
fn times_are_stored_as_plain_microseconds() {
    for us in [0, 1, 1_500, 1_800_000_000_000_000, u64::MAX] {
        let typed = Typed {
            points: (ClusterTime::from_micros(us), RealTime::from_micros(us), UnixTime::from_micros(us)),
            cluster: ClusterDuration::from_micros(us),
            real: Duration::from_micros(us),
            optional: Some(Duration::from_micros(us)),
        };
        let plain = Plain { points: (us, us, us), cluster: us, real: us, optional: Some(us) };

        let bytes = codec::encode(&plain).unwrap();
        assert_eq!(codec::encode(&typed).unwrap(), bytes);
        assert_eq!(codec::decode::<Typed>(&bytes).unwrap(), typed);

        let json = serde_json::to_string(&plain).unwrap();
        assert_eq!(serde_json::to_string(&typed).unwrap(), json);
        assert_eq!(serde_json::from_str::<Typed>(&json).unwrap(), typed);
    }
}

#[test]
fn arithmetic_on_extreme_times_saturates() {
    assert_eq!(ClusterTime::MAX + ClusterDuration::MAX * 2, ClusterTime::MAX);
    assert_eq!(UnixTime::from_secs(1) + Duration::MAX, UnixTime::MAX);
    assert_eq!(RealTime::ZERO.since(RealTime::MAX), Duration::ZERO);
    assert_eq!(RealTime::ZERO.checked_since(RealTime::MAX), None);
}

#[test]
#[cfg(feature = "console")]
fn go_durations_parse_exactly() {
    let nanos = |text| crate::util::time::parse_go_duration(text).map(|duration| duration.as_nanos());
    for (text, expected) in [
        ("0", 0),
        ("0s", 0),
        ("20ns", 20),
        ("552.125µs", 552_125),
        ("4.35ms", 4_350_000),
        ("1h2m3.000000004s", 3_723_000_000_004),
        ("2562047h47m16.854775807s", 9_223_372_036_854_775_807),
    ] {
        assert_eq!(nanos(text), Some(expected), "{text}");
    }
    for text in ["", "5", "never", "-1s", "18446744073709551615s1000ms"] {
        assert_eq!(nanos(text), None, "{text}");
    }
}
