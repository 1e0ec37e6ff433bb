//! An operator who asks `why`, and does what it prints until clients are served.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_tui::cli::commands::observe::Observer;
use raft_tui::diagnosis::report::why::WhyDocument;
use raft_tui::model::{Limits, Topic};
use tokio::time::sleep;

use super::model::{DirectoryId, HistoryId};
use super::{Claim, FIND_TIME, Outcome, Violation, World};
use crate::support::command::{clean_command, finish};
use crate::support::nodes::PROGRAM;

const STEPS_MAX: usize = 8;
const WARNING: &str = "out of service";

/// The first step that `why` prints.
struct Advice {
    text: String,
    /// The cluster that `why` speaks of.
    history: HistoryId,
}

impl Advice {
    fn violation(&self, what: &str) -> Violation {
        Violation { claim: Claim::AdviceLosesNothingSilently, what: format!("{what}: {}", self.text) }
    }

    /// Returns the commands between backticks.
    fn commands(&self) -> impl Iterator<Item = &str> {
        self.text.split('`').skip(1).step_by(2)
    }
}

impl World {
    /// Follows the advice for the addresses of a history, until a client with them is served.
    pub(super) async fn follow_advice(&mut self, mut history: HistoryId) -> Outcome {
        for host in self.model.paused.clone() {
            self.resume(host).await?;
        }
        let mut last = String::new();
        for _ in 0..STEPS_MAX {
            let hosts = self.model.hosts_of(history);
            if !hosts.iter().any(|host| self.model.running.contains_key(host)) {
                self.start_members(history).await?;
            }
            if self.read_through(&hosts).await?.is_some() {
                if !last.is_empty() {
                    self.count("repairs by advice");
                }
                return Ok(());
            }

            // A console with only the members' addresses sees the matter from their side.
            let members: Vec<_> = self.model.awake(history).iter().map(|it| self.model.host_of(*it)).collect();
            let asks_members = !members.is_empty() && !self.serving.contains(&history) && self.rng.chance(2, 3);
            let mut advice = self.ask_why(if asks_members { &members } else { &hosts }).await;
            if advice.text.contains("ask again with its address in --endpoints") {
                advice = self.ask_why(&hosts).await;
            }
            self.log(format!("why: {}", advice.text));
            history = self.take_step(&advice, &hosts).await?;
            last = advice.text;
        }
        Err(Advice { text: last, history }.violation("the steps do not end with a cluster that serves"))
    }

    async fn ask_why(&self, hosts: &[usize]) -> Advice {
        // The nodes look at each address again within this time.
        sleep(FIND_TIME).await;
        let session = self.hosts.console(hosts).await.expect("a node should answer");
        let observer = Observer::new(Duration::from_secs(10), Limits::default());
        let view = observer.investigate(&session, None, &mut || {}).await.view;
        let document = serde_json::to_value(WhyDocument::of(&view, Topic::Writes)).expect("it should be JSON");

        let member = view.nodes.iter().find(|node| node.is_running()).and_then(|node| node.connection.as_ref());
        let address = &member.expect("a member should run").address;
        let mut running = self.model.running.iter();
        let (_, directory) =
            running.find(|(host, _)| self.hosts.control_address(**host) == *address).expect("it should be a host");
        let text = document["next_step"].as_str().map_or_else(|| document.to_string(), str::to_owned);
        Advice { text, history: self.model.directories[*directory].history }
    }

