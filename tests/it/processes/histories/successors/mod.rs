//! Restores, recovers, copies and brings back clusters on the same hosts, and checks four [`Claim`]s.
//!
//! The schedules have restores on some hosts only, different backups, copies for drills, several
//! trials, renamings, returns to old directories, paused nodes, late messages and wrong clocks.

mod model;
mod operator;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::join_all;
use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::raft::Role;
use raft_tui::raft::rng::Rng;
use raft_tui::session::ClusterError;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use self::model::{DirectoryId, HistoryId, Model};
use super::hosts::{Hosts, Mode};
use super::{HELD, has_alarm, seeds};
use crate::support::node_dirs::temp_root;
use crate::support::sweep::sweep;
use crate::support::wait::TIMEOUT;

const HOSTS: usize = 5;
/// Within this time, a node dials an address again, and its cluster hears what it has found.
const FIND_TIME: Duration = Duration::from_secs(8);
/// Within this time, nodes that have just started elect a leader if they ever do.
const ELECTION_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// Members that have started beside a successor elect nobody, unless their cluster has run beside
    /// it. A client is served by the cluster at most of its addresses, or not at all.
    NeverMisled,
    /// A majority elects a leader, unless one of them has met a successor that has had a leader.
    NeverStoppedWithoutCause,
    /// A cluster that has a leader survives any trials beside it, and single restarts.
    RunningClusterGoesOn,
    /// The steps of `why` end with a cluster that serves, and say first if that costs writes.
    AdviceLosesNothingSilently,
}

#[derive(Debug)]
struct Violation {
    claim: Claim,
    what: String,
}

type Outcome = Result<(), Violation>;
type Counts = BTreeMap<&'static str, usize>;

struct Backup {
    file: PathBuf,
    history: HistoryId,
    writes: BTreeSet<String>,
}

struct World {
    rng: Rng,
    hosts: Hosts,
    root: TempDir,
    model: Model,
    backups: Vec<Backup>,
    has_wrong_clocks: bool,
    /// The histories that had a leader when the cluster last settled.
    serving: BTreeSet<HistoryId>,
    /// What decided the id of each restored or recovered cluster. Two with one id would be twins.
    restores: BTreeSet<String>,
    steps: Vec<String>,
    counts: Counts,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.steps.join("\n"));
        }
    }
}

/// What the running members of a history report.
struct Condition {
    has_leader: bool,
    /// Whether all follow the leader, and have its whole log.
    is_converged: bool,
}

impl World {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn log(&mut self, step: String) {
        self.steps.push(step);
    }

