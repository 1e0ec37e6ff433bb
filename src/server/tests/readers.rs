//! Tests that readers, however many and however slow, take only a bounded part of a node's memory.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::machine::sessions::SessionRequest;
use crate::model::operation::Access;
use crate::model::policy::ChaosFlags;
use crate::node::{ClientOutcome, FailureReason};
use crate::server::control::audit::Audit;
use crate::server::control::protocol::{ControlReply, ControlRequest, FromConsole, FromNode, Purpose, ReadLevel};
use crate::support::consoles::{Console, FakeNode, Greeting, ServerFixture};

const PAGE_BYTES: usize = 1_000_000;
/// How many pages the budget for large reads holds.
const PAGES_MAX: usize = 50;
const MOMENT: Duration = Duration::from_millis(10);

fn fixture() -> ServerFixture {
    ServerFixture::new(ChaosFlags::default(), None)
}

async fn connect(fixture: &ServerFixture) -> Console {
    fixture.connect(Greeting::new(Access::Operator, None)).await.unwrap()
}

fn read(bytes: usize) -> ControlRequest {
    ControlRequest::Read { query: bytes.to_string().into(), level: ReadLevel::Local }
}

fn is_value(reply: &ControlReply) -> bool {
    matches!(reply, ControlReply::Client(ClientOutcome::Value { .. }))
}

fn is_busy(reply: &ControlReply) -> bool {
    matches!(reply, ControlReply::Client(ClientOutcome::Busy { .. }))
}

/// Connects consoles that ask for a page each, and do not read it.
async fn ask_for_pages(fixture: &ServerFixture, count: usize) -> Vec<Console> {
    let mut consoles = Vec::new();
    for _ in 0..count {
        let mut console = connect(fixture).await;
        console.send(&FromConsole::Request { id: 1, if_unchanged: None, request: read(PAGE_BYTES) }).await;
        consoles.push(console);
    }
    sleep(MOMENT).await;
    consoles
}

#[tokio::test(start_paused = true)]
async fn replies_count_toward_the_budget_until_they_are_written() {
    let fixture = fixture();
    let mut consoles = ask_for_pages(&fixture, PAGES_MAX + 10).await;
    let mut replies = Vec::new();
    for console in &mut consoles {
        replies.push(console.wait_for_reply(1).await);
    }
    assert!(replies[..PAGES_MAX].iter().all(is_value) && replies[PAGES_MAX..].iter().all(is_busy));
    assert!(is_value(&consoles[PAGES_MAX].request(read(PAGE_BYTES)).await));
}

#[tokio::test(start_paused = true)]
async fn reply_that_fits_in_the_write_buffer_counts_until_it_is_written_too() {
    let fixture = fixture();
    let _stalled = ask_for_pages(&fixture, PAGES_MAX).await;
    let mut first = connect(&fixture).await;
    first.send(&FromConsole::Request { id: 1, if_unchanged: None, request: read(200_000) }).await;
    sleep(MOMENT).await;
    assert!(is_busy(&connect(&fixture).await.request(read(200_000)).await));
    assert!(is_value(&first.wait_for_reply(1).await));
}

#[tokio::test(start_paused = true)]
async fn commands_and_small_reads_go_on_while_large_reads_are_refused() {
    let fixture = fixture();
    let _stalled = ask_for_pages(&fixture, PAGES_MAX).await;
    let mut console = connect(&fixture).await;
    assert!(is_value(&console.request(read(4_000)).await));
    let applied = console.request(ControlRequest::Submit { command: vec![0; PAGE_BYTES].into() }).await;
    assert!(matches!(applied, ControlReply::Client(ClientOutcome::Applied { .. })), "{applied:?}");
    assert!(is_busy(&console.request(read(PAGE_BYTES)).await));
}

