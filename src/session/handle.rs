//! One session that many tasks use at once.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::Session;
use super::hub::backups::Backups;
use super::hub::clients::SessionClients;
use super::multiplexer::{Multiplexer, Stream};
use crate::machine::CommandSet;
use crate::model::{
    Access, Answer, Capabilities, ClusterEvent, ClusterView, Operation, RefusalCode, Refused, RunState, SessionMode,
};

/// How long an attached cluster stays armed for one command, in microseconds of real time.
const ARMED_US: u64 = 15 * 60 * 1_000_000;

/// Age of a session from which on a node that is not heard is believed to be unreachable, in microseconds.
const BELIEVED_AFTER_US: u64 = 1_000_000;

/// How much longer than its time-out the answer to a command or a read may take: it says what is known by then.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// How often arming is tried again while no node is heard.
const ARM_AGAIN: Duration = Duration::from_millis(100);

/// What came of an operation.
#[derive(Clone, Debug)]
pub enum AskResult {
    Answered(Answer),
    /// It was sent and not answered in time: it may still take effect.
    NoAnswer,
    /// The session has ended: it was not sent.
    NotTaken,
}

/// A session that many tasks can use at once. Clones are cheap and share the session, which ends when the last is dropped.
#[derive(Clone, Debug)]
pub struct SessionHandle {
    multiplexer: Multiplexer,
    /// Held by the one who arms.
    arming: Arc<tokio::sync::Mutex<()>>,
    clients: SessionClients,
    pub(crate) backups: Backups,
    /// What the cluster is.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// What can be done with it.
    pub capabilities: Capabilities,
    /// How the commands of its machine are written and shown.
    pub commands: &'static dyn CommandSet,
}

impl SessionHandle {
    /// Shares a session; its events are dropped.
    #[must_use]
    pub fn take(session: Session) -> Self {
        let this = Self::over(&session);
        this.multiplexer.start(session.observations);
        this
    }

    /// Shares a session, and gives its events from the first one on.
    #[must_use]
    pub fn listening(session: Session) -> (Self, mpsc::Receiver<Arc<ClusterEvent>>) {
        let this = Self::over(&session);
        let events = this.multiplexer.subscribe();
        this.multiplexer.start(session.observations);
        (this, events)
    }

    /// Shares the session of a console, which goes on with the returned one and misses no observation.
    #[must_use]
    pub fn beside_console(session: Session) -> (Self, Session) {
        let this = Self::over(&session);
        let console = this.session_with(this.multiplexer.start_with_console(session.observations));
        (this, console)
    }

    /// One more session with the same cluster, such as that of a drill.
    #[must_use]
    pub fn open(&self) -> Session {
        self.session_with(self.multiplexer.open_stream())
    }

    fn over(session: &Session) -> Self {
        Self {
            multiplexer: Multiplexer::new(session.operations.clone()),
            arming: Arc::default(),
            clients: session.clients.clone(),
            backups: session.backups.clone(),
            view: session.view.clone(),
            capabilities: session.capabilities,
            commands: session.commands,
        }
    }

    fn session_with(&self, (operations, observations): Stream) -> Session {
        let Self { view, capabilities, commands, clients, backups, .. } = self.clone();
        Session { operations, observations, view, capabilities, commands, clients, backups }
    }

    /// Asks, and waits so long for the answer; `None`: as long as it takes.
    pub async fn ask(&self, operation: Operation, within: Option<Duration>) -> AskResult {
        if self.clients.take(&operation) {
            return tokio::select! {
                biased;
                answer = self.clients.ask(operation, within) => answer.map_or(AskResult::NotTaken, AskResult::Answered),
                // The cluster has ended.
                () = self.multiplexer.closed() => AskResult::NoAnswer,
            };
        }
        Box::pin(self.ask_hub(operation, within)).await
    }

    async fn ask_hub(&self, operation: Operation, within: Option<Duration>) -> AskResult {
        // The cluster knows whether a command was sent when time is up, so it is given a moment to say so.
        let is_client = matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
        let patience = within.map(|within| if is_client { within + LAST_WORDS } else { within });
        let asked = self.multiplexer.ask(operation, within);
        let answer = match patience {
            Some(patience) => timeout(patience, asked).await.unwrap_or(Some(None)),
            None => asked.await,
        };
        answer.map_or(AskResult::NotTaken, |answer| answer.map_or(AskResult::NoAnswer, AskResult::Answered))
    }

    #[must_use]
    pub fn now(&self) -> Arc<ClusterView> {
        self.view.borrow().clone()
    }

    /// Waits until every node has been heard, or is known not to be; gives what is known when the time is over.
    pub async fn settled(&self, within: Duration) -> Arc<ClusterView> {
        let mut view = self.view.clone();
        // What has not settled in time is shown as it is.
        if timeout(within, view.wait_for(|view| is_settled(view))).await.is_err() {
            let _ = timeout(warm_up(&self.now()), view.wait_for(|view| is_settled(view))).await;
        }
        self.now()
    }

