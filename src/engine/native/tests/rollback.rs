//! Tests that sessions notice a history that has gone backward, and raise no false alarm.
//!
//! The sessions attach to simulated nodes. A second simulation with the same seed has the same
//! cluster ID, so leading their addresses there is like restoring an old backup again.

use std::assert_matches;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::cli::commands::drill;
use crate::drill::DrillSettings;
use crate::drill::report::verdict::DrillVerdict;
use crate::engine::native::simulated::{Reachable, start_reachable};
use crate::engine::native::{RunScript, Spec, start_replayable};
use crate::engine::{AttachSpec, attach};
use crate::model::exchange::{ControlReply, Precondition, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Access, Answer, Capabilities, Hosting, Pace, RefusalCode, grammar};
use crate::node::ClientOutcome;
use crate::raft::Index;
use crate::raft::rng::Rng;
use crate::session::clock::SessionClock;
use crate::session::hub::Hub;
use crate::session::hub::VIEW_INTERVAL;
use crate::session::launcher::{ClusterInfo, Launcher};
use crate::session::member::{self, Dial, MemberCapabilities, MemberSnapshot, NodeHandle, ReplyFuture};
use crate::session::outcome::OperationOutcome;
use crate::session::{ClusterError, Session};
use crate::support::session::TestSession;
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Tcp};
use crate::util::sweep::sweep;
use crate::util::sync::lock;

/// Simulated nodes, and the session that controls them.
struct Cluster {
    owner: Session,
    dial: Dial,
}

impl Cluster {
    async fn start(seed: u64) -> Self {
        let mut spec = Spec { seed, link_delay_us: 2_000, ..Spec::new(3).real_time() };
        spec.timing.lease_reads = true;
        let Reachable { owner, owners_dial: dial, .. } = start_reachable(&spec, VIEW_INTERVAL);
        run_ok(&owner, "wait converged").await;
        Self { owner, dial }
    }

    /// Appends entries without opening a client session.
    async fn append(&self, count: u64) {
        let leader = self.owner.latest().leader().expect("a node should lead").id;
        for _ in 0..count {
            run_ok(&self.owner, &format!("submit via {leader} SET filler 1")).await;
        }
        run_ok(&self.owner, "wait converged").await;
    }

    async fn last_index(&self) -> Option<Index> {
        run_ok(&self.owner, "wait converged").await;
        self.owner.latest().leader().and_then(|leader| leader.commit)
    }
}

/// The way from the attached sessions to a cluster.
struct Network {
    dial: Dial,
    /// If set, requests and replies are delayed, and some replies are lost.
    chaos: Option<Rng>,
    lost_writes: u64,
    /// If set, the nodes claim that every write has committed at this index.
    false_index: Option<Index>,
}

#[derive(Clone)]
struct Remote(Arc<Mutex<Network>>);

impl Remote {
    fn to(cluster: &Cluster) -> Self {
        let network = Network { dial: Arc::clone(&cluster.dial), chaos: None, lost_writes: 0, false_index: None };
        Self(Arc::new(Mutex::new(network)))
    }

    fn replace_with(&self, cluster: &Cluster) {
        lock(&self.0).dial = Arc::clone(&cluster.dial);
    }

    async fn attach(&self, is_client: bool) -> Session {
        let spec = AttachSpec { is_client, access: Access::Chaos, ..AttachSpec::new(Arc::new(Tcp), Vec::new()) };
        let (session, _) = Hub::new(spec.dialer_and_config().1, Box::new(self.clone())).serve();
        session.arm(Access::Operator, "a test", Duration::from_secs(5)).await.expect("the session should be armed");
        session
    }
}

impl Launcher for Remote {
    fn capabilities(&self) -> Capabilities {
        attach::CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        ClusterInfo {
            name: String::new(),
            hosting: Hosting::Attached,
            seed: 0,
            data_dir: String::new(),
            pace: Pace::REAL,
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(ClusterClock::on_tokio_time(1, 1))
    }

    fn dial(&self) -> Dial {
        let remote = self.clone();
        Arc::new(move |address| Arc::new(Link { remote: remote.clone(), address: address.to_owned() }))
    }

    fn addresses(&self) -> Vec<String> {
        vec!["n1".into(), "n2".into(), "n3".into()]
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        Box::pin(std::future::ready(String::new()))
    }
}

struct Link {
    remote: Remote,
    address: String,
}

impl Link {
    fn node(&self) -> Arc<dyn NodeHandle> {
        (lock(&self.remote.0).dial)(&self.address)
    }
}

impl NodeHandle for Link {
    fn snapshot(&self) -> MemberSnapshot {
        self.node().snapshot()
    }

    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        // Simulated nodes do not announce a crash, so a client must look for one.
        lock(&self.remote.0).chaos.as_ref()?;
        Some(Box::pin(sleep(Duration::from_millis(100))))
    }

    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities::ALL
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        // The nodes take every request for one of the owner, who is armed.
        if matches!(request, ControlRequest::Arm { .. } | ControlRequest::Disarm) {
            return member::done();
        }
        let node = self.node();
        let network = Arc::clone(&self.remote.0);
        member::reply_with(async move {
            delay(&network).await;
            let mut reply = node.send(request, if_unchanged).await;
            delay(&network).await;
            let mut network = lock(&network);
            if let Ok(ControlReply::Client(ClientOutcome::Applied { position, .. })) = &mut reply {
                position.index = network.false_index.unwrap_or(position.index);
                if network.chaos.as_mut().is_some_and(|rng| rng.chance(1, 5)) {
                    network.lost_writes += 1;
                    return Err(RequestError { was_sent: true, message: "the connection broke".into() });
                }
            }
            reply
        })
    }
}

