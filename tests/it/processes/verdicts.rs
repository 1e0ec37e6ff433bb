//! What is said of real clusters while something is wrong with them: the header, `status` and `check` say the same, and it is
//! true. Nodes are tasks in this process, or processes that the console is attached to.

use std::path::PathBuf;
use std::sync::Arc;

use raft_tui::cli::Exit;
use raft_tui::cli::headless::check::{CheckArguments, judge};
use raft_tui::engine::native::{Disks, Spec};
use raft_tui::engine::{AttachSpec, attach};
use raft_tui::insight::report::table::table;
use raft_tui::insight::{Presence, Reason, Verdict, answer, explain, presence, spare, up, verdict};
use raft_tui::model::{Access, Answer, ClusterView, NodeView, Operation, RunState, Topic};
use raft_tui::raft::NodeId;
use raft_tui::server::control::tokens::Tokens;
use raft_tui::storage::fjall::node_dir;
use raft_tui::transport::net::{Net, Tcp};

use crate::support::node_dirs::{find, journal, journal_bytes};
use crate::support::nodes::Nodes;
use crate::support::screen::Screen;
use crate::support::session::Driven;
use crate::support::wait::retry_async;

fn in_process(nodes: u64) -> Driven {
    Driven::start(Spec { seed: 11, ..Spec::new(nodes).real_time().in_memory() })
}

async fn attached(nodes: &Nodes, net: Arc<dyn Net>) -> Driven {
    let tokens = Tokens::read(&nodes.path("tokens")).expect("a file of our own");
    let holder = tokens.for_access(Access::Chaos).expect("a token for faults");
    let addresses = nodes.endpoints().split(',').map(str::to_owned).collect();
    let spec = || AttachSpec {
        access: Access::Chaos,
        token: Some(Arc::new(holder.token.clone())),
        ..AttachSpec::new(Arc::clone(&net), Vec::clone(&addresses))
    };
    // On a busy machine the nodes are still starting.
    let session = retry_async(async || attach(spec()).await).await;
    let mut console = Driven::over(session);
    console.all_good(&["wait leader", "arm drill 30m see what is said"]).await;
    console
}

/// The verdict, which the header, `status` and `check` must all give.
fn said(view: &ClusterView) -> &'static str {
    let word = verdict(view).name();
    let header = Screen::new(120, 40, view.clone()).picture();
    let in_header = match word {
        "ok" | "idle" => "writes work".to_owned(),
        _ if raft_tui::insight::is_electing(view) => "writes wait".to_owned(),
        "stalled" => "WRITES STALLED".to_owned(),
        _ => format!("writes {word}"),
    };
    assert!(header.lines().take(2).any(|line| line.contains(&in_header)), "{word}:\n{header}");
    let status = table(view).join(" ");
    assert!(status.contains(&format!("writes {word}")), "{word}: {status}");
    let check = judge(view, &CheckArguments { expect: view.nodes.len() as u64, ..CheckArguments::default() });
    let exits: &[Exit] = match word {
        "unknown" => &[Exit::UNKNOWN],
        "stalled" => &[Exit::Critical],
        "slow" => &[Exit::Failed],
        _ => &[Exit::Fine, Exit::Failed],
    };
    assert!(exits.contains(&check.exit), "{word}: {}", check.line);
    word
}

fn reason(view: &ClusterView) -> Option<Reason> {
    explain(view).map(|why| why.reason)
}

fn is_good(view: &ClusterView) -> bool {
    verdict(view).is_good() && up(view) == Some(view.nodes.len())
}

/// Every disk stalls: nothing is committed, though a leader is heard by all.
async fn disks_that_stall(mut cluster: Driven) {
    cluster.all_good(&["submit SET a 1", "load 20/s", "slow-disk all 10s"]).await;
    let is_stalled = |view: &ClusterView| matches!(verdict(view), Verdict::Stalled { for_us: Some(1_000_000..) });
    let view = cluster.until("writes are stalled", is_stalled).await;
    assert_eq!(said(&view), "stalled");
    let why = explain(&view).expect("a reason");
    assert!(matches!(why.reason, Reason::NotReplicated { .. } | Reason::Electing { .. }), "{why:?}");
    cluster.good("heal").await;
    let view = cluster.until("writes go through again", |view| matches!(verdict(view), Verdict::Ok { .. })).await;
    said(&view);
    cluster.end().await;
}

