//! What operators and accidents do to the hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::super::hosts::Settings;
use super::model::{Clock, Directory, DirectoryId, History, HistoryId};
use super::{Backup, Claim, FIND_TIME, HOSTS, Outcome, Violation, World};

const CLOCK_ERROR_US: u64 = 2 * 3_600 * 1_000_000;

/// Changes the time that a new directory has recorded, as a wrong clock would have.
fn shift_time(dir: &Path, clock: Clock) {
    for file in ["predecessor", "ancestry"].map(|name| dir.join(name)) {
        let Ok(text) = fs::read_to_string(&file) else { continue };
        let mut words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
        let time = words.find(|word| word.len() == 16).expect("the file should have a time");
        let right: u64 = time.parse().expect("the time should be a number");
        let wrong = match clock {
            Clock::Right => right,
            Clock::Fast => right + CLOCK_ERROR_US,
            Clock::Slow => right - CLOCK_ERROR_US,
        };
        fs::write(&file, text.replace(time, &wrong.to_string())).expect("the file should be written");
    }
}

impl World {
    pub(super) async fn run(&mut self, steps: usize) -> Outcome {
        let founders = if self.rng.chance(1, 3) { HOSTS } else { 3 };
        let first = self.add_history(None, "prod".to_owned(), BTreeSet::new());
        for directory in self.add_voters(first, &(0..founders).collect::<Vec<_>>()) {
            self.hosts.start(&self.model.directories[directory].settings).await;
            self.model.record_start(directory);
        }
        self.settle().await?;

        for _ in 0..steps {
            self.use_clusters().await?;
            Box::pin(self.step()).await?;
        }
        Box::pin(self.repair()).await
    }

    /// Writes, takes backups, and lets a new client try the addresses of some cluster.
    async fn use_clusters(&mut self) -> Outcome {
        for history in self.serving.clone() {
            if self.backups.is_empty() || self.rng.chance(1, 3) {
                let file = self.root.path().join(format!("backup{}", self.backups.len()));
                let admin = self.client_of(history).await.admin();
                self.hosts.slowly(admin.backup(&file)).await.expect("the backup should be taken");
                self.backups.push(Backup { file, history, writes: self.model.histories[history].writes.clone() });
            }
            // The others stay idle.
            if self.rng.chance(2, 3) {
                self.write(history).await?;
            }
        }
        let history = self.any_history();
        self.read_through(&self.model.hosts_of(history)).await.map(drop)
    }

    async fn step(&mut self) -> Outcome {
        match self.rng.below(16) {
            0 | 1 => self.restore().await,
            2 | 3 => self.lose_majority().await,
            4..=6 => self.try_backups().await,
            7 | 8 => self.go_back().await,
            9 => self.restart_all().await,
            10 => self.pause_or_resume().await,
            11 | 12 => self.grow().await,
            13 => self.restart_singly().await,
            _ => self.repair().await,
        }
    }

    fn any_history(&mut self) -> HistoryId {
        self.rng.below(self.model.histories.len() as u64) as usize
    }

    async fn repair(&mut self) -> Outcome {
        let running = self.model.running.values().map(|number| self.model.directories[*number].history);
        let (serving, stopped): (Vec<_>, Vec<_>) = running.partition(|history| self.serving.contains(history));
        let history = self.pick(stopped).or_else(|| self.pick(serving)).unwrap_or(0);
        self.follow_advice(history).await
    }

    fn add_history(&mut self, parent: Option<HistoryId>, name: String, writes: BTreeSet<String>) -> HistoryId {
        let mut clock = Clock::Right;
        if self.has_wrong_clocks && parent.is_some() {
            clock = [Clock::Right, Clock::Fast, Clock::Slow][self.rng.below(3) as usize];
            self.count("clusters created among wrong clocks");
        }
        let number = self.model.histories.len();
        self.log(format!("create h{number} from {parent:?} as {name}, under a {clock:?} clock"));
        self.model.histories.push(History {
            is_copy: name == "staging" || parent.is_some_and(|parent| self.model.histories[parent].is_copy),
            name,
            parent,
            clock,
            voters: BTreeSet::new(),
            members: BTreeMap::new(),
            writes,
            last_write: 0,
            may_have_led: false,
            may_have_outlived: BTreeSet::new(),
        });
        number
    }

    fn add_member(&mut self, history: HistoryId, id: u64, host: usize, peers: BTreeMap<u64, usize>) -> DirectoryId {
        let number = self.model.directories.len();
        let cluster = &mut self.model.histories[history];
        cluster.members.insert(id, number);
        let dir = self.root.path().join(format!("d{number}"));
        let settings =
            Settings { cluster: cluster.name.clone(), chaos: cluster.is_copy, ..Settings::new(dir, id, host, peers) };
        self.model.directories.push(Directory {
            settings,
            history,
            writes: cluster.writes.clone(),
            knows_of_leader: false,
            is_confirmed: false,
            may_give_way_to: BTreeSet::new(),
            must_give_way_to: BTreeSet::new(),
            outlived: BTreeSet::new(),
        });
        number
    }

