//! A simulated cluster in one situation, with a console that is not told of its faults.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::super::outside::{Outside, attach_console, run};
use crate::engine::native::Spec;
use crate::engine::native::simulated::{Reachable, start_reachable};
use crate::model::{Answer, ClientOutcome, ClusterView, Pace, RunEnd, grammar};
use crate::raft::rng::Rng;
use crate::raft::{NodeId, Term};
use crate::server::Timing;
use crate::session::Session;
use crate::support::fault_pairs::Fault;
use crate::support::incidents::{self, Kind};
use crate::util::sync::lock;

/// The time that the probes take to show a fault, with that for a second look.
pub(super) const TIME_TO_SHOW: Duration = Duration::from_secs(7);

/// The time in which a cluster that can elect a leader does so.
const TIME_TO_ELECT: Duration = Duration::from_secs(4);

/// Views take most of the time of a run, so there are fewer than a dashboard gets.
const VIEW_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(super) struct Situation {
    pub voters: u64,
    pub learners: u64,
    pub faults: Vec<Fault>,
    pub seed: u64,
}

impl Situation {
    pub(super) fn members(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.voters + self.learners
    }

    pub(super) fn runs(&self, member: u64) -> bool {
        self.faults.iter().all(|fault| fault.stops() != Some(member))
    }

    /// Returns how the process of a member ends if it is to be killed. From outside, all ways look the same.
    pub(super) const fn end_of(&self, member: u64) -> RunEnd {
        let ends = [RunEnd::Kill, RunEnd::Shutdown, RunEnd::Halt];
        ends[(self.seed / 3_u64.pow(member as u32 - 1) % 3) as usize]
    }

    pub(super) fn is_in_sight(&self, member: u64) -> bool {
        self.runs(member) && !self.faults.contains(&Fault::Hide(member))
    }

    pub(super) fn is_cut(&self, from: u64, to: u64) -> bool {
        self.faults.iter().any(|fault| fault.cuts(from, to))
    }

    /// Whether the console sees that a member runs, itself or through a peer.
    pub(super) fn is_seen_alive(&self, member: u64) -> bool {
        let hears_it = |peer| self.is_in_sight(peer) && !self.is_cut(member, peer);
        self.runs(member) && self.members().any(hears_it)
    }

    /// Whether the console sees that a link fails: its sender runs, and its receiver gets nothing.
    pub(super) fn is_seen_cut(&self, from: u64, to: u64) -> bool {
        self.is_cut(from, to) && self.is_in_sight(to) && self.is_seen_alive(from)
    }
}

pub(super) fn spec(situation: &Situation) -> Spec {
    let spec = Spec::new(situation.voters + situation.learners).real_time();
    Spec { seed: situation.seed, link_delay_us: 2_000, timing: Timing::PROCESS, ..spec }
}

pub(super) struct Cluster {
    pub situation: Situation,
    pub owner: Session,
    pub console: Session,
    outside: Arc<Mutex<Outside>>,
    /// The terms that began because a leader handed over before its shutdown.
    pub handovers: Vec<Term>,
    standing: Vec<Fault>,
    origin: Instant,
}

impl Cluster {
    /// Returns a cluster whose faults its console has had the time to see.
    pub(super) async fn start(situation: &Situation) -> Self {
        let names: Vec<_> = situation.members().map(|member| format!("n{member}")).collect();
        let origin = Instant::now();
        let Reachable { owner, dial, .. } = start_reachable(&spec(situation), VIEW_INTERVAL);

        run(&owner, "wait converged").await;
        if owner.latest().leader().is_some_and(|leader| leader.id != NodeId(1)) {
            run(&owner, "transfer n1").await;
        }
        for learner in situation.members().skip(situation.voters as usize) {
            run(&owner, "wait converged").await;
            run(&owner, &format!("member demote n{learner}")).await;
        }

        // A stalled disk shows only when something is written.
        let has_stall = situation.faults.iter().any(|fault| matches!(fault, Fault::StallDisk(_)));
        if has_stall || situation.seed % 4 < 2 {
            run(&owner, "load 4/s").await;
        }
        let (console, outside) = attach_console(&names, dial, Rng::new(situation.seed), VIEW_INTERVAL);
        let (handovers, standing) = (Vec::new(), Vec::new());
        let mut cluster = Self { situation: situation.clone(), owner, console, outside, handovers, standing, origin };

        // A console takes what it finds in its first seconds for older than itself.
        sleep(TIME_TO_ELECT).await;
        for fault in &situation.faults {
            cluster.begin(*fault).await;
            sleep(TIME_TO_SHOW).await;
        }
        cluster
    }

