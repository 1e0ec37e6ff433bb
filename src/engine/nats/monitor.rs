//! A client for the monitoring port of one NATS server. That port needs no login, so no credentials
//! are sent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::counts::Counts;
use super::quotas::{FULL_PERCENT, Full, Quotas};
use super::read::{Raftz, RaftzGroup, Routez};
use super::{META, signals};
use crate::engine::EngineOptions;
use crate::engine::polled::http::{Channel, Reply};
use crate::engine::polled::json::{self, TIMEOUT};
use crate::engine::polled::limits::{self, ReplyLimit, check_count, check_member_count};
use crate::engine::polled::reading::{Measurement, SourceError, SourceReading};
use crate::model::signal::Reading;
use crate::model::{Cause, ConnectFailure, Figure};
use crate::util::units::{exact_duration, percent, size};

/// The time limit for listing all Raft groups of an account.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum number of accounts, and of Raft groups, on one server.
const GROUPS_MAX: usize = 50_000;

/// NATS limits the names of streams and consumers to 255 bytes.
const NAME_BYTES_MAX: usize = 512;

/// The default account, used if a server has no accounts configured.
const GLOBAL_ACCOUNT: &str = "$G";

/// The reply of `/varz`.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// Identifies the server until it restarts.
    pub(super) id: String,
    pub(super) name: String,
    pub(super) problems: Vec<(Cause, String)>,
    pub(super) cluster: String,
    pub(super) version: String,
    pub(super) system_account: String,
    pub(super) client_port: u16,
    /// The number of Raft groups on the server.
    pub(super) groups: u64,
    /// Whether the server reaches all peers through routes, without gateways or leaf nodes.
    pub(super) has_only_routes: bool,
    pub(super) started_unix_ms: Option<u64>,
    pub(super) uptime: Option<Duration>,
    pub(super) sync_warning: Option<String>,
    /// The signals and metrics.
    pub(super) measured: SourceReading,
}

/// Returns the signals and metrics in the reply of `/varz`.
fn measure(varz: &Value, started: Option<Reading>) -> SourceReading {
    let mut reading = SourceReading { signals: Vec::from_iter(started), ..SourceReading::default() };
    reading.add_page(&signals::TABLE, signals::CALL, varz);
    // Zero stands for no limit.
    reading.measurements.retain(|figure| *figure != (Figure::StorageLimit, Measurement::Gauge(0.0)));
    reading
}

/// A Raft group, and what it replicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    /// The NATS account. For the metadata group, both `account` and `stream` are empty.
    pub(super) account: String,
    /// The account's name for people. In operator mode, `account` is a public key.
    account_name: String,
    pub(super) stream: String,
    pub(super) consumer: Option<String>,
    /// The group's internal name on the server.
    pub(super) raft_name: String,
}

impl Group {
    pub(super) fn meta() -> Self {
        Self { raft_name: META.to_owned(), ..Self::default() }
    }

    /// Returns `STREAM` or `STREAM/CONSUMER`.
    pub(super) fn short_name(&self) -> String {
        match &self.consumer {
            _ if self.stream.is_empty() => self.raft_name.clone(),
            Some(consumer) => format!("{}/{consumer}", self.stream),
            None => self.stream.clone(),
        }
    }

    /// Returns the name for `--group`, with the prefix `ACCOUNT:` unless the account is the
    /// default.
    pub(super) fn name(&self) -> String {
        self.name_in(&self.account_name)
    }

    /// Like [`Self::name`], but with the account's ID, which is unique.
    pub(super) fn unique_name(&self) -> String {
        self.name_in(&self.account)
    }

    fn name_in(&self, account: &str) -> String {
        if ["", GLOBAL_ACCOUNT].contains(&&*self.account) {
            self.short_name()
        } else {
            format!("{account}:{}", self.short_name())
        }
    }
}

/// An account, stream or consumer in the reply of `/jsz`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Detail {
    id: String,
    name: String,
    #[serde(alias = "stream_raft_group")]
    raft_group: String,
    #[serde(alias = "account_details", alias = "stream_detail", alias = "consumer_raft_groups")]
    parts: Vec<Detail>,
    state: Option<Counts>,
}

fn escaped(text: &str) -> String {
    text.bytes().fold(String::new(), |mut all, byte| {
        let _ =
            if byte.is_ascii_alphanumeric() { write!(all, "{}", char::from(byte)) } else { write!(all, "%{byte:02X}") };
        all
    })
}

fn parse_routes(reply: &Reply) -> Result<Routez, SourceError> {
    let routez: Routez = reply.json_within(limits::DATA)?;
    let peers: BTreeSet<_> = routez.routes.iter().map(|route| &route.remote_name).collect();
    check_member_count(peers.len())?;
    Ok(routez)
}

pub(super) struct Monitor {
    channel: Channel,
    /// Whether a valid reply has ever confirmed that the address is a NATS monitoring port.
    has_worked: bool,
}