/// Each node is cut off from all other nodes: no election can succeed.
async fn nodes_that_are_all_apart(mut cluster: Driven) {
    cluster.all_good(&["submit SET a 1", "partition 1/2/3"]).await;
    let is_apart = |view: &ClusterView| matches!(reason(view), Some(Reason::Apart { .. }));
    let view = cluster.until("no two nodes are connected", is_apart).await;
    assert_eq!(said(&view), "stalled");
    assert_eq!(explain(&view).and_then(|why| why.remedy), Some(Operation::Heal));
    let why = cluster.good("why").await;
    assert!(matches!(&why, Answer::Done(why) if why.contains("no 2 nodes are connected")), "{why:?}");
    cluster.good("heal").await;
    cluster.until("all is well", is_good).await;
    cluster.end().await;
}

/// The leader is cut off: no write is taken before another leads.
async fn a_leader_that_is_cut_off(mut cluster: Driven) {
    let view = cluster.until("all is well", is_good).await;
    let old = view.leader().expect("it leads").id;
    cluster.good("isolate leader").await;
    let view = cluster.until("the cut is reported", |view| !view.links.is_empty()).await;
    if view.leader().is_none_or(|leader| leader.id == old) {
        assert!(["slow", "stalled"].contains(&said(&view)), "{:?}", verdict(&view));
    }
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|leader| leader.id != old) && verdict(view).is_good() && up(view) == Some(2)
    };
    let view = cluster.until("another node leads", is_replaced).await;
    assert!(["idle", "ok"].contains(&said(&view)));
    assert_eq!(spare(&view), 0);
    cluster.end().await;
}

/// A leader on the smaller side of a partition takes no writes, whatever it says of itself.
async fn two_and_three_nodes(mut cluster: Driven) {
    let old = cluster.until("all is well", is_good).await.leader().expect("it leads").id;
    let others: Vec<_> = (1..=5).map(NodeId).filter(|node| *node != old).collect();
    cluster
        .all_good(&["load 20/s", &format!("partition {old},{}/{},{},{}", others[0], others[1], others[2], others[3])])
        .await;
    let sides = |view: &ClusterView| {
        let is_old = view.leader().is_none_or(|leader| leader.id == old);
        let is_cut = others[1..].iter().all(|other| !view.are_connected(old, *other));
        // Whatever a view shows after the cut: the old leader never takes writes.
        assert!(!is_cut || !is_old || !["ok", "idle"].contains(&said(view)), "{:?}", verdict(view));
        !is_old && verdict(view).is_good() && up(view) == Some(3)
    };
    let view = cluster.until("the larger side has a leader", sides).await;
    assert!(["ok", "idle"].contains(&said(&view)), "{:?}", verdict(&view));
    assert_eq!(spare(&view), 0);
    let why = cluster.good("why leader").await;
    assert!(matches!(&why, Answer::Done(why) if why.contains("leads") || why.contains("every entry")), "{why:?}");
    cluster.good("heal").await;
    let view = cluster.until("all is well", is_good).await;
    let Reason::Interrupted { outage, .. } = answer(&view, Topic::Outage).reason else {
        panic!("{:?}", view.past.interruptions)
    };
    assert!(outage.elect_us.is_some(), "{outage:?}");
    cluster.end().await;
}

/// What the leader sends is lost, or what it is sent.
async fn a_leader_cut_off_in_one_direction(mut cluster: Driven, from_leader: bool) {
    let direction = if from_leader { "what it sends is lost" } else { "what it is sent is lost" };
    let old = cluster.until("all is well", is_good).await.leader().expect("it leads").id;
    for other in (1..=3).map(NodeId).filter(|node| *node != old) {
        let (from, to) = if from_leader { (old, other) } else { (other, old) };
        cluster.good(&format!("cut {from}>{to}")).await;
    }
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|leader| leader.id != old) && verdict(view).is_good() && up(view) == Some(2)
    };
    let view = cluster.until(direction, is_replaced).await;
    said(&view);
    assert_eq!(spare(&view), 0, "{direction}");
    cluster.end().await;
}

/// A follower acknowledges nothing any more, and answers all the same.
async fn a_follower_with_a_stalled_disk(mut cluster: Driven) {
    let view = cluster.until("all is well", is_good).await;
    assert_eq!(spare(&view), 1);
    let leader = view.leader().expect("it leads").id;
    let other = view.nodes.iter().map(|node| node.id).find(|node| *node != leader).expect("a follower");
    cluster.all_good(&["load 20/s", &format!("slow-disk {other} 10s")]).await;
    let view = cluster.until("it is no spare", |view| verdict(view).is_good() && spare(view) == 0).await;
    assert!(["idle", "ok"].contains(&said(&view)));
    assert_eq!(up(&view), Some(3));
    cluster.end().await;
}

