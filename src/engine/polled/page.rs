//! Takes the values that a table of signals names from a reply, whatever its format.

use serde_json::Value as Json;

use super::reading::{Measurement, SourceReading};
use crate::model::signal::{Aggregation, Reading, SignalTable, Source, Value};

/// One value of a source, with the peer that it concerns.
pub(in crate::engine) type PeerValue = (Option<String>, Value);

/// A reply that holds metrics.
pub(in crate::engine) trait Page {
    fn values(&self, source: &Source) -> Vec<PeerValue>;
}

/// A JSON document, whose fields are named by their paths.
impl Page for Json {
    fn values(&self, source: &Source) -> Vec<PeerValue> {
        let field = |path: &str| path.split('.').try_fold(self, |json, name| json.get(name))?.as_f64();
        let value = field(source.metric).map(|value| value * source.scale).and_then(|value| match source.aggregation {
            Aggregation::Limited(limit) => Some(Value::Limited { value, limit: field(limit)? }),
            Aggregation::Sum => Some(Value::Totals { sum: value, count: 0.0 }),
            _ => Some(Value::Gauge(value)),
        });
        value.map(|value| (None, value)).into_iter().collect()
    }
}

/// Returns the events that `source` selects, as observations among those without its last filter.
fn share(page: &impl Page, source: &Source) -> Option<PeerValue> {
    let (_, wider) = source.only.split_last()?;
    let (_, part) = page.values(source).pop()?;
    let (_, whole) = page.values(&source.only(wider)).pop()?;
    let value = match (part, whole) {
        (Value::Totals { sum, .. }, Value::Totals { sum: count, .. }) => Value::Totals { sum, count },
        (Value::Period { sum, span, id, .. }, Value::Period { sum: count, .. }) => {
            Value::Period { sum, count, span, id }
        }
        _ => return None,
    };
    Some((None, value))
}

fn is_valid(value: Value) -> bool {
    let is_amount = |number: f64| number.is_finite() && number >= 0.0;
    match value {
        Value::Gauge(value) => is_amount(value),
        Value::Limited { value, limit } => is_amount(value) && is_amount(limit) && limit > 0.0,
        Value::Totals { sum, count } | Value::Period { sum, count, .. } => is_amount(sum) && is_amount(count),
    }
}

fn measurement(aggregation: Aggregation, value: Value) -> Measurement {
    match (aggregation, value) {
        (_, Value::Gauge(value) | Value::Limited { value, .. }) => Measurement::Gauge(value),
        (Aggregation::Mean, Value::Totals { sum, count }) => Measurement::Mean { sum, count },
        (Aggregation::SparseMean, Value::Totals { sum, count }) => Measurement::SparseMean { sum, count },
        (_, Value::Totals { sum, .. }) => Measurement::Counter(sum),
        (Aggregation::Sum | Aggregation::Count, Value::Period { sum, span, .. }) => {
            Measurement::Gauge(sum * 1e3 / span.as_millis() as f64)
        }
        (_, Value::Period { sum, count, .. }) => Measurement::Gauge(sum / count),
    }
}

impl SourceReading {
    /// Adds the signals and metrics that `table` takes from the reply to `call`.
    pub(in crate::engine) fn add_page(&mut self, table: &SignalTable, call: &str, page: &impl Page) {
        let mut done = Vec::new();
        for source in table.signals().map(|signal| signal.source).filter(|source| source.call == call) {
            if !done.contains(&source) {
                done.push(source);
                let values = if source.is_share_of_counter() {
                    Vec::from_iter(share(page, &source))
                } else {
                    page.values(&source)
                };
                let values = values.into_iter().filter(|(_, value)| is_valid(*value));
                self.signals.extend(values.map(|(peer, value)| Reading::Value { source, peer, value }));
            }
        }
        for (figure, source) in table.figures.iter().filter(|(_, source)| source.call == call) {
            if let Some((_, value)) = page.values(source).into_iter().find(|(_, value)| is_valid(*value)) {
                self.measurements.push((*figure, measurement(source.aggregation, value)));
            }
        }
    }
}
