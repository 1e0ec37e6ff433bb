//! Reports the alarms that no other rule interprets. Their texts come from the nodes.

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Subject};
use crate::diagnosis::kind::Kind;
use crate::diagnosis::reasons::integrity::SPLIT_STEP;
use crate::diagnosis::reasons::next_step::{NextStep, duplicate_step};
use crate::model::{Alarm, AlarmKind, Feature, Repair};
use crate::raft::NodeId;

fn finding(alarm: &Alarm, kind: Kind, subject: Subject, step: NextStep) -> Finding {
    Finding { alarm: Some(alarm.clone()), ..Finding::new(kind, subject, alarm.prefix() + &alarm.text, step) }
}

pub(super) fn of_nodes(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for alarm in evidence.view.distinct_alarms() {
        let Alarm { node, about, .. } = *alarm;
        let (kind, step) = match alarm.kind {
            AlarmKind::DataDirectory => (Kind::PeerAlarm, Some(evidence.refused_directory_step(about))),
            AlarmKind::Duplicate => (Kind::PeerAlarm, Some(duplicate_step(about))),
            AlarmKind::Meeting { .. } => (Kind::PeerAlarm, evidence.meeting_step()),
            AlarmKind::Superseded { .. } => (Kind::PeerAlarm, evidence.superseded_step()),
            AlarmKind::Predecessor { ref address, .. }
            | AlarmKind::Successor { ref address }
            | AlarmKind::UnusedRestore { ref address } => {
                let step = evidence.relative_step().unwrap_or_else(|| NextStep::new(SPLIT_STEP));
                found.push(finding(alarm, Kind::Split, Subject::Endpoint(address.clone()), step));
                continue;
            }
            AlarmKind::Address => (Kind::PeerAlarm, evidence.procedure(Repair::MoveMember, about)),
            AlarmKind::Tls | AlarmKind::Identity => (Kind::PeerAlarm, None),
            AlarmKind::Certificate => (Kind::Certificate, None),
            AlarmKind::Settings => (Kind::Settings, None),
            AlarmKind::Access => (Kind::Access, None),
            AlarmKind::Disk => (Kind::DiskAlarm, None),
            AlarmKind::LowSpace | AlarmKind::FullDisk => (Kind::DiskFull, Some(full_disk_step(node))),
            AlarmKind::LowMemory | AlarmKind::FullMemory => {
                (Kind::Memory, Some(NextStep::new(format!("give {node} more memory, or delete data"))))
            }
            AlarmKind::Unapplied if evidence.stalled_leader().is_some_and(|leader| leader.id == node) => continue,
            AlarmKind::Unapplied => (Kind::Backlog, Some(evidence.slow_machine_step(node))),
            AlarmKind::ClientLimit => (
                Kind::Throttled,
                Some(NextStep::new("look for an application that connects for each request, or leaks clients")),
            ),
            AlarmKind::Other | AlarmKind::Violation { .. } => (Kind::Alarm, None),
            AlarmKind::OtherCluster { is_member: true } if !evidence.is_in_other_cluster(about) => {
                (Kind::Settings, Some(NextStep::new(format!("correct the address of {about} in --endpoints"))))
            }
            AlarmKind::OtherCluster { is_member: false } if evidence.view.has(Feature::Membership) => {
                (Kind::Split, Some(NextStep::new(SPLIT_STEP)))
            }
            AlarmKind::OtherCluster { .. }
            | AlarmKind::Halted { .. }
            | AlarmKind::NoSpace
            | AlarmKind::Corrupt
            | AlarmKind::LateMessages
            | AlarmKind::NoConnection
            | AlarmKind::CertificateExpiry
            | AlarmKind::Diverged { .. }
            | AlarmKind::Reported(_)
            | AlarmKind::Signal { .. }
            | AlarmKind::Succession { .. }
            | AlarmKind::Endpoint { .. } => continue,
        };
        let step = step.unwrap_or_else(|| evidence.logs_step(node).after("correct what the alarm names, or "));
        let subject = if node == about { Subject::Member(node) } else { Subject::Link { from: node, to: about } };
        found.push(finding(alarm, kind, subject, step));
    }
    found
}

/// Reports the listed addresses that belong to no known member.
pub(super) fn of_endpoints(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let mut found = Vec::new();
    for alarm in &view.alarms {
        let AlarmKind::Endpoint { address, cause } = &alarm.kind else { continue };
        let step = evidence.step_at(*cause, address);
        // What the servers outside the cluster say about themselves.
        let outside =
            view.alarms.iter().filter(|it| matches!(it.kind, AlarmKind::Reported(_)) && view.node(it.about).is_none());
        let finding = finding(alarm, cause.kind(), Subject::Endpoint(address.clone()), step);
        found.push(finding.with_evidence(outside.map(|it| it.prefix() + &it.text)));
    }
    found
}

pub(super) fn full_disk_step(node: NodeId) -> NextStep {
    NextStep::new(format!("enlarge the disk of {node}, or delete keys or other programs' files"))
}
