//! Wipes, restores, recovers and brings back any nodes in any order, all under one cluster name.
//!
//! A model knows which *history* each data directory belongs to. After every step, it checks:
//!
//! - No client is answered from another history than the one that it has used, or loses a write.
//! - Empty founders begin a history only if one of them has met empty founders of both other ids.
//! - A majority whose nodes are not held serves.
//!
//! [`successors`] checks which nodes are held for a successor.

mod hosts;
mod network;
mod successors;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use raft_tui::Client;
use raft_tui::machine::Bytes;
use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::raft::Role;
use raft_tui::raft::rng::Rng;
use raft_tui::server::control::protocol::NodeState;
use tempfile::TempDir;

use self::hosts::{Hosts, Mode, Settings};
use crate::support::node_dirs::temp_root;
use crate::support::sweep::sweep;
use crate::support::wait::{TIMEOUT, retry_async};

const HOSTS: usize = 4;
const STEPS: usize = 12;
const FOUNDERS: [(u64, usize); 3] = [(1, 0), (2, 1), (3, 2)];
const CLIENTS_MAX: usize = 4;
/// How long a client waits whose history may be gone.
const SHORT_TIMEOUT: Duration = Duration::from_millis(400);

struct Directory {
    settings: Settings,
    /// `None` for a founder that has had no leader.
    history: Option<usize>,
    /// The ids of the founders without a history that have run beside this run of it.
    met: BTreeSet<u64>,
    has_met_all: bool,
    has_had_leader: bool,
}

/// Decides a cluster's id. Two histories with one origin have the same.
#[derive(Clone, PartialEq, Eq)]
enum Origin {
    Founded,
    Restored { backup: usize, members: BTreeMap<u64, usize> },
    Recovered(usize),
}

/// A client that stays connected, and counts its writes in a separate key.
struct Witness {
    client: Client,
    name: String,
    history: usize,
    acknowledged: Cell<i64>,
}

struct World {
    rng: Rng,
    hosts: Hosts,
    root: TempDir,
    directories: Vec<Directory>,
    /// The directory on each host whose node runs.
    running: BTreeMap<usize, usize>,
    /// The origin of each history, oldest first.
    histories: Vec<Origin>,
    /// The histories that have their number in the key `history`.
    labelled: BTreeSet<usize>,
    /// The histories that have a leader, each with the host of one member.
    serving: BTreeMap<usize, usize>,
    backups: Vec<PathBuf>,
    witnesses: Vec<Witness>,
    next_id: u64,
    steps: Vec<String>,
    counts: BTreeMap<&'static str, usize>,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.steps.join("; "));
        }
    }
}

const HELD: &str = "neither votes nor serves";

fn has_alarm(state: &NodeState, text: &str) -> bool {
    state.alarms.iter().any(|alarm| alarm.text.contains(text))
}

fn has_leader(state: &NodeState) -> bool {
    state.status().is_some_and(|status| status.leader.is_some())
}

fn label(history: usize) -> KvReply {
    KvReply::Value(Some(history.to_string().into()))
}

fn label_query() -> Bytes {
    KvQuery::Get { key: "history".into() }.encode()
}