    /// Like [`Self::settled`], and also waits for the report of the leader, if any node follows one.
    pub async fn settled_with_leader(&self, within: Duration) -> Arc<ClusterView> {
        let is_leader_unheard = |view: &ClusterView| {
            view.leader().is_none() && view.nodes.iter().any(|node| node.is_running() && node.leader.is_some())
        };
        let mut view = self.view.clone();
        let _ = timeout(within, view.wait_for(|view| is_settled(view) && !is_leader_unheard(view))).await;
        self.now()
    }

    /// The cluster as it is now: not older than any answer that was given before this was asked, to whomever.
    pub async fn status(&self, within: Duration) -> Arc<ClusterView> {
        let settled = self.settled(within).await;
        match self.ask(Operation::Status, Some(within)).await {
            AskResult::Answered(Answer::Status(view)) => view,
            AskResult::Answered(_) | AskResult::NoAnswer | AskResult::NotTaken => settled,
        }
    }

    /// Asks for what takes an armed session, and arms it first if need be; all of it within this time. While no node is
    /// heard it tries again. Many may ask at once: one arms, and the others wait for that.
    pub async fn ask_armed(&self, operation: Operation, access: Access, reason: &str, within: Duration) -> AskResult {
        let deadline = Instant::now() + within;
        loop {
            let armed = timeout_at(deadline, async {
                let _one = self.arming.lock().await;
                self.arm(access, reason, deadline.saturating_duration_since(Instant::now())).await
            });
            let refused = match armed.await {
                Ok(Ok(())) => {
                    let left = deadline.saturating_duration_since(Instant::now());
                    let asked = self.ask(operation.clone(), Some(left)).await;
                    // Its time was up in between.
                    if !matches!(asked, AskResult::Answered(Answer::Refused { code: RefusalCode::NotArmed, .. })) {
                        return asked;
                    }
                    continue;
                }
                Ok(Err(refused)) => refused,
                Err(_) => Refused::new(RefusalCode::Unreachable, "no node responded in time"),
            };
            if refused.code != RefusalCode::Unreachable || Instant::now() >= deadline {
                return AskResult::Answered(refused.into());
            }
            tokio::time::sleep_until(deadline.min(Instant::now() + ARM_AGAIN)).await;
        }
    }

    /// Arms an attached cluster for this access, if it is not already.
    pub async fn arm(&self, access: Access, reason: &str, within: Duration) -> Result<(), Refused> {
        if self.now().session.mode.allows(access) || matches!(self.now().session.mode, SessionMode::Own) {
            return Ok(());
        }
        let operation = Operation::Arm { access, duration_us: ARMED_US, reason: reason.to_owned() };
        match self.ask(operation, Some(within)).await {
            AskResult::Answered(Answer::Done(_)) => Ok(()),
            AskResult::Answered(Answer::Refused { code, why }) => Err(Refused::new(code, why)),
            AskResult::Answered(answer) => {
                Err(Refused::new(RefusalCode::Invalid, crate::model::narrate::answer(&answer)))
            }
            AskResult::NoAnswer | AskResult::NotTaken => {
                Err(Refused::new(RefusalCode::Unreachable, "the request to arm timed out"))
            }
        }
    }

    /// Waits until the cluster has ended.
    pub async fn ended(&self) {
        let mut view = self.view.clone();
        while view.changed().await.is_ok() {}
    }
}

/// The extra time that polled members may need: a counter says nothing until it was watched for two election timeouts.
fn warm_up(view: &ClusterView) -> Duration {
    let cold = view.nodes.iter().filter(|node| node.vitals.polling.as_ref().is_some_and(|polling| !polling.is_warm));
    Duration::from_micros(cold.filter_map(|node| node.vitals.election_timeout_us).max().unwrap_or(0)) * 3
}

/// Whether something is known of every node.
#[must_use]
pub fn is_settled(view: &ClusterView) -> bool {
    let known = |node: &crate::model::NodeView| match &node.run_state {
        // A node to which the first connection is being made is not heard either.
        RunState::Unreachable { .. } => view.real_us >= BELIEVED_AFTER_US,
        _ if node.vitals.polling.as_ref().is_some_and(|polling| !polling.is_warm) => false,
        state => *state != RunState::Starting && node.reach.as_ref().is_none_or(|reach| reach.age_us.is_some()),
    };
    !view.nodes.is_empty() && view.nodes.iter().all(known)
}

/// Whether any node of the cluster has been heard.
#[must_use]
pub fn is_reached(view: &ClusterView) -> bool {
    let heard = |node: &crate::model::NodeView| match &node.run_state {
        RunState::Unreachable { .. } => false,
        _ => node.reach.as_ref().is_none_or(|reach| reach.age_us.is_some()),
    };
    view.nodes.iter().any(heard)
}