    fn pick<T: Clone>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let all: Vec<_> = all.into_iter().collect();
        (!all.is_empty()).then(|| all[self.rng.below(all.len() as u64) as usize].clone())
    }

    async fn stop(&mut self, host: usize) {
        if self.model.running.remove(&host).is_some() {
            self.log(format!("stop host {host}"));
            self.model.paused.remove(&host);
            self.hosts.stop(host).await;
        }
    }

    /// Starts a directory in place of whatever runs on its host.
    async fn start(&mut self, number: DirectoryId) -> Outcome {
        let directory = &self.model.directories[number];
        let (settings, history) = (directory.settings.clone(), directory.history);
        self.stop(settings.host).await;
        self.log(format!("start n{} of h{history} on host {}, from d{number}", settings.id, settings.host));
        self.hosts.start(&settings).await;
        self.model.record_start(number);
        self.settle().await?;

        // Unless the node gets a leader, the model relies on it having looked at each address.
        if !self.serving.contains(&history) && !self.model.directories[number].must_give_way_to.is_empty() {
            sleep(FIND_TIME).await;
        }
        Ok(())
    }

    async fn resume(&mut self, host: usize) -> Outcome {
        self.log(format!("resume host {host}"));
        self.model.paused.remove(&host);
        self.hosts.set_paused(host, false);
        self.settle().await
    }

    async fn condition(&self, history: HistoryId) -> Condition {
        let awake = self.model.awake(history);
        let states = join_all(awake.iter().map(|number| self.hosts.state(self.model.host_of(*number)))).await;
        let statuses: Vec<_> = states.iter().filter_map(|state| state.status()).collect();
        let Some(leader) = statuses.iter().find(|status| status.role == Role::Leader) else {
            return Condition { has_leader: false, is_converged: false };
        };

        // A leader that was paused goes on calling itself that for a moment, but nobody follows it.
        let followers = statuses.iter().filter(|status| status.leader == Some(leader.id));
        let voters = &self.model.histories[history].voters;
        let has_leader = 2 * followers.filter(|status| voters.contains(&status.id.0)).count() > voters.len();
        let last = leader.last.index.0.max(self.model.histories[history].last_write);
        let all_follow = statuses.iter().all(|it| it.leader == Some(leader.id) && it.applied.0 >= last);
        let is_any_held = states.iter().any(|state| has_alarm(state, HELD));
        Condition { has_leader, is_converged: has_leader && all_follow && !is_any_held }
    }

    /// Waits until each history that must serve does, and checks that none does that must not.
    async fn settle(&mut self) -> Outcome {
        self.model.update();
        let were_serving = std::mem::take(&mut self.serving);
        for history in 0..self.model.histories.len() {
            if self.model.has_running_majority(history) && self.await_service(history, &were_serving).await? {
                self.model.record_service(history);
                self.serving.insert(history);
            }
        }

        for history in self.serving.clone() {
            let knows_all = |number: &DirectoryId| {
                let outlived = &self.model.directories[*number].outlived;
                self.model.certain_successors(history).iter().all(|successor| outlived.contains(successor))
            };
            if !self.model.awake(history).iter().all(knows_all) {
                sleep(FIND_TIME).await;
                self.model.record_survival(history);
                self.count("times that a cluster ran on beside a successor");
            }
        }
        Ok(())
    }

    /// Returns whether a history with a running majority serves.
    async fn await_service(
        &mut self,
        history: HistoryId,
        were_serving: &BTreeSet<HistoryId>,
    ) -> Result<bool, Violation> {
        let must_serve = self.model.must_serve(history);
        let began = Instant::now();
        loop {
            let Condition { has_leader, is_converged } = self.condition(history).await;
            if has_leader && !self.model.may_serve(history) {
                let what = format!("h{history} has a leader, although its voters have found a successor");
                return Err(Violation { claim: Claim::NeverMisled, what });
            }
            if is_converged {
                return Ok(true);
            }
            if !must_serve && !has_leader && began.elapsed() > ELECTION_TIME {
                self.count("times that an old majority gave way");
                return Ok(false);
            }
            if began.elapsed() > TIMEOUT {
                let has_outlived = |it: &DirectoryId| !self.model.directories[*it].outlived.is_empty();
                let was_running = were_serving.contains(&history) && self.model.awake(history).iter().any(has_outlived);
                let claim = if was_running { Claim::RunningClusterGoesOn } else { Claim::NeverStoppedWithoutCause };
                return Err(Violation { claim, what: format!("h{history} does not serve with all its members") });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes a new key to a history that serves, and its number to the key `history`.
    async fn write(&mut self, history: HistoryId) -> Outcome {
        let key = format!("key{}", self.steps.len());
        self.log(format!("write {key} to h{history}"));
        let client = self.client_of(history).await;
        for (key, value) in [(key.clone(), String::new()), ("history".to_owned(), history.to_string())] {
            let command = KvCommand::Set { key: key.into(), value: value.into() };
            let applied = client.submit(command.encode()).await.expect("the write should succeed");
            self.model.histories[history].last_write = applied.index;
        }

        let writes = &mut self.model.histories[history].writes;
        if let Some(earlier) = writes.last() {
            let reply = client.read(KvQuery::Get { key: earlier.clone().into() }.encode()).await;
            assert_ne!(reply.expect("the read should succeed"), KvReply::Value(None).encode(), "{earlier} is lost");
        }
        writes.insert(key);
        self.settle().await
    }

    async fn client_of(&self, history: HistoryId) -> raft_tui::Client {
        let hosts: Vec<_> = self.model.awake(history).iter().map(|number| self.model.host_of(*number)).collect();
        self.hosts.client(&hosts, TIMEOUT).await.expect("the members should answer")
    }

    /// Returns the history that serves a new client with the addresses of these hosts.
    async fn read_through(&mut self, hosts: &[usize]) -> Result<Option<HistoryId>, Violation> {
        let mut answering: Vec<_> = hosts.iter().filter_map(|host| self.model.running.get(host).copied()).collect();
        answering.retain(|number| self.model.is_awake(*number));
        let histories: BTreeSet<_> = answering.iter().map(|number| self.model.directories[*number].history).collect();
        if histories.is_disjoint(&self.serving) {
            return Ok(None);
        }
        for history in &histories & &self.serving {
            self.write(history).await?;
        }

        let client = match self.hosts.client(hosts, TIMEOUT).await {
            Ok(client) => client,
            Err(ClusterError::SeveralClusters { .. }) if histories.len() > 1 => {
                self.count("clients refused for two clusters");
                return Ok(None);
            }
            Err(error) => panic!("{error}"),
        };
        let reply = client.read(KvQuery::Get { key: "history".into() }.encode()).await;
        let reply = reply.expect("the read should succeed");
        let history = self.serving.iter().copied().find(|history| super::label(*history).encode() == reply);
        let history = history.expect("the reply should come from a history that serves");

        let (ours, others): (Vec<_>, Vec<_>) =
            answering.iter().map(|it| &self.model.directories[*it]).partition(|it| it.history == history);
        if !others.is_empty() {
            let are_held = others.iter().all(|other| other.settings.dir.join("superseded").exists());
            if !are_held || 2 * ours.len() <= hosts.len() {
                let what = format!("a client of the hosts {hosts:?} was served by h{history}");
                return Err(Violation { claim: Claim::NeverMisled, what });
            }
            self.count("clients that passed over an old node");
        }
        Ok(Some(history))
    }
}

#[derive(Debug, Default)]
struct Totals {
    counts: Counts,
    /// The seeds that violate each claim.
    violations: BTreeMap<Claim, Vec<u64>>,
}

async fn run_seed(seed: u64, mode: Mode, steps: usize, totals: &mut Totals) {
    let root = temp_root();
    let mut rng = Rng::new(seed);
    let mut hosts = Hosts::new(mode, root.path());
    hosts.delay_max = Duration::from_millis([0, 20, 200][rng.below(3) as usize]);
    let mut world = World {
        has_wrong_clocks: rng.chance(1, 3),
        rng,
        hosts,
        root,
        model: Model::default(),
        backups: Vec::new(),
        serving: BTreeSet::new(),
        restores: BTreeSet::new(),
        steps: vec![format!("seed {seed}")],
        counts: Counts::new(),
    };
    if let Err(Violation { claim, what }) = Box::pin(world.run(steps)).await {
        println!("{}\n{claim:?}: {what}\n", world.steps.join("\n"));
        totals.violations.entry(claim).or_default().push(seed);
    }
    for host in 0..HOSTS {
        world.hosts.stop(host).await;
    }
    for (what, count) in &world.counts {
        *totals.counts.entry(what).or_default() += count;
    }
}

async fn check_in_virtual_time(count: u64, steps: usize) -> Counts {
    let mut totals = Totals::default();
    for seed in seeds(count) {
        run_seed(seed, Mode::Virtual { seed }, steps, &mut totals).await;
    }
    println!("{totals:#?}");
    assert!(totals.violations.is_empty());
    totals.counts
}

#[tokio::test(start_paused = true)]
async fn restores_neither_mislead_nor_stop_clusters() {
    assert!(check_in_virtual_time(1, 3).await.contains_key("times that an old majority gave way"));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn restores_neither_mislead_nor_stop_clusters_in_three_seeds() {
    assert!(check_in_virtual_time(3, 10).await.contains_key("times that a cluster ran on beside a successor"));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow, long"]
async fn restores_neither_mislead_nor_stop_clusters_over_many_seeds() {
    assert_eq!(check_in_virtual_time(24, 10).await.len(), 23, "each situation should occur");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn restores_neither_mislead_nor_stop_processes() {
    let results = join_all(seeds(sweep(1, 3)).map(async |seed| {
        let mut totals = Totals::default();
        run_seed(seed, Mode::Processes, 5, &mut totals).await;
        totals
    }));
    let results = results.await;
    println!("{results:#?}");
    assert!(results.iter().all(|totals| totals.violations.is_empty() && !totals.counts.is_empty()));
}
