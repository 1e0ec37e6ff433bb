//! Tests that retried commands are applied exactly once while leaders crash (Raft thesis, section
//! 6.3).

use std::time::Duration;

use raft_tui::Client;
use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};

use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::wait::TIMEOUT;

/// The number of concurrent clients.
const CLIENTS: u64 = 8;
const INCREMENTS_PER_CLIENT: u64 = 60;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn increments_apply_exactly_once_across_leader_crashes() {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    let addresses = (1..=3).map(|id| nodes.control(id));
    let builder = Client::builder(addresses).token_file(nodes.path("tokens")).client_timeout(TIMEOUT);
    let client = builder.connect().await.expect("the connection should succeed");
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..CLIENTS {
        let client = client.clone();
        clients.spawn(async move {
            let command = KvCommand::Incr { key: "n".into(), delta: 1 }.encode();
            let mut replies = Vec::new();
            for _ in 0..INCREMENTS_PER_CLIENT {
                let applied = client.submit(command.clone()).await.expect("the write should succeed");
                replies.push(KvReply::decode(&applied.reply).expect("the reply should decode"));
            }
            replies
        });
    }
    let query = KvQuery::Get { key: "n".into() }.encode();
    let read_counter =
        async || match KvReply::decode(&client.read(query.clone()).await.expect("the read should succeed")) {
            Ok(KvReply::Value(value)) => value.map_or(0, |text| {
                str::from_utf8(&text).expect("the output should be UTF-8").parse().expect("the number should parse")
            }),
            other => panic!("{other:?}"),
        };
    // Kill the leader after 20%, 40% and 60% of the increments.
    for fifths in 1..=3 {
        while read_counter().await < fifths * CLIENTS * INCREMENTS_PER_CLIENT / 5 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let leader = console.leader().trim_start_matches('n').parse().expect("the node id should parse");
        nodes.kill(leader);
        nodes.restart(leader);
    }
    let mut replies: Vec<_> = clients.join_all().await.into_iter().flatten().collect();
    assert_eq!(read_counter().await, CLIENTS * INCREMENTS_PER_CLIENT);
    // Each increment returns the new counter value, so the replies must contain every value exactly
    // once.
    replies.sort_unstable_by_key(|reply| if let KvReply::Number(sum) = reply { *sum } else { -1 });
    let expected: Vec<_> = (1..=(CLIENTS * INCREMENTS_PER_CLIENT).cast_signed()).map(KvReply::Number).collect();
    assert_eq!(replies, expected);
}
