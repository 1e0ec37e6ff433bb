//! Tests that `status`, `why`, `check`, recordings and all panes work with every engine, and never
//! show an unknown state as healthy.
//!
//! The tests include a minimal engine, whose members report only their role, term and commit index.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_tui::cli::commands::check::{CheckArguments, evaluate};
use raft_tui::diagnosis::report::status::StatusDocument;
use raft_tui::diagnosis::report::table::table;
use raft_tui::diagnosis::report::why::WhyDocument;
use raft_tui::diagnosis::{self, Verdict};
use raft_tui::engine::native::Spec;
use raft_tui::engine::polled::reading::{RaftPosition, SourceError, SourceReading};
use raft_tui::engine::polled::track::{SourceRole, SourceSpec, TrackerConfig};
use raft_tui::engine::polled::{self, Source};
use raft_tui::engine::{AttachSpec, ExternalEngine, attach, native};
use raft_tui::model::{Capabilities, ClusterView, EngineInfo, Supported, Target, Topic};
use raft_tui::raft::{Index, Role};
use raft_tui::recording::{Record, Recording, SessionRecorder};
use raft_tui::session::Session;
use raft_tui::transport::net::{BoxFuture, Tcp};
use serde_json::{Value, json};

use crate::support::screen::Screen;
use crate::support::wait::TIMEOUT;

/// One key sequence per dashboard pane, which opens that pane.
const PANES: [&str; 13] = ["2", "<enter>", "w", "<tab>", "<tab><enter>", "gs", "gt", "gc", "gk", "gm", "gw", "D", "?"];

struct Minimal {
    member: String,
    /// How far the commit index rises with each poll.
    step: Arc<AtomicU64>,
    commit: u64,
}

impl Source for Minimal {
    fn spec(&self) -> SourceSpec {
        SourceSpec { name: "state", provides: "everything", role: SourceRole::Position }
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(500)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        self.commit += self.step.load(Ordering::Relaxed);
        let role = if self.member == "alpha" { Role::Leader } else { Role::Follower };
        let position = RaftPosition { term: Some(4), commit: Some(self.commit), ..RaftPosition::with_role(role) };
        let reading =
            SourceReading { member: Some(self.member.clone()), position: Some(position), ..SourceReading::default() };
        Box::pin(std::future::ready(Ok(reading)))
    }
}

async fn minimal(step: &Arc<AtomicU64>) -> Session {
    let step = Arc::clone(step);
    let connect = move || {
        let spec = TrackerConfig {
            redial_interval: None,
            possible_balancer: None,
            details_delay: Duration::ZERO,
            engine: "minimal".into(),
            interval_us: 500_000,
            election_timeout_us: None,
            default_election_timeout_us: 1_000_000,
            oldest_version: "1",
        };
        let step = Arc::clone(&step);
        polled::dial(spec, polled::directory::Directory::default(), move |address| {
            vec![Box::new(Minimal { member: address.into(), step: Arc::clone(&step), commit: 7 })]
        })
    };
    let engine = ExternalEngine {
        signals: &raft_tui::model::signal::SignalTable::EMPTY,
        groups: None,
        log: None,
        info: EngineInfo { name: "minimal".into(), procedures: Vec::new() },
        connect: Arc::new(connect),
    };
    let addresses = ["alpha", "beta", "gamma"].map(String::from).into();
    attach(AttachSpec { engine: Some(engine), ..AttachSpec::new(Arc::new(Tcp), addresses) })
        .await
        .expect("the server should respond")
        .0
}

async fn view_when(session: &Session, holds: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
    session.status(TIMEOUT).await;
    let mut views = session.view.clone();
    let view = tokio::time::timeout(TIMEOUT, views.wait_for(|view| holds(view))).await;
    Arc::clone(&view.expect("the view should appear in time").expect("the session should stay open"))
}

fn is_healthy(view: &ClusterView) -> bool {
    diagnosis::verdict(view).is_healthy() && diagnosis::count_up(view) == Some(3)
}

fn document(view: &ClusterView) -> Value {
    serde_json::to_value(StatusDocument::of(view)).expect("the JSON should be valid")
}

