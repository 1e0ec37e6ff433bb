//! Vault with integrated storage, read-only.
//!
//! Every member is asked for its own state, without a token. The token goes only to the active
//! member, for the member list. Nothing here accepts or sends an unseal key.

pub mod read;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::ForeignEngine;
use super::kind::{ClientVariables, EngineOptions};
use super::polled::addresses::MemberAddresses;
use super::polled::directory::Directory;
use super::polled::http::{Channel, Reply};
use super::polled::json::{self, TIMEOUT};
use super::polled::reading::{ListedFollower, ListedMember, SourceError, SourceReading};
use super::polled::track::{SourceRole, SourceSpec, TrackSpec};
use super::polled::{self, Source};
use crate::model::{ConnectFailure, EngineInfo, Procedure, Repair};
use crate::transport::net::BoxFuture;
use crate::transport::resolve::resolve;
use crate::util::sync::lock;
use read::VaultHealth;

pub(super) const VARIABLES: ClientVariables = ClientVariables {
    endpoints: "VAULT_ADDR",
    ca: "VAULT_CACERT",
    cert: "VAULT_CLIENT_CERT",
    key: "VAULT_CLIENT_KEY",
    server_name: "VAULT_TLS_SERVER_NAME",
    token: "VAULT_TOKEN",
    token_in_home: ".vault-token",
    ..ClientVariables::NONE
};

/// With the default `performance_multiplier`. Standbys also report to the active member at this interval.
const ELECTION_TIMEOUT_US: u64 = 5_000_000;
/// These calls appear in Vault's audit log, so they are rare.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
const NEEDS_TOKEN: &str = "the member list needs a token that can read sys/storage/raft/autopilot/state and sys/ha-status: set VAULT_TOKEN or --token-file";

struct Cluster {
    options: EngineOptions,
    list: Mutex<List>,
    /// Members are identified by the list, so all wait for the first attempt to read it.
    first_attempt: OnceCell<()>,
}

#[derive(Clone, Default)]
struct List {
    members: Vec<(ListedMember, Option<u64>)>,
    read_at: Option<Instant>,
    error: Option<String>,
}

pub(super) fn engine(options: EngineOptions) -> ForeignEngine {
    let unseal = VARIABLES.command(&options, "{address}", "vault operator unseal");
    let procedures = vec![
        Procedure::new(Repair::Unseal, "unseal {node}", Some(&unseal)),
        Procedure::new(
            Repair::Replace,
            "remove {node}, and join a new member with an empty data directory",
            Some(&VARIABLES.command(&options, "{leader_address}", "vault operator raft remove-peer {name}")),
        ),
        Procedure::new(Repair::Recover, "stop {node}, list only it in raft/peers.json, then start and unseal it", None),
    ];
    let connect = move || {
        let cluster =
            Arc::new(Cluster { options: options.clone(), list: Mutex::default(), first_attempt: OnceCell::new() });
        polled::dial(TrackSpec::new("Vault", &options, ELECTION_TIMEOUT_US), Directory::default(), move |address| {
            vec![Box::new(Member {
                channel: json::channel(&cluster.options, address),
                cluster: Arc::clone(&cluster),
                address: address.to_owned(),
            })]
        })
    };
    ForeignEngine {
        info: EngineInfo { name: "Vault".to_owned(), procedures },
        connect: Arc::new(connect),
        groups: None,
    }
}

/// The replies of `health` and `leader`.
async fn ask(channel: &mut Channel) -> Result<(VaultHealth, Value, Reply), SourceError> {
    let reply = channel.get("/v1/sys/health", TIMEOUT).await?;
    let health: VaultHealth = json::parse(&reply.body).or_else(|_| reply.json())?;
    let leader = if health.sealed { Value::Null } else { channel.get("/v1/sys/leader", TIMEOUT).await?.json()? };
    Ok((health, leader, reply))
}

/// The one of `known` that is `address` under another name.
async fn same_as<'a>(address: &str, known: &'a [String]) -> Option<&'a String> {
    if let Some(exact) = known.iter().find(|known| *known == address) {
        return Some(exact);
    }
    // A name with several addresses may lead to any member.
    let own = resolve(address).await.ok().filter(|all| all.iter().filter(|it| it.is_ipv4()).count() <= 1)?;
    for other in known {
        if resolve(other).await.is_ok_and(|theirs| theirs.iter().any(|it| own.contains(it))) {
            return Some(other);
        }
    }
    None
}

