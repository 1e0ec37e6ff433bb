//! Diagnoses a cluster whose servers respond, although none of them reports a Raft state.
//!
//! No session can be opened then. Yet such replies come from the cluster, unlike a failure of this
//! console's token, TLS or route, and so they show an outage.

use std::sync::Arc;

use super::diagnose::Diagnosis;
use super::evidence::Evidence;
use super::finding::{Finding, Severity, Subject};
use super::kind::Kind;
use super::reasons::next_step::NextStep;
use super::reasons::reason::Reason;
use super::verdict::Verdict;
use crate::model::{Cause, ClusterView, ConnectFailure, EngineInfo, message};

/// What the endpoints said when none of them served.
#[derive(Clone, Debug)]
pub struct NoService {
    engine: Arc<EngineInfo>,
    /// Each address, and how it has failed.
    endpoints: Vec<(String, ConnectFailure)>,
    /// The same as a message for people.
    replies: String,
}

/// Whether a failure may lie with this console, or with its choice of the address.
const fn may_be_ours(failure: ConnectFailure) -> bool {
    match failure {
        ConnectFailure::Reported(cause) => {
            matches!(cause, Cause::Proxy | Cause::NoRaft | Cause::ReplicaStopped | Cause::NotMember | Cause::Throttled)
        }
        ConnectFailure::Refused | ConnectFailure::Timeout | ConnectFailure::NoAnswer => false,
        ConnectFailure::Tls
        | ConnectFailure::Expired { .. }
        | ConnectFailure::Denied
        | ConnectFailure::Route
        | ConnectFailure::Other => true,
    }
}

impl NoService {
    /// Returns `None` unless a server says that it does not serve, and all failures concern the cluster.
    pub(crate) fn of(
        engine: Arc<EngineInfo>,
        endpoints: Vec<(String, ConnectFailure)>,
        replies: String,
    ) -> Option<Self> {
        let has_witness = endpoints.iter().any(|(_, failure)| matches!(failure, ConnectFailure::Reported(_)));
        let is_in_doubt = endpoints.iter().any(|(_, failure)| may_be_ours(*failure));
        (has_witness && !is_in_doubt).then_some(Self { engine, endpoints, replies })
    }

    /// Whether the servers that were not asked are too few for a majority. If the number of `members`
    /// is unknown, several endpoints are taken to be the whole cluster.
    fn is_total(&self, members: Option<u64>) -> bool {
        let asked = self.endpoints.len() as u64;
        members.map_or(asked > 1, |members| 2 * asked >= members)
    }

    /// Diagnoses a cluster of that many `members`.
    #[must_use]
    pub fn diagnose(&self, members: Option<u64>) -> Diagnosis {
        let mut diagnosis = if self.is_total(members) {
            Diagnosis::new(
                Verdict::Stalled { lasted: None, is_lower_bound: true },
                Reason::NoKnownPeers { nodes: Vec::new() },
            )
        } else {
            Diagnosis::new(Verdict::Unknown { silence: None }, Reason::NoReports { cause: None })
        };
        diagnosis.findings.push(self.finding(members));
        diagnosis
    }

    fn finding(&self, members: Option<u64>) -> Finding {
        let step = self.step();
        if self.is_total(members) {
            let text = format!("writes stalled: no server serves clients: {}", self.replies);
            return Finding::new(Kind::WritesStalled, Subject::Cluster, text, step).with_severity(Severity::Critical);
        }
        let text = format!("writes unknown: no listed server serves clients: {}", self.replies);
        let step = step.after("list all members in --endpoints, since the others may be working. Also ");
        Finding::new(Kind::WritesUnknown, Subject::Cluster, text, step).with_severity(Severity::Unknown)
    }

    fn addresses(&self, test: impl Fn(ConnectFailure) -> bool) -> Vec<&str> {
        self.endpoints.iter().filter(|(_, failure)| test(*failure)).map(|(address, _)| address.as_str()).collect()
    }

