//! A state machine that takes 100 ms for each command: the protocol does not wait for it.

use std::collections::VecDeque;

use crate::machine::ReplicatedState;
use crate::node::{Applier, ClientOutcome, FrozenState, Node, NodeInput, NodeOutput};
use crate::raft::{
    Configuration, Envelope, Epoch, Index, Message, MessageKind, NodeId, Options, Raft, Recovered, Role, TICK_US, Term,
    Ticket,
};
use bytes::Bytes;

use crate::raft::tests::forge::{append, piece, snapshot};
use crate::support::second_machine::{Ledger, at};

/// How long the machines take for a command or a query.
const COMMAND_TICKS: u64 = 10;

/// Three nodes with perfect disks and links, whose machines work beside them.
struct Slow {
    nodes: Vec<Node>,
    wire: VecDeque<Envelope>,
    /// With the tick at which they come back.
    at_work: Vec<(usize, u64, Box<Applier>)>,
    now: u64,
    /// When the first node has sent a heartbeat to the second.
    heartbeats: Vec<u64>,
    answers: Vec<(Ticket, ClientOutcome)>,
    frozen: Vec<FrozenState>,
}

impl Slow {
    fn new(change: impl Fn(&mut Options)) -> Self {
        let configuration = Configuration::first(3);
        let node = |id| {
            let mut options = Options::new(NodeId(id), configuration.clone());
            change(&mut options);
            let raft = Raft::new(options, Recovered { epoch: Epoch(1), ..Recovered::default() }, 1);
            Node::new(raft, ReplicatedState::new(Box::new(Ledger::default())), 10_000)
        };
        let nodes = (1..=3).map(node).collect();
        let (wire, at_work, heartbeats, answers, frozen) = Default::default();
        let mut slow = Self { nodes, wire, at_work, now: 0, heartbeats, answers, frozen };
        while slow.nodes[0].status().role != Role::Leader {
            slow.now += 1;
            slow.turn(0, vec![NodeInput::Tick]);
        }
        slow.ticks(COMMAND_TICKS + 1);
        slow.heartbeats.clear();
        slow
    }

    fn turn(&mut self, place: usize, inputs: Vec<NodeInput>) {
        let mut todo = VecDeque::from([(place, inputs)]);
        while let Some((place, inputs)) = todo.pop_front() {
            let mut persisted = Vec::new();
            let (now, mut outputs) = (self.now, Vec::new());
            self.nodes[place].turn_within(now * TICK_US, inputs, &mut || false, &mut |output| outputs.push(output));
            for output in outputs {
                match output {
                    NodeOutput::Send(envelope) => {
                        let to_second = envelope.from == NodeId(1) && envelope.to == NodeId(2);
                        if to_second && envelope.message.kind() == MessageKind::Heartbeat {
                            self.heartbeats.push(now);
                        }
                        self.wire.push_back(envelope);
                    }
                    NodeOutput::Persist(persist) => persisted.push(NodeInput::Persisted(persist.point)),
                    NodeOutput::Work(machine) => self.at_work.push((place, now + COMMAND_TICKS, machine)),
                    NodeOutput::Answer(ticket, outcome) => self.answers.push((ticket, outcome)),
                    NodeOutput::Frozen(_, state) => self.frozen.push(*state),
                    _ => {}
                }
            }
            if !persisted.is_empty() {
                todo.push_back((place, persisted));
            } else if let Some(envelope) = self.wire.pop_front() {
                todo.push_back((envelope.to.0 as usize - 1, vec![NodeInput::Receive(envelope)]));
            }
        }
    }

    fn ticks(&mut self, count: u64) {
        for _ in 0..count {
            self.now += 1;
            let now = self.now;
            for (place, _, mut machine) in
                self.at_work.extract_if(.., |(_, back_at, _)| *back_at <= now).collect::<Vec<_>>()
            {
                let mut is_first = true;
                machine.work(&mut || std::mem::take(&mut is_first));
                self.turn(place, vec![NodeInput::Worked(machine)]);
            }
            (0..3).for_each(|place| self.turn(place, vec![NodeInput::Tick]));
        }
    }

    fn submit(&mut self, tickets: std::ops::Range<u64>) {
        let command = Bytes::copy_from_slice(&1_i64.to_le_bytes());
        let submit = |ticket| NodeInput::Submit { ticket: Ticket(ticket), command: command.clone() };
        self.turn(0, tickets.map(submit).collect());
    }

    /// What the machine replied to this client.
    fn reply(&self, ticket: u64) -> Option<(Index, u64)> {
        let (_, outcome) = self.answers.iter().find(|(answered, _)| *answered == Ticket(ticket))?;
        match outcome {
            ClientOutcome::Applied { position: crate::raft::LogPosition { index, .. }, reply }
            | ClientOutcome::Value { index, reply } => {
                Some((*index, u64::from_le_bytes(reply.as_ref().try_into().expect("a number"))))
            }
            other => panic!("{ticket} got {other:?}"),
        }
    }
}

#[test]
fn heartbeats_keep_their_interval_while_commands_take_100_ms() {
    let mut slow = Slow::new(|_| {});
    let term = slow.nodes[0].status().hard_state.current_term;
    slow.submit(1..11);
    slow.ticks(10 * COMMAND_TICKS + 1);
    let replies: Vec<_> = (1..11).filter_map(|ticket| slow.reply(ticket)).collect();
    assert_eq!(replies, (1..11).map(|line| (Index(line + 1), line)).collect::<Vec<_>>(), "all, in order");
    let gaps: Vec<_> = slow.heartbeats.windows(2).map(|two| two[1] - two[0]).collect();
    assert!(gaps.len() >= 19 && gaps.iter().all(|gap| *gap <= 5), "a heartbeat every 50 ms: {gaps:?}");
    for node in &slow.nodes {
        let status = node.status();
        assert_eq!((status.hard_state.current_term, status.leader), (term, Some(NodeId(1))), "no election");
        assert_eq!(status.applied, Index(11));
    }
}

