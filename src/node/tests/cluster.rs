//! Three nodes in virtual time, with small disks, little memory and state machines that a test can stop.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;

use crate::machine::kv::{self, KvStore};
use crate::machine::{ApplyContext, CommandSet, Frozen, ReplicatedState, StateMachine};
use crate::model::AlarmKind;
use crate::node::startup::restore;
use crate::node::store_notes::StoreNotes;
use crate::node::writer::Job;
use crate::node::{Applier, ClientOutcome, Node, NodeInput, NodeOutput, read_chunk};
use crate::raft::{
    Conditions, Configuration, FixedLimits, MemoryUse, NodeId, Options, Raft, Remembered, Role, SnapshotMeta,
    SnapshotRequest, TICK_US, Ticket,
};
use crate::storage::memory::{MemoryDisk, MemoryStorage};
use crate::storage::{Identity, Storage as _};

pub(super) const RESERVE: u64 = 64_000;
pub(super) const LARGE: u64 = 1 << 40;
pub(super) const LARGE_SNAPSHOT: u64 = 100_000;
const LIMITS: FixedLimits =
    FixedLimits { reserve_bytes: RESERVE, large_snapshot_bytes: LARGE_SNAPSHOT, ..FixedLimits::DEFAULT };

pub(super) type Machine = fn() -> Box<dyn StateMachine>;

pub(super) fn store() -> Box<dyn StateMachine> {
    Box::new(KvStore::new())
}

pub(super) fn store_without_sizes() -> Box<dyn StateMachine> {
    let store = KvStore::new();
    Box::new(Disguised { commands: store.commands(), knows_its_sizes: false, store })
}

/// Returns a machine whose command set, like that of most programs, counts every command as adding data.
pub(super) fn store_with_own_commands() -> Box<dyn StateMachine> {
    Box::new(Disguised { store: KvStore::new(), commands: &crate::machine::PlainText, knows_its_sizes: true })
}

/// A key-value store that passes for the state machine of another program.
struct Disguised {
    store: KvStore,
    knows_its_sizes: bool,
    commands: &'static dyn CommandSet,
}

impl StateMachine for Disguised {
    fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes {
        self.store.apply(command, context)
    }

    fn query(&self, query: &[u8]) -> Bytes {
        self.store.query(query)
    }

    fn snapshot(&self) -> Frozen {
        self.store.snapshot()
    }

    fn restore(&mut self, body: &mut dyn io::Read) -> io::Result<()> {
        self.store.restore(body)
    }

    fn digest(&self) -> u128 {
        self.store.digest()
    }

    fn size_bytes(&self) -> Option<u64> {
        if self.knows_its_sizes { self.store.size_bytes() } else { None }
    }

    fn memory_bytes(&self) -> Option<u64> {
        if self.knows_its_sizes { self.store.memory_bytes() } else { None }
    }

    fn summary(&self) -> String {
        self.store.summary()
    }

    fn commands(&self) -> &'static dyn CommandSet {
        self.commands
    }
}

pub(super) struct Host {
    pub(super) node: Node,
    pub(super) capacity: u64,
    pub(super) memory: Option<u64>,
    /// What the process is measured to use.
    pub(super) used_memory: u64,
    pub(super) is_machine_stopped: bool,
    pub(super) is_connected: bool,
    pub(super) storage: MemoryStorage,
    notes: StoreNotes,
    working: Option<Box<Applier>>,
}

