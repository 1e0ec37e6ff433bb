//! The details of a node, for the side panels and for the node's detail page.
//!
//! The page shows everything that the node reports. Values that an older node does not report are
//! omitted.

use super::detail::told;
use super::nodes::Context;
use super::widgets::Span;
use crate::insight::stepped_down;
use crate::model::{Metrics, NodeView, OwnReport, Surroundings, Traffic};
use crate::raft::status::Status;
use crate::raft::{Configuration, format_node_ids};
use crate::tui::clean::clean;
use crate::tui::theme::Slot;
use crate::util::units::{age, counted, duration, size};

fn members(configuration: &Configuration) -> String {
    let before = if configuration.is_joint() {
        format!(", outgoing voters {}", format_node_ids(configuration.outgoing()))
    } else {
        String::new()
    };
    let learners = match configuration.learners() {
        [] => String::new(),
        learners => format!(", learners {}", format_node_ids(learners)),
    };
    let voters =
        if configuration.voters().is_empty() { String::from("none") } else { format_node_ids(configuration.voters()) };
    format!("voters {}{before}{learners}; at entry {}", voters, configuration.index())
}

/// Returns labeled values for the Raft status fields that the summary omits.
fn core(status: &Status) -> Vec<(&'static str, String)> {
    let runs = status.terms.iter().rev().take(5).map(|run| format!("{} from {}", run.term, run.first));
    let mut facts = vec![
        ("members", members(&status.configuration)),
        ("terms", runs.collect::<Vec<_>>().join(", ")),
        ("memory", format!("log {}, not committed {}", size(status.log_bytes), size(status.uncommitted_bytes))),
        ("reads", format!("{} waiting", status.pending_reads)),
        ("log", format!("entries up to version {}", status.log_version.version)),
    ];
    if let Some(node) = status.log_version.waits_for {
        facts.push(("", format!("newer ones wait for {node}")));
    }
    if !status.refusals.is_empty() {
        facts.push(("refused", format!("by {}", format_node_ids(&status.refusals))));
    }
    if let Some(why) = &status.halted {
        facts.push(("halted", clean(why)));
    }
    facts
}

fn measured(metrics: &Metrics) -> Vec<(&'static str, String)> {
    let ago = |us: u64| format!("{} ago", age(us));
    let mut facts = vec![("leader", format!("last known {}", ago(metrics.since_leader_us)))];
    if let Some(us) = metrics.uncommitted_us {
        facts.push(("commit", format!("an entry has waited {}", duration(us))));
    }
    if let Some(us) = metrics.unsynced_us {
        facts.push(("disk", format!("a write has waited {}", duration(us))));
    }
    let recent = &metrics.recent;
    let elections = counted(metrics.elections as usize, "election", "elections");
    facts.push(("campaigns", format!("{elections} since its start, {} since it last knew a leader", recent.campaigns)));
    let led = recent.led.iter().map(|led| match led.ended {
        Some(why) => format!("{} ({})", led.term, stepped_down(why)),
        None => format!("{} (at this report)", led.term),
    });
    if !recent.led.is_empty() {
        facts.push(("led term", led.collect::<Vec<_>>().join(", ")));
    }
    for run in &recent.replaced {
        let by = run.by.map_or_else(String::new, |by| format!(" by {by}"));
        facts.push(("replaced", format!("{} to {}{by} in term {}", run.from, run.to, run.term)));
    }
    let kinds = metrics.messages_by_kind.iter().map(|(kind, received, sent)| format!("{kind} {received}/{sent}"));
    facts.push(("in/out", kinds.collect::<Vec<_>>().join(", ")));
    facts
}

fn network(traffic: &Traffic) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    for peer in &traffic.peers {
        let bytes = peer
            .bytes
            .map_or_else(String::new, |(received, sent)| format!(", {} in, {} out", size(received), size(sent)));
        let dropped = peer.dropped;
        let lost = [
            ("by faults", dropped.by_rule),
            ("full queue", dropped.by_queue),
            ("too old", dropped.by_age),
            ("node too slow", dropped.by_inbox),
            ("peer gone", dropped.by_detach),
            ("unfit", dropped.invalid),
            ("forged", dropped.forged),
        ];
        let lost: Vec<_> =
            lost.iter().filter(|(_, count)| *count > 0).map(|(why, count)| format!("{count} {why}")).collect();
        let lost = if lost.is_empty() { String::new() } else { format!("; dropped: {}", lost.join(", ")) };
        facts.push((
            "traffic",
            format!("{} {}{bytes}{lost}", peer.id, counted(peer.received as usize, "message", "messages")),
        ));
    }
    if traffic.turned_away + traffic.malformed > 0 {
        facts.push(("port", format!("{} rejected, {} malformed", traffic.turned_away, traffic.malformed)));
    }
    facts
}

fn around(surroundings: &Surroundings) -> Vec<(&'static str, String)> {
    let mut facts = Vec::new();
    if let Some(disk) = surroundings.disk {
        facts.push(("space", format!("{} of {} free", size(disk.free_bytes), size(disk.total_bytes))));
    }
    if let Some(days) = surroundings.certificate_days {
        facts.push((
            "TLS",
            if days < 0 {
                String::from("a certificate has expired")
            } else {
                format!("a certificate expires in {days} days")
            },
        ));
    }
    for link in &surroundings.links {
        let round_trip = link.round_trip_us.map_or_else(|| String::from("no reply yet"), duration);
        let clock = link.clock.map_or_else(String::new, |clock| {
            let way = if clock.ahead_us < 0 { "behind" } else { "ahead" };
            format!(", its clock {} {way}", duration(clock.ahead_us.unsigned_abs()))
        });
        let (from, to) = (link.lost_from, link.lost_to);
        let lost = format!("lost {}/{} from it, {}/{} to it", from.lost, from.total, to.lost, to.total);
        facts.push(("probes", format!("{} {round_trip}, {lost}{clock}", link.peer)));
    }
    facts
}

/// Returns the remaining details of a node's report, with the report's age.
pub(super) fn lines(context: &Context<'_>, node: &NodeView, own: &OwnReport, columns: u16) -> Vec<Vec<Span>> {
    let age = context
        .state
        .age_us(node)
        .map_or_else(|| String::from("just now, in this process"), |us| format!("{} ago", age(us)));
    let age = if node.is_running() { age } else { String::from("before it stopped") };
    let mut facts = vec![("reported", age)];
    facts.extend(core(&own.status));
    facts.extend(measured(&own.metrics));
    facts.extend(own.traffic.iter().flat_map(network));
    facts.extend(around(&node.surroundings));
    let slot = if context.is_fresh(node) { Slot::Text } else { Slot::Muted };
    let mut lines = vec![Vec::new()];
    lines.extend(facts.iter().flat_map(|(word, value)| told(word, value, slot, context.theme, columns)));
    lines
}
