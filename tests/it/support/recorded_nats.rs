//! Records the monitoring replies of real NATS servers, and serves them to tests that have no NATS.

use std::collections::BTreeMap;

use serde_json::Value;

use super::http;

/// The replies of one server, by request path.
type Replies = BTreeMap<String, Value>;

fn fixture(case: &str) -> String {
    format!("{}/tests/fixtures/replies/nats-{case}.json", env!("CARGO_MANIFEST_DIR"))
}

pub struct RecordedNats(Vec<http::Server>);

impl RecordedNats {
    /// Starts a server for each member that was running when `case` was recorded.
    pub fn start(case: &str) -> Self {
        let file = std::fs::read(fixture(case)).expect("the case should be recorded");
        let members: Vec<Replies> = serde_json::from_slice(&file).expect("the fixture should be JSON");
        let serve = |replies: Replies| http::Server::start(move |path| replies.get(path).map(Value::to_string));
        Self(members.into_iter().map(serve).collect())
    }

    pub fn endpoints(&self) -> String {
        let addresses: Vec<_> = self.0.iter().map(|server| server.address.as_str()).collect();
        format!("nats://{}", addresses.join(","))
    }
}

/// Records the replies of the NATS servers at `addresses` as the fixture `case`. It captures them
/// by running the read-only commands through proxies. Does nothing unless `BLESS` is set.
#[cfg(target_os = "linux")]
pub fn record(case: &str, addresses: &[String]) {
    use std::sync::{Arc, Mutex};

    use raft_tui::util::sync::lock;

    if std::env::var_os("BLESS").is_none() {
        return;
    }
    let members = Arc::new(Mutex::new(vec![Replies::new(); addresses.len()]));
    let proxy = |(member, address): (usize, String)| {
        let members = Arc::clone(&members);
        http::Server::start(move |path| {
            let (_, body) = http::request(&address, "GET", path).ok()?;
            lock(&members)[member].insert(path.to_owned(), serde_json::from_str(&body).ok()?);
            Some(body)
        })
    };
    let proxies = RecordedNats(addresses.iter().cloned().enumerate().map(proxy).collect());
    for command in [&["status"][..], &["status", "--group", "ORDERS/billing"], &["groups"]] {
        super::command::run_with(command, &[("RAFT_TUI_ENDPOINTS", &proxies.endpoints())]);
    }
    let mut members = lock(&members);
    members.retain(|replies| !replies.is_empty());
    std::fs::write(fixture(case), format!("{}\n", serde_json::json!(*members)))
        .expect("the fixture should be writable");
}
