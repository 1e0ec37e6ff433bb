//! A leftover node, a dead successor and a failed write are no dead ends.

use std::time::{Duration, Instant};

use raft_tui::storage::faults::Survival;
use raft_tui::storage::memory::MemoryDisk;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::embedded_server::{TestResult, assert_value, builder, set, start};
use crate::support::command::run;
use crate::support::own_process::in_own_process;
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{retry_async, until_async, with_timeout};

fn addresses(count: usize) -> Vec<String> {
    free_ports(count as _).iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn the_step_for_a_leftover_node_keeps_the_new_clusters_data() -> TestResult {
    let shell = Shell::new();
    let at = addresses(5);
    let founders = |name: &str| {
        [1, 2].map(|id| {
            let founder = builder(id, &shell.path(&format!("{name}{id}"))).peers([(1, &at[0]), (2, &at[1])]);
            founder.control(&at[2 + id as usize]).bootstrap(true)
        })
    };
    let leftover = builder(3, &shell.path("old3")).listen(&at[2]).join([&at[0]]);
    for name in ["old", "new"] {
        let [one, two] = founders(name);
        let mut running = vec![start(one).await?, start(two).await?];
        let index = set(&running[0].0.client().await?, name).await?;
        running.push(start(leftover.clone()).await?);
        if name == "old" {
            running[0].0.admin().await?.add_learner(3, &at[2]).await?;
            with_timeout(running[2].0.wait_for(|status| status.applied_index >= index)).await;
        } else {
            retry_async(async || {
                let why = run(&["why", "--endpoints", &at[3..].join(",")]);
                let is_safe = why.contains_all(&[
                    "known to n3 (accepted by n",
                    "keep every data directory",
                    "unblock refused-by",
                ]);
                if is_safe { Ok(()) } else { Err(why.text) }
            })
            .await;
        }
        for (node, task) in running {
            node.stop();
            task.await??;
        }
    }
    shell.ok("for dir in new1 new2; do raft-tui unblock refused-by --data-dir $dir; done");
    let [one, two] = founders("new");
    let running = [start(one).await?, start(two).await?];
    assert_value(&running[0].0.client().await?, "new").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_stopping_leader_does_not_hand_over_to_a_node_that_has_just_gone() -> TestResult {
    let shell = Shell::new();
    let at = addresses(3);
    let node = |id| builder(id, &shell.path(&format!("n{id}"))).election_timeout(Duration::from_secs(5));
    let (leader, leading) = start(node(1).peers([(1, &at[0])]).bootstrap(true)).await?;
    set(&leader.client().await?, "ready").await?;
    let (live, _running) = start(node(2).listen(&at[1]).join([&at[0]])).await?;
    leader.admin().await?.add_voter(2, &at[1]).await?;
    let (gone, going) = start(node(3).listen(&at[2]).join([&at[0]])).await?;
    leader.admin().await?.add_voter(3, &at[2]).await?;
    gone.stop();
    going.await??;
    leader.stop();
    leading.await??;
    // Alone, this node cannot begin a term. Only a transfer can have done so.
    with_timeout(live.wait_for(|status| status.term > 1)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn writes_do_not_wait_for_a_successor_that_dies_during_the_transfer() -> TestResult {
    let shell = Shell::new();
    let at = addresses(3);
    let node = |id| builder(id, &shell.path(&format!("n{id}")));
    let (founder, _founding) = start(node(1).peers([(1, &at[0])]).bootstrap(true)).await?;
    set(&founder.client().await?, "ready").await?;
    let admin = founder.admin().await?;
    let election_timeout = Duration::from_mins(1);
    let (leader, _leading) = start(node(2).election_timeout(election_timeout).listen(&at[1]).join([&at[0]])).await?;
    admin.add_voter(2, &at[1]).await?;
    let disk = MemoryDisk::new();
    let store = disk.clone();
    let (_, dying) = start(node(3).listen(&at[2]).join([&at[0]]).storage(move |identity| store.open(identity))).await?;
    admin.add_voter(3, &at[2]).await?;
    retry_async(async || admin.transfer_leadership(2).await).await;
    let client = leader.client().await?;
    let index = set(&client, "before").await?;
    until_async("n3 has stored the whole log", || disk.durable().1.index.0 >= index).await;

    // The successor halts at its next write, which is its own vote.
    disk.crash(|_| Survival::Kept);
    let started = Instant::now();
    assert!(client.admin().transfer_leadership(3).await.is_err());
    set(&client, "after").await?;
    assert!(started.elapsed() < election_timeout, "the write should not wait for the transfer's deadline");
    assert!(with_timeout(dying).await?.is_err());
    Ok(())
}

#[test]
fn certs_can_be_run_again_after_it_failed_to_write() {
    // The limit applies to the whole process. Shells can set it too, but disagree about its unit.
    in_own_process(|| {
        let usual = getrlimit(Resource::Fsize);
        // The second limit is enough for a key, but not for its certificate.
        for bytes in [0, 512] {
            let shell = Shell::new();
            setrlimit(Resource::Fsize, Rlimit { current: Some(bytes), ..usual }).unwrap();
            let limited = shell.run("trap '' XFSZ; raft-tui certs --out pki -n 3");
            setrlimit(Resource::Fsize, usual).unwrap();
            assert!(limited.code != 0 && limited.text.contains("too large"), "{limited:?}");
            shell.ok("raft-tui certs --out pki -n 3 && test -s pki/n3.pem");
        }
    });
}
