//! Adds a line to a replay for each leader that no event announces. Such a leader was elected before
//! the recording began, or while the console could not reach it.

use super::elements::Tone;
use super::event_log::{EventLine, EventLog};
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, Feature, Hosting, PolledChange};
use crate::raft::{EventKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};

/// How far apart the event of an election and the first view of its winner can be.
const EVENT_DISTANCE: ClusterDuration = ClusterDuration::from_secs(2);

type Leadership = (NodeId, Option<Term>);

#[derive(Default)]
pub(super) struct UnseenElections {
    current: Option<Leadership>,
    /// The leadership from before the console lost all members.
    before_loss: Option<Leadership>,
    /// The last election that an event announced, and its time.
    announced: Option<(Leadership, ClusterTime)>,
    /// The elections from before the session that the nodes' journals show.
    in_journals: Vec<Leadership>,
    /// The leader and the last line that was added.
    added: Option<(Leadership, EventLine)>,
}

impl UnseenElections {
    pub(super) fn record_view(&mut self, view: &ClusterView, events: &mut EventLog) {
        if view.session.hosting != Hosting::Attached && view.has(Feature::Events) {
            return;
        }
        if view.running_count() == 0 {
            // A recording that begins anew names its leader again. After a lost connection, only another one is news.
            let was_lost = view.nodes.iter().any(|node| node.failure().is_some());
            let before_loss = if was_lost { self.current.or(self.before_loss) } else { None };
            *self = Self { before_loss, ..Self::default() };
        }

        // The journals can arrive after the first view of the leader.
        self.in_journals.extend(view.history.journals.events.iter().filter_map(|earlier| winner(&earlier.event)));
        if let Some((_, line)) = self.added.take_if(|(led, _)| self.in_journals.contains(led)) {
            remove(&line, events);
        }

        let Some(led @ (node, term)) = view.known_leader() else { return };
        if self.current.is_some_and(|(old, old_term)| term.zip(old_term).map_or(old == node, |(new, old)| new <= old)) {
            return;
        }
        self.current = Some(led);
        let is_unchanged = term.is_some() && self.before_loss.take() == Some(led);
        let is_announced =
            self.announced.is_some_and(|(won, at)| won == led && at.abs_diff(view.now) <= EVENT_DISTANCE);
        if is_unchanged || is_announced || self.in_journals.contains(&led) {
            return;
        }

        let term = term.map_or_else(String::new, |term| format!(" in term {term}"));
        let text = format!("{node} is the leader{term} (election not seen)");
        let line = EventLine::remark(view.now, view.unix_time_at(view.now), text.clone(), Tone::Info);
        let line = EventLine { node: Some(node), milestone: Some(text), ..line };
        self.added = Some((led, line.clone()));
        events.push(line);
    }

    /// Removes the added line if the event of that election arrives after all.
    pub(super) fn record_event(&mut self, event: &ClusterEvent, events: &mut EventLog) {
        let Some(won) = winner(event) else { return };
        self.announced = Some((won, event.at));
        if let Some((_, line)) = self.added.take_if(|(led, _)| *led == won)
            && line.at.abs_diff(event.at) <= EVENT_DISTANCE
        {
            remove(&line, events);
        }
    }
}

/// Serial numbers do not identify a line for long, because the lines of journals renumber the others.
fn remove(added: &EventLine, events: &mut EventLog) {
    events.lines.retain(|line| line.at != added.at || line.text != added.text);
}

fn winner(event: &ClusterEvent) -> Option<Leadership> {
    match &event.kind {
        ClusterEventKind::Node { node, event } if event.kind == EventKind::BecameLeader => {
            Some((*node, Some(event.term)))
        }
        ClusterEventKind::Polled { node, change: PolledChange::Elected { term } } => Some((*node, *term)),
        _ => None,
    }
}
