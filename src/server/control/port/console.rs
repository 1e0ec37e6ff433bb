//! One console: what it asks, and what it is told, at its own speed.
//!
//! Two halves. What comes in is read while there is room for answers; what goes out is written in few writes, answers
//! first. A console that takes nothing for [`STALL`] is cut off; before that it loses news, and is told how many, and sees
//! the newest state only.
//!
//! Kept true: one console's slowness costs nobody else anything; what waits for it is bounded.
//! Not here: what a request does (`ask.rs`).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::handshake::Peer;
use super::outbox::{Out, Outbox};
use super::reply::Waiter;
use super::state::ServerState;
use super::{Listener, commands_wanted, events_wanted};
use crate::model::event::{ClusterEvent, ClusterEventKind};
use crate::model::own_report::Surroundings;
use crate::node::ClientOutcome;
use crate::server::control::protocol::{
    ALARM_KINDS_SINCE, ControlReply, FollowDetail, FromConsole, FromNode, NodeState, SURROUNDINGS_SINCE,
};
use crate::server::control::state_parts::{ALARM_KINDS_PART, LATER_PARTS, PARTS, changes};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter};

/// A console that takes nothing for so long is cut off.
const STALL: Duration = Duration::from_secs(5);

/// A frame that has begun is whole within this time.
const FRAME: Duration = Duration::from_secs(10);

/// A console says something at least so often.
const IDLE: Duration = Duration::from_mins(1);

/// How often these two are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Real time between two states, in milliseconds: at least, at most.
const EVERY_MS: (u32, u32) = (20, 60_000);

/// News that are written at a time.
const NEWS_AT_ONCE: usize = 256;

/// News wait so long for others, or for the next state: each write costs more than what is in it.
const NEWS_EVERY: Duration = Duration::from_millis(60);

/// When its requests have taken so long, or so many bytes, the node and other consoles have their turn.
const TURN: Duration = Duration::from_micros(200);
const TURN_BYTES: u64 = 256 << 10;

/// Serves a console until it goes or breaks the rules.
pub(super) async fn serve(state: Arc<ServerState>, peer: Peer, reader: FrameReader, writer: FrameWriter) {
    let (outbox, said) = Outbox::new();
    let outbox = Arc::new(outbox);
    tokio::select! {
        () = revoked(&state, &peer) => tracing::info!(who = %peer.who, "disconnected a console whose token was revoked"),
        () = listen(&state, &peer, reader, &outbox) => {}
        result = speak(&state, peer.version, writer, said, &outbox) => {
            if let Err(error) = result {
                tracing::debug!(from = %peer.from, %error, "a console was given up");
            }
        }
    }
}

/// Completes when the token that the console has proved is no longer in force.
async fn revoked(state: &ServerState, peer: &Peer) {
    match (&state.spec.tokens, &peer.holder) {
        (Some(tokens), Some(holder)) => tokens.revoked(holder).await,
        _ => std::future::pending().await,
    }
}

async fn listen(state: &Arc<ServerState>, peer: &Peer, mut reader: FrameReader, outbox: &Arc<Outbox>) {
    let mut heard = Instant::now();
    let mut begun: Option<Instant> = None;
    let mut counted = 0;
    let mut look = tokio::time::interval(LOOK_EVERY);
    look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut busy, mut turn_from_bytes) = (Duration::ZERO, 0);
    loop {
        if busy >= TURN || reader.bytes() - turn_from_bytes >= TURN_BYTES {
            (busy, turn_from_bytes) = (Duration::ZERO, reader.bytes());
            // Twice: a reply that was just queued wakes this task again before sockets and timers are polled.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
        }
        // Who does not take his replies asks no more.
        let has_room = outbox.has_room();
        let message = tokio::select! {
            biased;
            message = reader.next::<FromConsole>(), if has_room => match message {
                Ok(Some(message)) => message,
                Ok(None) => return,
                Err(error) => {
                    tracing::debug!(from = %peer.from, %error, "a console said what cannot be understood");
                    return;
                }
            },
            () = outbox.emptied(), if !has_room => continue,
            _ = look.tick() => {
                state.add_bytes(reader.bytes() - counted);
                counted = reader.bytes();
                let now = Instant::now();
                begun = reader.is_midway().then(|| begun.unwrap_or(now));
                if begun.is_some_and(|begun| now - begun >= FRAME) || (has_room && now - heard >= IDLE) {
                    return;
                }
                continue;
            }
        };
        (heard, begun) = (Instant::now(), None);
        state.alive(peer.session);
        match message {
            FromConsole::Follow(detail) => outbox.follow(detail),
            FromConsole::Alive { echo } => outbox.say(FromNode::Alive { echo }),
            // Not even remembered: it was never begun.
            FromConsole::Ask { id, .. } if outbox.is_busy() => {
                let reply = ControlReply::Client(ClientOutcome::Busy { uncommitted_bytes: 0 });
                outbox.say(FromNode::Answered { id, reply });
            }
            FromConsole::Ask { id, if_unchanged, request } => {
                state.ask(peer, id, if_unchanged, request, Waiter::console(outbox, id));
            }
        }
        busy += heard.elapsed();
    }
}

