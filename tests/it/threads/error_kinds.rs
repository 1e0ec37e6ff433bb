//! Causes each kind of library error on real nodes, and tests the barrier and local reads.

use std::error::Error;
use std::io::{self, Read};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use raft_tui::machine::{ApplyContext, Bytes, Frozen, StateMachine};
use raft_tui::{Client, Cluster, ErrorKind, NotificationKind, ServerBuilder, ServerStatus, SubmitError};

use super::embedded_server::{TestResult, builder, start};
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry_async, until, with_timeout};

/// The timeout of requests that are expected to fail.
const SHORT: Duration = Duration::from_millis(300);

/// Counts commands. It blocks while `is_held` is set, and panics on the command `panic`.
#[derive(Clone, Default)]
struct Counter {
    count: u8,
    is_held: Arc<AtomicBool>,
}

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8], _: ApplyContext) -> Bytes {
        assert!(command != b"panic", "a bug in the application");
        until("the release of the machine", || !self.is_held.load(Ordering::SeqCst));
        self.count += 1;
        if command == b"large" { large() } else { Bytes::new() }
    }

    fn query(&self, query: &[u8]) -> Bytes {
        if query == b"large" {
            return large();
        }
        assert_eq!(query, b"count", "a barrier should not query the machine");
        self.count.to_string().into()
    }

    fn snapshot(&self) -> Frozen {
        let count = self.count;
        Box::new(move |body| body.write_all(&[count]))
    }

    fn restore(&mut self, body: &mut dyn Read) -> io::Result<()> {
        body.read_exact(std::slice::from_mut(&mut self.count))
    }

    fn digest(&self) -> u128 {
        self.count.into()
    }
}

fn large() -> Bytes {
    vec![0; 2 << 20].into()
}

fn founder(shell: &Shell, address: &str) -> ServerBuilder {
    builder(1, &shell.path("n1")).peers([(1, address)]).bootstrap(true).machine(Counter::default)
}

fn addresses<const N: usize>() -> [String; N] {
    let ports = free_ports(N as _);
    std::array::from_fn(|index| format!("127.0.0.1:{}", ports[index]))
}

/// Returns the error if it has the given kind, a source, and a message that suits a library.
fn has_kind<T, E: Error + 'static>(result: Result<T, E>, kind: ErrorKind) -> Result<E, String> {
    let error = result.err().ok_or_else(|| format!("expected {kind:?}, but the call succeeded"))?;
    let text = error.to_string();
    let is_clean = text.len() > 15 && ![" --", "etcd:", "`status`", "`wait"].iter().any(|word| text.contains(word));
    if is_clean && error.source().is_some() && ErrorKind::of(&error) == Some(kind) {
        Ok(error)
    } else {
        Err(format!("expected {kind:?}, got {error:?}"))
    }
}

#[track_caller]
fn assert_kind<T, E: Error + UnwindSafe + RefUnwindSafe + 'static>(result: Result<T, E>, kind: ErrorKind) -> E {
    has_kind(result, kind).expect("the error should match")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time, long"]
