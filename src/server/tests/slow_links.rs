//! Tests that a slow link delays requests, replies and backups without failing them, and that an end
//! that has really stopped is still noticed.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::engine::{AttachSpec, attach};
use crate::machine::PlainText;
use crate::model::policy::ChaosFlags;
use crate::model::{Access, Answer, ClusterEventKind, Operation, ReadLevel};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::server::control::audit::Audit;
use crate::server::control::client::{Connection, ConnectionSpec, ConnectionState};
use crate::server::control::port::{ControlConfig, ControlServer, EventBus, TlsAcceptor};
use crate::server::control::protocol::{ControlReply, ControlRequest, FromConsole, FromNode, SubscriptionLevel};
use crate::session::{BackupError, BackupSpec, Guard, Session};
use crate::support::authority::Authority;
use crate::support::consoles::{Console, FakeNode, Greeting, lock, server};
use crate::support::scripted::spec;
use crate::support::slow_link::{Direction, SlowLink};
use crate::support::wait::TIMEOUT;
use crate::transport::net::Net as _;
use crate::transport::tls::Tls;
use crate::util::time::ClusterTime;

const ADDRESS: &str = "127.0.0.1:7103";
const SLOWEST: u32 = 256_000;
const RATES: [u32; 4] = [SLOWEST, 800_000, 3_000_000, 20_000_000];
/// With the small buffer, a writer sees steady progress. The large one hides it for many seconds.
const SMALL_BUFFER: usize = 16 << 10;
const LARGE_BUFFER: usize = 1 << 20;
const PAGE: usize = 1_000_000;
/// The fake node opens sessions and answers reads within these entries, so commands must come after them.
const EARLIER_ENTRIES: usize = 7;
const PATIENCE: Duration = Duration::from_hours(1);
const SECOND: Duration = Duration::from_secs(1);

/// A leader behind a slow link.
struct Remote {
    link: Arc<SlowLink>,
    node: Arc<FakeNode>,
    events: EventBus,
    tls: Option<Arc<Tls>>,
    _server: ControlServer,
}

impl Remote {
    async fn new(rate: u32, buffer_bytes: usize) -> Self {
        Self::with(SlowLink::new(rate, buffer_bytes), FakeNode::default(), None).await
    }

    async fn with_tls(rate: u32, buffer_bytes: usize) -> Self {
        let authority = Authority::new(Duration::from_secs(4_000_000_000));
        authority.sign(NodeId(3), Duration::from_secs(4_000_000_000));
        Self::with(SlowLink::new(rate, buffer_bytes), FakeNode::default(), Some(authority.load(NodeId(3)))).await
    }

    async fn with(link: Arc<SlowLink>, node: FakeNode, tls: Option<Arc<Tls>>) -> Self {
        let node = Arc::new(FakeNode { reports_leading: true, ..node });
        lock(&node.submitted).resize(EARLIER_ENTRIES, Bytes::new());
        let tls_acceptor = tls.clone().map(|tls| -> TlsAcceptor {
            Arc::new(move |wire| {
                let tls = Arc::clone(&tls);
                Box::pin(async move { tls.accept_console(wire).await })
            })
        });
        let events = EventBus::default();
        let config = server(Arc::clone(&node), ChaosFlags::default(), None, Audit::disabled(), events.clone());
        let server = ControlServer::start(link.clone(), ADDRESS.into(), ControlConfig { tls_acceptor, ..config });
        Self { _server: server.await.unwrap(), link, node, events, tls }
    }

    async fn session(&self, is_client: bool) -> (Session, Guard) {
        let spec = AttachSpec {
            is_client,
            follow_events: false,
            reads_journals: !is_client,
            commands: Some(&PlainText),
            tls: self.tls.clone(),
            ..AttachSpec::new(self.link.clone(), vec![ADDRESS.into()])
        };
        attach(spec).await.unwrap()
    }

    /// Connects a console that does only what the test says.
    async fn console(&self) -> Console {
        Console::connect(self.link.dial(ADDRESS).await.unwrap(), Greeting::new(Access::Operator, None)).await.unwrap()
    }

