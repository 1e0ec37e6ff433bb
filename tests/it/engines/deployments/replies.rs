//! Records the calls made during a diagnosis, and replays them in virtual time. Only the sockets
//! and TLS are replaced.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::header::HeaderName;
use raft_tui::engine::polled::certificate::CertificateStatus;
use raft_tui::engine::polled::http::{Interceptor, PendingCall, Reply};
use raft_tui::engine::polled::reading::SourceError;
use raft_tui::engine::polled::tls::ClientTls;
use raft_tui::engine::secret::Secret;
use raft_tui::engine::{Credentials, EngineDescriptor, EngineOptions};
use raft_tui::model::ConnectFailure;
use raft_tui::util::codec::{base64, from_base64};
use raft_tui::util::sync::lock;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::outputs::diagnose_with;
use super::table::Diagnosis;
use crate::support::own_process::is_own_process;

/// The recorded server replies and the settings needed to replay one test case.
#[derive(Serialize, Deserialize)]
pub struct Replies {
    pub roles: Vec<String>,
    pub members: u64,
    pub settings: Settings,
    /// The recorded calls, oldest first. Each key is a server address and a request path, separated
    /// by a space.
    pub calls: BTreeMap<String, Vec<Call>>,
}

/// The parts of [`EngineOptions`] that are saved with a recording. File paths and secrets are
/// omitted.
#[derive(Serialize, Deserialize)]
pub struct Settings {
    pub addresses: Vec<String>,
    pub fallback_addresses: Vec<String>,
    pub has_tls: bool,
    pub has_password: bool,
    pub has_token: bool,
    pub group: Option<String>,
    pub metrics_port: Option<u16>,
    pub http_port: Option<u16>,
    pub election_timeout: Option<Duration>,
    pub no_discover: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Call {
    pub began_ms: u64,
    /// The call's duration in milliseconds and its result, or `None` if the call never completed.
    pub outcome: Option<(u64, Result<StoredReply, SourceError>)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct StoredReply {
    pub status: u16,
    pub headers: BTreeMap<String, String>,
    /// The response body. The body of a gRPC response is stored as Base64.
    pub body: String,
    pub is_new_connection: bool,
    pub certificate: Option<CertificateStatus>,
}

fn is_grpc(path: &str) -> bool {
    path.starts_with("/etcdserverpb")
}

impl StoredReply {
    /// Converts a reply for storage. Go runtime and gRPC statistics are left out, because they take
    /// up most of the space in etcd's replies.
    fn new(path: &str, reply: &Reply) -> Self {
        let text = String::from_utf8_lossy(&reply.body);
        let is_kept = |line: &&str| {
            !["#", "go_", "grpc_", "etcd_debugging_", "etcd_snap_", "\"memstats\""]
                .iter()
                .any(|start| line.starts_with(start))
                && (!line.contains("_bucket{") || line.starts_with("etcd_disk_wal_fsync"))
        };
        let headers = reply.headers.iter().filter(|(name, _)| {
            *name == "date" || name.as_str().starts_with("grpc-") || name.as_str().starts_with("x-")
        });
        Self {
            status: reply.status.as_u16(),
            headers: headers
                .map(|(name, value)| (name.to_string(), value.to_str().unwrap_or_default().to_owned()))
                .collect(),
            body: if is_grpc(path) {
                base64(&reply.body)
            } else {
                text.split_inclusive('\n').filter(is_kept).map(str::trim_start).collect()
            },
            is_new_connection: reply.is_new_connection,
            certificate: reply.certificate.clone(),
        }
    }

    pub fn into_reply(self, path: &str) -> Option<Reply> {
        let headers = self.headers.iter().map(|(name, value)| name.parse::<HeaderName>().ok().zip(value.parse().ok()));
        Some(Reply {
            received_bytes: 0,
            status: self.status.try_into().ok()?,
            headers: headers.collect::<Option<_>>()?,
            body: if is_grpc(path) { from_base64(&self.body)?.into() } else { self.body.into() },
            is_new_connection: self.is_new_connection,
            certificate: self.certificate,
        })
    }
}

/// An interceptor that replays the given calls, or records new calls if none are given.
pub struct Tape {
    started: Instant,
    is_replay: bool,
    pub calls: Mutex<BTreeMap<String, Vec<Call>>>,
}

impl Tape {
    pub fn new(calls: BTreeMap<String, Vec<Call>>) -> Arc<Self> {
        Arc::new(Self { started: Instant::now(), is_replay: !calls.is_empty(), calls: Mutex::new(calls) })
    }

    /// Returns a tape with the remaining calls, so that its user takes no replies from other users.
    /// A call that the end of the recording cut off is left out.
    pub fn fork(&self) -> Arc<Self> {
        let mut calls = lock(&self.calls).clone();
        for list in calls.values_mut().filter(|list| list.len() > 1) {
            list.pop_if(|last| last.outcome.is_none());
        }
        Arc::new(Self { started: self.started, is_replay: true, calls: Mutex::new(calls) })
    }

    /// Returns when the last recorded call is replayed.
    pub fn end(&self) -> Instant {
        let last_ms = lock(&self.calls).values().flatten().map(|call| call.began_ms).max();
        self.started + Duration::from_millis(last_ms.unwrap_or(0))
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    async fn record(&self, key: String, path: &str, call: PendingCall<'_>) -> Result<Reply, SourceError> {
        let began_ms = self.now_ms();
        let position = {
            let mut calls = lock(&self.calls);
            let earlier = calls.entry(key.clone()).or_default();
            earlier.push(Call { began_ms, outcome: None });
            earlier.len() - 1
        };
        let result = call.await;
        let stored = result.as_ref().map(|reply| StoredReply::new(path, reply)).map_err(Clone::clone);
        lock(&self.calls).entry(key).or_default()[position].outcome = Some((self.now_ms() - began_ms, stored));
        result
    }

    /// Returns the next recorded reply for `key`. If the replay has fallen more than a second
    /// behind the recording, skips ahead. The last reply is repeated forever.
    async fn replay(&self, key: String, path: &str) -> Result<Reply, SourceError> {
        let call = lock(&self.calls).get_mut(&key).map(|calls| {
            while calls.len() > 1 && calls[1].began_ms + 1_000 < self.now_ms() {
                calls.remove(0);
            }
            if calls.len() > 1 { calls.remove(0) } else { calls[0].clone() }
        });
        let call = call.ok_or_else(|| SourceError::new(ConnectFailure::Other, format!("{key} was not recorded")))?;
        let Some((took_ms, result)) = call.outcome else { return std::future::pending().await };
        sleep(Duration::from_millis(took_ms)).await;
        Ok(result?.into_reply(path).expect("the recording should be valid"))
    }
}

impl Interceptor for Tape {
    fn intercept<'a>(&'a self, address: &'a str, path: &'a str, call: PendingCall<'a>) -> PendingCall<'a> {
        let key = format!("{address} {path}");
        if self.is_replay { Box::pin(self.replay(key, path)) } else { Box::pin(self.record(key, path, call)) }
    }
}

/// A call that some recordings have under another path.
struct RenamedCall {
    recorded: &'static str,
    current: &'static str,
}

/// etcd's `/version` is as idle as `/ping` before 3.6. Vault's queries change only the status.
const RENAMED_CALLS: [RenamedCall; 3] = [
    RenamedCall { recorded: "/version", current: "/ping" },
    RenamedCall {
        recorded: "/v1/sys/health",
        current: "/v1/sys/health?uninitcode=299&sealedcode=299&standbycode=299&drsecondarycode=299\
            &performancestandbycode=299&removedcode=299&haunhealthycode=299",
    },
    RenamedCall {
        recorded: "/v1/sys/health?standbyok=true",
        current: "/v1/sys/health?standbyok=true&perfstandbyok=true&uninitcode=299&sealedcode=299&drsecondarycode=299\
            &removedcode=299&haunhealthycode=299",
    },
];

fn unused_tls() -> ClientTls {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    let ca = rcgen::generate_simple_self_signed([]).expect("a certificate");
    std::fs::write(&file, ca.cert.pem()).expect("the file should be writable");
    ClientTls::load(file.path(), None).expect("the certificate should load")
}

impl Replies {
    pub fn path(row: &str) -> String {
        format!("{}/tests/fixtures/deployments/{}.json.lz4", env!("CARGO_MANIFEST_DIR"), row.replace('/', "."))
    }

    pub fn load(row: &str) -> Result<Self, String> {
        let file = std::fs::File::open(Self::path(row)).map_err(|error| format!("record it with BLESS=1: {error}"))?;
        let text =
            std::io::read_to_string(lz4_flex::frame::FrameDecoder::new(file)).map_err(|error| error.to_string())?;
        let rename = |text: String, call: &RenamedCall| {
            text.replace(&format!(" {}\":", call.recorded), &format!(" {}\":", call.current))
        };
        serde_json::from_str(&RENAMED_CALLS.iter().fold(text, rename)).map_err(|error| error.to_string())
    }

    #[tokio::main(flavor = "current_thread", start_paused = true)]
    pub async fn replay(&self, engine: &'static EngineDescriptor) -> Diagnosis {
        assert!(is_own_process(), "use `in_own_process`, or concurrent tests will mix up the names of their members");
        let tape = Tape::new(self.calls.clone());
        let options = EngineOptions { interceptor: Some(tape.clone()), ..self.options() };
        diagnose_with(engine, options, self.members, Some(tape)).await
    }

    /// Returns options under which every call is answered from the recording. The replay starts
    /// now.
    pub fn options(&self) -> EngineOptions {
        let settings = &self.settings;
        EngineOptions {
            addresses: settings.addresses.clone(),
            fallback_addresses: settings.fallback_addresses.clone(),
            tls: settings.has_tls.then(unused_tls),
            credentials: settings.has_password.then(|| Credentials {
                user: "root".into(),
                password: Secret::new("unused".into()),
                password_file: None,
            }),
            token: settings.has_token.then(|| Secret::new("unused".into())),
            group: settings.group.clone(),
            metrics_port: settings.metrics_port,
            http_port: settings.http_port,
            election_timeout: settings.election_timeout,
            no_discover: settings.no_discover,
            interceptor: Some(Tape::new(self.calls.clone())),
            ..EngineOptions::default()
        }
    }
}
