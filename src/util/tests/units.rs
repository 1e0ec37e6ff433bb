//! Tests of formatting durations, sizes, rates and counts.

use crate::model::values;
use crate::util::time::ClusterTime;
use crate::util::units::{
    age, clock, counted, duration, exact_duration, latency, minutes, percent, rate, seconds, size,
};

#[test]
fn durations_are_formatted_in_rounded_readable_units() {
    let shown = [0, 250, 1_240, 80_000, 999_999, 1_500_000, 12_900_000, 185_000_000, 7_440_000_000].map(duration);
    assert_eq!(shown, ["0ms", "250us", "1.2ms", "80ms", "999ms", "1.5s", "12s", "3m05s", "2h04m"]);
    assert_eq!([400_000, 12_900_000].map(seconds), ["0s", "12s"]);
    assert_eq!([80_000, 3_200_000, 12_900_000].map(age), ["0.1s", "3.2s", "12s"]);
    assert_eq!([123, 34_500, 2_100_000].map(latency), ["0.12ms", "34.5ms", "2.10s"]);
    assert_eq!(
        (clock(ClusterTime::from_micros(61_002_300)), minutes(598_000_000)),
        ("01:01.002".into(), "09:58".into())
    );
}

#[test]
fn exact_duration_output_parses_back_to_same_value() {
    for us in [0, 1, 1_500, 80_000, 1_500_000, 60_000_000, 90_000_000, 900_000_000] {
        assert_eq!(values::duration(&exact_duration(us)), Ok(us));
    }
}

#[test]
fn sizes_and_rates_are_rounded_to_units_and_counts_are_pluralized() {
    assert_eq!([900, 12_800, 3 << 20, 57 << 30].map(size), ["900 B", "12.5 KiB", "3.0 MiB", "57.0 GiB"]);
    assert_eq!([0.0, 9.84, 120.4, 1_240.0, 20_000.0].map(rate), ["0", "9.8", "120", "1.2k", "20k"]);
    assert_eq!((percent(71, 100), percent(0, 0)), (71, 100));
    assert_eq!((counted(1, "node", "nodes"), counted(2, "node", "nodes")), ("1 node".into(), "2 nodes".into()));
}