    /// Repairs what the servers report first, and then starts those that are absent. A server that
    /// is only not ready waits for the others, and needs no repair.
    fn step(&self) -> NextStep {
        let view = ClusterView { engine: Arc::clone(&self.engine), ..ClusterView::default() };
        let evidence = Evidence::of(&view);
        let mut steps = Vec::new();
        let mut repaired = vec![Cause::NotReady];
        for (address, failure) in &self.endpoints {
            if let ConnectFailure::Reported(cause) = *failure
                && !repaired.contains(&cause)
            {
                repaired.push(cause);
                let mut step = evidence.step_at(cause, address);
                if let [_, others @ ..] = &self.addresses(|other| other == *failure)[..]
                    && !others.is_empty()
                {
                    step.text.push(format!(" (and likewise {})", others.join(" ")));
                }
                steps.push(step);
            }
        }
        let absent = self.addresses(|failure| !matches!(failure, ConnectFailure::Reported(_))).join(" ");
        if !absent.is_empty() {
            steps.push(evidence.or_logs(&NextStep::new(format!("start or restart {absent}")), &absent));
        }
        let joined = steps.into_iter().reduce(|first, next| NextStep {
            text: message![first.message(), ". Also ", next.message()],
            command: first.command.or(next.command),
        });
        joined.unwrap_or_else(|| evidence.all_logs_step())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{ENGINES, EngineDescriptor, EngineOptions, etcd};

    const WAITS: ConnectFailure = ConnectFailure::Reported(Cause::NotReady);

    fn no_service(engine: &EngineDescriptor, failures: &[ConnectFailure]) -> Option<NoService> {
        let endpoints = (1..).zip(failures).map(|(host, failure)| (format!("host{host}:1"), *failure)).collect();
        NoService::of(Arc::new(engine.configure(EngineOptions::default()).info), endpoints, "replies".into())
    }

    #[test]
    fn outage_needs_a_reply_from_the_cluster_and_no_failure_that_may_be_ours() {
        let absent = [ConnectFailure::Refused, ConnectFailure::Timeout, ConnectFailure::NoAnswer];
        let ours = [
            ConnectFailure::Tls,
            ConnectFailure::Denied,
            ConnectFailure::Route,
            ConnectFailure::Other,
            ConnectFailure::Reported(Cause::Proxy),
            ConnectFailure::Reported(Cause::NoRaft),
            ConnectFailure::Reported(Cause::ReplicaStopped),
        ];
        for engine in ENGINES {
            for failure in absent {
                assert!(no_service(engine, &[failure; 3]).is_none());
                for cause in [Cause::NotReady, Cause::PeerCertificate, Cause::StorageOff, Cause::Uninitialized] {
                    let witness = ConnectFailure::Reported(cause);
                    let finding = no_service(engine, &[witness, failure, failure]).unwrap().finding(Some(3));
                    let step = finding.next_step.text;
                    assert_eq!(finding.severity, Severity::Critical);
                    assert!(step.contains("start or restart host2:1 host3:1. If that does not help, look"), "{step}");
                    assert!(ours.iter().all(|ours| no_service(engine, &[witness, failure, *ours]).is_none()));
                }
            }
        }
    }

    #[test]
    fn outage_is_unknown_while_the_unlisted_members_are_a_majority() {
        for (listed, members, is_critical) in [
            (1, Some(1), true),
            (1, Some(3), false),
            (2, Some(3), true),
            (2, Some(5), false),
            (1, None, false),
            (3, None, true),
        ] {
            let finding = no_service(&etcd::ENGINE, &vec![WAITS; listed]).unwrap().finding(members);
            assert_eq!(finding.severity, if is_critical { Severity::Critical } else { Severity::Unknown });
        }
    }

    #[test]
    fn running_servers_get_the_step_for_what_they_report() {
        let wrong = ConnectFailure::Reported(Cause::PeerCertificate);
        let step = no_service(&etcd::ENGINE, &[WAITS, wrong, wrong]).unwrap().step().text;
        assert!(
            step.starts_with("issue a new peer certificate for host2:1") && step.ends_with("likewise host3:1)"),
            "{step}"
        );
    }
}