    /// Returns the history that the operator keeps.
    async fn take_step(&mut self, advice: &Advice, hosts: &[usize]) -> Result<HistoryId, Violation> {
        let Advice { text, history } = advice;
        let listed = hosts.iter().filter_map(|host| self.model.running.get(host).copied());
        let mut others: BTreeSet<_> = listed.chain(self.model.strangers(*history)).collect();
        others.retain(|other| self.model.directories[*other].history != *history);

        let is_named = |other: &DirectoryId| text.contains(&self.hosts.control_address(self.model.host_of(*other)));
        if text.contains("stop the newer nodes at") {
            others.retain(is_named);
            let newer = others.first().ok_or_else(|| advice.violation("no other cluster runs there"))?;
            let newer = self.model.directories[*newer].history;
            if self.rng.chance(1, 2) {
                let old = self.model.awake(*history).into_iter().collect();
                self.take_out(advice, "stop the old nodes", old, newer).await?;
                return Ok(newer);
            }
            self.take_out(advice, "stop the newer nodes at", others, *history).await?;
            self.start_members(*history).await?;
        } else if text.contains("stop the old nodes at") {
            others.retain(is_named);
            self.take_out(advice, "stop the old nodes at", others, *history).await?;
        } else if text.contains("stop the old nodes") {
            return self.choose_side(advice).await;
        } else if text.starts_with("stop the restored") {
            others.retain(|other| text.contains(&self.hosts.control_address(self.model.host_of(*other))));
            if others.iter().any(|other| self.model.directories[*other].knows_of_leader) {
                return Err(advice.violation("that restore has had a leader"));
            }
            self.count("restores stopped for having had no leader");
            for other in others {
                self.stop(self.model.host_of(other)).await;
            }
        } else if text.contains("stop the servers of the others") {
            self.take_out(advice, "stop the servers of the others", others, *history).await?;
        } else if text.starts_with("start n") || text.starts_with("check on ") {
            if !self.model.strangers(*history).is_empty() {
                return Err(advice.violation("a node of another cluster is in the way"));
            }
            self.start_members(*history).await?;
        } else {
            return Err(advice.violation("this step does not help"));
        }
        Ok(*history)
    }

    /// Takes one of the two ways out for members that have given way.
    async fn choose_side(&mut self, advice: &Advice) -> Result<HistoryId, Violation> {
        let old = self.model.awake(advice.history);
        let met = old.iter().flat_map(|number| &self.model.directories[*number].may_give_way_to);
        let mut met: Vec<_> = met.copied().collect();
        met.retain(|successor| advice.text.contains(&self.hosts.peer_address(self.model.host_of(*successor))));
        let running = met.iter().copied().find(|successor| self.model.is_running(*successor));
        if running.is_some() != advice.text.contains("the newer cluster answers") {
            return Err(advice.violation("this is not what answers at the successor's address"));
        }
        if running.is_none() {
            self.count("steps for a successor that was gone");
        }
        let successor =
            running.or_else(|| met.last().copied()).ok_or_else(|| advice.violation("no successor was met there"))?;
        let newer = self.model.directories[successor].history;

        if self.rng.chance(1, 2) {
            self.count("choices of the newer cluster");
            self.take_out(advice, "stop the old nodes", old.into_iter().collect(), newer).await?;
            return Ok(newer);
        }

        self.count("choices of the old cluster");
        let commands: Vec<_> = advice.commands().filter_map(|command| command.strip_prefix("raft-tui ")).collect();
        if commands.is_empty() {
            return Err(advice.violation("the image cannot run this step"));
        }
        if advice.text.contains("stop the newer cluster") {
            let nodes = self.model.awake(newer).into_iter().collect();
            self.take_out(advice, "stop the newer cluster", nodes, advice.history).await?;
        }
        for command in commands {
            let output = finish(clean_command(PROGRAM).args(command.split(' ')));
            assert_eq!(output.code, 0, "{output:?}");
            let is_named = |number: &&DirectoryId| {
                self.model.directories[**number].settings.dir.to_str().is_some_and(|dir| command.ends_with(dir))
            };
            self.model.record_unblock(*old.iter().find(is_named).expect("the command should name a directory"));
        }
        self.settle().await?;
        Ok(advice.history)
    }

    /// Stops nodes as the words `action` say. Fails if the step has not told what that costs.
    async fn take_out(
        &mut self,
        advice: &Advice,
        action: &str,
        nodes: BTreeSet<DirectoryId>,
        kept: HistoryId,
    ) -> Outcome {
        let kept = &self.model.histories[kept].writes;
        let loses_writes = nodes.iter().any(|node| !self.model.directories[*node].writes.is_subset(kept));
        if loses_writes {
            self.count("steps that took writes out of service");
            let (before, _) = advice.text.split_once(action).expect("the step should have these words");
            if !before.contains(WARNING) {
                return Err(advice.violation("acknowledged writes are lost without a warning"));
            }
            if action.contains("old nodes") && before.contains("has all entries of") {
                return Err(advice.violation("the old nodes do have more"));
            }
        }
        for node in nodes {
            self.stop(self.model.host_of(node)).await;
        }
        self.settle().await
    }

    /// Starts the members whose hosts are free.
    async fn start_members(&mut self, history: HistoryId) -> Outcome {
        for directory in self.model.histories[history].members.clone().into_values() {
            if !self.model.running.contains_key(&self.model.host_of(directory)) {
                self.start(directory).await?;
            }
        }
        Ok(())
    }
}
