//! Tests that the protocol does not wait for a state machine that takes 100 ms per command.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::machine::ReplicatedState;
use crate::node::{Applier, ClientOutcome, FrozenState, Node, NodeInput, NodeOutput};
use crate::raft::tests::messages::{append, snapshot, snapshot_chunk};
use crate::raft::{
    Configuration, Envelope, Epoch, Index, Message, MessageKind, NodeId, Options, Raft, Recovered, Role, TICK_US, Term,
    Ticket,
};
use crate::support::second_machine::{Ledger, at};

/// The number of ticks that a state machine takes for one command or query.
const COMMAND_TICKS: u64 = 10;

/// Three nodes with perfect disks and links, whose state machines run in the background.
struct SlowCluster {
    nodes: Vec<Node>,
    in_flight: VecDeque<Envelope>,
    /// The state machines that are running in the background, as (node, tick at which it finishes,
    /// machine).
    in_background: Vec<(usize, u64, Box<Applier>)>,
    now: u64,
    /// The ticks at which node 1 sent a heartbeat to node 2.
    heartbeats: Vec<u64>,
    outcomes: Vec<(Ticket, ClientOutcome)>,
    frozen: Vec<FrozenState>,
}

impl SlowCluster {
    fn new(change: impl Fn(&mut Options)) -> Self {
        let configuration = Configuration::first(3);
        let node = |id| {
            let mut options = Options::new(NodeId(id), configuration.clone());
            change(&mut options);
            let raft = Raft::new(options, Recovered { epoch: Epoch(1), ..Recovered::default() }, 1);
            Node::new(raft, ReplicatedState::new(Box::new(Ledger::default())), 10_000)
        };
        let nodes = (1..=3).map(node).collect();
        let mut cluster = Self {
            nodes,
            in_flight: VecDeque::new(),
            in_background: Vec::new(),
            now: 0,
            heartbeats: Vec::new(),
            outcomes: Vec::new(),
            frozen: Vec::new(),
        };
        while cluster.nodes[0].status().role != Role::Leader {
            cluster.now += 1;
            cluster.turn(0, vec![NodeInput::Tick]);
        }
        cluster.ticks(COMMAND_TICKS + 1);
        cluster.heartbeats.clear();
        cluster
    }

    fn turn(&mut self, node_index: usize, inputs: Vec<NodeInput>) {
        let mut todo = VecDeque::from([(node_index, inputs)]);
        while let Some((node_index, inputs)) = todo.pop_front() {
            let mut persisted = Vec::new();
            let now = self.now;
            let mut outputs = Vec::new();
            self.nodes[node_index]
                .turn_within(now * TICK_US, inputs, &mut || false, &mut |output| outputs.push(output));
            for output in outputs {
                match output {
                    NodeOutput::Send(envelope) => {
                        let to_second = envelope.from == NodeId(1) && envelope.to == NodeId(2);
                        if to_second && envelope.message.kind() == MessageKind::Heartbeat {
                            self.heartbeats.push(now);
                        }
                        self.in_flight.push_back(envelope);
                    }
                    NodeOutput::Persist(persist) => persisted.push(NodeInput::Persisted(persist.point)),
                    NodeOutput::Work(machine) => self.in_background.push((node_index, now + COMMAND_TICKS, machine)),
                    NodeOutput::Answer(ticket, outcome) => self.outcomes.push((ticket, outcome)),
                    NodeOutput::Frozen(_, state) => self.frozen.push(*state),
                    _ => {}
                }
            }
            if !persisted.is_empty() {
                todo.push_back((node_index, persisted));
            } else if let Some(envelope) = self.in_flight.pop_front() {
                todo.push_back((envelope.to.0 as usize - 1, vec![NodeInput::Receive(envelope)]));
            }
        }
    }

