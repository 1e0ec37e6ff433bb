//! The spans that an export's timeline draws. None of them claims a leader or writes during an outage
//! that had none.

use serde::Serialize;

use crate::model::narrate::describe_leaderless;
use crate::model::{ClusterView, EngineInfo, Hosting, Incident, Interruption, Pace};
use crate::util::time::{ClusterTime, UnixTime};

/// Whether times are shown as times of day. A demo's are those of its own clock, as on the dashboard.
pub(super) fn has_wall_clock(view: &ClusterView) -> bool {
    let is_real = view.session.hosting == Hosting::Attached || view.engine.name != EngineInfo::native().name;
    is_real && view.unix_time > UnixTime::ZERO && view.pace == Pace::REAL
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct WriteSpan {
    from: ClusterTime,
    to: ClusterTime,
    per_second: f32,
}

/// An incident, which is drawn in the lane of each of its members.
#[derive(Clone, Debug, Serialize)]
pub(super) struct IncidentSpan {
    from: ClusterTime,
    to: Option<ClusterTime>,
    text: String,
    /// A word or two for a short bar.
    label: String,
    members: Vec<String>,
}

impl IncidentSpan {
    pub(super) fn of(incident: &Incident) -> Self {
        let members = incident.members.iter().map(ToString::to_string).collect();
        let label = incident.finding().map_or_else(|| incident.text.clone(), |kind| kind.name().replace('-', " "));
        Self { from: incident.began, to: incident.ended, text: incident.describe(), label, members }
    }
}

/// Returns when each leadership in the history ended, or `None` if it lasts.
pub(super) fn leader_ends(view: &ClusterView) -> Vec<Option<ClusterTime>> {
    let past = &view.history;
    let mut ends = Vec::new();
    for (index, led) in past.leaders.iter().enumerate() {
        let replaced = past.leaders.get(index + 1).map(|next| next.since);
        let mut outages = past
            .interruptions
            .iter()
            .filter(|it| (led.since..replaced.unwrap_or(ClusterTime::MAX)).contains(&it.began));
        let last = outages.find(|outage| match (outage.ended, replaced) {
            _ if outage.logged.is_some() => true,
            (Some(ended), Some(replaced)) => {
                // A polled successor may be seen only after the outage.
                !past.samples.iter().any(|it| {
                    (ended..replaced).contains(&it.at) && it.leader == Some(led.leader) && it.term == Some(led.term)
                })
            }
            (Some(_), None) => false,
            (None, _) => replaced.is_some() || view.known_leader().is_none(),
        });
        ends.push(last.map(|outage| outage.began).or(replaced));
    }
    ends
}

/// Returns the periods in which the rate of writes was measured.
pub(super) fn writes(view: &ClusterView) -> Vec<WriteSpan> {
    let past = &view.history;
    let mut spans = Vec::new();
    for (index, sample) in past.samples.iter().enumerate() {
        let Some(per_second) = sample.per_second else { continue };
        let mut from = sample.at;
        let to = past.samples.get(index + 1).or(past.current_sample.as_ref()).map_or(view.now, |next| next.at);
        for outage in past.outages_since(from).take_while(|outage| outage.began < to) {
            spans.push(WriteSpan { from, to: outage.began, per_second });
            from = outage.ended.unwrap_or(to);
        }
        spans.push(WriteSpan { from, to, per_second });
    }
    spans.retain(|span| span.from < span.to);
    spans
}

pub(super) fn outage_label(outage: &Interruption, now: ClusterTime) -> String {
    match &outage.logged {
        Some(logged) => describe_leaderless(logged.at_least),
        None => outage.length(now),
    }
}

/// Returns the middle of an outage that never ended, or else of the longest outage or, without any, of the longest fault. By then the events
/// that caused it are on the page.
pub(super) fn worst_moment(view: &ClusterView) -> Option<ClusterTime> {
    let past = &view.history;
    let mut spans: Vec<_> = past.interruptions.iter().map(|it| it.began..it.ended.unwrap_or(view.now)).collect();
    if spans.is_empty() {
        spans.extend(past.incidents.iter().map(|it| it.began..it.ended.unwrap_or(view.now)));
    }
    let has_open_outage = past.interruptions.iter().any(|it| it.ended.is_none());
    spans.retain(|span| !has_open_outage || span.end == view.now);
    let longest = spans.into_iter().max_by_key(|span| span.end.since(span.start))?;
    Some(longest.start.midpoint(longest.end))
}