impl Monitor {
    pub(super) fn new(options: &EngineOptions, address: &str) -> Self {
        Self { channel: json::channel(options, address), has_worked: false }
    }

    pub(super) fn disconnect(&mut self) {
        self.channel.disconnect();
    }

    /// Reads `/routez`. This is the first call of every poll, so it is the one that fails if the
    /// port is wrong. Its errors therefore suggest checking the port.
    pub(super) async fn routes(&mut self) -> Result<(Routez, Reply), SourceError> {
        let called = self.channel.get_within("/routez", limits::DATA, TIMEOUT).await;
        let called = called.and_then(|reply| Ok((parse_routes(&reply)?, reply)));
        if called.as_ref().is_ok_and(|(routez, _): &(Routez, _)| routez.server_name.is_empty()) {
            // Only unsupported NATS releases omit the server name. Call `settings` to get its error
            // about the version.
            self.settings().await?;
        }
        self.has_worked |= called.is_ok();
        called.map_err(|error| match error.failure {
            ConnectFailure::Other if !self.has_worked && !error.is_unreachable => {
                let hint = "use the monitoring port of NATS, usually 8222; http_base_path is not supported, so remove it or add a reverse proxy that prepends it";
                SourceError { message: format!("{}; {hint}", error.message), ..error }
            }
            _ => error,
        })
    }

    pub(super) async fn settings(&mut self) -> Result<Settings, SourceError> {
        let varz: Value = self.channel.get("/varz", TIMEOUT).await?.json()?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let [start, now] = ["start", "now"].map(|name| OffsetDateTime::parse(varz[name].as_str()?, &Rfc3339).ok());
        let config = &varz["jetstream"]["config"];
        let interval_ns = config["sync_interval"].as_u64().filter(|_| config["sync_always"] != true);
        if let Some(message) = super::track_spec(&EngineOptions::default()).too_old(&text(&varz["version"])) {
            return Err(SourceError::new(ConnectFailure::Other, message).persistent());
        }
        let nearly_full = |(kind, setting): (&str, &str)| {
            let used = varz["jetstream"]["stats"][kind].as_u64()?;
            let limit = config[format!("max_{kind}")].as_u64().filter(|limit| *limit > 0)?;
            (percent(used, limit) >= FULL_PERCENT)
                .then(|| (Cause::StorageLimit, format!("it uses {} of its {setting} of {}", size(used), size(limit))))
        };
        let started_unix_ms = start.and_then(|start| (start.unix_timestamp_nanos() / 1_000_000).try_into().ok());
        let uptime: Option<Duration> = start.zip(now).and_then(|(start, now)| (now - start).try_into().ok());
        let started = started_unix_ms.zip(uptime);
        Ok(Settings {
            measured: measure(&varz, started.map(|(at_ms, uptime)| Reading::Started { at_ms, uptime: Duration::from_millis(uptime.as_millis() as u64) })),
            id: text(&varz["server_id"]),
            name: text(&varz["server_name"]),
            problems: [("storage", "max_file_store"), ("memory", "max_memory_store")].into_iter().filter_map(nearly_full).collect(),
            cluster: text(&varz["cluster"]["name"]),
            version: text(&varz["version"]),
            system_account: text(&varz["system_account"]),
            groups: varz["jetstream"]["stats"]["ha_assets"].as_u64().unwrap_or(0),
            client_port: varz["port"].as_u64().unwrap_or_default() as u16,
            has_only_routes: [&varz["gateway"]["name"], &varz["leaf"]["port"], &varz["leaf"]["remotes"]].iter().all(|it| it.is_null()),
            started_unix_ms,
            uptime,
            sync_warning: interval_ns.map(|ns| {
                let every = exact_duration(ns / 1_000);
                format!("acknowledged messages are synced to disk only every {every}, so a power failure can lose them (`sync_interval: always` prevents that)")
            }),
        })
    }

    /// The error of the server's own health check, if it fails.
    pub(super) async fn health(&mut self) -> Result<Option<String>, SourceError> {
        let reply: Value = json::parse(&self.channel.get("/healthz", LIST_TIMEOUT).await?.body)?;
        Ok(reply["error"].as_str().map(str::to_owned))
    }

    /// Fails if the server has turned `JetStream` off even though its configuration enables it.
    pub(super) async fn check_enabled(&mut self) -> Result<(), SourceError> {
        let reply: Value = json::parse(&self.channel.get("/healthz?js-enabled-only=true", TIMEOUT).await?.body)?;
        match reply["error"].as_str().filter(|error| error.contains("not enabled")) {
            Some(error) => Err(SourceError::reported(Cause::StorageOff, format!("/healthz: {error}"))),
            None => Ok(()),
        }
    }

