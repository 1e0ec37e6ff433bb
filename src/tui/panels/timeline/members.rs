//! The lanes of the timeline that show the state of each member.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{Lanes, Sample, Segment, node_of, position_us};
use crate::diagnosis::Kind;
use crate::model::{Bound, ClusterEventKind, ClusterView, FaultKind, Incident, VerdictKind};
use crate::raft::{EventKind, NodeId};
use crate::tui::theme::Slot;
use crate::util::text::safe;
use crate::util::time::ClusterTime;

/// A lane, and whose incidents it shows. `None` stands for the cluster as a whole.
pub(super) struct Row {
    pub label: String,
    members: Vec<Option<NodeId>>,
}

/// Whether an incident belongs in the lane of a member. The lane of the verdict shows unknown writes.
fn concerns(incident: &Incident, member: Option<NodeId>) -> bool {
    match member {
        Some(member) => incident.members.contains(&member),
        None => incident.members.is_empty() && incident.finding() != Some(Kind::WritesUnknown),
    }
}

/// Returns a lane for each present or former member. If they are too many, the last lane shows several.
pub(super) fn rows(view: &ClusterView, height: u16) -> Vec<Row> {
    let incidents = &view.history.incidents;
    let has_incident = |member: &Option<NodeId>| incidents.iter().any(|incident| concerns(incident, *member));
    let mut ids: BTreeSet<_> = view.nodes.iter().map(|node| node.id).collect();
    ids.extend(incidents.iter().flat_map(|incident| &incident.members));
    let mut members: Vec<_> = ids.into_iter().map(Some).collect();
    if has_incident(&None) {
        members.push(None);
    }

    let mut others = Vec::new();
    if members.len() > usize::from(height) {
        members.sort_by_key(|member| !has_incident(member));
        others = members.split_off(usize::from(height) - 1);
    }
    let label = |member: Option<NodeId>| member.map_or_else(|| "cluster".to_owned(), |id| id.to_string());
    let mut rows: Vec<_> = members.into_iter().map(|it| Row { label: label(it), members: vec![it] }).collect();
    if !others.is_empty() {
        rows.push(Row { label: format!("{} more", others.len()), members: others });
    }
    rows
}

impl Lanes<'_> {
    /// Returns the state of a lane's members in each column. Every incident gets a column, however brief.
    pub(super) fn states(&self, row: &Row, cells: &[Sample]) -> Vec<Option<Segment>> {
        let past = &self.state.view.history;
        let plain = |symbol, slot| Segment { word: String::new(), symbol, slot };
        let background = |cell: &Sample| {
            let moment = cell.moment?;
            let is_blind = moment.writes == VerdictKind::Unknown && moment.term.is_none() && moment.leader.is_none();
            Some(if is_blind { plain("?", Slot::Unknown) } else { plain(self.glyphs.horizontal, Slot::Ok) })
        };
        let mut states: Vec<_> = cells.iter().map(background).collect();
        let mut paint = |from_us: i64, to_us: i64, segment: Segment| {
            if let Some((first, last)) = self.range(from_us, to_us) {
                states[usize::from(first)..=usize::from(last)].fill(Some(segment));
            }
        };

        // Of the time before this session, the journals have only moments.
        for event in past.journals.events.iter().filter(|it| row.members.contains(&node_of(&it.event.kind))) {
            let word = match &event.event.kind {
                ClusterEventKind::RunState { run_state, .. } => run_state.name(),
                ClusterEventKind::Node { event, .. } if matches!(event.kind, EventKind::Started { .. }) => "started",
                _ => continue,
            };
            paint(position_us(event), position_us(event), Segment { word: word.into(), ..plain("^", Slot::Warn) });
        }

        // The longer incidents come first, so that they cover no shorter one.
        let now = self.state.view.now;
        let is_shown = |incident: &&Incident| row.members.iter().any(|member| concerns(incident, *member));
        let mut incidents: Vec<_> = past.incidents.iter().filter(is_shown).collect();
        incidents.sort_by_key(|it| (it.is_run_state(), Reverse(it.ended.unwrap_or(now).since(it.began))));
        for incident in incidents {
            let to_us = incident.ended.map_or(i64::MAX, ClusterTime::as_signed_micros);
            paint(incident.began.as_signed_micros(), to_us, self.segment(incident));
        }
        states
    }

    fn segment(&self, incident: &Incident) -> Segment {
        let full = self.glyphs.levels[7];
        let (word, symbol, slot) = match incident.kind {
            // The member was down for only a part of this time.
            _ if incident.bound == Bound::AtMost => ("restart", "?", Slot::Down),
            _ if incident.is_restart => ("down, restart", full, Slot::Down),
            FaultKind::Found(Kind::Restarts) => ("warning", "~", Slot::Warn),
            FaultKind::Found(Kind::Down) => ("down", full, Slot::Down),
            FaultKind::Found(Kind::Halted) => ("halted", full, Slot::Halted),
            FaultKind::Found(Kind::Paused) => ("frozen", full, Slot::Paused),
            FaultKind::Found(Kind::OnlyHere) => ("unseen", "?", Slot::Unknown),
            FaultKind::Found(Kind::Silent | Kind::Isolated) => ("cut off", "~", Slot::Warn),
            FaultKind::Found(kind) if incident.is_run_state() => (kind.name(), full, Slot::Unreachable),
            FaultKind::Found(kind) => (kind.name(), "~", Slot::Warn),
            FaultKind::Injected(_) => (incident.text.split(' ').next().unwrap_or_default(), "~", Slot::Warn),
        };
        Segment { word: safe(word), symbol, slot }
    }
}