#[test]
fn what_needs_the_state_gets_it_between_two_commands() {
    let mut slow = Slow::new(|options| options.snapshot_entries = 4);
    slow.submit(1..9);
    let query = Bytes::new();
    slow.turn(
        0,
        vec![NodeInput::ReadLocal { ticket: Ticket(20), query: query.clone() }, NodeInput::Freeze(Ticket(21))],
    );
    slow.ticks(2 * COMMAND_TICKS);
    slow.turn(0, vec![NodeInput::Read { by_lease: false, ticket: Ticket(22), query }]);
    slow.ticks(12 * COMMAND_TICKS);
    // The balance is the number of commands. The first entry is the leader's own.
    assert_eq!(slow.reply(20), Some((Index(2), 1)), "the command at which the machine was, no more");
    assert_eq!(slow.reply(22), Some((Index(9), 8)), "all that was committed before");
    assert_eq!(slow.reply(8), Some((Index(9), 8)));
    let frozen = slow.frozen.pop().expect("it was frozen");
    let (mut body, mut state) = (Vec::new(), ReplicatedState::new(Box::new(Ledger::default())));
    (frozen.body)(&mut body).expect("it is written to memory");
    state.restore(&mut body.as_slice()).expect("it was just written");
    let balance = i64::from_le_bytes(state.machine().query(b"").as_ref().try_into().expect("a number"));
    assert_eq!((balance as u64 + 1, state.digest()), (frozen.covers.last.index.0, frozen.digest.0));
}

#[test]
fn a_leader_whose_machine_is_behind_is_busy_and_loses_nothing() {
    let mut slow = Slow::new(|options| options.unapplied_entries_max = 3);
    slow.submit(1..4);
    slow.submit(4..6);
    let busy = |slow: &Slow, ticket| {
        slow.answers.iter().any(|(asked, outcome)| {
            *asked == Ticket(ticket) && matches!(outcome, ClientOutcome::Busy { uncommitted_bytes: 1.. })
        })
    };
    assert!(busy(&slow, 4) && busy(&slow, 5), "{:?}", slow.answers);
    slow.ticks(2 * COMMAND_TICKS);
    slow.submit(6..7);
    slow.ticks(4 * COMMAND_TICKS);
    assert_eq!(
        [1, 2, 3, 6].map(|ticket| slow.reply(ticket)),
        [2, 3, 4, 5].map(|index| Some((Index(index), index - 1)))
    );
}

/// A follower's machine is still busy with old entries when a newer state has arrived as a snapshot.
#[test]
fn a_machine_that_comes_back_too_late_is_put_away() {
    let options = Options::new(NodeId(1), Configuration::first(3));
    let raft = Raft::new(options, Recovered { epoch: Epoch(1), ..Recovered::default() }, 1);
    let mut node = Node::new(raft, ReplicatedState::new(Box::new(Ledger::default())), 10_000);
    let said = |message| {
        let (from, to, epoch) = (NodeId(2), NodeId(1), Epoch(1));
        NodeInput::Receive(Envelope { from, to, epoch, number: 0, term: Term(1), message })
    };
    let (mut at_work, mut answers) = (Vec::new(), Vec::new());
    let mut newer = ReplicatedState::new(Box::new(Ledger::default()));
    (1..=5).for_each(|index| drop(newer.apply(&9_i64.to_le_bytes(), at(index))));
    let mut newer = Some(newer);
    let snapshot = snapshot(&[1; 5], 3);
    let read = |ticket| NodeInput::ReadLocal { ticket: Ticket(ticket), query: Bytes::new() };
    let mut inputs = VecDeque::from([
        said(Message::AppendEntries(append(&[1; 2], 0, 2, 2))),
        read(1),
        said(piece(&snapshot, 0, snapshot.1.len())),
    ]);
    while let Some(input) = inputs.pop_front() {
        node.turn_within(0, [input], &mut || false, &mut |output| match output {
            NodeOutput::Persist(persist) => inputs.push_front(NodeInput::Persisted(persist.point)),
            NodeOutput::Restore(meta) => {
                inputs.extend(newer.take().map(|state| NodeInput::Restored { meta, state }));
            }
            NodeOutput::Work(machine) => at_work.push(machine),
            NodeOutput::Answer(ticket, outcome) => answers.push((ticket, outcome)),
            _ => {}
        });
    }
    // The old state has its entries to apply, the new one the query to answer.
    assert_eq!((at_work.len(), node.applied()), (2, Index(5)));
    for mut machine in at_work {
        machine.work(&mut || true);
        node.turn(0, [NodeInput::Worked(machine)], &mut |output| match output {
            NodeOutput::Applied { .. } => panic!("a snapshot covers it"),
            NodeOutput::Answer(ticket, outcome) => answers.push((ticket, outcome)),
            _ => {}
        });
    }
    let balance = Bytes::copy_from_slice(&45_i64.to_le_bytes());
    assert_eq!(node.machine().map(|machine| machine.query(b"")), Some(balance.clone()));
    assert_eq!(answers, [(Ticket(1), ClientOutcome::Value { index: Index(5), reply: balance })]);
}
