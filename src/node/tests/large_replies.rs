//! Clients with many commands in flight, in front of the real session table.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use bytes::Bytes;

use crate::machine::sessions::{SessionRequest, Stamp};
use crate::machine::{ApplyContext, Frozen, InSession, ReplicatedState, StateMachine};
use crate::node::ClientOutcome;
use crate::node::reply_windows::{Place, ReplyWindows, Submission, Verdict};
use crate::raft::LogPosition;
use crate::raft::rng::Rng;
use crate::util::time::{ClusterDuration, ClusterTime};

const LARGE: usize = 65_000;
/// The time that a commit takes, and also a trip between a client and the leader.
const ROUND: ClusterDuration = ClusterDuration::from_micros(2_000);

/// Replies with as many bytes as the command says.
struct Echo(Bytes);

impl StateMachine for Echo {
    fn apply(&mut self, command: &[u8], _: ApplyContext) -> Bytes {
        self.0.slice(..usize::from_le_bytes(command.try_into().unwrap()))
    }

    fn query(&self, _: &[u8]) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Frozen {
        Box::new(|_| Ok(()))
    }

    fn restore(&mut self, _: &mut dyn io::Read) -> io::Result<()> {
        Ok(())
    }

    fn digest(&self) -> u128 {
        0
    }
}

#[derive(Clone, Copy, Debug)]
struct Sender {
    client: usize,
    number: u64,
}

#[derive(Default)]
struct Client {
    session: u64,
    is_paused: bool,
    last: u64,
    submitted: u64,
    /// The first stamp and the reply size of each command without an answer.
    waiting: BTreeMap<u64, (Stamp, usize)>,
    unsent: BTreeSet<u64>,
    inbox: VecDeque<(u64, ClientOutcome)>,
    refusals: u64,
    /// The numbers of its commands, in the order in which they were applied.
    applied: Vec<u64>,
}

impl Client {
    fn unanswered(&self) -> u64 {
        self.waiting.keys().next().map_or(self.last + 1, |first| *first)
    }

    fn submit(&mut self, count: u64, reply_bytes: usize) {
        self.submitted += count;
        for _ in 0..count {
            let stamp = Stamp { session: self.session, number: self.last + 1, unanswered: self.unanswered() };
            self.last += 1;
            self.waiting.insert(self.last, (stamp, reply_bytes));
            self.unsent.insert(self.last);
        }
    }

    fn read(&mut self) {
        while let Some((number, outcome)) = self.inbox.pop_front() {
            match outcome {
                ClientOutcome::Applied { .. } => drop(self.waiting.remove(&number)),
                ClientOutcome::Busy { .. } => {
                    self.refusals += 1;
                    self.unsent.insert(number);
                }
                other => assert!(!self.waiting.contains_key(&number), "command {number} ended as {other:?}"),
            }
        }
    }

    fn lose_connection(&mut self) {
        self.inbox.clear();
        self.unsent.extend(self.waiting.keys());
    }
}

struct World {
    now: ClusterTime,
    index: u64,
    state: ReplicatedState,
    windows: ReplyWindows<Sender>,
    log: Vec<(Submission<Sender>, Place)>,
    clients: Vec<Client>,
}

impl World {
    /// The first client sends one small command, and then keeps quiet. Its session is the first to go.
    fn new() -> Self {
        let now = ClusterTime::ZERO;
        let state = ReplicatedState::new(Box::new(Echo(vec![0; 1 << 20].into())));
        let mut world =
            Self { now, index: 0, state, windows: ReplyWindows::new(now), log: Vec::new(), clients: Vec::new() };
        world.connect().submit(1, 1);
        world.finish();
        world
    }

    fn apply(&mut self, request: &SessionRequest) -> InSession {
        self.index += 1;
        self.state.apply_in_session(&request.encode(), ApplyContext::new(self.index, 1, Duration::ZERO))
    }

    fn connect(&mut self) -> &mut Client {
        self.apply(&SessionRequest::Open);
        self.clients.push(Client { session: self.index, ..Client::default() });
        self.clients.last_mut().unwrap()
    }

    fn execute_verdicts(&mut self) {
        for verdict in self.windows.take_verdicts() {
            match verdict {
                Verdict::Admit(command, place) => self.log.push((command, place)),
                Verdict::Refuse(to, outcome) => self.clients[to.client].inbox.push_back((to.number, outcome)),
            }
        }
    }

    fn send(&mut self, client: usize) {
        for number in std::mem::take(&mut self.clients[client].unsent) {
            let sender = &self.clients[client];
            let Some(&(first, reply_bytes)) = sender.waiting.get(&number) else { continue };
            let stamp = Stamp { unanswered: sender.unanswered(), ..first };
            let command = Bytes::copy_from_slice(&reply_bytes.to_le_bytes());
            let table = self.state.sessions();
            let command = Submission { stamp, command, responder: Sender { client, number } };
            self.windows.offer(command, || table.has_reply(stamp), Some(table.size_bytes()));
        }
    }