async fn delay(network: &Mutex<Network>) {
    let ms = lock(network).chaos.as_mut().map_or(0, |rng| rng.below(60));
    sleep(Duration::from_millis(ms)).await;
}

async fn request(session: &Session, line: &str) -> Answer {
    let operation = grammar::parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    session.request(operation, None).await.expect("the session should be open")
}

async fn run_ok(session: &Session, line: &str) {
    let answer = request(session, line).await;
    assert!(answer.is_ok(), "`{line}` got {answer:?}");
}

async fn outcome(session: &Session, line: &str) -> OperationOutcome {
    OperationOutcome::from_result(Ok(request(session, line).await), session.commands)
}

/// How often a run came close to a false alarm.
#[derive(Debug, Default)]
struct CloseCalls {
    /// Writes whose answer was overtaken by one with a higher index.
    overtaken: u64,
    /// Local reads that lacked an acknowledged write.
    stale_reads: u64,
    retries: u64,
    /// Rounds that ended under a leader which had restarted.
    restarted_leaders: u64,
}

async fn send_requests(session: &Session, mut rng: Rng, highest: &Mutex<Index>, calls: &Mutex<CloseCalls>) {
    loop {
        let node = 1 + rng.below(3);
        let line = match rng.below(8) {
            0 => format!("submit via n{node} INCR n"),
            1 => format!("read local via n{node} n"),
            2 => format!("read lease via n{node} n"),
            3 => format!("read via n{node} n"),
            4 => "read n".to_owned(),
            _ => "submit INCR n".to_owned(),
        };
        let before = *lock(highest);
        match outcome(session, &line).await {
            OperationOutcome::Ok { index, term: Some(_), .. } => {
                let mut highest = lock(highest);
                lock(calls).overtaken += u64::from(index < *highest);
                *highest = index.max(*highest);
            }
            OperationOutcome::Ok { index, .. } => lock(calls).stale_reads += u64::from(index < before),
            OperationOutcome::Fail { code, reason } | OperationOutcome::Info { code, reason } => {
                assert_ne!(code, RefusalCode::OtherCluster, "{line}: {reason}");
                sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

async fn inject_faults(owner: &Session, mut rng: Rng, calls: &Mutex<CloseCalls>) {
    let first = rng.below(6);
    for round in first..first + 6 {
        let node = 1 + rng.below(3);
        let (fault, undo) = match round % 6 {
            0 => ("crash leader".to_owned(), "restart all"),
            1 => ("crash all".to_owned(), "restart all"),
            2 => ("isolate leader".to_owned(), "heal"),
            3 => (format!("isolate n{node}"), "heal"),
            4 => (format!("delay n{node} 120ms"), "heal"),
            _ => (format!("slow-disk n{node} 200ms"), "heal"),
        };
        run_ok(owner, &fault).await;
        sleep(Duration::from_millis(100 + rng.below(700))).await;
        run_ok(owner, undo).await;
        sleep(Duration::from_millis(500)).await;
        run_ok(owner, "wait leader").await;
        let has_restarted = owner.latest().leader().and_then(|it| it.status()).is_some_and(|it| it.epoch.0 > 1);
        lock(calls).restarted_leaders += u64::from(has_restarted);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn retries_concurrency_local_reads_and_faults_raise_no_alarm() {
    let calls = Mutex::new(CloseCalls::default());
    for seed in 0..sweep(2, 100) {
        let rng = Rng::new(seed);
        let cluster = Cluster::start(seed).await;
        let remote = Remote::to(&cluster);
        lock(&remote.0).chaos = Some(rng.fork(100));
        let sessions = [remote.attach(true).await, remote.attach(false).await];
        let highest = [Mutex::default(), Mutex::default()];
        let mut clients = Vec::new();
        for number in 0..8 {
            clients.push(send_requests(&sessions[number % 2], rng.fork(number as u64), &highest[number % 2], &calls));
        }
        tokio::select! {
            biased;
            () = inject_faults(&cluster.owner, rng.fork(101), &calls) => {}
            _ = join_all(clients) => {}
        }
        lock(&calls).retries += lock(&remote.0).lost_writes;
        lock(&remote.0).chaos = None;
        run_ok(&cluster.owner, "wait converged").await;
        sleep(Duration::from_millis(200)).await;
        for session in &sessions {
            run_ok(session, "submit INCR n").await;
            assert_eq!(session.latest().session.lockout, None, "seed {seed}");
            assert_eq!(session.latest().safety.violations().next(), None, "seed {seed}");
        }
    }
    let calls = lock(&calls);
    let CloseCalls { overtaken, stale_reads, retries, restarted_leaders } = *calls;
    assert!(overtaken > 0 && stale_reads > 0 && retries > 0 && restarted_leaders > 0, "{calls:?}");
}

async fn write_across_a_rewind(seed: u64) {
    let started = start_replayable(Spec::new(3), RunScript::new(seed, 3, Pace::REAL));
    let (session, guard, _) = started.expect("the cluster should start");
    let mut demo = TestSession::new((session, guard));
    demo.request_all_ok(&["wait leader", "submit INCR n"]).await;
    let before = demo.until("the first write", |view| view.clients.applied == 1).await.now;
    demo.request_all_ok(&["submit INCR n", "submit INCR n", &format!("rewind {}us other", before.as_micros())]).await;
    assert_eq!(demo.value("submit INCR n").await, "2", "seed {seed}");
    demo.request_ok("branch main").await;
    assert_eq!(demo.value("submit INCR n").await, "4", "seed {seed}");
    demo.request_ok("branch other").await;
    assert_eq!(demo.value("read n").await, "2", "seed {seed}");
    assert_eq!(demo.until("the branch", |view| view.branch == "other").await.session.lockout, None);
    demo.finish().await;
}

#[tokio::test]
async fn rewind_of_a_demo_raises_no_alarm() {
    // A demo sleeps between its steps, so several can run at once.
    for batch in 0..sweep(1, 16) {
        join_all((0..4).map(|number| write_across_a_rewind(4 * batch + number))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn write_at_the_very_index_that_was_acknowledged_is_proof() {
    let cluster = Cluster::start(1).await;
    let remote = Remote::to(&cluster);
    let client = remote.attach(true).await;
    run_ok(&client, "submit INCR n").await;
    let last = cluster.last_index().await;
    lock(&remote.0).false_index = last;
    assert!(request(&client, "submit INCR n").await.is_uncertain());
    assert_stopped(&client, &cluster).await;
}

/// Asserts that a session has stopped permanently, and sends nothing to the cluster that it now reaches.
async fn assert_stopped(session: &Session, reached: &Cluster) {
    let error = timeout(Duration::from_secs(2), session.locked_out()).await.expect("the session should be locked out");
    assert_matches!(error, ClusterError::UncertainCluster { .. }, "{error}");
    // It stays so when the other history has grown past the first.
    reached.append(40).await;
    let last = reached.last_index().await;
    for line in ["submit INCR n", "submit via n1 INCR n", "read n", "read local n", "transfer n2", "member remove n3"] {
        let outcome = outcome(session, line).await;
        assert!(
            matches!(outcome, OperationOutcome::Fail { code: RefusalCode::OtherCluster, .. }),
            "{line}: {outcome:?}"
        );
    }
    assert_eq!(reached.last_index().await, last);
}

/// Connects a client to a cluster that is then replaced by one with a shorter history. `opens_session`
/// says whether that one has a client session with the ID of the client's.
async fn replace_under_client(seed: u64, opens_session: bool) -> (Session, Cluster) {
    let mut rng = Rng::new(seed);
    let first = Cluster::start(seed).await;
    let remote = Remote::to(&first);
    let client = remote.attach(true).await;
    let writes = 4 + rng.below(10);
    for _ in 0..writes {
        run_ok(&client, "submit INCR n").await;
    }
    let second = Cluster::start(seed).await;
    if opens_session {
        run_ok(&second.owner, "submit SET other 1").await;
    }
    // Leave room for three refused commands and a new session.
    second.append(rng.below(writes - 2)).await;
    remote.replace_with(&second);
    (client, second)
}

#[tokio::test(start_paused = true)]
async fn write_that_reveals_a_rollback_has_an_unknown_outcome() {
    for seed in 0..sweep(4, 100) {
        let (client, second) = replace_under_client(seed, true).await;
        let revealing = outcome(&client, "submit INCR n").await;
        assert_matches!(revealing, OperationOutcome::Info { code: RefusalCode::OtherCluster, .. }, "{revealing:?}");
        let applied = outcome(&second.owner, "read n").await;
        assert_matches!(&applied, OperationOutcome::Ok { reply, .. } if reply.ends_with(b"1"), "{applied:?}");
        assert_stopped(&client, &second).await;
    }
}

#[tokio::test(start_paused = true)]
async fn opening_a_session_reveals_a_rollback_before_any_write_is_applied() {
    for seed in 0..sweep(4, 100) {
        let (client, second) = replace_under_client(seed, false).await;
        let outcomes = join_all([0; 3].map(|_| outcome(&client, "submit INCR n"))).await;
        let mut unknown = 0;
        for outcome in &outcomes {
            match outcome {
                OperationOutcome::Info { code: RefusalCode::OtherCluster, .. } => unknown += 1,
                OperationOutcome::Fail { code: RefusalCode::OtherCluster, .. } => {}
                _ => panic!("seed {seed}: {outcomes:?}"),
            }
        }
        assert_eq!(unknown, 1, "seed {seed}: {outcomes:?}");
        let absent = outcome(&second.owner, "read n").await;
        assert!(
            matches!(absent, OperationOutcome::Ok { value: crate::machine::ReplyValue::Missing, .. }),
            "{absent:?}"
        );
        assert_stopped(&client, &second).await;
    }
}

#[tokio::test(start_paused = true)]
async fn linearizable_read_reveals_a_rollback_but_a_local_or_lease_read_does_not() {
    for seed in 0..sweep(2, 50) {
        let (client, second) = replace_under_client(seed, false).await;
        run_ok(&client, "read local n").await;
        run_ok(&client, "read lease n").await;
        let revealing = outcome(&client, "read n").await;
        assert_matches!(revealing, OperationOutcome::Fail { code: RefusalCode::OtherCluster, .. }, "{revealing:?}");
        assert_stopped(&client, &second).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn console_that_sends_nothing_notices_a_rollback_and_reports_no_violation() {
    for seed in 0..sweep(6, 120) {
        let first = Cluster::start(seed).await;
        let remote = Remote::to(&first);
        let console = remote.attach(false).await;
        first.append(10).await;
        if seed % 2 == 1 {
            run_ok(&first.owner, "crash all").await;
            run_ok(&first.owner, "restart all").await;
            run_ok(&first.owner, "wait converged").await;
        }
        sleep(Duration::from_millis(500)).await;
        assert_eq!(console.latest().session.lockout, None);
        run_ok(&first.owner, "stop").await;
        let second = Cluster::start(seed).await;
        match seed % 3 {
            // The new nodes have run for longer than the old ones.
            0 => sleep(Duration::from_secs(5)).await,
            // Their log is already longer.
            1 => second.append(15).await,
            _ => {}
        }
        remote.replace_with(&second);
        assert_stopped(&console, &second).await;
        let view = console.latest();
        assert_eq!(view.safety.violations().next(), None, "seed {seed}");
        assert!(crate::diagnosis::summary(&view).contains("another cluster"), "{}", crate::diagnosis::summary(&view));
    }
}

#[tokio::test(start_paused = true)]
async fn safety_violation_keeps_its_verdict() {
    let cluster = Cluster::start(1).await;
    let remote = Remote::to(&cluster);
    let console = remote.attach(false).await;
    run_ok(&console, "submit INCR n").await;
    lock(&remote.0).false_index = Some(Index(2));
    assert!(request(&console, "submit INCR n").await.is_uncertain());
    sleep(Duration::from_secs(2)).await;
    let view = console.latest();
    assert_eq!((view.safety.verdict().name(), &view.session.lockout), ("violated", &None));
}

#[tokio::test(start_paused = true)]
async fn drill_counts_the_writes_that_a_rollback_has_lost() {
    let first = Cluster::start(1).await;
    let remote = Remote::to(&first);
    let console = remote.attach(false).await;
    let text = "[drill]\nname = \"test\"\nhypothesis = \"it holds\"\n[baseline]\nfor = \"2s\"\n[[step]]\n\
                fault = \"slow-disk follower 1ms\"\nttl = \"1s\"\nafter = [\"leaders == 1 for 3s\"]\n";
    let drill = drill::parse(Path::new("test.toml"), text).expect("the drill should parse");
    let settings =
        DrillSettings { reason: "a test".into(), request_timeout: Duration::from_secs(5), ..Default::default() };
    let mut log = |_: &str| ();
    let running = crate::drill::run(console, &drill, &settings, &mut log, Box::pin(std::future::pending()));
    let restoring = async {
        sleep(Duration::from_secs(4)).await;
        let second = Cluster::start(1).await;
        remote.replace_with(&second);
        second
    };
    let (report, _second) = tokio::join!(running, restoring);
    assert_eq!(report.verdict, DrillVerdict::Violated, "{report:#?}");
    assert!(report.clients.lost_writes.lower_bound() > Some(0), "{report:#?}");
}