    /// Returns what the attached console sees.
    pub(super) fn view(&self) -> Arc<ClusterView> {
        self.console.latest()
    }

    pub(super) async fn begin(&mut self, fault: Fault) {
        if let Fault::Kill(member) = fault {
            let end = self.situation.end_of(member);
            if end == RunEnd::Shutdown {
                self.hand_over(NodeId(member)).await;
            }
            lock(&self.outside).end_run(member as usize - 1, end);
        }
        self.standing.push(fault);
        self.tell_links();
        if let Some(line) = injection(fault) {
            run(&self.owner, &line).await;
        }
    }

    /// Has a member pass on its leadership, if it leads and the faults allow that.
    async fn hand_over(&mut self, member: NodeId) {
        let view = self.owner.latest();
        let Some(term) = view.leader().filter(|leader| leader.id == member).and_then(|leader| leader.term) else {
            return;
        };
        for successor in view.nodes.iter().filter(|node| node.id != member) {
            let transfer = grammar::parse(&format!("transfer {}", successor.id)).expect("the line should be valid");
            if self.owner.request(transfer, Some(TIME_TO_ELECT)).await.is_ok_and(|answer| answer.is_ok()) {
                return self.handovers.push(term.next());
            }
        }
    }

    pub(super) async fn repair(&mut self, fault: Fault) {
        self.standing.retain(|other| *other != fault);
        self.tell_links();
        match fault {
            Fault::Kill(member) => {
                lock(&self.outside).started.insert(member as usize - 1, Pace::REAL.to_cluster(self.origin.elapsed()));
                run(&self.owner, &format!("restart n{member}")).await;
            }
            Fault::Freeze(member) => run(&self.owner, &format!("thaw n{member}")).await,
            Fault::StallDisk(member) => run(&self.owner, &format!("slow-disk n{member} 0ms")).await,
            Fault::Hide(_) => {}
            Fault::Isolate(_) | Fault::OneWay(..) | Fault::Cut(..) => {
                // A link that another fault cuts too must not work even for a moment.
                let members = || self.situation.members();
                for (from, to) in members().flat_map(|from| members().map(move |to| (from, to))) {
                    if fault.cuts(from, to) && !self.standing.iter().any(|other| other.cuts(from, to)) {
                        run(&self.owner, &format!("heal n{from}>n{to}")).await;
                    }
                }
            }
        }
    }

    /// Tells the console's links which of them fail, and how.
    fn tell_links(&self) {
        let obstacle = |fault: &Fault| {
            let kind = match fault {
                Fault::Kill(_) => Kind::Kill,
                Fault::Freeze(_) => Kind::Freeze,
                Fault::Hide(_) => Kind::Hide,
                _ => return None,
            };
            Some(incidents::Fault { kind, member: fault.members()[0] as usize - 1, time: 0.0..0.0 })
        };
        lock(&self.outside).active = self.standing.iter().filter_map(obstacle).collect();
    }

    /// The experiment: whether a client gets a write applied, after an election if need be.
    pub(super) async fn accepts_write(&self) -> bool {
        let write = grammar::parse("submit SET experiment 1").expect("the line should be valid");
        let answer = self.owner.request(write, Some(TIME_TO_ELECT)).await;
        matches!(answer, Ok(Answer::Client { outcome: ClientOutcome::Applied { .. }, .. }))
    }
}

/// Returns the operation that injects a fault, unless it concerns only the console.
pub(super) fn injection(fault: Fault) -> Option<String> {
    Some(match fault {
        Fault::Kill(member) => format!("crash n{member}"),
        Fault::Freeze(member) => format!("freeze n{member}"),
        Fault::Isolate(member) => format!("isolate n{member}"),
        Fault::StallDisk(member) => format!("stall-disk n{member}"),
        Fault::OneWay(from, to) => format!("cut n{from}>n{to}"),
        Fault::Cut(one, other) => format!("cut n{one}<>n{other}"),
        Fault::Hide(_) => return None,
    })
}
