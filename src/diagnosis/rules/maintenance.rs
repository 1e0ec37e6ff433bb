//! Warns about certificates, disks, databases and clocks before they cause a failure. A figure that
//! a member does not report never causes a warning.

use std::time::Duration;

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Subject};
use crate::diagnosis::kind::Kind;
use crate::diagnosis::maintenance::{
    certificate_days, clock_offset_us, describe_database, is_fragmented, is_nearly_full,
};
use crate::diagnosis::reasons::next_step::NextStep;
use crate::model::{AlarmKind, ConnectFailure, NodeView, Repair};
use crate::util::units::{duration, size};

pub(super) fn certificates(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let mut found = Vec::new();
    for node in &view.nodes {
        let id = node.id;
        let Some(days) = certificate_days(evidence, node) else { continue };
        let alarm = view.alarms.iter().find(|alarm| alarm.node == id && alarm.kind == AlarmKind::CertificateExpiry);
        let is_due = match view.limits.certificate_days {
            Some(least) => days < least,
            None => alarm.is_some() || days < 0,
        };
        if !is_due {
            continue;
        }
        let step = evidence.procedure(Repair::Renew, id);
        let step = step.unwrap_or_else(|| NextStep::new(format!("renew the certificate of {id} that expires")));
        if let Some(ConnectFailure::Expired { .. }) = node.failure() {
            let text = format!("the server certificate of {id} has expired, so its clients cannot connect");
            found.push(Finding::new(Kind::ServerCertificate, Subject::Member(id), text, step));
            continue;
        }
        let when = match days {
            ..0 => "has expired".to_owned(),
            0 => "expires today".to_owned(),
            1 => "expires in 1 day".to_owned(),
            _ => format!("expires in {days} days"),
        };
        // The alarm of another engine's member says which certificate it is. It may be that of a CA.
        let which = match alarm {
            Some(alarm) if node.label.is_some() => format!(" ({})", alarm.text),
            _ => String::new(),
        };
        let text = format!("a certificate of {id} {when}{which}");
        let mut finding = Finding::new(Kind::Certificate, Subject::Member(id), text, step);
        if node.label.is_some() {
            finding.alarm = alarm.cloned();
        } else {
            finding.add_evidence(alarm.map(|alarm| alarm.text.clone()));
        }
        found.push(finding);
    }
    found
}

pub(super) fn disk_space(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in evidence.reporting() {
        let Some(disk) = node.environment.disk else { continue };
        // The node's own alarm says more, because it knows the size of the state.
        let has_alarm = [AlarmKind::LowSpace, AlarmKind::FullDisk].iter().any(|kind| evidence.has_alarm(node.id, kind));
        if disk.free_bytes < evidence.view.limits.min_free_bytes() && !has_alarm {
            let id = node.id;
            let text = format!("the disk of {id} has {} left", size(disk.free_bytes));
            let step = NextStep::new(format!("free space on the disk of {id}, or enlarge it"));
            found.push(Finding::new(Kind::DiskFull, Subject::Member(id), text, step));
        }
    }
    found
}

pub(super) fn databases(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in evidence.reporting() {
        let Some(database) = node.vitals.database else { continue };
        let kind = if is_nearly_full(&database) {
            Kind::DatabaseFull
        } else if is_fragmented(&database) {
            Kind::Fragmented
        } else {
            continue;
        };
        let text = format!("the database of {} {}", node.id, describe_database(&database));
        found.push(Finding::new(kind, Subject::Member(node.id), text, database_step(evidence, node)));
    }
    found
}

fn database_step(evidence: &Evidence<'_>, node: &NodeView) -> NextStep {
    let id = node.id;
    let step = if node.is_learner {
        Some(NextStep::new(format!("a running learner cannot be defragmented: promote or remove {id} first")))
    } else if !evidence.view.nodes.iter().all(|member| evidence.is_reporting(member)) {
        // A voter is unavailable while it is defragmented. With another one away, writes could stop.
        Some(NextStep::new("bring all members back before you defragment any, because each one pauses meanwhile"))
    } else if node.vitals.database.as_ref().is_some_and(is_fragmented) {
        evidence.procedure(Repair::Defragment, id)
    } else {
        evidence.full_database_step(node, id)
    };
    step.unwrap_or_else(|| NextStep::new(format!("make room in the database of {id}")))
}

pub(super) fn clocks(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in evidence.reporting() {
        let id = node.id;
        let Some(us) = clock_offset_us(evidence, id) else { continue };
        let offset = Duration::from_micros(us.unsigned_abs());
        if offset > evidence.view.limits.max_clock() {
            let way = if us < 0 { "behind" } else { "ahead of" };
            let text = format!("the clock of {id} is {} {way} the others", duration(offset));
            let step = NextStep::new(format!("check time synchronization on {id}"));
            found.push(Finding::new(Kind::Clock, Subject::Member(id), text, step));
        }
    }
    found
}