impl Host {
    fn start(index: usize, disk: &MemoryDisk, capacity: u64, machine: Machine) -> Self {
        let id = NodeId(index as u64 + 1);
        let mut storage =
            disk.open(&Identity { cluster: 1, node: id, configuration: Configuration::first(3) }).unwrap();
        let recovered = storage.load().unwrap().recovered;
        let mut state = ReplicatedState::new(machine());
        if let Some(meta) = &recovered.snapshot {
            restore(&mut state, &*storage.snapshots(), meta).unwrap();
        }
        let options =
            Options { unapplied_entries_max: 20, append_entries_max: 4, ..Options::new(id, Configuration::first(3)) };
        let remembered = Remembered { committed: storage.committed(), ..Remembered::default() };
        let node = Node::new(Raft::resume(options, recovered, remembered, 1).with_limits(LIMITS), state, 500);
        Self {
            node,
            capacity,
            memory: None,
            used_memory: 0,
            is_machine_stopped: false,
            is_connected: true,
            storage,
            notes: StoreNotes::default(),
            working: None,
        }
    }

    pub(super) fn used(&self) -> u64 {
        self.storage.disk().used_bytes()
    }

    fn free(&self) -> u64 {
        self.capacity.checked_sub(self.used()).expect("a node should never overfill its disk")
    }

    pub(super) fn alarm(&self, kind: &AlarmKind) -> Option<String> {
        self.node.alarms().into_iter().find(|alarm| alarm.kind == *kind).map(|alarm| alarm.text.into())
    }

    /// Executes an output that concerns only this host, and returns its result.
    fn execute(&mut self, output: NodeOutput, machine: Machine) -> Option<NodeInput> {
        let snapshots = self.storage.snapshots();
        match output {
            NodeOutput::Persist(write) => {
                self.storage.persist(std::slice::from_ref(&write)).unwrap();
                Some(NodeInput::Persisted(write.point))
            }
            NodeOutput::TakeSnapshot { request, digest, frozen } => {
                let mut body = Vec::new();
                frozen(&mut body).unwrap();
                if self.free() < body.len() as u64 + LIMITS.stop_floor_bytes() {
                    return Some(NodeInput::SnapshotPostponed);
                }
                let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
                let (size_bytes, checksum) = snapshots.write(last, Box::new(move |to| to.write_all(&body))).unwrap();
                Some(NodeInput::SnapshotWritten(SnapshotMeta {
                    last,
                    chain,
                    configuration,
                    proposed_at_us,
                    digest,
                    size_bytes,
                    checksum,
                }))
            }
            NodeOutput::Restore(meta) => {
                let mut state = ReplicatedState::new(machine());
                restore(&mut state, &*snapshots, &meta).unwrap();
                Some(NodeInput::Restored { meta, state })
            }
            NodeOutput::ReadChunk(request) => Some(read_chunk(&*snapshots, request)),
            NodeOutput::Work(working) => {
                self.working = Some(working);
                None
            }
            _ => None,
        }
    }
}

pub(super) struct Cluster {
    pub(super) hosts: Vec<Host>,
    pub(super) answers: BTreeMap<Ticket, ClientOutcome>,
    machine: Machine,
    now_us: u64,
    tickets: u64,
}

impl Cluster {
    /// Starts a cluster that the first host leads.
    pub(super) fn start(capacities: [u64; 3], machine: Machine) -> Self {
        Self::start_with(capacities, machine, true)
    }

    /// Like [`Self::start`], but the third host has never been connected.
    pub(super) fn start_without_third(capacities: [u64; 3], machine: Machine) -> Self {
        Self::start_with(capacities, machine, false)
    }

    fn start_with(capacities: [u64; 3], machine: Machine, has_third: bool) -> Self {
        let hosts = (0..3).map(|index| Host::start(index, &MemoryDisk::new(), capacities[index], machine)).collect();
        let mut cluster = Self { hosts, answers: BTreeMap::new(), machine, now_us: 0, tickets: 0 };
        cluster.hosts[2].is_connected = has_third;
        cluster.run(60);
        cluster.transfer(Some(NodeId(1)));
        assert_eq!(cluster.leader(), 0);
        cluster
    }

    pub(super) fn restart(&mut self, index: usize) {
        let Host { storage, capacity, memory, .. } = self.hosts.remove(index);
        let disk = storage.disk();
        drop(storage);
        self.hosts.insert(index, Host { memory, ..Host::start(index, &disk, capacity, self.machine) });
    }