/// Two followers do not hear each other: without their leader neither could be elected by the other.
async fn a_broken_link_between_followers(mut cluster: Driven) {
    let view = cluster.until("all is well", is_good).await;
    assert_eq!(spare(&view), 1);
    let leader = view.leader().expect("it leads").id;
    let followers: Vec<_> = (1..=3).map(NodeId).filter(|node| *node != leader).collect();
    cluster.good(&format!("cut {}>{}", followers[0], followers[1])).await;
    let view = cluster.until("the cut is reported", |view| !view.links.is_empty() && spare(view) == 0).await;
    assert!(["ok", "idle"].contains(&said(&view)), "{:?}", verdict(&view));
    assert_eq!(up(&view), Some(3));
    assert_eq!(answer(&view, Topic::Failures).reason, Reason::MayFail { spare: 0, critical: vec![leader] });
    cluster.end().await;
}

/// The end of a follower's log is gone from its disk: it may not vote until its leader has made it whole. Processes are
/// killed and started by `processes`, tasks by the console.
async fn a_node_that_lost_entries(
    mut cluster: Driven,
    folder: impl Fn(NodeId) -> PathBuf,
    mut processes: Option<&mut Nodes>,
) {
    for number in 0..12 {
        cluster.good(&format!("submit SET lost-{number} soon")).await;
    }
    let view = cluster.until("all is well", is_good).await;
    let leader = view.leader().expect("it leads").id;
    let node = (1..=3).map(NodeId).find(|node| *node != leader).expect("a follower");
    cluster.all_good(&["wait converged", &format!("isolate {node}")]).await;
    match &mut processes {
        Some(nodes) => nodes.kill(node.0),
        None => cluster.all_good(&[&format!("crash {node}"), &format!("wait down {node}")]).await,
    }
    let folder = folder(node);
    let bytes = journal_bytes(&folder);
    std::fs::write(journal(&folder), &bytes[..find(&bytes, b"lost-6")]).expect("a file of our own");
    match processes {
        Some(nodes) => nodes.restart(node.0),
        None => cluster.all_good(&[&format!("restart {node}")]).await,
    }
    let is_doubted = |view: &ClusterView| view.node(node).is_some_and(NodeView::is_quarantined);
    let view = cluster.until("it is in quarantine", is_doubted).await;
    assert!(["ok", "idle"].contains(&said(&view)), "{:?}", verdict(&view));
    assert_eq!(spare(&view), 0);
    let check = judge(&view, &CheckArguments { expect: 3, ..CheckArguments::default() });
    assert!(check.line.contains(&format!("{node} is in quarantine")), "{}", check.line);
    cluster.good("heal").await;
    cluster.until("its leader has made it whole", is_good).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn writes_are_stalled_while_no_disk_answers() {
    disks_that_stall(in_process(3)).await;
    let nodes = Nodes::start(3, &[]);
    disks_that_stall(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_election_is_promised_while_no_two_nodes_reach_each_other() {
    nodes_that_are_all_apart(in_process(3)).await;
    let nodes = Nodes::start(3, &[]);
    nodes_that_are_all_apart(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_cut_off_takes_no_writes() {
    a_leader_that_is_cut_off(in_process(3)).await;
    let nodes = Nodes::start(3, &[]);
    a_leader_that_is_cut_off(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_on_the_smaller_side_of_a_partition_takes_no_writes() {
    two_and_three_nodes(in_process(5)).await;
    let nodes = Nodes::start(5, &[]);
    two_and_three_nodes(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_that_is_cut_off_in_one_direction_is_replaced_and_does_not_count() {
    for from_leader in [true, false] {
        a_leader_cut_off_in_one_direction(in_process(3), from_leader).await;
        let nodes = Nodes::start(3, &[]);
        a_leader_cut_off_in_one_direction(attached(&nodes, Arc::new(Tcp)).await, from_leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_follower_whose_disk_stalls_is_up_and_no_spare() {
    a_follower_with_a_stalled_disk(in_process(3)).await;
    let nodes = Nodes::start(3, &[]);
    a_follower_with_a_stalled_disk(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_link_between_two_followers_makes_their_leader_irreplaceable() {
    a_broken_link_between_followers(in_process(3)).await;
    let nodes = Nodes::start(3, &[]);
    a_broken_link_between_followers(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_in_quarantine_is_called_so_and_is_no_spare() {
    let folder = tempfile::tempdir().expect("a folder");
    let disks = Disks::Folder(folder.path().to_owned());
    let tasks = Driven::start(Spec { seed: 11, disks, ..Spec::new(3).real_time() });
    a_node_that_lost_entries(tasks, |node| node_dir(folder.path(), node), None).await;
    let mut nodes = Nodes::start(3, &[]);
    let console = attached(&nodes, Arc::new(Tcp)).await;
    let root = nodes.path("");
    a_node_that_lost_entries(console, |node| root.join(format!("n{}", node.0)), Some(&mut nodes)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_hangs_does_not_count_although_its_connection_is_open() {
    // Nodes as tasks share their threads: none can hang alone, and whoever asks for it is told so.
    let mut tasks = in_process(3);
    let refused = tasks.ask("pause n1").await;
    assert!(matches!(&refused, Answer::Refused { why, .. } if why.contains("--processes")), "{refused:?}");
    tasks.end().await;
    let nodes = Nodes::start(3, &[]);
    let mut console = attached(&nodes, Arc::new(Tcp)).await;
    let view = console.until("all is well", is_good).await;
    assert_eq!((up(&view), spare(&view)), (Some(3), 1));
    let leader = view.leader().expect("it leads").id;
    nodes.pause(leader.0);
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|now| now.id != leader) && verdict(view).is_good() && up(view) == Some(2)
    };
    let view = console.until("another node leads, and this one does not count", is_replaced).await;
    assert_eq!(spare(&view), 0);
    assert_ne!(presence(&view, view.node(leader).expect("a member")), Presence::Up);
    said(&view);
    nodes.unpause(leader.0);
    console.until("all is well", is_good).await;
    console.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_console_whose_own_network_is_gone_says_that_it_knows_nothing() {
    use crate::support::unplugged::Cable;
    let nodes = Nodes::start(3, &[]);
    let cable = Cable::new();
    let mut console = attached(&nodes, Arc::clone(&cable) as Arc<dyn Net>).await;
    console.until("all is well", is_good).await;
    cable.plug(false);
    let is_good_or_unknown = |view: &ClusterView| {
        let word = said(view);
        assert!(["idle", "ok", "unknown"].contains(&word), "the cluster works all the time: {word}");
        word == "unknown"
    };
    console.until("nothing is known", is_good_or_unknown).await;
    // The connections are given up after a while: that is no news of the cluster either.
    let is_lost = |view: &ClusterView| view.running() == 0;
    let view = console.until("the connections are lost", is_lost).await;
    assert_eq!(said(&view), "unknown");
    cable.plug(true);
    console.until("all is well", is_good).await;
    console.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rate_is_that_of_the_cluster_whoever_writes() {
    let nodes = Nodes::start(3, &[]);
    let mut writer = attached(&nodes, Arc::new(Tcp)).await;
    let mut watcher = attached(&nodes, Arc::new(Tcp)).await;
    writer.good("load 50/s").await;
    let writes = |view: &ClusterView| matches!(verdict(view), Verdict::Ok { per_second: Some(10.0..), .. });
    let view = watcher.until("it sees the writes of another console", writes).await;
    assert_eq!((said(&view), view.clients.applied), ("ok", 0));
    watcher.end().await;
    writer.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_consoles_agree_although_one_does_not_reach_a_node() {
    use crate::support::unplugged::Cable;
    let nodes = Nodes::start(3, &[]);
    let mut whole = attached(&nodes, Arc::new(Tcp)).await;
    let view = whole.until("all is well", is_good).await;
    let leader = view.leader().expect("it leads").id;
    let follower = view.nodes.iter().map(|node| node.id).find(|node| *node != leader).expect("another");
    let cable = Cable::without(nodes.control(follower.0));
    let mut partial = attached(&nodes, cable).await;
    let lacks = |view: &ClusterView| {
        let state = view.node(follower).map(|node| node.run_state.clone());
        verdict(view).is_good() && matches!(state, Some(RunState::Unreachable { .. })) && up(view) == Some(3)
    };
    // Its leader hears the node, so it counts; the console says by itself that it does not reach it.
    let seen = partial.until("it knows of the third node from the others", lacks).await;
    let view = whole.until("all is well", is_good).await;
    // Both verdicts are good. One may be `ok` and the other `idle`, because the views differ in age.
    assert_eq!((up(&seen), spare(&seen)), (up(&view), spare(&view)));
    partial.end().await;
    whole.end().await;
}
