//! Tests when the control port accepts a timed crash.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::model::exchange::WAITING_EPOCH;
use crate::model::operation::Access;
use crate::model::policy::TTL_MS_MAX;
use crate::model::request::Nudge;
use crate::model::{RefusalCode, Refused};
use crate::raft::Role;
use crate::server::control::audit::{self, Audit};
use crate::server::control::protocol::{ControlReply, ControlRequest, FromConsole};
use crate::support::consoles::{
    BOTH_KEYS, FakeNode, Greeting, ServerFixture, follower_precondition, lock, token, tokens,
};

const CRASH: ControlRequest = ControlRequest::CrashFor { fault: 1, ttl_ms: 60_000 };

fn fixture(node: FakeNode, audit: Audit) -> ServerFixture {
    ServerFixture::with(node, BOTH_KEYS, Some(tokens()), audit)
}

/// Checks that the reply gives `reason`, and that the node neither crashes nor is kept down.
#[track_caller]
fn assert_refused(fixture: &ServerFixture, reply: &ControlReply, reason: &str) {
    assert!(matches!(reply, ControlReply::Refused { message, .. } if message.contains(reason)), "{reply:?}");
    assert!(fixture.state.crash_is_due().now_or_never().is_none());
    assert!(fixture.state.released().now_or_never().is_some());
}

/// This runs in real time, because a thread writes the audit log.
#[tokio::test]
async fn accepted_crash_is_in_the_audit_log_and_keeps_the_node_down() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = fixture(FakeNode::default(), Audit::open(dir.path()).unwrap().0);
    let reply = fixture.chaos_console(1).await.request(CRASH).await;
    assert!(matches!(reply, ControlReply::Done(_)), "{reply:?}");
    assert!(std::fs::read_to_string(dir.path().join(audit::FILE)).unwrap().contains("crash n3 for"));
    assert!(fixture.state.crash_is_due().now_or_never().is_some());
    assert!(fixture.state.released().now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn node_that_would_not_come_back_says_so_and_refuses() {
    let obstacle = Some(Refused::new(RefusalCode::Unsupported, "an obstacle"));
    let fixture = fixture(FakeNode { obstacle, ..FakeNode::default() }, Audit::disabled());
    let mut console = fixture.chaos_console(1).await;
    for request in [ControlRequest::CheckReturn, CRASH] {
        assert_refused(&fixture, &console.request(request).await, "an obstacle");
    }
}

#[tokio::test(start_paused = true)]
async fn crash_is_refused_if_the_role_changes_during_the_checks() {
    let gate = Arc::new(Notify::new());
    let fixture = fixture(FakeNode { gate: Some(Arc::clone(&gate)), ..FakeNode::default() }, Audit::disabled());
    let mut console = fixture.chaos_console(1).await;
    console.send(&FromConsole::Request { id: 9, if_unchanged: Some(follower_precondition()), request: CRASH }).await;
    sleep(Duration::from_millis(10)).await;
    lock(&fixture.node.leadership).0.role = Role::Leader;
    gate.notify_one();
    assert_refused(&fixture, &console.wait_for_reply(9).await, "leader");
}

#[tokio::test(start_paused = true)]
async fn crash_without_a_valid_time_is_refused() {
    let fixture = fixture(FakeNode::default(), Audit::disabled());
    let mut console = fixture.chaos_console(1).await;
    for ttl_ms in [0, TTL_MS_MAX + 1] {
        let reply = console.request(ControlRequest::CrashFor { fault: 1, ttl_ms }).await;
        assert_refused(&fixture, &reply, &crate::server::control::leases::LeaseError::InvalidTtl.to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn crash_is_refused_if_the_audit_log_fails_or_hangs() {
    let (hanging, _queue) = Audit::deferred();
    for audit in [Audit::disabled(), hanging] {
        let fixture = fixture(FakeNode::default(), audit);
        assert_refused(&fixture, &fixture.chaos_console(1).await.request(CRASH).await, "audit log");
    }
}

#[tokio::test(start_paused = true)]
async fn node_that_is_down_refuses_what_needs_a_running_node() {
    let fixture = fixture(FakeNode::default(), Audit::disabled());
    lock(&fixture.node.leadership).0.epoch = WAITING_EPOCH;
    let mut console = fixture.chaos_console(1).await;
    for request in [
        CRASH,
        ControlRequest::Crash,
        ControlRequest::FailDisk,
        ControlRequest::FailDiskFor { ttl_ms: 1 },
        ControlRequest::Nudge(Nudge::Timeout),
        ControlRequest::Journal,
    ] {
        assert_refused(&fixture, &console.request(request).await, "restart it first");
    }
    assert!(matches!(console.request(ControlRequest::Restart).await, ControlReply::Done(_)));
}

#[tokio::test(start_paused = true)]
async fn requests_about_crashes_need_chaos_access() {
    let fixture = fixture(FakeNode::default(), Audit::disabled());
    let mut console = fixture.connect(Greeting::new(Access::Operator, Some(token(2)))).await.unwrap();
    for request in
        [CRASH, ControlRequest::FailDiskFor { ttl_ms: 1 }, ControlRequest::CheckReturn, ControlRequest::Restart]
    {
        assert_eq!(crate::server::control::access::required_access(&request), Access::Chaos, "{request:?}");
        assert_refused(&fixture, &console.request(request).await, "chaos");
    }
}