async fn kinds_follow_a_node_from_joining_to_removal() -> TestResult {
    let shell = Shell::new();
    let [one, two] = addresses();
    let (first, first_running) = start(founder(&shell, &one)).await?;
    first.client().await?.submit("add").await?;
    let joining = builder(2, &shell.path("n2")).listen(&two).join([&one]).machine(Counter::default);
    let (second, second_running) = start(joining).await?;
    assert_kind(second.admin().await?.add_voter(2, &two).await, ErrorKind::NotMember);
    assert_kind(second.client().await?.submit("add").await, ErrorKind::NotMember);
    assert_eq!((first.read_local("count").await?, second.read_local("count").await?), ("1".into(), "0".into()));

    let admin = first.admin().await?;
    assert_kind(admin.add_voter(2, "no port").await, ErrorKind::InvalidInput);
    assert_kind(admin.transfer_leadership(9).await, ErrorKind::NotMember);
    admin.add_voter(2, &two).await?;
    assert_kind(second.barrier().await, ErrorKind::NotLeader);
    retry_async(async || admin.transfer_leadership(2).await).await;
    let term = second.barrier().await?.term;
    assert_eq!(second.read_local("count").await?, "1");
    admin.transfer_leadership(2).await?;
    assert_eq!(second.barrier().await?.term, term);

    second.admin().await?.remove(1).await?;
    assert_kind(first_running.await?, ErrorKind::Removed);
    assert_kind(first.read_local("count").await, ErrorKind::Removed);
    assert_kind(founder(&shell, &one).start().await, ErrorKind::Removed);
    second.stop();
    second_running.await??;
    assert_kind(second.barrier().await, ErrorKind::Stopped);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn barrier_waits_for_commands_of_earlier_terms() -> TestResult {
    let shell = Shell::new();
    let machine = Counter::default();
    let is_held = Arc::clone(&machine.is_held);
    let builder = founder(&shell, "127.0.0.1:0").machine(move || machine.clone());
    let (node, running) = start(builder.clone()).await?;
    let applied = node.client().await?.submit("add").await?;
    node.stop();
    running.await??;

    is_held.store(true, Ordering::SeqCst);
    let (node, running) = start(builder.client_timeout(SHORT)).await?;
    node.wait_for(ServerStatus::is_leader).await;
    assert_kind(node.barrier().await, ErrorKind::TimedOut);
    let client = node.client().await?;
    retry_async(async || has_kind(client.read("count").await, ErrorKind::TimedOut)).await;
    is_held.store(false, Ordering::SeqCst);
    let status = retry_async(async || node.barrier().await).await;
    assert!(status.term > applied.term && status.applied_index > applied.index, "{status:?}");
    assert_eq!(retry_async(async || node.read_local("count").await).await, "1");

    retry_async(async || client.submit("add").await).await;
    is_held.store(true, Ordering::SeqCst);
    assert!(matches!(assert_kind(client.submit("add").await, ErrorKind::TimedOut), SubmitError::Unknown(_)));
    is_held.store(false, Ordering::SeqCst);
    node.stop();
    running.await??;
    assert_kind(client.read("count").await, ErrorKind::Stopped);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn leader_without_majority_fails_barrier_but_reads_locally() -> TestResult {
    let shell = Shell::new();
    let peers: [_; 2] = addresses();
    let mut nodes = Vec::new();
    for id in [1, 2] {
        let member = builder(id, &shell.path(&format!("n{id}"))).peers((1..).zip(&peers)).bootstrap(true);
        nodes.push(start(member.machine(Counter::default).client_timeout(SHORT)).await?);
    }
    let (leader, running) = nodes.remove(until("a leader", || nodes.iter().position(|(node, _)| node.is_leader())));
    let (follower, follower_running) = nodes.remove(0);
    follower.stop();
    follower_running.await??;
    assert_kind(follower.client().await, ErrorKind::Stopped);
    retry_async(async || {
        let result = leader.barrier().await;
        assert!(result.is_err(), "no majority can confirm the leader");
        has_kind(result, ErrorKind::NotLeader)
    })
    .await;
    let client = leader.client().await?;
    retry_async(async || has_kind(client.submit("add").await, ErrorKind::NoLeader)).await;
    assert_eq!(retry_async(async || leader.read_local("count").await).await, "0");
    leader.stop();
    Ok(running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn denied_token_differs_from_unreachable_server() -> TestResult {
    let shell = Shell::new();
    shell.ok("raft-tui token operator a --file tokens; cp -p tokens old; raft-tui token operator b --file new");
    let [control] = addresses();
    let (node, running) =
        start(founder(&shell, "127.0.0.1:0").control(&control).token_file(shell.path("tokens"))).await?;
    let connect = |file| Client::builder([&control]).token_file(shell.path(file)).client_timeout(SHORT).connect();
    assert_kind(Client::connect([&control]).await, ErrorKind::AccessDenied);
    assert_kind(connect("new").await, ErrorKind::AccessDenied);
    let missing = assert_kind(connect("missing").await, ErrorKind::InvalidInput);
    assert_eq!(
        missing.source().and_then(|source| source.downcast_ref()).map(io::Error::kind),
        Some(io::ErrorKind::NotFound)
    );

    let revoked = connect("old").await?;
    shell.ok("mv new tokens");
    retry_async(async || has_kind(revoked.read("count").await, ErrorKind::AccessDenied)).await;
    assert_kind(revoked.submit("add").await, ErrorKind::AccessDenied);
    assert_kind(revoked.admin().transfer_leadership(1).await, ErrorKind::AccessDenied);

    let client = connect("tokens").await?;
    node.stop();
    running.await??;
    assert_kind(connect("tokens").await, ErrorKind::Unreachable);
    retry_async(async || has_kind(client.read("count").await, ErrorKind::Unreachable)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_errors_differ_from_a_halt() -> TestResult {
    let shell = Shell::new();
    let [peer] = addresses();
    let (node, running) = start(founder(&shell, &peer).client_timeout(SHORT)).await?;
    assert_kind(founder(&shell, &peer).data_dir(shell.path("other")).start().await, ErrorKind::AddressUnavailable);
    assert_kind(founder(&shell, "127.0.0.1:0").start().await, ErrorKind::Storage);
    assert_kind(founder(&shell, &peer).restore(shell.path("missing")), ErrorKind::Storage);
    assert_kind(founder(&shell, &peer).heartbeat(Duration::from_secs(9)).start().await, ErrorKind::InvalidInput);
    assert_kind(Client::connect([""; 0]).await, ErrorKind::InvalidInput);
    assert_kind(Client::connect(["127.0.0.1"]).await, ErrorKind::InvalidInput);

    let client = node.client().await?;
    retry_async(async || has_kind(client.submit("panic").await, ErrorKind::Halted)).await;
    assert_kind(node.barrier().await, ErrorKind::Halted);
    assert_kind(running.await?, ErrorKind::Halted);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn in_process_cluster_reports_kinds_and_streams_notifications() -> TestResult {
    let cluster = Cluster::builder().in_memory().machine(Counter::default).client_timeout(TIMEOUT).start().await?;
    let (client, events) = (cluster.client(), cluster.events());
    assert_kind(client.submit(vec![0; 4 << 20]).await, ErrorKind::InvalidInput);
    assert_kind(cluster.crash(9).await, ErrorKind::NotMember);
    cluster.crash(1).await?;
    retry_async(async || has_kind(cluster.admin().remove(2).await, ErrorKind::NotReady)).await;
    cluster.crash(2).await?;
    assert_kind(cluster.wait_for_convergence(TIMEOUT).await, ErrorKind::NoLeader);
    assert_kind(client.read("count").await, ErrorKind::NoLeader);
    assert_kind(client.submit("add").await, ErrorKind::NoLeader);
    cluster.shut_down().await?;
    assert_kind(client.submit("add").await, ErrorKind::Stopped);
    assert_kind(client.admin().promote(1).await, ErrorKind::Stopped);
    let kinds: Vec<_> = with_timeout(events.map(|event| event.kind).collect()).await;
    assert!(kinds.contains(&NotificationKind::Stopped { node: 2 }), "{kinds:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn shut_down_describes_a_halt() -> TestResult {
    let cluster = Cluster::builder().nodes(1).in_memory().machine(Counter::default).start().await?;
    retry_async(async || has_kind(cluster.client().submit("panic").await, ErrorKind::Halted)).await;
    let error = assert_kind(cluster.shut_down().await, ErrorKind::Halted);
    assert!(error.to_string().contains("it panicked"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn size_limits_are_invalid_input_without_waiting_for_the_timeout() -> TestResult {
    let shell = Shell::new();
    let (node, running) = start(founder(&shell, "127.0.0.1:0").client_timeout(10 * TIMEOUT)).await?;
    let client = node.client().await?;
    with_timeout(async {
        assert!(!matches!(assert_kind(client.submit(large()).await, ErrorKind::InvalidInput), SubmitError::Unknown(_)));
        assert_kind(client.read(large()).await, ErrorKind::InvalidInput);
        assert_kind(client.read("large").await, ErrorKind::InvalidInput);
        assert!(matches!(assert_kind(client.submit("large").await, ErrorKind::InvalidInput), SubmitError::Unknown(_)));
    })
    .await;
    assert_eq!(client.read("count").await?, "1");
    node.stop();
    Ok(running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_server_announces_its_events_and_serves_no_diverged_state() -> TestResult {
    let shell = Shell::new();
    let [one, two] = addresses();
    let (first, first_running) = start(founder(&shell, &one)).await?;
    let index = first.client().await?.submit("add").await?.index;
    let wrong = || Counter { count: 7, ..Counter::default() };
    let joining = builder(2, &shell.path("n2")).listen(&two).join([&one]).machine(wrong);
    // A node that has diverged halts only after ten election timeouts.
    let (second, second_running) = start(joining.election_timeout(Duration::from_secs(30))).await?;
    let events = tokio::spawn(second.events().map(|event| event.kind).collect::<Vec<_>>());
    first.admin().await?.add_learner(2, &two).await?;
    retry_async(async || has_kind(second.read_local("count").await, ErrorKind::NotReady)).await;
    with_timeout(second.wait_for(|status| status.applied_index >= index)).await;
    second.stop();
    second_running.await??;
    let kinds = with_timeout(events).await?;
    let elected = NotificationKind::Elected { node: 1, term: first.barrier().await?.term };
    assert!(kinds.contains(&elected) && kinds.contains(&NotificationKind::Applied { index }), "{kinds:?}");
    first.stop();
    Ok(first_running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn writes_are_stalled_while_the_leader_cannot_apply_them() -> TestResult {
    let shell = Shell::new();
    let [peer, control] = addresses();
    let counter = Counter::default();
    let is_held = Arc::clone(&counter.is_held);
    let (node, _running) = start(founder(&shell, &peer).control(&control).machine(move || counter.clone())).await?;
    let client = node.client().await?;
    client.submit("first").await?;
    is_held.store(true, Ordering::SeqCst);
    let held = tokio::spawn(async move { client.submit("second").await });

    until("the verdict", || {
        shell.run(&format!("raft-tui why --endpoints {control}")).stdout.contains("writes stalled")
    });
    shell.expect(&format!("raft-tui check --expect 1 --endpoints {control}"), 2, &["CRITICAL", "n1", "appl"]);
    is_held.store(false, Ordering::SeqCst);
    held.await??;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn founder_serves_no_local_read_until_it_has_met_the_other() -> TestResult {
    let shell = Shell::new();
    let peers: [_; 2] = addresses();
    let member = |id| {
        let directory = shell.path(&format!("n{id}"));
        builder(id, &directory).peers((1..).zip(&peers)).bootstrap(true).machine(Counter::default)
    };

    // Its empty state could be that of a member that has lost its data.
    let (first, first_running) = start(member(1)).await?;
    assert_kind(first.read_local("count").await, ErrorKind::NotReady);

    let (second, second_running) = start(member(2)).await?;
    assert_eq!(retry_async(async || first.read_local("count").await).await, "0");

    first.stop();
    second.stop();
    first_running.await??;
    Ok(second_running.await??)
}
