//! Gives a second look to the findings that a race between two readings could have produced.

use std::collections::BTreeSet;

use super::diagnose::explains;
use super::evidence::Evidence;
use super::finding::{Finding, Subject};
use super::kind::Kind;
use super::rules::{self, Scope};
use crate::model::ClusterView;
use crate::model::confirmation::Confirmation;
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

#[derive(Debug, Default)]
pub(super) struct Doubts {
    confirmation: Confirmation<Option<NodeId>>,
    /// The links that needed no second look in the previous view.
    links_known_down: BTreeSet<Subject>,
}

impl Doubts {
    /// Runs the rules on a new view, and notes in it which findings are still in doubt. Returns them all.
    pub(super) fn look(&mut self, view: &mut ClusterView) -> Vec<Finding> {
        let evidence = Evidence::of(view);
        let mut found = rules::run(&evidence, Scope::Session);
        self.keep_links_certain(&evidence, &mut found);

        self.confirmation.look(view.watched());
        for finding in &found {
            if finding.confirm_after > ClusterDuration::ZERO && !is_certainly_explained(finding, &found) {
                self.confirmation.confirms(finding.members().first().copied(), finding.confirm_after);
            }
        }
        view.doubts.clone_from(self.confirmation.doubts());
        found
    }

    /// A blocked link is in doubt whenever its sender was read after its receiver, which is so for a
    /// part of every polling interval. Once it was certain, only a sign of recovery renews the doubt.
    fn keep_links_certain(&mut self, evidence: &Evidence<'_>, found: &mut [Finding]) {
        let known = std::mem::take(&mut self.links_known_down);
        for finding in found.iter_mut().filter(|finding| finding.kind == Kind::LinkDown) {
            let may_be_over = finding.members().iter().any(|member| evidence.has_just_found_leader(*member));
            if known.contains(&finding.subjects[0]) && !may_be_over {
                finding.confirm_after = ClusterDuration::ZERO;
            }
            if finding.confirm_after == ClusterDuration::ZERO {
                self.links_known_down.insert(finding.subjects[0].clone());
            }
        }
    }
}

/// Whether a symptom will be dropped anyway, so that nobody needs to wait for its second look.
fn is_certainly_explained(symptom: &Finding, all: &[Finding]) -> bool {
    all.iter().any(|cause| {
        cause.confirm_after == ClusterDuration::ZERO && cause.kind < symptom.kind && explains(cause, symptom)
    })
}
