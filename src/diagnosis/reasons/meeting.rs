//! The advice while new founders wait for each other.

use std::collections::BTreeSet;

use super::next_step::NextStep;
use crate::diagnosis::evidence::Evidence;
use crate::model::AlarmKind;
use crate::raft::{NodeId, Term, format_node_ids};

impl Evidence<'_> {
    /// Returns the advice while founders wait for others.
    pub(crate) fn meeting_step(&self) -> Option<NextStep> {
        let mut waiting = BTreeSet::new();
        let mut awaited = BTreeSet::<NodeId>::new();
        for alarm in &self.view.alarms {
            if let AlarmKind::Meeting { absent } = &alarm.kind {
                waiting.insert(alarm.node);
                awaited.extend(absent);
            }
        }
        if waiting.is_empty() {
            return None;
        }

        // Starting over is only safe if no node that responds has ever taken part in anything.
        let is_new = self.reporting().all(|node| node.term <= Some(Term::ZERO));
        let mut steps = Vec::new();
        let mut absent = BTreeSet::new();
        for founder in awaited {
            if let Some(step) = self.refused_founder_step(founder, is_new) {
                steps.push(step);
            } else if !self.reporting().any(|node| node.id == founder) {
                absent.insert(founder);
            }
        }
        steps.dedup();

        let waiting = format_node_ids(&waiting);
        if is_new && !absent.is_empty() {
            steps.push(format!(
                "start {}, and check that the founders reach each other's peer ports. If this cluster has run \
                 before, the data of {waiting} is missing: check the volumes and --data-dir. If it is new, and a founder is \
                 gone permanently, start over: stop {waiting}, move each data directory aside, and bootstrap again with that \
                 founder left out of --peers",
                format_node_ids(&absent)
            ));
        }
        if steps.is_empty() {
            steps.push(format!("check that {waiting} can reach the peer ports of the other members"));
        }
        Some(NextStep::new(steps.join(". Also ")))
    }

    /// Returns the advice for a founder that runs or has run, but fails its handshakes.
    fn refused_founder_step(&self, founder: NodeId, is_new: bool) -> Option<String> {
        if is_new && self.refused_directory(founder).is_some() {
            return Some(format!(
                "the data directory of {founder} was emptied or replaced after another founder had met it. If it still \
                 exists, start {founder} on it. Otherwise, if the cluster is new, stop all founders, move all their data \
                 directories aside, and start them again"
            ));
        }

        // Of two founders that refuse each other, only one is blamed.
        let accusers = self.accusers(founder);
        let alarm = self.refusal(founder, *accusers.first()?)?;
        let others = format_node_ids(&accusers);
        Some(match alarm.kind {
            AlarmKind::Tls => format!(
                "compare the certificate, the CA and the TLS settings of {founder} with those of {others}, and correct \
                 what the alarm or the log of {founder} names"
            ),
            _ => format!(
                "compare the release, --cluster, --peers, --chaos and --data-dir of {founder} with those of {others}. A \
                 founder that has started with other settings keeps them, so move its data directory aside when you \
                 correct them"
            ),
        })
    }
}