/// What a console wants to hear, and what it has.
struct Following {
    /// The version of the protocol.
    version: u16,
    every: Duration,
    next: Option<Instant>,
    news: Option<Listener>,
    /// When news are told at the earliest.
    next_news: Instant,
    number: u64,
    last: Option<Arc<NodeState>>,
}

/// What is to be written next.
enum Next {
    Outs(usize),
    NodeState,
    Event(ReceivedEvent),
}

type ReceivedEvent = Result<Arc<ClusterEvent>, RecvError>;

async fn speak(
    state: &Arc<ServerState>,
    version: u16,
    mut writer: FrameWriter,
    mut said: mpsc::UnboundedReceiver<Out>,
    outbox: &Outbox,
) -> Result<(), FrameError> {
    let mut following = Following {
        version,
        every: Duration::ZERO,
        next: None,
        news: None,
        next_news: Instant::now(),
        number: 0,
        last: None,
    };
    let mut outs = Vec::new();
    let mut counted = 0;
    // Both outlive a write: most writes are answers.
    let mut state_due = pin!(sleep_until(Instant::now()));
    let mut leadership = pin!(state.spec.events.next_leadership());
    loop {
        if let Some(at) = following.next.filter(|at| *at != state_due.deadline()) {
            state_due.as_mut().reset(at);
        }
        let next = tokio::select! {
            biased;
            count = said.recv_many(&mut outs, NEWS_AT_ONCE) => Next::Outs(count),
            () = &mut state_due, if following.next.is_some() => Next::NodeState,
            // Clients wait for this to find the leader.
            () = &mut leadership, if following.next.is_some() => {
                leadership.set(state.spec.events.next_leadership());
                Next::NodeState
            }
            news = hear(following.news.as_mut(), following.next_news) => Next::Event(news),
        };
        let written = async {
            match next {
                Next::Outs(0) => return Ok::<_, FrameError>(false),
                Next::Outs(_) => {
                    for out in outs.drain(..) {
                        match out {
                            Out::Say(message) => {
                                outbox.taken(&message);
                                say(&mut writer, message).await?;
                            }
                            Out::Follow(detail) => following.follow(state, detail),
                        }
                    }
                }
                Next::NodeState => {
                    following.send_state(state, &mut writer).await?;
                    following.tell(None, &mut writer).await?;
                }
                Next::Event(first) => following.tell(Some(first), &mut writer).await?,
            }
            writer.flush().await?;
            Ok(true)
        };
        let stalled = || FrameError::Wire(std::io::ErrorKind::TimedOut.into());
        if !timeout(STALL, written).await.map_err(|_| stalled())?? {
            return Ok(());
        }
        state.add_bytes(writer.bytes() - counted);
        counted = writer.bytes();
    }
}

/// What happens next, from `at` on: until then nobody is woken for it.
async fn hear(news: Option<&mut Listener>, at: Instant) -> ReceivedEvent {
    match news {
        Some(news) => {
            sleep_until(at).await;
            news.told.recv().await
        }
        None => std::future::pending().await,
    }
}