/// Checks every report and pane for a three-member cluster with a leader. Returns their combined
/// text.
fn conforms(view: &ClusterView, capabilities: Capabilities) -> String {
    let leader = view.leader().expect("there should be a leader");
    let status = document(view);
    let name = leader.id.to_string();
    assert_eq!((&status["cluster"]["leader"], &status["cluster"]["members"]), (&json!(name), &json!(3)));
    let mut shown = table(view).join("\n");
    assert!(shown.contains(&format!("{name} leads")), "{shown}");

    let node = view.nodes[0].id;
    let other = view.nodes[1].id;
    let general = [Topic::Writes, Topic::Reads, Topic::Refusals, Topic::Elections, Topic::Failures, Topic::Outage];
    let specific = [Topic::Node(Target::Node(other)), Topic::Link { from: node, to: other }, Topic::Entry(Index(1))];
    for topic in general.into_iter().chain(specific) {
        let why = serde_json::to_value(WhyDocument::of(view, topic)).expect("the JSON should be valid");
        assert!(why["text"].as_str().is_some_and(|text| !text.is_empty()), "{topic}: {why}");
        shown += &why.to_string();
    }
    let check = evaluate(view, &CheckArguments { expect: 3, ..CheckArguments::default() });
    let expected = if diagnosis::verdict(view).is_healthy() { ["OK", "WARNING"] } else { ["UNKNOWN"; 2] };
    assert!(expected.iter().any(|word| check.line.starts_with(word)), "{}", check.line);

    let mut recorder = SessionRecorder::new(1 << 20);
    recorder.record(0, Record::View(Box::new(view.clone())));
    let mut file = Vec::new();
    recorder.recording().write_to(&mut file).expect("writing to memory should succeed");
    let read = Recording::read("file".as_ref(), &file).expect("the recording should be intact").recording.blocks[0]
        .records()
        .expect("the recording should be intact");
    let Record::View(replayed) = &read[0].record else { panic!("a view was recorded") };
    let mut recorded = view.nodes.clone();
    for connection in recorded.iter_mut().filter_map(|node| node.connection.as_mut()) {
        connection.peer_address.clear();
    }
    assert_eq!((&replayed.nodes, diagnosis::describe_writes(replayed)), (&recorded, diagnosis::describe_writes(view)));

    for (keys, (width, height)) in
        PANES.iter().flat_map(|keys| [(80, 24), (200, 60), (30, 10)].map(|size| (keys, size)))
    {
        let picture = Screen::with(width, height, view.clone(), capabilities).keys(keys).text();
        assert!(
            !picture.contains("does nothing here") && (width < 200 || picture.contains(&name)),
            "{keys}:\n{picture}"
        );
        shown += &picture;
    }
    assert!(!shown.contains("n922") && !shown.contains("n923"), "a member is shown by its internal number");
    shown
}

#[tokio::test]
async fn native_view_passes_conformance_checks_even_without_native_details() {
    let (session, _guard) = native::start(Spec::new(3).real_time().in_memory()).expect("startup should succeed");
    let view = view_when(&session, is_healthy).await;
    conforms(&view, session.capabilities);
    let mut bare = (*view).clone();
    bare.nodes.iter_mut().for_each(|node| node.native = None);
    assert_eq!(diagnosis::verdict(&bare), diagnosis::verdict(&view));
    conforms(&bare, session.capabilities);
}

#[tokio::test(start_paused = true)]
async fn minimal_engine_health_is_unknown_until_commit_index_advances() {
    let step = Arc::new(AtomicU64::new(0));
    let session = minimal(&step).await;
    let Capabilities { clients, admin, crash, links, arm, .. } = session.capabilities;
    let says = |can: &Supported, text| matches!(can, Supported::No(why) if why.contains(text));
    assert!([clients, admin, arm].iter().all(|can| says(can, "cluster is read-only")));
    assert!([crash, links].iter().all(|can| says(can, "a drill with hooks")));

    let view = view_when(&session, |_| true).await;
    assert!(
        matches!(diagnosis::verdict(&view), Verdict::Unknown { .. }),
        "a commit index that does not advance may be a stall"
    );
    let shown = conforms(&view, session.capabilities);
    assert!(!["writes work", "may fail"].iter().any(|words| shown.contains(words)), "{shown}");
    assert!(!shown.contains("round trip to peers") && shown.contains("does not report individual messages"), "{shown}");
    let status = document(&view);
    let cluster = &status["cluster"];
    let node = &status["nodes"][1];
    let unknown =
        [&cluster["tolerates"], &cluster["quorum"], &node["applied"], &node["lag"], &node["sync"], &node["bytes"]];
    assert!(unknown.iter().all(|value| value.is_null()), "{status}");

    step.store(5, Ordering::Relaxed);
    let view = view_when(&session, is_healthy).await;
    assert!(conforms(&view, session.capabilities).contains("writes work"));
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "needs etcd"]
async fn view_of_healthy_etcd_cluster_passes_engine_conformance_checks() {
    use raft_tui::engine::{EngineOptions, etcd};

    use crate::support::etcd::{CLIENT_PORT, Etcd};

    let Some(etcd) = Etcd::start(&[]) else { return };
    let addresses = vec![etcd.address(0, CLIENT_PORT)];
    let engine = etcd::ENGINE.configure(EngineOptions { addresses: addresses.clone(), ..EngineOptions::default() });
    let spec = AttachSpec { engine: Some(engine), ..AttachSpec::new(Arc::new(Tcp), addresses) };
    let session = attach(spec).await.expect("the server should respond").0;
    let view = view_when(&session, is_healthy).await;
    let shown = conforms(&view, session.capabilities);
    for text in ["1 more node may fail", "revision", "watchers", "requests", "memory"] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
    // The read time is that of `/health`, which is not called before etcd 3.5.
    assert_eq!(shown.contains("read time"), etcd.version() >= vec![3, 5], "{shown}");
}

/// Runs the conformance checks against three healthy servers of an external engine.
#[cfg(target_os = "linux")]
#[tokio::main(flavor = "current_thread")]
pub async fn servers_conform(servers: &crate::support::servers::Servers) {
    use raft_tui::engine::EngineOptions;
    use raft_tui::engine::secret::Secret;

    let options = EngineOptions {
        addresses: servers.addresses(),
        token: Some(Secret::new(servers.token.clone())),
        ..EngineOptions::default()
    };
    let spec = AttachSpec {
        engine: Some(servers.engine.configure(options)),
        ..AttachSpec::new(Arc::new(Tcp), servers.addresses())
    };
    let session = attach(spec).await.expect("the server should respond").0;
    let shown = conforms(&*view_when(&session, is_healthy).await, session.capabilities);
    assert!(shown.contains("1 more node may fail"), "{shown}");
}
