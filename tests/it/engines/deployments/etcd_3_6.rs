//! Tests etcd 3.6.6 using recorded replies, because that release cannot be installed from a
//! package. The gRPC replies were recorded as JSON, and are converted back to protobuf here.

use std::sync::Arc;
use std::time::Duration;

use prost::encoding::{bytes, string, uint64};
use raft_tui::engine::polled::http::{Interceptor, PendingCall, Reply};
use raft_tui::engine::polled::reading::SourceError;
use raft_tui::engine::secret::Secret;
use raft_tui::engine::{Credentials, EngineOptions, etcd};
use raft_tui::model::ConnectFailure;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::outputs::diagnose;
use super::table::Diagnosis;
use crate::support::own_process::in_own_process;

/// The field numbers of `Status` and `MemberList` in etcd's `rpc.proto`.
const FIELDS: [(&str, u32); 16] = [
    ("header", 1),
    ("cluster_id", 1),
    ("member_id", 2),
    ("revision", 3),
    ("version", 2),
    ("dbSize", 3),
    ("leader", 4),
    ("raftIndex", 5),
    ("raftAppliedIndex", 7),
    ("dbSizeInUse", 9),
    ("dbSizeQuota", 12),
    ("members", 2),
    ("ID", 1),
    ("name", 2),
    ("peerURLs", 3),
    ("clientURLs", 4),
];

fn encode(message: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, tag) in FIELDS {
        let field = &message[name];
        for value in field.as_array().map_or_else(|| std::slice::from_ref(field), Vec::as_slice) {
            match value {
                Value::String(text) if let Ok(number) = text.parse() => uint64::encode(tag, &number, &mut out),
                Value::String(text) => string::encode(tag, text, &mut out),
                Value::Object(_) => bytes::encode(tag, &encode(value), &mut out),
                _ => {}
            }
        }
    }
    out
}

fn grpc(status: u32, text: &str, message: &[u8]) -> Reply {
    let mut reply =
        Reply { body: [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat().into(), ..Reply::default() };
    reply.headers.insert("grpc-status", status.into());
    reply.headers.insert("grpc-message", text.parse().expect("the text should be ASCII"));
    reply
}

struct Members {
    recorded: Value,
    started: Instant,
    /// `None` if the cluster needs no login. Otherwise, the `OnceLock` is set when a login
    /// succeeds.
    login: Option<std::sync::OnceLock<()>>,
}

impl Members {
    fn load(situation: &str) -> Self {
        let file = std::fs::read_to_string(format!(
            "{}/tests/fixtures/etcd/3.6.6-{situation}.json",
            env!("CARGO_MANIFEST_DIR")
        ));
        // Rename the members from `n1` to `m1` and so on. Member names are registered process-wide,
        // and other tests use `n1`.
        let renamed = file
            .expect("the fixture should exist")
            .replace(r#""name":"n"#, r#""name":"m"#)
            .replace(r#""--name","n"#, r#""--name","m"#);
        let recorded = serde_json::from_str(&renamed).expect("it should be JSON");
        Self { recorded, started: Instant::now(), login: None }
    }

    /// Returns the recorded metrics page, with byte counters that rise over time for connected
    /// peers.
    fn metrics(&self, lines: &[Value]) -> String {
        let lines = || lines.iter().filter_map(Value::as_str);
        let line = |line: &str| {
            let peer = line.split('"').nth(1).unwrap_or_default();
            let rises = line.contains("_bytes_total")
                && !lines().any(|other| other.ends_with(&format!("Remote=\"{peer}\"}} 0")));
            let name = line.split(' ').next().unwrap_or_default();
            if rises { format!("{name} {}\n", self.started.elapsed().as_millis()) } else { format!("{line}\n") }
        };
        lines().map(line).collect()
    }

    fn reply(&self, address: &str, path: &str) -> Option<Reply> {
        let number = address.strip_prefix("127.0.11.")?.split(':').next()?;
        let body = |path| self.recorded["members"][format!("n{number}")][path].get("body");
        Some(match path.rsplit('/').next()? {
            "Authenticate" if number == "1" => grpc(9, "etcdserver: rpc not supported for learner", &[]),
            "Authenticate" => {
                self.login.as_ref()?.get_or_init(|| ());
                grpc(0, "", b"\x12\x05token")
            }
            "Status" if self.login.as_ref().is_some_and(|login| login.get().is_none()) => {
                grpc(7, "etcdserver: permission denied", &[])
            }
            "Status" => grpc(0, "", &encode(body("/v3/maintenance/status")?)),
            "MemberList" => grpc(0, "", &encode(body("/v3/cluster/member/list")?)),
            "metrics" => Reply { body: self.metrics(body(path)?.as_array()?).into(), ..Reply::default() },
            "ping" if body("/version").is_none() => return None,
            "self" | "ping" => Reply { status: hyper::StatusCode::NOT_FOUND, ..Reply::default() },
            _ => Reply { body: body(path)?.to_string().into(), ..Reply::default() },
        })
    }

    fn options(self) -> EngineOptions {
        let addresses = (1..=3).map(|number| format!("127.0.11.{number}:2379")).collect();
        EngineOptions { addresses, interceptor: Some(Arc::new(self)), ..EngineOptions::default() }
    }
}

impl Interceptor for Members {
    fn intercept<'a>(&'a self, address: &'a str, path: &'a str, _: PendingCall<'a>) -> PendingCall<'a> {
        Box::pin(async move {
            sleep(Duration::from_millis(2)).await;
            self.reply(address, path).ok_or_else(|| SourceError::new(ConnectFailure::Refused, "connection refused"))
        })
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn replay(options: EngineOptions) -> Diagnosis {
    diagnose(&etcd::ENGINE, options, 3).await
}

#[test]
fn recorded_etcd_3_6_replies_get_expected_diagnosis() {
    in_own_process(|| {
        for (situation, exit, finding) in [
            ("healthy", 0, "writes idle\n"),
            ("follower-down", 1, "m2 does not respond"),
            ("quorum-lost", 2, "m2 m3 do not respond"),
        ] {
            let diagnosis = replay(Members::load(situation).options());
            assert!(diagnosis.exit == exit && diagnosis.why.contains(finding), "{diagnosis}");
            assert!(diagnosis.check.contains(";2147483648") && !diagnosis.check.contains("unexpected"), "{diagnosis}");
        }
    });
}

#[test]
fn etcd_login_refused_by_a_learner_still_yields_healthy_check() {
    in_own_process(|| {
        let members = Members { login: Some(std::sync::OnceLock::new()), ..Members::load("healthy") };
        let credentials =
            Some(Credentials { user: "root".into(), password: Secret::new("secret".into()), password_file: None });
        let diagnosis = replay(EngineOptions { credentials, ..members.options() });
        assert!(diagnosis.exit == 0 && !diagnosis.check.contains("is missing"), "{diagnosis}");
    });
}