    fn add_voters(&mut self, history: HistoryId, hosts: &[usize]) -> Vec<DirectoryId> {
        let peers: BTreeMap<_, _> = hosts.iter().map(|host| (*host as u64 + 1, *host)).collect();
        self.model.histories[history].voters = peers.keys().copied().collect();
        peers.iter().map(|(id, host)| self.add_member(history, *id, *host, peers.clone())).collect()
    }

    /// Returns the name for a successor, which the manual's steps sometimes demand to be new.
    fn name_after(&mut self, parent: HistoryId) -> String {
        if self.rng.chance(2, 3) {
            return self.model.histories[parent].name.clone();
        }
        self.count("renamings");
        format!("name{}", self.model.histories.len())
    }

    /// Creates the directories of a new cluster on these hosts from some backup.
    fn restore_on(&mut self, hosts: &[usize], as_copy: bool) -> Vec<DirectoryId> {
        let Backup { file, history: source, writes } =
            &self.backups[self.rng.below(self.backups.len() as u64) as usize];
        let (file, source, writes) = (file.clone(), *source, writes.clone());
        let as_copy = as_copy && !self.model.histories[source].is_copy;
        let name = if as_copy { "staging".to_owned() } else { self.name_after(source) };
        if !self.restores.insert(format!("{} {name} {hosts:?}", file.display())) {
            return Vec::new();
        }

        self.count(if as_copy { "copies for drills" } else { "restores" });
        let history = self.add_history(if as_copy { None } else { Some(source) }, name, writes);
        let directories = self.add_voters(history, hosts);
        for number in &directories {
            let settings = &self.model.directories[*number].settings;
            self.hosts.builder(settings).restore(&file).expect("the backup should be restored");
            shift_time(&settings.dir, self.model.histories[history].clock);
        }
        self.model.histories[history].may_have_led = hosts.len() == 1;
        directories
    }

    async fn stop_some(&mut self) {
        let stops_all = self.rng.chance(1, 2);
        for host in 0..HOSTS {
            if stops_all || self.rng.chance(1, 3) {
                self.stop(host).await;
            }
        }
    }

    /// Restores a backup in place of some cluster, but perhaps not on all of its hosts.
    async fn restore(&mut self) -> Outcome {
        let hosts = if self.rng.chance(2, 3) { self.model.hosts_of(0) } else { vec![0, 1, 2] };
        self.stop_some().await;
        let as_copy = self.rng.chance(1, 6);
        let directories = self.restore_on(&hosts, as_copy);
        let started = 1 + self.rng.below(hosts.len() as u64) as usize;
        if 2 * started < hosts.len() {
            self.count("restores on a minority of the hosts");
        }
        for directory in directories.into_iter().rev().take(started) {
            self.start(directory).await?;
        }
        self.settle().await
    }

    /// Makes the only member of a new cluster from a directory.
    async fn recover(&mut self, from: DirectoryId) -> Outcome {
        let survivor = &self.model.directories[from];
        let (old, parent, writes) = (survivor.settings.clone(), survivor.history, survivor.writes.clone());
        self.stop(old.host).await;
        let name = self.name_after(parent);

        // With a user's store, as in virtual time, the survivor's log decides the new cluster's id.
        if !self.restores.insert(format!("d{from} {name} {writes:?}")) {
            return Ok(());
        }

        self.count("recoveries");
        let history = self.add_history(Some(parent), name, writes);
        self.model.histories[history].voters.insert(old.id);
        self.model.histories[history].may_have_led = true;

        let number = self.add_member(history, old.id, old.host, [(old.id, old.host)].into());
        let new = &self.model.directories[number].settings;
        self.hosts.builder(new).recover(&self.hosts.builder(&old)).expect("the node should be recovered");
        shift_time(&new.dir, self.model.histories[history].clock);
        self.start(number).await
    }

    /// Each member of a running cluster dies or is paused. One is recovered, and the others return.
    async fn lose_majority(&mut self) -> Outcome {
        let Some(history) = self.pick(self.serving.clone()) else { return self.go_back().await };
        let members = self.model.awake(history);
        let survivor = self.pick(members.clone()).expect("a member should run");
        let (mut dead, mut paused) = (Vec::new(), Vec::new());
        for member in members {
            let host = self.model.host_of(member);
            if member != survivor && self.rng.chance(1, 2) {
                self.pause(host);
                paused.push(host);
            } else {
                self.stop(host).await;
                dead.push(member);
            }
        }
        self.recover(survivor).await?;

        for member in dead.into_iter().filter(|member| *member != survivor) {
            if self.rng.chance(4, 5) {
                self.start(member).await?;
            }
        }
        for host in paused {
            self.resume(host).await?;
        }
        Ok(())
    }

