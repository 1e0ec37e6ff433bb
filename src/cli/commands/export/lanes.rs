//! The spans that an export's timeline draws. None of them claims a leader or writes during an outage
//! that had none.

use serde::Serialize;

use crate::model::kind::Role;
use crate::model::narrate::describe_leaderless;
use crate::model::{ClusterView, EngineInfo, Hosting, Incident, Interruption, Pace, RunEnd};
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

/// An incident with the number that its row and its bar share.
#[derive(Clone, Copy)]
pub(super) struct Numbered<'a> {
    pub number: usize,
    pub incident: &'a Incident,
}

/// Numbers the incidents in the order of their beginnings.
pub(super) fn numbered(view: &ClusterView) -> impl Iterator<Item = Numbered<'_>> {
    let mut incidents: Vec<_> = view.history.incidents.iter().collect();
    incidents.sort_by_key(|incident| incident.began);
    incidents.into_iter().zip(1..).map(|(incident, number)| Numbered { number, incident })
}

/// An incident, which is drawn in the lane of each of its members.
#[derive(Clone, Debug, Serialize)]
pub(super) struct IncidentSpan {
    number: usize,
    from: ClusterTime,
    to: Option<ClusterTime>,
    text: String,
    /// A word or two for a short bar.
    label: String,
    members: Vec<String>,
}

/// Returns the bars of the incidents. A risk, such as an expiring certificate, has only its row.
pub(super) fn incidents(view: &ClusterView) -> Vec<IncidentSpan> {
    let mut spans = Vec::new();
    for Numbered { number, incident } in numbered(view) {
        let label = match (incident.run_end, incident.finding()) {
            (_, Some(kind)) if kind.row().role == Role::Risk => continue,
            (Some(RunEnd::Shutdown), _) => "shut down".to_owned(),
            (Some(RunEnd::Halt), _) => "halted".to_owned(),
            (Some(RunEnd::Kill), _) => "killed".to_owned(),
            (None, Some(kind)) => kind.name().replace('-', " "),
            (None, None) => incident.text.clone(),
        };
        let members = incident.members.iter().map(ToString::to_string).collect();
        let (from, to) = (incident.began, incident.ended);
        spans.push(IncidentSpan { number, from, to, text: incident.describe(), label, members });
    }
    spans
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