    pub(super) fn leader(&self) -> usize {
        self.hosts
            .iter()
            .position(|host| host.is_connected && host.node.status().role == Role::Leader)
            .expect("there should be a leader")
    }

    /// Passes an input to a node, and runs everything that follows from it.
    fn input(&mut self, index: usize, input: NodeInput) {
        let mut inputs = VecDeque::from([(index, input)]);
        while let Some((index, input)) = inputs.pop_front() {
            let host = &mut self.hosts[index];
            let grown_bytes = host.used_memory;
            let measured = |limit_bytes: u64| MemoryUse {
                limit_bytes,
                free_bytes: limit_bytes.saturating_sub(grown_bytes),
                grown_bytes,
            };
            host.node.measure_memory(|_| host.memory.map(measured));
            host.node.set_free_bytes(Some(host.free()));
            let mut outputs = Vec::new();
            host.node.turn_within(self.now_us, [input], &mut || !host.is_machine_stopped, &mut |it| outputs.push(it));
            host.notes.after_turn(self.now_us, &mut host.node, &mut |job| {
                if let Job::Committed(entry) = job {
                    host.storage.note_committed(entry).unwrap();
                }
            });
            for output in outputs {
                match output {
                    NodeOutput::Send(envelope) => {
                        let to = envelope.to.0 as usize - 1;
                        if self.hosts[index].is_connected && self.hosts[to].is_connected {
                            inputs.push_back((to, NodeInput::Receive(envelope)));
                        }
                    }
                    NodeOutput::Answer(ticket, outcome) => drop(self.answers.insert(ticket, outcome)),
                    output => inputs.extend(self.hosts[index].execute(output, self.machine).map(|it| (index, it))),
                }
            }
        }
    }

    pub(super) fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now_us += TICK_US;
            let conditions: Conditions =
                (1..).map(NodeId).zip(self.hosts.iter().map(|host| host.node.condition())).collect();
            for index in 0..3 {
                let host = &mut self.hosts[index];
                host.node.set_conditions(conditions.clone());
                let handover = host.node.take_handover();
                if !host.is_machine_stopped
                    && let Some(working) = host.working.take()
                {
                    self.input(index, NodeInput::Worked(working));
                }
                if handover.is_some() {
                    self.request(index, |ticket| NodeInput::Transfer { ticket, to: handover });
                }
                self.input(index, NodeInput::Tick);
            }
        }
    }

    pub(super) fn request(&mut self, index: usize, input: impl FnOnce(Ticket) -> NodeInput) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.input(index, input(ticket));
        ticket
    }

    pub(super) fn transfer(&mut self, to: Option<NodeId>) {
        self.request(self.leader(), |ticket| NodeInput::Transfer { ticket, to });
        self.run(10);
    }

    /// Sends a request to the leader, and waits for its answer. Returns the reason of a refusal.
    pub(super) fn ask(&mut self, input: impl FnOnce(Ticket) -> NodeInput) -> Result<Bytes, String> {
        let ticket = self.request(self.leader(), input);
        loop {
            self.run(1);
            match self.answers.remove(&ticket) {
                Some(ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. }) => return Ok(reply),
                Some(ClientOutcome::NotApplied { reason }) => return Err(reason.to_string()),
                Some(other) => panic!("the request should be served or refused: {other:?}"),
                None => {}
            }
        }
    }

    pub(super) fn submit(&mut self, line: &str) -> Result<Bytes, String> {
        self.ask(|ticket| NodeInput::Submit { ticket, command: kv::parse_command(line).unwrap() })
    }

    /// Waits for the followers, and checks that every node has this many keys.
    pub(super) fn assert_keys(&mut self, count: u64) {
        self.run(300);
        for host in &self.hosts {
            assert_eq!(host.node.machine().unwrap().summary(), format!("{count} keys"), "{:?}", host.node.alarms());
        }
    }
}