    fn commit(&mut self) {
        for (Submission { stamp, command, responder: to }, place) in std::mem::take(&mut self.log) {
            let position = LogPosition::ZERO;
            let outcome = match self.apply(&SessionRequest::Submit { stamp, command }) {
                InSession::Applied { reply, .. } => {
                    self.clients[to.client].applied.push(to.number);
                    ClientOutcome::Applied { position, reply }
                }
                InSession::Repeated(kept) => ClientOutcome::Applied { position, reply: kept.reply },
                other => ClientOutcome::Unknown { reason: format!("{other:?}").into() },
            };
            self.windows.record_answer(place, &outcome);
            self.clients[to.client].inbox.push_back((to.number, outcome));
        }
    }

    fn round(&mut self) {
        self.now += ROUND;
        for client in 0..self.clients.len() {
            if !self.clients[client].is_paused {
                self.clients[client].read();
                self.send(client);
            }
        }
        self.execute_verdicts();
        self.commit();
        self.resume();
    }

    fn resume(&mut self) {
        self.windows.resume(self.now, Some(self.state.sessions().size_bytes()));
        self.execute_verdicts();
        let pending: Vec<Place> = self.log.iter().map(|(_, place)| *place).collect();
        self.windows.assert_counts(&pending);
    }

    /// Returns the number of the first command that is refused. The client has not read that yet.
    fn run_until_refusal(&mut self, client: usize) -> u64 {
        loop {
            self.round();
            for (number, outcome) in &self.clients[client].inbox {
                if matches!(outcome, ClientOutcome::Busy { .. }) {
                    return *number;
                }
            }
        }
    }

    /// What the old leader held or had yet to commit is lost, and so are the connections.
    fn replace_leader(&mut self) {
        self.windows = ReplyWindows::new(self.now);
        self.log.clear();
        self.clients.iter_mut().for_each(Client::lose_connection);
    }

    /// Runs until every command is answered, and checks that no session was lost. Returns the rounds.
    fn finish(&mut self) -> u64 {
        let mut rounds = 0;
        while self.clients.iter().any(|client| !client.waiting.is_empty()) {
            self.round();
            rounds += 1;
            assert!(rounds < 5_000, "the clients should make progress");
        }
        assert_eq!(self.state.sessions().len(), self.clients.len(), "every session should still be open");
        for client in &self.clients {
            assert_eq!(client.applied.len() as u64, client.submitted);
        }
        rounds
    }
}

#[test]
fn bursts_of_any_size_are_answered_and_end_no_session() {
    for (clients, commands, reply_bytes) in
        [(1, 600, LARGE), (1, 40, 1 << 20), (1, 1_000, 20_000), (50, 40, LARGE), (100, 10, LARGE), (20, 200, 5_000)]
    {
        let mut world = World::new();
        for _ in 0..clients {
            world.connect().submit(commands, reply_bytes);
        }
        world.finish();
        assert!(world.clients.iter().all(|client| client.applied.is_sorted()), "{clients} × {commands}");
    }
}

#[test]
fn replies_survive_pauses_lost_connections_and_new_leaders() {
    for seed in 0..crate::util::sweep::sweep(4, 100) {
        let mut random = Rng::new(seed);
        let mut world = World::new();
        for _ in 0..=random.below(5) {
            let client = world.connect();
            for _ in 0..100 {
                client.submit(3, [1, 3_000, LARGE, LARGE][random.below(4) as usize]);
            }
        }
        for _ in 0..60 {
            let client = 1 + random.below(world.clients.len() as u64 - 1) as usize;
            match random.below(12) {
                0 => world.replace_leader(),
                1 | 2 => world.clients[client].lose_connection(),
                3 | 4 => world.clients[client].is_paused ^= true,
                5 => world.now += ClusterDuration::from_micros(random.below(12_000_000)),
                _ => {}
            }
            world.round();
        }
        for client in &mut world.clients {
            client.is_paused = false;
        }
        world.finish();
    }
}

#[test]
fn clients_that_have_exited_narrow_no_window() {
    let rounds = [0, 135].map(|exited| {
        let mut world = World::new();
        for _ in 0..exited {
            world.connect().submit(1, LARGE);
            world.finish();
        }
        world.now += ClusterDuration::from_micros(100_000);
        world.round();
        world.connect().submit(300, LARGE);
        world.finish()
    });
    assert_eq!(rounds[0], rounds[1]);
}

#[test]
fn paused_client_holds_back_nobody_else() {
    let mut world = World::new();
    world.connect().submit(600, LARGE);
    world.round();
    world.clients[1].is_paused = true;
    world.connect().submit(1_000, 1);
    for _ in 0..12 {
        world.round();
    }
    assert!(world.clients[2].waiting.is_empty());
    assert!(world.clients[1].applied.len() < 20);
    world.clients[1].is_paused = false;
    world.finish();
}

