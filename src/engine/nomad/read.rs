//! Parses `/v1/agent/self`. The reply includes the agent's configuration, so only specific fields
//! are copied.

use std::net::SocketAddr;

use serde_json::Value;

use crate::engine::polled::json::go_duration;
use crate::engine::polled::limits::check_member_count;
use crate::engine::polled::reading::{ListedMember, Measurement, RaftPosition, SourceError, SourceReading, gauges};
use crate::model::{Cause, ConnectFailure, Figure};
use crate::raft::Role;
use crate::util::units::or_dash;

/// Parses `[{Suffrage:Voter ID:… Address:…} …]`.
fn members(configuration: &str) -> Vec<ListedMember> {
    let member = |server: &str| {
        let field = |name| server.split([' ', '}']).find_map(|word| word.strip_prefix(name)).map(str::to_owned);
        let id = field("ID:")?;
        let peer_address = field("Address:")?;
        Some(ListedMember {
            id,
            name: peer_address.clone(),
            peer_address,
            is_learner: field("Suffrage:")? != "Voter",
            ..ListedMember::default()
        })
    };
    configuration.split('{').filter_map(member).collect()
}

/// Returns a problem if the address that `server` announces in gossip differs from its address in
/// the Raft configuration.
fn wrong_address(server: &Value, members: &[ListedMember]) -> Option<(Cause, String)> {
    let tags = &server["Tags"];
    let listed: SocketAddr = members.iter().find(|member| tags["id"] == *member.id)?.peer_address.parse().ok()?;
    let port: u16 = tags["port"].as_str()?.parse().ok()?;
    let hosts = [&server["Addr"], &tags["rpc_addr"]].into_iter().filter_map(|host| host.as_str()?.parse().ok());
    let own: Vec<_> = hosts.map(|host| SocketAddr::new(host, port)).collect();
    let first = own.first().filter(|_| !own.contains(&listed))?;
    Some((Cause::PeerAddress, format!("it runs at {first}, but the Raft configuration lists {listed}")))
}

/// How many members the server sees in gossip, including itself.
pub(super) fn gossip_size(reply: &Value) -> Option<u64> {
    let size = reply.pointer("/Stats/serf_lan/members").or_else(|| reply.pointer("/stats/serf/members"))?;
    size.as_str()?.parse().ok()
}

fn measurements(stats: &Value, role: Role) -> Vec<(Figure, Measurement)> {
    let number = |value: &Value| value.as_str()?.parse().ok();
    let gossip = stats.get("serf_lan").unwrap_or_else(|| &stats["serf"]);
    let last_contact = stats["raft"]["last_contact"].as_str().filter(|_| role != Role::Leader);
    gauges([
        (Figure::ApplyQueue, number(&stats["raft"]["fsm_pending"])),
        (Figure::GossipMembers, number(&gossip["members"])),
        (Figure::GossipFailed, number(&gossip["failed"])),
        (Figure::Goroutines, number(&stats["runtime"]["goroutines"])),
        (Figure::LeaderContact, last_contact.and_then(go_duration)),
    ])
}

/// Fails if the reply comes from Consul where Nomad was expected, or the other way round.
pub(super) fn check_product(reply: &Value, expected: &str) -> Result<(), SourceError> {
    for (field, product) in [("Stats", "Consul"), ("stats", "Nomad")] {
        if reply.get(field).is_some() && product != expected {
            let message = format!("it is {product}, not {expected}: use {}:// or another port", product.to_lowercase());
            return Err(SourceError::new(ConnectFailure::Other, message).persistent());
        }
    }
    Ok(())
}

/// Reads the reply of a Nomad or Consul server.
pub(super) fn agent(reply: &Value) -> Result<SourceReading, SourceError> {
    let (product, stats, member, location_tag) = if reply.get("Stats").is_some() {
        ("consul", &reply["Stats"], &reply["Member"], "dc")
    } else {
        ("nomad", &reply["stats"], &reply["member"], "region")
    };
    let raft = &stats["raft"];
    let tags = &member["Tags"];
    let number = |name: &str| raft[name].as_str()?.parse::<u64>().ok();
    let role = match raft["state"].as_str() {
        Some("Leader") => Role::Leader,
        Some("Follower") => Role::Follower,
        Some("Candidate") => Role::Candidate,
        Some(_) => return Err(SourceError::reported(Cause::NoRaft, "its Raft has shut down")),
        None => return Err(SourceError::reported(Cause::NoRaft, "it is a client agent: name a server").persistent()),
    };
    let members = members(raft["latest_configuration"].as_str().unwrap_or_default());
    check_member_count(members.len())?;
    // `leader_addr` may match no entry in `members`, for example if the leader's address has
    // changed.
    let leader_address = stats[product]["leader_addr"].as_str();
    let has_no_leader = leader_address == Some("");
    let is_leader = |member: &&ListedMember| {
        if role == Role::Leader { tags["id"] == *member.id } else { leader_address == Some(&member.peer_address) }
    };
    let leader = members.iter().find(is_leader);
    let multiplied = reply["config"]["Server"]["RaftMultiplier"].as_u64().map(|times| times.clamp(1, 10) * 1_000_000);
    let not_joined = members.is_empty().then(|| {
        let text = |value: &Value| value.as_str().unwrap_or("unknown").to_owned();
        let gossip = or_dash(gossip_size(reply));
        let settings =
            format!("{location_tag} {}, bootstrap_expect {}", text(&tags[location_tag]), text(&tags["expect"]));
        (Cause::Disconnected, format!("it has never joined a Raft cluster ({settings}, members in gossip: {gossip})"))
    });
    // A leader automatically corrects the address of a server that has moved. Report a wrong
    // address only if there is no leader.
    let moved = wrong_address(member, &members).filter(|_| has_no_leader);
    let reading = SourceReading {
        problems: not_joined.into_iter().chain(moved).collect(),
        member: Some(tags["id"].as_str().ok_or_else(|| SourceError::malformed("the server has no id"))?.to_owned()),
        name: member["Name"].as_str().map(str::to_owned),
        version: tags["build"].as_str().and_then(|build| build.split(':').next()).map(str::to_owned),
        position: Some(RaftPosition {
            term: number("term"),
            leader: leader.map(|leader| leader.id.clone()),
            reports_leader: has_no_leader || leader.is_some(),
            commit: number("commit_index"),
            // After a snapshot was installed, the log may be empty.
            last: number("last_log_index")
                .zip(number("last_log_term"))
                .max(number("last_snapshot_index").zip(number("last_snapshot_term"))),
            leader_silent_us: raft["last_contact"]
                .as_str()
                .and_then(go_duration)
                .filter(|_| has_no_leader || leader.is_some()),
            ..RaftPosition::with_role(role)
        }),
        measurements: measurements(stats, role),
        applied: number("applied_index"),
        election_timeout_us: reply["DebugConfig"]["ConsulRaftElectionTimeout"]
            .as_str()
            .and_then(go_duration)
            .or(multiplied),
        members: Some(members),
        ..SourceReading::default()
    };
    Ok(reading.with_cluster_name(format!("{product}-{}", tags[location_tag].as_str().unwrap_or_default())))
}