    /// Lets some clients send all their requests at once, and checks that each crosses the link once.
    async fn transfer(&self, clients: usize, requests: &[Transfer]) {
        let mut sessions = Vec::new();
        for _ in 0..clients {
            let (session, guard) = self.session(true).await;
            // The first command opens the client's session, for which the others would have to wait.
            Transfer::Write(1).run(&session).await;
            sessions.push((session, guard));
        }
        let mut transfers = Vec::new();
        let mut up_bytes = 0;
        let mut down_bytes = 0;
        for (session, _) in &sessions {
            for request in requests {
                transfers.push(request.run(session));
                match request {
                    Transfer::Read(bytes) => down_bytes += bytes,
                    Transfer::Write(bytes) => up_bytes += bytes,
                }
            }
        }
        let writes = clients * requests.iter().filter(|request| matches!(request, Transfer::Write(_))).count();
        in_time(&self.link.down, up_bytes.max(down_bytes), join_all(transfers)).await;
        assert_eq!(self.link.dials.load(Ordering::Relaxed), clients, "no connection should be cut");
        assert_eq!(lock(&self.node.submitted).len(), EARLIER_ENTRIES + clients + writes);
    }

    /// Takes a backup with the default timeout, and returns its size.
    async fn back_up(&self, session: &Session) -> Result<u64, BackupError> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("backup");
        let spec = BackupSpec { file: &file, overwrite: false, via: None, timeout: 5 * SECOND, taken_at_s: 1 };
        tokio::select! {
            saved = session.backups.save(spec) => Ok(saved?.snapshot.size_bytes),
            () = self.keep_pace_with_backup_thread() => unreachable!(),
        }
    }

    /// Stops virtual time whenever the thread that writes the backup is not well ahead of the link.
    async fn keep_pace_with_backup_thread(&self) {
        loop {
            let wanted = self.link.down.carried_bytes.load(Ordering::Relaxed) + (600 << 10);
            let written = Arc::clone(&self.node.backup_bytes);
            let wait = move || {
                let began = std::time::Instant::now();
                while lock(&written).is_some_and(|bytes| bytes < wanted) {
                    assert!(began.elapsed() < TIMEOUT, "the backup thread should keep up");
                    std::thread::yield_now();
                }
            };
            tokio::task::spawn_blocking(wait).await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Transfer {
    Read(usize),
    Write(usize),
}

impl Transfer {
    async fn run(self, session: &Session) {
        let operation = match self {
            Self::Read(bytes) => {
                Operation::Read { query: bytes.to_string().into(), via: None, level: ReadLevel::Lease }
            }
            Self::Write(bytes) => Operation::Submit { command: vec![1; bytes].into(), via: None },
        };
        match (self, session.request(operation, Some(PATIENCE)).await.unwrap()) {
            (Self::Read(bytes), Answer::Client { outcome: ClientOutcome::Value { reply, .. }, .. }) => {
                assert_eq!(reply.len(), bytes);
            }
            (Self::Write(_), Answer::Client { outcome: ClientOutcome::Applied { .. }, .. }) => {}
            (_, answer) => panic!("{self:?} ended as {answer:?}"),
        }
    }
}

/// Fails unless a transfer ends within one and a half times what its bytes need.
async fn in_time<T>(link: &Direction, bytes: usize, transfer: impl Future<Output = T>) -> T {
    let needed = link.time_for(bytes);
    let ended = timeout(needed * 3 / 2, transfer).await;
    ended.unwrap_or_else(|_| panic!("{bytes} bytes need {needed:?}, and took much longer"))
}

fn read_page(id: u64) -> FromConsole {
    let request = ControlRequest::Read { query: PAGE.to_string().into(), level: ReadLevel::Local };
    FromConsole::Request { id, if_unchanged: None, request }
}

async fn transfer_on_every_link(requests: &[Transfer]) {
    for rate in RATES {
        for buffer_bytes in [SMALL_BUFFER, LARGE_BUFFER] {
            Remote::new(rate, buffer_bytes).await.transfer(1, requests).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn large_reply_arrives() {
    for bytes in [200_000, 500_000, PAGE] {
        transfer_on_every_link(&[Transfer::Read(bytes)]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn large_command_arrives() {
    for bytes in [200_000, 500_000, PAGE] {
        transfer_on_every_link(&[Transfer::Write(bytes)]).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn more_replies_than_the_outbox_holds_arrive() {
    transfer_on_every_link(&[Transfer::Read(PAGE); 12]).await;
    transfer_on_every_link(&[Transfer::Read(20_000); 400]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn many_queued_commands_arrive() {
    transfer_on_every_link(&[Transfer::Write(PAGE); 4]).await;
    transfer_on_every_link(&[Transfer::Write(2_000); 1_000]).await;
}

#[tokio::test(start_paused = true)]
async fn replies_arrive_while_commands_hold_up_the_pings() {
    transfer_on_every_link(&[[Transfer::Read(PAGE); 3], [Transfer::Write(PAGE); 3]].concat()).await;
}

/// The replies fill the outbox, so the node holds some commands and then stops reading for minutes.
#[tokio::test(start_paused = true)]
async fn client_is_not_silent_while_the_node_does_not_read() {
    let requests = [&[Transfer::Read(PAGE); 9][..], &[Transfer::Write(100_000); 8]].concat();
    Remote::new(SLOWEST, SMALL_BUFFER).await.transfer(1, &requests).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn twenty_clients_share_one_link() {
    Remote::new(20_000_000, LARGE_BUFFER).await.transfer(20, &[Transfer::Read(PAGE); 5]).await;
    for request in [Transfer::Read(200_000), Transfer::Write(200_000)] {
        Remote::new(SLOWEST, SMALL_BUFFER).await.transfer(20, &[request]).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn readers_on_a_slow_link_are_not_evicted_while_the_budget_is_tight() {
    Remote::new(20_000_000, 256 << 10).await.transfer(60, &[Transfer::Read(PAGE)]).await;
}

/// Each client's share of the link needs 10 s for one record.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn part_of_a_tls_record_is_progress() {
    for request in [Transfer::Read(100_000), Transfer::Write(100_000)] {
        Remote::with_tls(SLOWEST, SMALL_BUFFER).await.transfer(20, &[request]).await;
    }
    Remote::with_tls(SLOWEST, LARGE_BUFFER).await.transfer(1, &[Transfer::Read(PAGE); 6]).await;
}

async fn with_state(rate: u32, state_bytes: usize) -> Remote {
    Remote::with(SlowLink::new(rate, SMALL_BUFFER), FakeNode { state_bytes, ..FakeNode::default() }, None).await
}

#[tokio::test(start_paused = true)]
async fn backup_arrives_although_a_piece_takes_longer_than_the_timeout() {
    for rate in RATES {
        let remote = with_state(rate, 3 * PAGE).await;
        let (session, _guard) = remote.session(false).await;
        assert_eq!(in_time(&remote.link.down, 3 * PAGE, remote.back_up(&session)).await.unwrap(), 3_000_000);
    }
}

#[tokio::test(start_paused = true)]
async fn states_leave_the_link_to_a_backup_until_it_ends() {
    let link = SlowLink::new(3_000_000, LARGE_BUFFER);
    let remote = Remote::with(link, FakeNode { state_bytes: 3 * PAGE, ..FakeNode::default() }, None).await;
    let (session, _guard) = remote.session(false).await;
    remote.back_up(&session).await.unwrap();
    let states = || remote.node.state_count.swap(0, Ordering::Relaxed);
    assert!(states() < 20);
    sleep(2 * SECOND).await;
    assert!(states() > 30);
}

/// A piece takes over 30 s here, as it does on a faster link that others use too.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn node_keeps_a_backup_whose_piece_is_on_its_way() {
    let remote = with_state(SLOWEST / 4, 3 * PAGE).await;
    let (session, _guard) = remote.session(false).await;
    assert_eq!(in_time(&remote.link.down, 3 * PAGE, remote.back_up(&session)).await.unwrap(), 3_000_000);
}

#[tokio::test(start_paused = true)]
async fn backup_survives_a_lost_connection_but_not_endless_ones() {
    for (resets, should_arrive) in [(1, true), (1_000, false)] {
        let remote = with_state(SLOWEST, PAGE).await;
        let (session, _guard) = remote.session(false).await;
        let link = Arc::clone(&remote.link);
        tokio::spawn(async move {
            for _ in 0..resets {
                sleep(6 * SECOND).await;
                link.reset();
            }
        });
        let saved = timeout(60 * SECOND, remote.back_up(&session)).await.unwrap();
        assert_eq!(saved.is_ok(), should_arrive, "{saved:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn backup_from_a_frozen_node_fails_after_the_timeout() {
    let remote = with_state(SLOWEST, PAGE).await;
    let (session, _guard) = remote.session(false).await;
    let link = Arc::clone(&remote.link);
    tokio::spawn(async move {
        sleep(12 * SECOND).await;
        link.down.freeze();
    });
    let began = Instant::now();
    remote.back_up(&session).await.unwrap_err();
    assert!((16..=17).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn abandoned_backup_is_freed_although_its_console_keeps_pinging() {
    let remote = with_state(SLOWEST, 5 * PAGE).await;
    let mut console = remote.console().await;
    assert_matches!(console.request(ControlRequest::BeginBackup).await, ControlReply::Backup(_));
    for echo in 1..=31 {
        assert!(lock(&remote.node.backup_bytes).is_some(), "the thread should still run");
        console.send(&FromConsole::Alive { echo }).await;
        sleep(SECOND.mul_f64(0.99)).await;
    }
    let began = std::time::Instant::now();
    while lock(&remote.node.backup_bytes).is_some() {
        assert!(began.elapsed() < TIMEOUT, "the thread should end");
        std::thread::yield_now();
    }
}

#[tokio::test(start_paused = true)]
async fn status_waits_for_a_large_journal_which_is_sent_once() {
    for remote in [Remote::new(SLOWEST, SMALL_BUFFER).await, Remote::with_tls(SLOWEST, SMALL_BUFFER).await] {
        let dir = tempfile::tempdir().unwrap();
        remote.events.open_journal(NodeId(3), dir.path());
        // This waits for the journal's thread, during which virtual time stands still.
        let read_journal = || {
            let part = remote.events.journal().unwrap();
            tokio::task::spawn_blocking(move || part.blocking_recv().unwrap())
        };
        for number in 0..1_000 {
            let note = ClusterEventKind::Note { node: NodeId(3), note: format!("{number:0250}") };
            remote.events.write_journal(ClusterTime::from_micros(number), note, false);
            if number % 100 == 0 {
                read_journal().await.unwrap();
            }
        }
        let bytes = crate::util::codec::encode(&read_journal().await.unwrap()).unwrap().len();
        assert!(remote.link.down.time_for(bytes) > 6 * SECOND);

        let status = async {
            let (session, _guard) = remote.session(false).await;
            in_time(&remote.link.down, bytes, session.status(PATIENCE)).await
        };
        let keep_pace = async {
            while remote.link.down.carried_bytes.load(Ordering::Relaxed) < 10_000 {
                read_journal().await.unwrap();
                sleep(Duration::from_millis(50)).await;
            }
        };
        let (view, ()) = tokio::join!(status, keep_pace);
        assert!(!view.history.journals.events.is_empty());
        remote.events.close_journal();
    }
}

#[tokio::test(start_paused = true)]
async fn states_and_echoes_are_no_progress_toward_a_reply() {
    let node = FakeNode { gate: Some(Arc::default()), ..FakeNode::default() };
    let remote = Remote::with(SlowLink::new(SLOWEST, SMALL_BUFFER), node, None).await;
    let detail = SubscriptionLevel::States { interval_ms: 50 };
    let connection = Connection::open(ConnectionSpec { net: remote.link.clone(), detail, ..spec(ADDRESS.into()) });
    let reply = connection.client().send(ControlRequest::Submit { command: "never answered".into() }, None);
    sleep(20 * SECOND).await;
    assert_eq!(lock(&remote.node.submitted).len(), EARLIER_ENTRIES + 1);
    assert_eq!(reply.progress_at(), None);
}

/// The node holds these commands until the pages before them are written, and together they exceed what it may hold.
#[tokio::test(start_paused = true)]
async fn commands_that_waited_for_the_link_do_not_slow_later_ones() {
    let remote = Remote::new(20_000_000, LARGE_BUFFER).await;
    let mut console = remote.console().await;
    for id in [20, 40, 60] {
        for page in id - 10..id {
            console.send(&read_page(page)).await;
        }
        let request = ControlRequest::Submit { command: vec![1; 200_000].into() };
        console.send(&FromConsole::Request { id, if_unchanged: None, request }).await;
        let reply = in_time(&remote.link.down, 10 * PAGE, console.wait_for_reply(id)).await;
        assert_matches!(reply, ControlReply::Client(ClientOutcome::Applied { .. }), "{reply:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_reply_answers_no_other_request_and_is_progress_only_while_it_arrives() {
    let node = FakeNode { gate: Some(Arc::default()), ..FakeNode::default() };
    let remote = Remote::with(SlowLink::new(SLOWEST, SMALL_BUFFER), node, None).await;
    let detail = SubscriptionLevel::Leadership;
    let connection = Connection::open(ConnectionSpec { net: remote.link.clone(), detail, ..spec(ADDRESS.into()) });
    let page = ControlRequest::Read { query: PAGE.to_string().into(), level: ReadLevel::Local };
    let began = Instant::now();
    connection.request(page, None, 3 * SECOND).await.unwrap_err();

    let mut reply = connection.client().send(ControlRequest::Submit { command: "never answered".into() }, None);
    timeout(90 * SECOND, &mut reply).await.unwrap_err();
    let last_progress = reply.progress_at().unwrap() - began;
    assert!(last_progress.abs_diff(remote.link.down.time_for(PAGE)) <= SECOND, "{last_progress:?}");
    assert_eq!(remote.link.dials.load(Ordering::Relaxed), 1);
}

/// Freezes the node after `delay`, and returns how long the client then takes to drop the connection.
async fn time_to_notice(buffer_bytes: usize, request: ControlRequest, delay: Duration) -> Duration {
    let remote = Remote::new(SLOWEST, buffer_bytes).await;
    let detail = SubscriptionLevel::Leadership;
    let connection = Connection::open(ConnectionSpec { net: remote.link.clone(), detail, ..spec(ADDRESS.into()) });
    sleep(5 * SECOND).await;
    let _reply = connection.client().send(request, None);
    sleep(delay).await;
    // The client's writes are still accepted, and even cross the link.
    remote.link.down.freeze();
    let frozen_at = Instant::now();
    let mut snapshot = connection.snapshot();
    assert_eq!(snapshot.borrow().connection, ConnectionState::Live);
    let lost = snapshot.wait_for(|snapshot| snapshot.connection != ConnectionState::Live);
    timeout(TIMEOUT, lost).await.unwrap().unwrap();
    frozen_at.elapsed()
}

#[tokio::test(start_paused = true)]
async fn frozen_node_is_noticed_whatever_is_in_transit() {
    let command = |bytes| ControlRequest::Submit { command: vec![1; bytes].into() };
    let page = ControlRequest::Read { query: PAGE.to_string().into(), level: ReadLevel::Local };
    let limit = Duration::from_millis(7_010);
    assert!(time_to_notice(SMALL_BUFFER, command(1), Duration::ZERO).await <= limit);
    for delay in [Duration::ZERO, 3 * SECOND, 20 * SECOND] {
        assert!(time_to_notice(SMALL_BUFFER, page.clone(), delay).await <= limit);
        assert!(time_to_notice(LARGE_BUFFER, command(PAGE), delay).await <= limit);
        assert!(time_to_notice(SMALL_BUFFER, command(PAGE), delay).await <= Duration::from_millis(5_010));
    }
}

#[tokio::test(start_paused = true)]
async fn console_that_pings_but_reads_nothing_is_disconnected() {
    for pages in [1, 10] {
        let remote = Remote::new(20_000_000, SMALL_BUFFER).await;
        let mut console = remote.console().await;
        for id in 1..=pages {
            console.send(&read_page(id)).await;
        }
        for echo in 1..=7 {
            let _ = console.writer.send(&FromConsole::Alive { echo }).await;
            sleep(SECOND).await;
        }
        assert_eq!(console.receive().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn console_that_stops_in_the_middle_of_a_command_is_disconnected() {
    let remote = Remote::new(SLOWEST, LARGE_BUFFER).await;
    let mut console = remote.console().await;
    let request = ControlRequest::Submit { command: vec![1; PAGE].into() };
    console.send(&FromConsole::Request { id: 1, if_unchanged: None, request }).await;
    sleep(20 * SECOND).await;
    remote.link.up.freeze();
    let frozen_at = Instant::now();
    while let Some(message) = console.receive().await {
        assert_eq!(message, FromNode::Alive { echo: 0 });
    }
    assert!((9..=11).contains(&frozen_at.elapsed().as_secs()), "{:?}", frozen_at.elapsed());
}