#[test]
fn small_replies_are_never_refused_and_soon_not_held() {
    let mut world = World::new();
    world.connect().submit(1_024, 8);
    assert!(world.finish() <= 10);
    world.clients[1].submit(500, 8);
    assert_eq!(world.finish(), 2);
    assert_eq!(world.clients[1].refusals, 0);
}

#[test]
fn window_grows_only_as_far_as_it_is_used_and_shrinks_when_idle() {
    let mut world = World::new();
    world.connect();
    for _ in 0..1_000 {
        world.clients[1].submit(1, 1);
        world.finish();
    }
    world.clients[1].submit(600, LARGE);
    world.finish();

    world.clients[1].submit(2_000, 1);
    world.finish();
    world.now += ClusterDuration::from_micros(11_000_000);
    world.round();
    world.clients[1].submit(600, LARGE);
    world.finish();
}

#[test]
fn clients_that_leave_after_a_burst_end_no_session() {
    let mut world = World::new();
    for _ in 0..100 {
        world.connect().submit(30, LARGE);
        world.finish();
    }
}

#[test]
fn bursts_leave_one_reply_behind_and_do_not_slow_later_ones() {
    let mut world = World::new();
    for bursts in 1..=25 {
        world.connect().submit(600, LARGE);
        let rounds = world.finish();
        assert!(rounds < 150, "burst {bursts} took {rounds} rounds");
        assert!(world.state.sessions().size_bytes() < bursts * 2 * LARGE as u64);
    }
}

#[test]
fn bursts_take_few_rounds_and_so_do_the_next_ones() {
    for (commands, reply_bytes, rounds_max) in
        [(1_000, 1, [8, 3, 2]), (1_000, 3_000, [13, 7, 7]), (600, LARGE, [46, 45, 45]), (40, 1 << 20, [34, 41, 41])]
    {
        let mut world = World::new();
        world.connect();
        for rounds_max in rounds_max {
            world.clients[1].submit(commands, reply_bytes);
            let rounds = world.finish();
            assert!(rounds <= rounds_max, "{commands} × {reply_bytes} took {rounds} rounds");
        }
    }
}

#[test]
fn commands_that_wait_for_a_second_are_refused_and_leave_nothing_behind() {
    let mut world = World::new();
    world.connect().submit(100, 1);
    world.send(1);
    // Nothing is committed, so the first window stays full.
    for (wait_ms, refusals) in [(0, 0), (950, 0), (100, 92), (11_000, 92)] {
        world.now += ClusterDuration::from_millis(wait_ms);
        world.resume();
        assert_eq!(world.clients[1].inbox.len(), refusals);
    }
    assert_eq!(world.finish(), 5);

    world.now += ClusterDuration::from_secs(11);
    world.round();
    assert!(world.windows.is_empty());
}

#[test]
fn late_answer_to_a_command_that_was_given_up_takes_no_room() {
    let mut world = World::new();
    world.connect().submit(8, LARGE);
    world.send(1);
    world.resume();
    world.clients[1].waiting.clear();
    world.clients[1].submit(1, 1);
    world.send(1);
    world.resume();
    assert_eq!(world.log.len(), 9, "the oldest unanswered command should pass a full window");
    assert_eq!(world.finish(), 2);
}

#[test]
fn retry_that_overtakes_the_release_of_earlier_replies_costs_only_a_round() {
    let mut world = World::new();
    world.connect().submit(200, LARGE);
    let refused = world.run_until_refusal(1);
    world.clients[1].inbox.retain(|(number, _)| *number != refused);

    // The retry has its first stamp, and so releases nothing.
    let stamp = world.clients[1].waiting[&refused].0;
    let command = Bytes::copy_from_slice(&LARGE.to_le_bytes());
    let retry = Submission { stamp, command, responder: Sender { client: 1, number: refused } };
    world.windows.offer(retry, || false, Some(world.state.sessions().size_bytes()));
    assert!(world.finish() < 20);
}

#[test]
fn client_gets_past_a_command_that_it_has_given_up_on() {
    let mut world = World::new();
    world.connect().submit(200, LARGE);
    let refused = world.run_until_refusal(1);
    world.clients[1].waiting.remove(&refused);
    world.clients[1].submitted -= 1;
    // The others are held for a second, which is 500 rounds, before one of them is asked for instead.
    assert!(world.finish() < 600);
}

#[test]
fn node_that_does_not_lead_holds_nothing_back() {
    let mut world = World::new();
    world.connect().submit(100, 1);
    world.send(1);
    world.execute_verdicts();
    assert_eq!(world.log.len(), 8);
    world.windows.resume(world.now + ClusterDuration::from_micros(200_000), None);
    world.execute_verdicts();
    assert_eq!(world.log.len(), 100);
}
