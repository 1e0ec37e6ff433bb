//! Formats the performance data, which follows the `|` in a monitoring plugin's output. In that
//! format, `U` is an unknown value, and a threshold that ends in `:` is a minimum.

use crate::diagnosis::WorstFigures;
use crate::model::ClusterView;
use crate::model::topology::Topology;
use crate::util::time::Span;

fn or_empty(value: Option<impl ToString>) -> String {
    value.map_or_default(|value| value.to_string())
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "U".to_owned(), |value| value.to_string())
}

fn seconds(time: impl Span) -> f64 {
    time.micros() as f64 / 1e6
}

pub(super) fn data(view: &ClusterView, worst: &WorstFigures) -> String {
    let limits = &view.limits;
    let mut data = vec![
        format!("lag={};{};{}", or_unknown(worst.lag), or_empty(limits.lag.warning), or_empty(limits.lag.critical)),
        format!("nodes={};;;0;{}", or_unknown(Topology::of(view).count_known_up()), or_empty(limits.members)),
    ];
    if let Some(time) = worst.seen {
        let [warning, critical] = [limits.seen.warning, limits.seen.critical].map(|time| or_empty(time.map(seconds)));
        data.push(format!("seen={:.3}s;{warning};{critical}", seconds(time)));
    }
    if let Some(term) = view.leader().and_then(|leader| leader.term) {
        data.push(format!("term={term}"));
    }
    if let Some(days) = worst.certificate_days {
        data.push(format!(
            "certificate_days={days};{}",
            or_empty(limits.certificate_days.map(|days| format!("{days}:")))
        ));
    }
    if let Some(time) = worst.sync {
        data.push(format!("sync={:.4}s;{}", seconds(time), seconds(limits.max_sync())));
    }
    if let Some(bytes) = worst.free_bytes {
        data.push(format!("disk_free={bytes}B;{}:", limits.min_free_bytes()));
    }
    if let Some(time) = worst.clock {
        data.push(format!("clock={:.3}s;{}", seconds(time), seconds(limits.max_clock())));
    }
    if let Some(database) = worst.database {
        data.push(format!("database={}B;;;0;{}", database.bytes, or_empty(database.quota_bytes)));
    }
    data.join(" ")
}