impl World {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        (!all.is_empty()).then(|| all[self.rng.below(all.len() as u64) as usize].clone())
    }

    fn some_hosts(&mut self, among: usize) -> Vec<usize> {
        let chosen = 1 + self.rng.below((1 << among) - 1);
        (0..among).filter(|host| chosen >> host & 1 == 1).collect()
    }

    fn add_directory(&mut self, id: u64, host: usize, peers: BTreeMap<u64, usize>, history: Option<usize>) -> usize {
        let number = self.directories.len();
        self.directories.push(Directory {
            settings: Settings::new(self.root.path().join(format!("d{number}")), id, host, peers),
            history,
            met: BTreeSet::new(),
            has_met_all: false,
            has_had_leader: false,
        });
        number
    }

    fn add_history(&mut self, origin: Origin) -> usize {
        self.histories.push(origin);
        self.histories.len() - 1
    }

    /// Returns a number for the cluster id of a directory. Founders have 0.
    fn cluster_of(&self, number: usize) -> usize {
        let origin = self.directories[number].history.map_or(&Origin::Founded, |history| &self.histories[history]);
        self.histories.iter().position(|known| known == origin).unwrap_or(0)
    }

    async fn stop(&mut self, host: usize) {
        if self.running.remove(&host).is_some() {
            self.steps.push(format!("stop host {host}"));
            self.hosts.stop(host).await;
            self.settle().await;
        }
    }

    async fn start(&mut self, number: usize) {
        let settings = self.directories[number].settings.clone();
        let history = self.directories[number].history;
        self.stop(settings.host).await;
        self.steps
            .push(format!("start n{} of history {history:?} on host {}, from d{number}", settings.id, settings.host));
        self.hosts.start(&settings).await;
        self.running.insert(settings.host, number);
        self.directories[number].met.clear();

        let running = self.running.values().map(|number| &self.directories[*number]);
        let empty: BTreeSet<_> = running.filter(|it| it.history.is_none()).map(|it| it.settings.id).collect();
        for number in self.running.values().copied() {
            let directory = &mut self.directories[number];
            directory.met.extend(&empty);
            directory.has_met_all |= directory.history.is_none() && directory.met.len() == FOUNDERS.len();
        }
        self.settle().await;
    }

    fn has_given_way(&self, number: usize) -> bool {
        self.directories[number].settings.dir.join("superseded").exists()
    }

    /// Waits until every history that can have a leader has one, and no other has.
    async fn settle(&mut self) {
        retry_async(async || {
            let mut groups = BTreeMap::<usize, Vec<(usize, NodeState)>>::new();
            for (host, number) in self.running.clone() {
                let state = self.hosts.state(host).await;
                groups.entry(self.cluster_of(number)).or_default().push((number, state));
            }
            self.serving.clear();
            groups.values().try_for_each(|nodes| self.follow(nodes))
        })
        .await;
    }

    /// Follows the running nodes that share a cluster id. Fails while their state is still changing.
    fn follow(&mut self, nodes: &[(usize, NodeState)]) -> Result<(), String> {
        let statuses = nodes.iter().filter_map(|(_, state)| state.status());
        let newest = statuses.map(|status| &status.configuration).max_by_key(|it| it.index()).ok_or("no status")?;
        let voters: Vec<_> = nodes.iter().filter(|(_, state)| newest.is_voter(state.id)).collect();
        let is_majority = |count: usize| 2 * count > newest.voters().len();
        let leader = nodes.iter().find(|(_, state)| state.status().is_some_and(|status| status.role == Role::Leader));

        if !is_majority(voters.iter().filter(|(_, state)| !has_alarm(state, HELD)).count()) {
            let waiting = nodes.iter().filter(|(_, state)| has_alarm(state, "new founder")).count();
            // A candidate may have the vote of a leader that has handed over and stopped.
            let may_lead =
                |state: &NodeState| state.status().is_some_and(|it| matches!(it.role, Role::Leader | Role::Candidate));
            if nodes.iter().any(|(_, state)| may_lead(state)) || waiting == FOUNDERS.len() {
                return Err(format!("they have yet to meet or to stop: {nodes:?}"));
            }
            if is_majority(waiting) {
                self.count("times that a majority of empty founders waited");
            }
            if is_majority(voters.len()) && voters.iter().any(|(number, _)| self.has_given_way(*number)) {
                self.count("times that an old majority gave way");
            }
            return Ok(());
        }

        let accepted: Vec<_> = voters.iter().filter(|(_, state)| !has_alarm(state, "not the one known to")).collect();
        let is_led = accepted.iter().all(|(number, state)| has_leader(state) && !self.has_given_way(*number));
        let (Some((leader, _)), true) = (leader, is_led) else { return Err(format!("no leader yet: {nodes:?}")) };
        let history = self.directories[*leader].history.unwrap_or_else(|| {
            let has_met_all = nodes.iter().any(|(number, _)| self.directories[*number].has_met_all);
            assert!(has_met_all, "d{leader} leads a new history, but no founder has met all others");
            self.count("histories founded");
            self.add_history(Origin::Founded)
        });
        for (number, _) in accepted {
            let directory = &mut self.directories[*number];
            assert!(
                !directory.has_had_leader || directory.history == Some(history),
                "d{number} has changed its history"
            );
            directory.history = Some(history);
            directory.has_had_leader = true;
            self.serving.insert(history, directory.settings.host);
        }
        Ok(())
    }

    async fn connect(&self, hosts: impl Iterator<Item = usize>, timeout: Duration) -> Option<Client> {
        self.hosts.client(&hosts.collect::<Vec<_>>(), timeout).await.ok()
    }

    /// Labels each history that serves, and checks that a client of one member is answered from it.
    /// Returns such a client. A late refusal may stop a history at any moment.
    async fn check_service(&mut self) -> Option<(usize, Client)> {
        retry_async(async || {
            self.settle().await;
            let mut clients = Vec::new();
            for (history, host) in self.serving.clone() {
                let client = self.connect([host].into_iter(), Duration::from_secs(10)).await.ok_or("no connection")?;
                if !self.labelled.contains(&history) {
                    let command = KvCommand::Set { key: "history".into(), value: history.to_string().into() };
                    client.submit(command.encode()).await.map_err(|error| error.to_string())?;
                    self.labelled.insert(history);
                }
                let reply = client.read(label_query()).await.map_err(|error| error.to_string())?;
                assert_eq!(reply, label(history).encode(), "a client of host {host} was answered from another history");
                clients.push((history, client));
            }
            Ok::<_, String>(self.pick(&clients))
        })
        .await
    }

    /// Connects one more client to some hosts, and lets all clients read and write.
    async fn check_witnesses(&mut self) {
        let hosts = self.some_hosts(HOSTS);
        let is_worth_trying = self.serving.values().any(|host| hosts.contains(host));
        if is_worth_trying
            && let Some(client) = self.connect(hosts.into_iter(), SHORT_TIMEOUT).await
            && let Ok(reply) = client.read(label_query()).await
        {
            let history = self.serving.keys().copied().find(|history| label(*history).encode() == reply);
            let history = history.expect("a new client should be answered from a history that serves");
            if self.witnesses.len() == CLIENTS_MAX {
                self.witnesses.remove(1);
            }
            let name = format!("client{}", self.steps.len());
            self.witnesses.retain(|witness| witness.name != name);
            self.witnesses.push(Witness { client, name, history, acknowledged: Cell::new(0) });
        }
        let answered = join_all(self.witnesses.iter().map(Witness::check)).await;
        for (position, is_answered) in answered.into_iter().enumerate() {
            let others_serve = self.serving.keys().any(|history| *history != self.witnesses[position].history);
            match (is_answered, others_serve) {
                (true, _) => self.count("clients answered from their history"),
                (false, true) => self.count("clients told of a failure while another history served"),
                (false, false) => {}
            }
        }
    }

    async fn wipe(&mut self, hosts: Vec<usize>) {
        self.count("wipes");
        for host in &hosts {
            self.stop(*host).await;
        }
        for host in hosts {
            let number = self.add_directory(FOUNDERS[host].0, host, FOUNDERS.into(), None);
            self.start(number).await;
        }
    }

    /// Restores a backup for some members, not all of which need to start now.
    async fn restore(&mut self) {
        if self.backups.is_empty() {
            return;
        }
        self.count("restores");
        let backup = self.rng.below(self.backups.len() as u64) as usize;
        let hosts = if self.rng.chance(1, 2) { vec![0, 1, 2] } else { self.some_hosts(HOSTS) };
        let members: BTreeMap<_, _> = hosts.iter().map(|host| (*host as u64 + 1, *host)).collect();
        let history = self.add_history(Origin::Restored { backup, members: members.clone() });
        for (id, host) in members.clone() {
            let number = self.add_directory(id, host, members.clone(), Some(history));
            let builder = self.hosts.builder(&self.directories[number].settings);
            builder.restore(&self.backups[backup]).expect("the backup should be restored");
            if self.rng.chance(4, 5) {
                self.start(number).await;
            }
        }
    }

    async fn recover(&mut self) {
        let survivors = self.directories.iter().filter(|it| it.has_had_leader).map(|it| it.settings.clone());
        let Some(survivor) = self.pick(&survivors.collect::<Vec<_>>()) else { return };
        self.count("recoveries");
        self.stop(survivor.host).await;
        let history = self.add_history(Origin::Recovered(self.histories.len()));
        let number =
            self.add_directory(survivor.id, survivor.host, [(survivor.id, survivor.host)].into(), Some(history));
        let builder = self.hosts.builder(&self.directories[number].settings);
        builder.recover(&self.hosts.builder(&survivor)).expect("the node should be recovered");
        self.start(number).await;
    }

    /// Adds a member on a free host to a recovered cluster.
    async fn grow(&mut self, history: usize) {
        let members = self.directories.iter().filter(|it| it.history == Some(history));
        let members: BTreeMap<_, _> = members.map(|it| (it.settings.id, it.settings.host)).collect();
        let is_member =
            |host: &usize| self.running.get(host).is_some_and(|it| self.directories[*it].history == Some(history));
        let is_free = |host: &usize| !members.values().any(|taken| taken == host);
        let free: Vec<_> = (0..HOSTS).filter(is_free).collect();
        if !matches!(self.histories[history], Origin::Recovered(_)) || !members.values().all(is_member) {
            return;
        }
        let Some(host) = self.pick(&free) else { return };
        self.count("members added");
        self.next_id += 1;
        let client = self.connect(members.values().copied(), TIMEOUT).await.expect("the members should respond");
        let number = self.add_directory(self.next_id, host, members, Some(history));
        self.start(number).await;
        let address = self.hosts.peer_address(host);
        client.admin().add_voter(self.next_id, address).await.expect("the member should be added");
    }

    async fn bring_back(&mut self) {
        self.count("returns");
        let history = self.rng.below(self.histories.len() as u64) as usize;
        for number in 0..self.directories.len() {
            let is_stopped = !self.running.values().any(|running| *running == number);
            let is_occupied = self.running.contains_key(&self.directories[number].settings.host);
            let is_wanted = self.directories[number].history.is_none_or(|its| its == history);
            if is_wanted && is_stopped && self.rng.chance(if is_occupied { 1 } else { 4 }, 5) {
                self.start(number).await;
            }
        }
    }

    async fn step(&mut self) {
        let served = self.check_service().await;
        self.check_witnesses().await;
        if let Some((history, client)) = served {
            let file = self.root.path().join(format!("backup{}", self.backups.len()));
            if (self.backups.is_empty() || self.rng.chance(1, 4)) && client.admin().backup(&file).await.is_ok() {
                self.backups.push(file);
            }
            if self.rng.chance(1, 3) {
                self.grow(history).await;
            }
        }
        if self.rng.chance(1, 2) {
            let hosts = if self.rng.chance(1, 2) { (0..HOSTS).collect() } else { self.some_hosts(HOSTS) };
            for host in hosts {
                self.stop(host).await;
            }
        }
        match self.rng.below(7) {
            0 => {
                let hosts = if self.rng.chance(1, 2) { vec![0, 1, 2] } else { self.some_hosts(FOUNDERS.len()) };
                self.wipe(hosts).await;
            }
            1 | 2 => self.restore().await,
            3 => self.recover().await,
            _ => self.bring_back().await,
        }
    }
}