    pub(super) async fn accounts(&mut self) -> Result<Vec<String>, SourceError> {
        #[derive(Deserialize)]
        struct Accountz {
            accounts: Vec<String>,
        }
        let reply = self.channel.get_within("/accountz", limits::DATA, LIST_TIMEOUT).await?;
        let Accountz { accounts } = reply.json_within(limits::DATA)?;
        check_count(accounts.len(), GROUPS_MAX, "accounts")?;
        Ok(accounts)
    }

    /// Reads the Raft state of one group. An empty account means the system account.
    pub(super) async fn raft_group(&mut self, account: &str, group: &str) -> Result<Option<RaftzGroup>, SourceError> {
        let reply = self.channel.get(&raftz_path(account, group), TIMEOUT).await?;
        Ok(parse_raftz(&reply, limits::STATE)?.remove(group))
    }

    /// Reads the Raft state of one group of an account, or of all if `group` is empty.
    pub(super) async fn raft_groups_of(
        &mut self,
        account: &str,
        group: &str,
    ) -> Result<(BTreeMap<String, RaftzGroup>, Reply), SourceError> {
        let reply = self.channel.get_within(&raftz_path(account, group), limits::GROUPS, LIST_TIMEOUT).await?;
        Ok((parse_raftz(&reply, limits::GROUPS)?, reply))
    }

    /// Reads the Raft state of all groups, by their internal names. The limits apply to all
    /// accounts together.
    pub(super) async fn raft_groups(&mut self) -> Result<BTreeMap<String, RaftzGroup>, SourceError> {
        let mut groups = BTreeMap::new();
        let mut bytes = 0;
        let mut replicas = 0;
        for account in self.accounts().await? {
            let (found, reply) = self.raft_groups_of(&account, "").await?;
            bytes += reply.body.len();
            limits::GROUPS.check_size(bytes)?;
            replicas += found.values().map(|group| group.peer_ids().count()).sum::<usize>();
            groups.extend(found);
            check_count(groups.len(), GROUPS_MAX, "groups")?;
            check_count(replicas, 5 * GROUPS_MAX, "replicas")?;
        }
        Ok(groups)
    }

    /// Returns the accounts and streams that are full. Consumers are left out, because their settings are large.
    pub(super) async fn full(&mut self) -> Result<Full, SourceError> {
        let reply = self
            .channel
            .get_within("/jsz?accounts=1&streams=1&config=1&limit=1000000", limits::GROUPS, LIST_TIMEOUT)
            .await?;
        Ok(reply.json_within::<Quotas>(limits::GROUPS)?.full())
    }

    /// The replicated streams and consumers on this server.
    pub(super) async fn groups(&mut self) -> Result<Vec<Group>, SourceError> {
        Ok(self.groups_with_counts().await?.into_iter().map(|(group, _)| group).collect())
    }

    /// The same, with the messages that this server holds of each stream.
    pub(super) async fn groups_with_counts(&mut self) -> Result<Vec<(Group, Option<Counts>)>, SourceError> {
        let path = "/jsz?accounts=1&streams=1&consumers=1&raft=1&limit=1000000";
        let jsz: Detail =
            self.channel.get_within(path, limits::GROUPS, LIST_TIMEOUT).await?.json_within(limits::GROUPS)?;
        let mut accounts_by_name = BTreeMap::<_, usize>::new();
        for account in &jsz.parts {
            *accounts_by_name.entry(&account.name).or_default() += 1;
        }
        let mut groups = Vec::new();
        for account in &jsz.parts {
            let has_own_name = !account.name.is_empty() && accounts_by_name[&account.name] == 1;
            for stream in &account.parts {
                // Each group gets a copy of these names.
                let longest = account.id.len().max(account.name.len()).max(stream.name.len());
                check_count(longest, NAME_BYTES_MAX, "bytes in a name")?;
                let consumers = stream.parts.iter().map(|consumer| (consumer, Some(consumer.name.clone())));
                for (detail, consumer) in [(stream, None)].into_iter().chain(consumers) {
                    groups.push((
                        Group {
                            account: account.id.clone(),
                            account_name: if has_own_name { &account.name } else { &account.id }.clone(),
                            stream: stream.name.clone(),
                            consumer,
                            raft_name: detail.raft_group.clone(),
                        },
                        detail.state,
                    ));
                    check_count(groups.len(), 2 * GROUPS_MAX, "streams and consumers")?;
                }
            }
        }
        Ok(groups)
    }
}

fn raftz_path(account: &str, group: &str) -> String {
    format!("/raftz?acc={}&group={}", escaped(account), escaped(group))
}

fn parse_raftz(reply: &Reply, limit: ReplyLimit) -> Result<BTreeMap<String, RaftzGroup>, SourceError> {
    // Before NATS 2.10.26, an account without groups causes a 404.
    if reply.status.as_u16() == 404 {
        return Ok(BTreeMap::new());
    }
    let mut groups = BTreeMap::new();
    for (name, group) in reply.json_within::<Raftz>(limit)?.into_values().flatten() {
        check_member_count(group.peer_ids().count())?;
        groups.insert(name, *group);
    }
    Ok(groups)
}
