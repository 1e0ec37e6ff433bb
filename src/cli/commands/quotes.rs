//! Adds what suspect members are logging to the evidence of `raft-tui why`.

use std::io::Write;
use std::time::Duration;

use futures_util::future::join_all;

use crate::diagnosis::{Diagnosis, Finding, Severity, Subject};
use crate::engine::LogListener;
use crate::logs::main_complaints;
use crate::model::kind::Trait;
use crate::model::{ClusterView, NodeView};
use crate::util::text::{list_with_and, safe};
use crate::util::units::counted;

/// Long enough for the retries of a Vault server, which come every five seconds.
const SPAN: Duration = Duration::from_secs(6);
const SERVERS_MAX: usize = 4;

#[derive(PartialEq)]
struct Server {
    name: String,
    address: String,
}

impl Server {
    /// Returns `None` if the member does not respond.
    fn of(node: &NodeView) -> Option<Self> {
        let connection =
            node.connection.as_ref().filter(|it| !it.address.is_empty() && it.failure.is_none() && it.age.is_some())?;
        Some(Self { name: node.id.to_string(), address: connection.address.clone() })
    }
}

/// Returns the servers that the faults concern, and the leader, which logs what it cannot reach.
/// Without a leader, any member may know why.
fn witnesses(view: &ClusterView, diagnosis: &Diagnosis) -> Vec<Server> {
    // A slow resource was measured, and the log would only repeat that.
    let is_measured = diagnosis.findings.first().is_some_and(|it| it.kind.is(Trait::Timed));
    if is_measured || diagnosis.findings.iter().all(Finding::is_note) {
        return Vec::new();
    }
    let faults: Vec<_> =
        diagnosis.findings.iter().filter(|it| it.kind.impairs() || it.severity == Severity::Critical).collect();
    if faults.is_empty() {
        return Vec::new();
    }
    let mut candidates = Vec::new();
    for finding in faults {
        candidates.extend(finding.members().into_iter().filter_map(|id| Server::of(view.node(id)?)));
        for subject in &finding.subjects {
            if let Subject::Endpoint(address) = subject {
                candidates.push(Server { name: safe(address), address: address.clone() });
            }
        }
    }
    candidates.truncate(SERVERS_MAX - 1);
    match view.leader().and_then(Server::of) {
        Some(leader) => candidates.push(leader),
        None => candidates.extend(view.nodes.iter().filter_map(Server::of)),
    }
    let mut servers = Vec::new();
    for server in candidates {
        if servers.len() < SERVERS_MAX && !servers.contains(&server) {
            servers.push(server);
        }
    }
    servers
}

/// Listens if a member is suspect, and returns lines of evidence. Only then is `open` called, since it may run kubectl.
pub(super) async fn listen(
    open: &(dyn Fn() -> Option<LogListener> + Sync),
    view: &ClusterView,
    diagnosis: &Diagnosis,
    err: &mut dyn Write,
) -> Vec<String> {
    let servers = witnesses(view, diagnosis);
    if servers.is_empty() {
        return Vec::new();
    }
    let Some(listener) = open() else { return Vec::new() };
    let names: Vec<_> = servers.iter().map(|server| server.name.as_str()).collect();
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(err, "listening to the log of {} for {}s", list_with_and(&names), SPAN.as_secs());
    let logs = join_all(servers.iter().map(|server| listener(&server.address, SPAN))).await;
    let mut lines = Vec::new();
    for (server, log) in servers.iter().zip(logs) {
        let Some(log) = log else { continue };
        let name = safe(if log.may_be_shared { &server.address } else { &server.name });
        for quote in main_complaints(&log.lines) {
            lines.push(format!("{name} logged {}: {}", counted(quote.count as usize, "time", "times"), quote.text));
        }
    }
    lines
}