    fn ticks(&mut self, count: u64) {
        for _ in 0..count {
            self.now += 1;
            let now = self.now;
            for (node_index, _, mut machine) in
                self.in_background.extract_if(.., |(_, done_at, _)| *done_at <= now).collect::<Vec<_>>()
            {
                let mut is_first = true;
                machine.work(&mut || std::mem::take(&mut is_first));
                self.turn(node_index, vec![NodeInput::Worked(machine)]);
            }
            (0..3).for_each(|node_index| self.turn(node_index, vec![NodeInput::Tick]));
        }
    }

    fn submit(&mut self, tickets: std::ops::Range<u64>) {
        let command = Bytes::copy_from_slice(&1_i64.to_le_bytes());
        let submit = |ticket| NodeInput::Submit { ticket: Ticket(ticket), command: command.clone() };
        self.turn(0, tickets.map(submit).collect());
    }

    /// Returns the index and value of the state machine's reply to a client.
    fn reply(&self, ticket: u64) -> Option<(Index, u64)> {
        let (_, outcome) = self.outcomes.iter().find(|(answered, _)| *answered == Ticket(ticket))?;
        match outcome {
            ClientOutcome::Applied { position: crate::raft::LogPosition { index, .. }, reply }
            | ClientOutcome::Value { index, reply } => {
                Some((*index, u64::from_le_bytes(reply.as_ref().try_into().unwrap())))
            }
            other => panic!("{ticket} got {other:?}"),
        }
    }
}

#[test]
fn slow_commands_do_not_delay_heartbeats() {
    let mut cluster = SlowCluster::new(|_| {});
    let term = cluster.nodes[0].status().hard_state.current_term;
    cluster.submit(1..11);
    cluster.ticks(10 * COMMAND_TICKS + 1);
    let replies: Vec<_> = (1..11).filter_map(|ticket| cluster.reply(ticket)).collect();
    assert_eq!(replies, (1..11).map(|count| (Index(count + 1), count)).collect::<Vec<_>>(), "all, in order");
    let gaps: Vec<_> = cluster.heartbeats.windows(2).map(|two| two[1] - two[0]).collect();
    assert!(gaps.len() >= 19 && gaps.iter().all(|gap| *gap <= 5), "a heartbeat every 50 ms: {gaps:?}");
    for node in &cluster.nodes {
        let status = node.status();
        assert_eq!((status.hard_state.current_term, status.leader), (term, Some(NodeId(1))), "no election");
        assert_eq!(status.applied, Index(11));
    }
}

#[test]
fn local_reads_and_backups_are_served_between_slow_commands() {
    let mut cluster = SlowCluster::new(|options| options.snapshot_entries = 4);
    cluster.submit(1..9);
    let query = Bytes::new();
    cluster.turn(
        0,
        vec![NodeInput::ReadLocal { ticket: Ticket(20), query: query.clone() }, NodeInput::Freeze(Ticket(21))],
    );
    cluster.ticks(2 * COMMAND_TICKS);
    cluster.turn(0, vec![NodeInput::Read { by_lease: false, ticket: Ticket(22), query }]);
    cluster.ticks(12 * COMMAND_TICKS);
    // Each reply is (log index, number of applied commands). The index exceeds the count by one,
    // because the log starts with the leader's no-op entry.
    assert_eq!(cluster.reply(20), Some((Index(2), 1)), "a local read waits only for the current command");
    assert_eq!(cluster.reply(22), Some((Index(9), 8)), "a linearizable read sees all committed commands");
    assert_eq!(cluster.reply(8), Some((Index(9), 8)));
    let frozen = cluster.frozen.pop().unwrap();
    let mut body = Vec::new();
    let mut state = ReplicatedState::new(Box::new(Ledger::default()));
    (frozen.body)(&mut body).unwrap();
    state.restore(&mut body.as_slice()).unwrap();
    let balance = i64::from_le_bytes(state.machine().query(b"").as_ref().try_into().unwrap());
    assert_eq!((balance as u64 + 1, state.digest()), (frozen.covers.last.index.0, frozen.digest.0));
}