#[tokio::test(start_paused = true)]
async fn commands_may_use_the_whole_budget_and_no_more() {
    let node = FakeNode { gate: Some(Arc::default()), ..FakeNode::default() };
    let fixture = ServerFixture::with(node, ChaosFlags::default(), None, Audit::disabled());
    let mut console = connect(&fixture).await;
    let command = || ControlRequest::Submit { command: vec![0; PAGE_BYTES].into() };
    for id in 101..=167 {
        console.send(&FromConsole::Request { id, if_unchanged: None, request: command() }).await;
    }
    assert!(is_busy(&console.request(command()).await));
    assert!(is_value(&console.request(read(4_000)).await));
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_request_is_refused_once_the_budget_is_used() {
    let node = FakeNode { gate: Some(Arc::default()), ..FakeNode::default() };
    let fixture = ServerFixture::with(node, ChaosFlags::default(), None, Audit::disabled());
    let mut console = connect(&fixture).await;
    // With what each request costs beside its contents, these take exactly 64 MiB.
    for id in 101..=228 {
        let request = ControlRequest::Submit { command: vec![0; (512 << 10) - 64].into() };
        console.send(&FromConsole::Request { id, if_unchanged: None, request }).await;
    }
    for request in [read(1), ControlRequest::InSession(SessionRequest::Open), ControlRequest::ReadBackup { piece: 0 }] {
        let reply = console.request(request).await;
        assert!(is_busy(&reply), "{reply:?}");
    }
    let client = Greeting { purpose: Purpose::Client, ..Greeting::new(Access::Operator, None) };
    let mut client = fixture.connect(client).await.unwrap();
    assert!(is_busy(&client.request(ControlRequest::InSession(SessionRequest::Open)).await));
}

#[tokio::test(start_paused = true)]
async fn retries_of_a_refused_read_do_not_reach_the_state_machine() {
    let fixture = fixture();
    let _stalled = ask_for_pages(&fixture, PAGES_MAX).await;
    let mut console = connect(&fixture).await;
    for _ in 0..10 {
        assert!(is_busy(&console.request(read(PAGE_BYTES)).await));
    }
    assert_eq!(fixture.node.reads.load(Ordering::Relaxed), PAGES_MAX as u64 + 1);
}

#[tokio::test(start_paused = true)]
async fn readers_that_have_stopped_give_way_when_their_memory_is_needed() {
    let fixture = fixture();
    let _stalled = ask_for_pages(&fixture, PAGES_MAX).await;
    let mut console = connect(&fixture).await;
    let began = Instant::now();
    while is_busy(&console.request(read(PAGE_BYTES)).await) {
        sleep(MOMENT).await;
    }
    assert!((1..3).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn readers_that_have_stopped_amid_several_replies_give_way_too() {
    let fixture = fixture();
    let mut stalled = Vec::new();
    for _ in 0..PAGES_MAX / 2 {
        let mut console = connect(&fixture).await;
        for id in 1..=2 {
            console.send(&FromConsole::Request { id, if_unchanged: None, request: read(PAGE_BYTES) }).await;
        }
        stalled.push(console);
    }
    sleep(MOMENT).await;
    let mut console = connect(&fixture).await;
    assert!(is_busy(&console.request(read(PAGE_BYTES)).await));
    sleep(Duration::from_millis(2_500)).await;
    assert!(is_value(&console.request(read(PAGE_BYTES)).await));
}

#[tokio::test(start_paused = true)]
async fn reader_may_pause_for_longer_while_its_memory_is_not_needed() {
    let fixture = fixture();
    let mut consoles = ask_for_pages(&fixture, 1).await;
    sleep(Duration::from_secs(4)).await;
    assert!(is_value(&consoles[0].wait_for_reply(1).await));
}

#[tokio::test(start_paused = true)]
async fn one_connection_with_many_reads_takes_a_small_share_and_gets_every_reply() {
    let fixture = fixture();
    let mut console = connect(&fixture).await;
    for id in 1..=20 {
        console.send(&FromConsole::Request { id, if_unchanged: None, request: read(PAGE_BYTES) }).await;
    }
    sleep(MOMENT).await;
    assert!(fixture.node.reads.load(Ordering::Relaxed) <= 6);
    for _ in 1..=20 {
        assert!(matches!(console.receive().await, Some(FromNode::Reply { reply, .. }) if is_value(&reply)));
    }
}

#[tokio::test(start_paused = true)]
async fn small_replies_of_a_stopped_reader_do_not_pile_up_while_the_budget_is_tight() {
    let fixture = fixture();
    let _stalled = ask_for_pages(&fixture, PAGES_MAX).await;
    let mut console = connect(&fixture).await;
    for id in 1..=200 {
        console.send(&FromConsole::Request { id, if_unchanged: None, request: read(4_000) }).await;
    }
    sleep(MOMENT).await;
    assert!(fixture.node.reads.load(Ordering::Relaxed) <= PAGES_MAX as u64 + 10);
}

#[tokio::test(start_paused = true)]
async fn value_that_can_never_be_sent_is_an_error_and_not_busy() {
    let reply = connect(&fixture()).await.request(read(50 << 20)).await;
    assert_eq!(reply, ControlReply::Client(ClientOutcome::ReadFailed { reason: FailureReason::ValueTooLarge }));
}
