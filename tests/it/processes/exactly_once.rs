//! Commands that are sent again while leaders are killed: each counts once (thesis 6.3).

use std::time::Duration;

use raft_tui::Client;
use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};

use crate::support::nodes::Nodes;
use crate::support::wait::TIMEOUT;

/// Clients that count at the same time, and how far each counts.
const CLIENTS: u64 = 8;
const EACH: u64 = 60;

#[tokio::test(flavor = "multi_thread")]
async fn each_increment_counts_once_while_leaders_are_killed_under_load() {
    let mut nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    let addresses = (1..=3).map(|id| nodes.control(id));
    let builder = Client::builder(addresses).token_file(nodes.path("tokens")).client_timeout(TIMEOUT);
    let client = builder.connect().await.expect("the nodes run");
    let mut counting = tokio::task::JoinSet::new();
    for _ in 0..CLIENTS {
        let client = client.clone();
        counting.spawn(async move {
            let command = KvCommand::Incr { key: "n".into(), delta: 1 }.encode();
            let mut replies = Vec::new();
            for _ in 0..EACH {
                let applied = client.submit(command.clone()).await.expect("the outcome is known");
                replies.push(KvReply::decode(&applied.reply).expect("a reply"));
            }
            replies
        });
    }
    let query = KvQuery::Get { key: "n".into() }.encode();
    let counted = async || match KvReply::decode(&client.read(query.clone()).await.expect("a majority runs")) {
        Ok(KvReply::Value(value)) => {
            value.map_or(0, |text| str::from_utf8(&text).expect("text").parse().expect("a number"))
        }
        other => panic!("{other:?}"),
    };
    // Each time in the middle of the load.
    for share in 1..=3 {
        while counted().await < share * CLIENTS * EACH / 5 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let leader = console.leader().trim_start_matches('n').parse().expect("a node");
        nodes.kill(leader);
        nodes.restart(leader);
    }
    let mut replies: Vec<_> = counting.join_all().await.into_iter().flatten().collect();
    assert_eq!(counted().await, CLIENTS * EACH);
    // No two clients were told the same number, and none is missing.
    replies.sort_unstable_by_key(|reply| if let KvReply::Number(sum) = reply { *sum } else { -1 });
    let all: Vec<_> = (1..=(CLIENTS * EACH).cast_signed()).map(KvReply::Number).collect();
    assert_eq!(replies, all);
}