impl Cluster {
    /// Reads the member list from the active member. The previous list stays if that fails.
    async fn read_list(&self, active: &mut Channel) {
        let read = async {
            let token =
                Some(self.options.token.as_deref().ok_or_else(|| SourceError::new(ConnectFailure::Denied, ""))?);
            let autopilot = active.get_as("/v1/sys/storage/raft/autopilot/state", token, TIMEOUT).await?.json()?;
            let ha_status = active.get_as("/v1/sys/ha-status", token, TIMEOUT).await?.json()?;
            Ok::<_, SourceError>(read::members(&autopilot, &ha_status))
        };
        let (read, mut list) = (read.await, lock(&self.list));
        list.read_at = Some(Instant::now());
        list.error = read.as_ref().err().map(|error| match error.failure {
            ConnectFailure::Denied => NEEDS_TOKEN.to_owned(),
            _ => format!("cannot read the member list: {}", error.why),
        });
        let Some(read) = read.ok().filter(|members| !members.is_empty()) else {
            return list.members.iter_mut().for_each(|(_, age)| *age = None);
        };
        let (mut members, ages): (Vec<_>, Vec<_>) = read.into_iter().unzip();
        for member in members.iter_mut().filter(|member| member.address.is_none()) {
            member.address =
                list.members.iter().find(|(old, _)| old.name == member.name).and_then(|(old, _)| old.address.clone());
        }
        MemberAddresses::new(&self.options.addresses).complete(&mut members, true);
        for member in &mut members {
            member.id = member.address.clone().unwrap_or_else(|| member.name.clone());
            member.address.take_if(|address| self.options.no_discover && !self.options.addresses.contains(address));
        }
        list.members = members.into_iter().zip(ages).collect();
    }

    /// Finds the active member through any given address, and reads the list there.
    async fn find_list(&self) {
        let find = |address: &String| {
            let address = address.clone();
            Box::pin(async move {
                let (_, leader, _) = ask(&mut json::channel(&self.options, &address)).await.map_err(drop)?;
                if leader["is_self"] == true {
                    Ok(address)
                } else {
                    read::active(&leader).filter(|_| !self.options.no_discover).ok_or(())
                }
            })
        };
        if let Ok((active, _)) = futures_util::future::select_ok(self.options.addresses.iter().map(find)).await {
            self.read_list(&mut json::channel(&self.options, &active)).await;
        }
    }
}

struct Member {
    cluster: Arc<Cluster>,
    address: String,
    channel: Channel,
}

impl Member {
    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let (cluster, options) = (&*self.cluster, &self.cluster.options);
        cluster.first_attempt.get_or_init(|| cluster.find_list()).await;
        let (mut health, mut leader, reply) = ask(&mut self.channel).await?;
        if leader["is_self"] == true && lock(&cluster.list).read_at.is_none_or(|at| at.elapsed() >= LIST_INTERVAL) {
            cluster.read_list(&mut self.channel).await;
        }
        let List { mut members, mut error, .. } = lock(&cluster.list).clone();
        let is_listed = !members.is_empty();
        if !is_listed && options.addresses.len() > 1 {
            let given = |it: &String| ListedMember {
                id: it.clone(),
                name: it.clone(),
                address: Some(it.clone()),
                peer_address: String::new(),
                is_learner: false,
            };
            members = options.addresses.iter().map(|address| (given(address), None)).collect();
            error = Some(format!(
                "assuming that the endpoints are all voters; {}",
                error.as_deref().unwrap_or("only an active member can list them")
            ));
        }
        if members.is_empty() && health.sealed {
            error = Some(format!("{} is sealed, so it cannot name the other members", self.address));
        }
        let ids: Vec<_> = members.iter().map(|(member, _)| member.id.clone()).collect();
        let id = match (same_as(&self.address, &ids).await, read::active(&leader).filter(|_| is_listed)) {
            (Some(id), _) => id.clone(),
            (None, Some(active)) if leader["is_self"] == true => active,
            // Behind a load balancer or a tunnel, a standby cannot be identified. It leads to the active member.
            (None, Some(active)) if !options.no_discover => {
                (health, leader, _) = ask(&mut json::channel(options, &active)).await?;
                active
            }
            (None, _) if is_listed => {
                return Err(SourceError::new(ConnectFailure::Other, "this is not the api_addr of any member"));
            }
            (None, _) => self.address.clone(),
        };
        let mut reading = read::member(&id, &health, &leader)?;
        if let Some(position) = &mut reading.position {
            if let Some(active) = &mut position.leader
                && let Some(id) = same_as(active, &ids).await
            {
                active.clone_from(id);
            }
            let follower = |(member, age): &(ListedMember, _)| ListedFollower {
                id: member.id.clone(),
                match_index: None,
                next_index: None,
                mode: None,
                silent_us: *age,
            };
            position.followers = (position.has_lease && is_listed)
                .then(|| members.iter().filter(|(it, _)| it.id != id).map(follower).collect());
        }
        let members = (!members.is_empty()).then(|| members.into_iter().map(|(member, _)| member).collect());
        Ok(reply.complete(SourceReading { members, warning: error, ..reading }))
    }
}

impl Source for Member {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "/v1/sys/leader", provides: "roles and indices", role: SourceRole::Position }
    }

    fn every(&self) -> Duration {
        self.cluster.options.poll_interval()
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }
}
