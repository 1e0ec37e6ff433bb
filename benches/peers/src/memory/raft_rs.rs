//! Drives raft-rs cores in the same way as raft-tui's cores.
//!
//! Commands are not copied, the message size limit matches raft-tui's, and nothing is logged or
//! encoded.

use anyhow::ensure;
use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};

use super::{COMPACT_EVERY, Cores, KEEP_ENTRIES, NODES};

/// The message size limit. By default, raft-rs sends only one entry per message.
const MESSAGE_BYTES: u64 = 1 << 20;

pub(super) struct Group {
    nodes: Vec<RawNode<MemStorage>>,
    wire: Vec<Message>,
    is_batched: bool,
}

impl Group {
    pub(super) fn new(is_batched: bool) -> anyhow::Result<Self> {
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let nodes = (1..=NODES).map(|id| {
            let config = Config { max_size_per_msg: MESSAGE_BYTES, batch_append: is_batched, ..Config::new(id) };
            RawNode::new(&config, MemStorage::new_with_conf_state((1..=NODES, [])), &logger)
        });
        let mut group = Self { nodes: nodes.collect::<Result<_, _>>()?, wire: Vec::new(), is_batched };
        group.nodes[0].campaign()?;
        group.deliver()?;
        ensure!(group.nodes[0].raft.state == StateRole::Leader, "the first node was not elected");
        Ok(group)
    }

    /// Processes a node's ready state until it has none left.
    fn settle(&mut self, place: usize) -> raft::Result<()> {
        let node = &mut self.nodes[place];
        while node.has_ready() {
            let mut ready = node.ready();
            self.wire.extend(ready.take_messages());
            node.store().wl().append(ready.entries())?;
            if let Some(state) = ready.hs() {
                node.store().wl().set_hardstate(state.clone());
            }
            self.wire.extend(ready.take_persisted_messages());
            self.wire.extend(node.advance(ready).take_messages());
            node.advance_apply();
        }
        let log = &node.raft.raft_log;
        if log.applied >= log.first_index() + COMPACT_EVERY + KEEP_ENTRIES {
            node.store().wl().compact(log.applied - KEEP_ENTRIES)?;
        }
        Ok(())
    }

    /// Delivers messages in batches, so that each node receives all pending messages before it
    /// acts.
    fn deliver(&mut self) -> anyhow::Result<()> {
        loop {
            (0..self.nodes.len()).try_for_each(|place| self.settle(place))?;
            if self.wire.is_empty() {
                return Ok(());
            }
            for message in self.wire.drain(..) {
                self.nodes[message.to as usize - 1].step(message)?;
            }
        }
    }
}

impl Cores for Group {
    fn turn(&mut self, proposals: u64, command: &Bytes) -> anyhow::Result<()> {
        let (messages, each) = if self.is_batched { (1, proposals) } else { (proposals, 1) };
        for _ in 0..messages {
            // Build the message directly, because `propose` would copy the command.
            let entries = (0..each).map(|_| Entry { data: command.clone(), ..Entry::default() }).collect();
            self.nodes[0].step(Message {
                msg_type: MessageType::MsgPropose,
                from: 1,
                entries,
                ..Message::default()
            })?;
        }
        self.deliver()
    }

    fn applied(&self) -> u64 {
        self.nodes[0].raft.raft_log.applied
    }

    #[cfg(test)]
    fn first_index(&self) -> u64 {
        self.nodes[0].raft.raft_log.first_index()
    }
}