    /// Tries a restore or a recovery on the hosts of as many members as a running cluster can spare.
    async fn try_backups(&mut self) -> Outcome {
        let Some(history) = self.pick(self.serving.clone()) else { return self.repair().await };
        let mut trials = 0;
        for member in self.model.histories[history].members.clone().into_values().rev() {
            let host = self.model.host_of(member);
            let occupant = self.model.running.remove(&host);
            let can_spare = self.model.has_running_majority(history);
            self.model.running.extend(occupant.map(|occupant| (host, occupant)));
            if !can_spare {
                continue;
            }

            trials += 1;
            if self.rng.chance(1, 2) && self.model.directories[member].knows_of_leader {
                self.recover(member).await?;
            } else {
                let as_copy = self.rng.chance(1, 3);
                for directory in self.restore_on(&[host], as_copy) {
                    self.start(directory).await?;
                }
            }
        }
        if trials > 1 {
            self.count("times that several trials ran at once");
        }
        self.restart_members(history).await
    }

    async fn restart_singly(&mut self) -> Outcome {
        match self.pick(self.serving.clone()) {
            Some(history) => self.restart_members(history).await,
            None => Ok(()),
        }
    }

    async fn restart_members(&mut self, history: HistoryId) -> Outcome {
        // With a wrong clock, the cluster may have to outlive a relative that is no successor.
        if self.model.possible_successors(history) != self.model.certain_successors(history) {
            tokio::time::sleep(FIND_TIME).await;
        }
        let is_beside_trial = !self.model.strangers(history).is_empty();
        for member in self.model.awake(history) {
            let is_certain = self.model.strangers(history).iter().all(|stranger| self.model.is_awake(*stranger));
            self.start(member).await?;
            if is_certain && !self.serving.contains(&history) {
                let what = format!("h{history} has stopped after one restart");
                return Err(Violation { claim: Claim::RunningClusterGoesOn, what });
            }
            if is_beside_trial {
                self.count("single restarts beside a trial");
            }
        }
        Ok(())
    }

    async fn restart_all(&mut self) -> Outcome {
        self.count("restarts of all hosts");
        let mut directories: Vec<_> = self.model.running.values().copied().collect();
        for host in 0..HOSTS {
            self.stop(host).await;
        }
        if self.rng.chance(1, 2) {
            directories.reverse();
        }
        for directory in directories {
            self.start(directory).await?;
        }
        Ok(())
    }

    /// Returns some or all hosts of a cluster to its directories, one at a time.
    async fn go_back(&mut self) -> Outcome {
        self.count("returns to old directories");
        let history = self.any_history();
        let returns_all = self.rng.chance(1, 2);
        for member in self.model.histories[history].members.clone().into_values() {
            if !self.model.is_running(member) && (returns_all || self.rng.chance(1, 2)) {
                self.start(member).await?;
            }
        }
        Ok(())
    }

    fn pause(&mut self, host: usize) {
        self.count("pauses");
        self.log(format!("pause host {host}"));
        self.model.paused.insert(host);
        self.hosts.set_paused(host, true);
    }

    async fn pause_or_resume(&mut self) -> Outcome {
        if let Some(host) = self.pick(self.model.paused.clone()) {
            return self.resume(host).await;
        }
        let confirmed = self.model.running.iter().filter(|(_, it)| self.model.directories[**it].is_confirmed);
        if let Some(host) = self.pick(confirmed.map(|(host, _)| *host).collect::<Vec<_>>()) {
            self.pause(host);
        }
        self.settle().await
    }

    /// Adds a learner to a recovered or restored node, through the addresses of all hosts on which
    /// nothing else serves.
    async fn grow(&mut self) -> Outcome {
        let is_alone = |history: &HistoryId| self.model.histories[*history].members.len() == 1;
        let candidates: Vec<_> = self.serving.iter().copied().filter(is_alone).collect();
        let Some(history) = self.pick(candidates) else { return self.lose_majority().await };
        let own_host = self.model.hosts_of(history)[0];
        let host = self.pick((0..HOSTS).filter(|host| *host != own_host)).expect("there are other hosts");
        self.stop(host).await;
        self.settle().await?;

        let mut seeds = BTreeMap::from([(99, own_host)]);
        for (host, number) in &self.model.running {
            if self.model.directories[*number].settings.dir.join("superseded").exists() {
                seeds.insert(*host as u64 + 50, *host);
            }
        }
        if seeds.len() > 1 {
            self.count("nodes that joined past an old node");
        }

        let id = 10 + self.model.directories.len() as u64;
        let admin = self.client_of(history).await.admin();
        let number = self.add_member(history, id, host, seeds);
        self.log(format!("add n{id} to h{history} on host {host}, as d{number}"));
        self.hosts.start(&self.model.directories[number].settings).await;
        self.model.running.insert(host, number);
        if let Err(error) = admin.add_learner(id, self.hosts.peer_address(host)).await {
            return Err(Violation { claim: Claim::NeverMisled, what: format!("n{id} cannot be added: {error}") });
        }
        self.count("learners added");
        self.settle().await
    }
}