impl Witness {
    /// Returns whether a read was answered.
    async fn check(&self) -> bool {
        let count = KvCommand::Incr { key: self.name.clone().into(), delta: 1 };
        let (read, written) = tokio::join!(self.client.read(label_query()), self.client.submit(count.encode()));
        if let Ok(applied) = written {
            let Ok(KvReply::Number(count)) = KvReply::decode(&applied.reply) else { panic!("{applied:?}") };
            assert!(count > self.acknowledged.replace(count), "{} has lost acknowledged writes", self.name);
        }
        let Ok(reply) = read else { return false };
        assert_eq!(reply, label(self.history).encode(), "{} was answered from another history", self.name);
        true
    }
}

async fn run_seed(seed: u64, mode: Mode) -> BTreeMap<&'static str, usize> {
    let root = temp_root();
    let mut world = World {
        rng: Rng::new(seed),
        hosts: Hosts::new(mode, root.path()),
        root,
        directories: Vec::new(),
        running: BTreeMap::new(),
        histories: Vec::new(),
        labelled: BTreeSet::new(),
        serving: BTreeMap::new(),
        backups: Vec::new(),
        witnesses: Vec::new(),
        next_id: HOSTS as u64,
        steps: vec![format!("seed {seed}")],
        counts: BTreeMap::new(),
    };
    world.wipe(vec![0, 1, 2]).await;
    for _ in 0..STEPS {
        Box::pin(world.step()).await;
    }
    world.check_service().await;
    world.check_witnesses().await;
    for host in 0..HOSTS {
        world.hosts.stop(host).await;
    }
    std::mem::take(&mut world.counts)
}