#[test]
fn leader_answers_busy_when_its_state_machine_lags() {
    let mut cluster = SlowCluster::new(|options| options.unapplied_entries_max = 3);
    cluster.submit(1..4);
    cluster.submit(4..6);
    let busy = |cluster: &SlowCluster, ticket| {
        cluster.outcomes.iter().any(|(answered, outcome)| {
            *answered == Ticket(ticket) && matches!(outcome, ClientOutcome::Busy { uncommitted_bytes: 1.. })
        })
    };
    assert!(busy(&cluster, 4) && busy(&cluster, 5), "{:?}", cluster.outcomes);
    cluster.ticks(2 * COMMAND_TICKS);
    cluster.submit(6..7);
    cluster.ticks(4 * COMMAND_TICKS);
    assert_eq!(
        [1, 2, 3, 6].map(|ticket| cluster.reply(ticket)),
        [2, 3, 4, 5].map(|index| Some((Index(index), index - 1)))
    );
}

/// A snapshot with a newer state arrives while a follower's state machine is applying old entries.
#[test]
fn state_machine_superseded_by_snapshot_is_discarded() {
    let options = Options::new(NodeId(1), Configuration::first(3));
    let raft = Raft::new(options, Recovered { epoch: Epoch(1), ..Recovered::default() }, 1);
    let mut node = Node::new(raft, ReplicatedState::new(Box::new(Ledger::default())), 10_000);
    let receive = |message| {
        NodeInput::Receive(Envelope {
            from: NodeId(2),
            to: NodeId(1),
            epoch: Epoch(1),
            number: 0,
            term: Term(1),
            message,
        })
    };
    let mut in_background = Vec::new();
    let mut outcomes = Vec::new();
    let mut newer = ReplicatedState::new(Box::new(Ledger::default()));
    (1..=5).for_each(|index| drop(newer.apply(&9_i64.to_le_bytes(), at(index))));
    let mut newer = Some(newer);
    let snapshot = snapshot(&[1; 5], 3);
    let read = |ticket| NodeInput::ReadLocal { ticket: Ticket(ticket), query: Bytes::new() };
    let mut inputs = VecDeque::from([
        receive(Message::AppendEntries(append(&[1; 2], 0, 2, 2))),
        read(1),
        receive(snapshot_chunk(&snapshot, 0, snapshot.1.len())),
    ]);
    while let Some(input) = inputs.pop_front() {
        node.turn_within(0, [input], &mut || false, &mut |output| match output {
            NodeOutput::Persist(persist) => inputs.push_front(NodeInput::Persisted(persist.point)),
            NodeOutput::Restore(meta) => {
                inputs.extend(newer.take().map(|state| NodeInput::Restored { meta, state }));
            }
            NodeOutput::Work(machine) => in_background.push(machine),
            NodeOutput::Answer(ticket, outcome) => outcomes.push((ticket, outcome)),
            _ => {}
        });
    }
    // Two state machines are now in the background. The one from before the snapshot still has
    // entries to apply. The one restored from the snapshot has the query to answer.
    assert_eq!((in_background.len(), node.applied()), (2, Index(5)));
    for mut machine in in_background {
        machine.work(&mut || true);
        node.turn(0, [NodeInput::Worked(machine)], &mut |output| match output {
            NodeOutput::Applied { .. } => panic!("an entry covered by the snapshot was reported as applied"),
            NodeOutput::Answer(ticket, outcome) => outcomes.push((ticket, outcome)),
            _ => {}
        });
    }
    let balance = Bytes::copy_from_slice(&45_i64.to_le_bytes());
    assert_eq!(node.machine().map(|machine| machine.query(b"")), Some(balance.clone()));
    assert_eq!(outcomes, [(Ticket(1), ClientOutcome::Value { index: Index(5), reply: balance })]);
}
