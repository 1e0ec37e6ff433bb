//! The advice when nodes of a cluster meet a cluster that was restored or recovered from it.
//!
//! Only the operator knows which of the two is meant. So each step describes both, says what the
//! choice costs, and only then how to make it.

use std::collections::BTreeMap;

use super::next_step::NextStep;
use crate::diagnosis::evidence::Evidence;
use crate::model::AlarmKind;
use crate::model::succession::{Occupant, Sighting, Succession};
use crate::raft::{LogPosition, NodeId, format_node_ids};

const CHOICE: &str = "Decide which cluster to keep: writes that only the other one has go out of service";

const UNKNOWN_LOGS: &str = "Each side may have entries that the other lacks";

const GUIDE: &str = "\"Go back after a restore\" in docs/operating/backup.md";

const REJOIN: &str = "keep their data directories. A host returns with its directory from the newer cluster, with the \
    same restore if that lists it as a member, or else under a new id";

/// Says which side has entries that the other lacks. `last` is the newest entry of the nodes `old`.
fn compare_logs(old: &str, last: Option<LogPosition>, facts: &BTreeMap<NodeId, &Succession>) -> String {
    let shared = facts.values().map(|facts| facts.sighting.shared).min().flatten();
    match last.zip(shared) {
        None => UNKNOWN_LOGS.to_owned(),
        Some((last, shared)) if last > shared => format!(
            "The old cluster has entries that the newer one lacks: the logs part after entry {shared}, and the longest of \
             {old} goes on to {last}. Only the newer one has what was written to it since"
        ),
        Some((_, shared)) => format!("The newer cluster has all entries of {old}, and its own after entry {shared}"),
    }
}

impl Evidence<'_> {
    /// Returns the advice while a related cluster is in the way.
    pub(crate) fn relative_step(&self) -> Option<NextStep> {
        let step = self.superseded_step().or_else(|| self.successor_step());
        step.or_else(|| self.predecessor_step()).or_else(|| self.unused_restore_step())
    }

    /// Returns what each held node knows, either among the members or among the old nodes.
    fn successions(&self, of_members: bool) -> BTreeMap<NodeId, &Succession> {
        let mut found = BTreeMap::new();
        for alarm in &self.view.alarms {
            if let AlarmKind::Succession { facts, is_member } = &alarm.kind
                && *is_member == of_members
            {
                found.insert(alarm.node, &**facts);
            }
        }
        found
    }

    /// Returns the advice while members have given way to a successor of the session's cluster.
    pub(crate) fn superseded_step(&self) -> Option<NextStep> {
        let facts = self.successions(true);
        let mut sightings = Vec::new();
        let mut commands = BTreeMap::<String, Vec<NodeId>>::new();
        for alarm in &self.view.alarms {
            let AlarmKind::Superseded { address } = &alarm.kind else { continue };

            // A node of release 0.8.0 gives only the address.
            let known = facts.get(&alarm.node);
            let unknown = Sighting { address: address.clone(), occupant: Occupant::Unknown, shared: None };
            sightings.push(known.map_or(unknown, |facts| facts.sighting.clone()));
            let data_dir = known.map_or("DIR", |facts| &facts.data_dir);
            commands.entry(format!("raft-tui unblock superseded --data-dir {data_dir}")).or_default().push(alarm.node);
        }
        let sighting = sightings.iter().max_by_key(|sighting| sighting.occupant == Occupant::Successor)?;

        // A member that has not given way may have the most.
        let running = format_node_ids(self.reporting().map(|node| &node.id));
        let logs = compare_logs(&running, self.reporting().filter_map(|node| node.last).max(), &facts);

        let commands: Vec<_> =
            commands.iter().map(|(line, nodes)| format!("`{line}` on {}", format_node_ids(nodes))).collect();
        let commands = commands.join(", and ");
        let (stop_newer, start_newer) = match sighting.occupant {
            Occupant::Successor | Occupant::Unknown => ("stop the newer cluster, and ", ""),
            Occupant::Member(_) | Occupant::Other | Occupant::Nobody => ("", "start it again, "),
        };
        Some(NextStep::new(format!(
            "{sighting}. {logs}. {CHOICE}. To keep the old one, {stop_newer}run {commands}. To keep the newer one, stop \
             the old nodes {running}, {start_newer}and {REJOIN}"
        )))
    }

    /// Returns the advice while a successor answers, and no member has given way to it.
    pub(super) fn successor_step(&self) -> Option<NextStep> {
        let mut addresses = Vec::new();
        for alarm in &self.view.alarms {
            if let AlarmKind::Successor { address } = &alarm.kind {
                addresses.push(address.as_str());
            }
        }
        if addresses.is_empty() {
            return None;
        }

        let addresses = addresses.join(", ");
        let running = format_node_ids(self.reporting().map(|node| &node.id));
        Some(NextStep::new(format!(
            "a cluster that was restored or recovered later runs beside this one. {UNKNOWN_LOGS}. {CHOICE}. To keep the \
             old one, as after a trial, stop the newer nodes at {addresses}, and then start the members that are down. \
             To keep the newer one, stop the old nodes {running}, start no other old node, and {REJOIN}"
        )))
    }

    /// Returns the advice while nodes of the cluster that the session's has replaced still run.
    fn predecessor_step(&self) -> Option<NextStep> {
        let mut addresses = Vec::new();
        for alarm in &self.view.alarms {
            if let AlarmKind::Predecessor { address, .. } = &alarm.kind {
                addresses.push(address.as_str());
            }
        }
        if addresses.is_empty() {
            return None;
        }

        // Only a node that has given way tells where its log ends, and any other may have the most.
        let facts = self.successions(false);
        let logs = if facts.len() < addresses.len() {
            UNKNOWN_LOGS.to_owned()
        } else {
            let last = facts.values().map(|facts| facts.last).max();
            compare_logs(&format!("the old {}", format_node_ids(facts.keys())), last, &facts)
        };

        let addresses = addresses.join(", ");
        Some(NextStep::new(format!(
            "this cluster was restored or recovered from an older one, whose nodes still run. {logs}. {CHOICE}. To keep \
             the old one, stop this one and ask `why` again; if its restore or recovery moved directories aside, follow \
             {GUIDE}. To keep this one, stop the old nodes at {addresses}, and {REJOIN}"
        )))
    }

    /// Returns the advice while a backup is restored on too few hosts to elect a leader.
    fn unused_restore_step(&self) -> Option<NextStep> {
        let mut nodes = Vec::new();
        for alarm in &self.view.alarms {
            if let AlarmKind::UnusedRestore { address } = &alarm.kind {
                nodes.push(format!("{} at {address}", alarm.node));
            }
        }
        if nodes.is_empty() {
            return None;
        }
        Some(NextStep::new(format!(
            "stop the restored {}, which has no writes of its own. Then start each member there on its old data \
             directory, or replace it as \"A lost disk\" in docs/operating/backup.md says. Restore the other hosts only \
             if all writes since the backup are to go out of service",
            nodes.join(" and ")
        )))
    }
}