/// Returns the first `count` seeds, unless `HISTORY_SEEDS=FIRST-LAST` chooses others.
fn seeds(count: u64) -> RangeInclusive<u64> {
    let chosen = std::env::var("HISTORY_SEEDS").unwrap_or_else(|_| format!("1-{count}"));
    let (first, last) = chosen.split_once('-').expect("the seeds should be a range");
    first.parse().expect("a seed should be a number")..=last.parse().expect("a seed should be a number")
}

/// Runs several seeds at a time, since they mostly wait.
async fn run_seeds(count: u64, mode: Mode) -> BTreeMap<&'static str, usize> {
    let mut results = futures_util::stream::iter(seeds(count)).map(|seed| run_seed(seed, mode)).buffer_unordered(4);
    let mut total = BTreeMap::new();
    while let Some(counts) = results.next().await {
        for (what, count) in counts {
            *total.entry(what).or_default() += count;
        }
    }
    println!("seeds {:?}: {total:#?}", seeds(count));
    total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn no_client_is_answered_from_another_history_by_embedded_nodes() {
    raft_tui::util::process::raise_open_file_limit();
    let counts = run_seeds(sweep(4, 12), Mode::Embedded).await;
    assert!(counts.len() >= sweep(6, 10), "the full run should meet all ten situations, and the sample most");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn no_client_is_answered_from_another_history_by_processes() {
    assert!(run_seeds(3, Mode::Processes).await.contains_key("clients answered from their history"));
}