/// Says it, or what can be said instead when it does not fit into a frame.
async fn say(writer: &mut FrameWriter, message: FromNode) -> Result<(), FrameError> {
    match (writer.feed(&message).await, message) {
        (Err(FrameError::TooLong { .. }), FromNode::Answered { id, reply }) => {
            let reply = match reply {
                ControlReply::Client(ClientOutcome::Value { .. }) => ControlReply::Client(ClientOutcome::ReadFailed {
                    why: "the response exceeds the frame size limit: request less data".into(),
                }),
                _ => ControlReply::Client(ClientOutcome::Unknown {
                    why: "the command was applied, but its response exceeds the frame size limit".into(),
                }),
            };
            writer.feed(&FromNode::Answered { id, reply }).await
        }
        (result, _) => result,
    }
}

impl Following {
    fn follow(&mut self, state: &ServerState, detail: FollowDetail) {
        let (FollowDetail::States { every_ms }
        | FollowDetail::Events { every_ms }
        | FollowDetail::Everything { every_ms }) = detail;
        let commands = commands_wanted(detail);
        self.every = Duration::from_millis(every_ms.clamp(EVERY_MS.0, EVERY_MS.1).into());
        self.next = Some(Instant::now());
        self.last = None;
        let news = &state.spec.events;
        self.news = match self.news.take() {
            _ if !events_wanted(detail) => None,
            Some(Listener { told, .. }) => Some(Listener { told, commands: news.commands(commands) }),
            None => Some(news.listen(commands)),
        };
    }

    /// The newest state: whole at first, then what changed.
    async fn send_state(&mut self, state: &ServerState, writer: &mut FrameWriter) -> Result<(), FrameError> {
        let mut state = state.node_state();
        if self.version < SURROUNDINGS_SINCE {
            state = Arc::new(NodeState { surroundings: Surroundings::default(), ..(*state).clone() });
        }
        let mut parts = changes(self.last.as_deref(), &state)?;
        let is_whole = self.last.is_none() || parts.len() == usize::from(PARTS);
        parts.retain(|(part, _)| *part < ALARM_KINDS_PART || self.version >= ALARM_KINDS_SINCE);
        // Time is counted from now on: a console that was slow gets one state, not those that it missed.
        self.next = Some(Instant::now() + self.every);
        if parts.is_empty() {
            return Ok(());
        }
        self.number += 1;
        let number = self.number;
        let message = if is_whole {
            let state = Box::new((*state).clone());
            if self.version < SURROUNDINGS_SINCE {
                FromNode::State { number, state }
            } else {
                let parts = parts.into_iter().filter(|(part, _)| *part >= LATER_PARTS).collect();
                FromNode::StateWith { number, state, parts }
            }
        } else {
            FromNode::Change { number, parts }
        };
        self.last = Some(state);
        writer.feed(&message).await
    }

    /// What happened, from `first` on, as much as is written at a time.
    async fn tell(&mut self, first: Option<ReceivedEvent>, writer: &mut FrameWriter) -> Result<(), FrameError> {
        let mut first = first;
        for _ in 0..NEWS_AT_ONCE {
            let Some(heard) = first.take().or_else(|| self.next_heard()) else {
                self.next_news = Instant::now() + NEWS_EVERY;
                return Ok(());
            };
            match heard {
                Ok(happened) if !self.wants(&happened) => {}
                Ok(happened) => writer.feed(&FromNode::Event((*happened).clone())).await?,
                Err(RecvError::Lagged(count)) => writer.feed(&FromNode::Missed { count }).await?,
                Err(RecvError::Closed) => self.news = None,
            }
        }
        // There may be more.
        self.next_news = Instant::now();
        Ok(())
    }

    fn next_heard(&mut self) -> Option<ReceivedEvent> {
        match self.news.as_mut()?.told.try_recv() {
            Ok(happened) => Some(Ok(happened)),
            Err(TryRecvError::Lagged(count)) => Some(Err(RecvError::Lagged(count))),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        }
    }

    fn wants(&self, happened: &ClusterEvent) -> bool {
        let commands = self.news.as_ref().is_some_and(|news| news.commands.is_some());
        commands || !matches!(happened.what, ClusterEventKind::Applied { .. })
    }
}
