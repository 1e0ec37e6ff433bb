//! Sends messages that no correct peer would send. A node must ignore a malformed message, and must
//! halt on a message that proves a violation of Raft's rules.

use bytes::Bytes;

use super::cluster::{ScriptedCluster, require};
use crate::node::{NodeInput, NodeOutput};
use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Batch, Digest, Entry, EntryKind, Envelope, Epoch, Index, LogPosition, Message, SnapshotMeta, Status, Term,
};
use crate::safety::CheckResult;
use crate::sim::coverage::Situation;
use crate::sim::host::{host_index, node_id};

/// Builds messages for a cluster whose nodes all have the same, fully committed log.
struct Forger {
    leader: usize,
    follower: usize,
    other: usize,
    status: Status,
    chain: Digest,
}

impl Forger {
    fn envelope(&self, from: usize, to: usize, message: Message) -> Envelope {
        Envelope {
            from: node_id(from),
            to: node_id(to),
            epoch: Epoch(1),
            number: 0,
            term: self.status.last.term,
            message,
        }
    }

    /// Returns the position of the last log entry, with `indexes` added to its index and `terms`
    /// added to its term.
    fn position(&self, indexes: i64, terms: i64) -> LogPosition {
        let LogPosition { index, term } = self.status.last;
        LogPosition::new(index.0.saturating_add_signed(indexes), term.0.saturating_add_signed(terms))
    }

    fn append(&self, prev: LogPosition, prev_chain: Option<Digest>, entry: Option<LogPosition>) -> Envelope {
        let entry = entry.map(|at| Entry::chained(self.chain, at, EntryKind::NoOp, 0, Bytes::new()));
        let entries = Batch::from(Vec::from_iter(entry));
        let commit = self.status.commit;
        let append = AppendEntries {
            prev,
            prev_chain,
            entries,
            commit,
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
            applied: None,
        };
        self.envelope(self.leader, self.follower, Message::AppendEntries(append))
    }

    fn snapshot(&self, last: LogPosition) -> Envelope {
        let chain = self.chain;
        let configuration = self.status.configuration.clone();
        let meta = SnapshotMeta {
            last,
            chain,
            configuration,
            proposed_at_us: 0,
            digest: chain,
            size_bytes: 2,
            checksum: chain,
        };
        let piece = InstallSnapshot {
            meta,
            offset: 0,
            chunk: Bytes::from_static(b"x"),
            stream: 1,
            round: 1,
            your_epoch: Epoch(1),
        };
        self.envelope(self.leader, self.follower, Message::InstallSnapshot(piece))
    }

    /// Returns malformed messages, each paired with the host that should receive it.
    fn malformed(&self) -> Vec<(usize, Envelope)> {
        let last = self.position(0, 0);
        let beyond = self.position(1, 0).index;
        let valid = self.append(last, None, Some(self.position(1, 0)));
        let lost = |from, had, your_epoch| self.envelope(from, self.follower, Message::LostEntries { had, your_epoch });
        let to_follower = [
            self.append(last, None, Some(self.position(2, 0))),
            self.append(last, None, Some(self.position(1, 1))),
            self.append(last, None, Some(self.position(1, -1))),
            self.append(self.position(0, 1), None, None),
            self.append(LogPosition { index: Index::ZERO, ..last }, None, None),
            self.snapshot(self.position(5, 1)),
            Envelope { to: node_id(self.other), ..valid.clone() },
            Envelope { from: valid.to, ..valid.clone() },
            Envelope { term: Term(u64::MAX), ..valid },
            lost(self.other, beyond, Epoch(1)),
            lost(self.leader, beyond, Epoch::ZERO),
            lost(self.leader, last.index, Epoch(1)),
        ];
        let replies =
            [(1, true, beyond), (u64::MAX, false, last.index)].into_iter().flat_map(|(round, counted, match_index)| {
                let accepted = AppendOutcome::Accepted { match_index };
                let installed = SnapshotOutcome::Installed { match_index };
                [
                    Message::AppendEntriesReply(AppendEntriesReply { stream: 1, round, counted, outcome: accepted }),
                    Message::InstallSnapshotReply(InstallSnapshotReply {
                        last,
                        stream: 1,
                        round,
                        counted,
                        outcome: installed,
                    }),
                ]
            });
        let to_leader = replies.map(|reply| (self.leader, self.envelope(self.follower, self.leader, reply)));
        to_follower.into_iter().map(|envelope| (self.follower, envelope)).chain(to_leader).collect()
    }

    /// Returns messages that each prove a violation: a second leader in the same term, different
    /// entries at the same position, or a leader that lacks a committed entry.
    fn violations(&self) -> Vec<Envelope> {
        let heartbeat = self.append(self.position(0, 0), None, None);
        let in_next_term = |envelope: Envelope| Envelope { term: envelope.term.next(), ..envelope };
        vec![
            self.envelope(self.other, self.leader, heartbeat.message.clone()),
            self.envelope(self.other, self.follower, heartbeat.message),
            self.append(self.position(0, 0), Some(Digest(!self.chain.0)), None),
            self.append(self.position(-1, 0), None, Some(self.position(0, 0))),
            in_next_term(self.append(self.position(0, 1), None, None)),
            in_next_term(self.append(self.position(-1, 0), None, Some(self.position(0, 1)))),
            in_next_term(self.snapshot(self.position(0, 1))),
            in_next_term(self.snapshot(self.position(-1, 1))),
            self.snapshot(self.position(3, -1)),
        ]
    }
}

/// Passes messages to a node as one batch of inputs, and returns whether the node writes, sends or
/// panics. This bypasses the invariant checks, which assume correct peers.
fn reacts(cluster: &mut ScriptedCluster<'_>, host: usize, messages: Vec<Envelope>) -> bool {
    let now_us = cluster.world.hosts[host].clock.now_us(cluster.world.ctx.now_us());
    let mut reacts = false;
    let Some(node) = cluster.world.hosts[host].node_mut() else { return false };
    let turn = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        let mut emit = |output| reacts |= matches!(output, NodeOutput::Persist(_) | NodeOutput::Send(_));
        node.turn(now_us, messages.into_iter().map(NodeInput::Receive), &mut emit);
    }));
    reacts || turn.is_err()
}

pub(super) fn run(cluster: &mut ScriptedCluster<'_>) -> CheckResult {
    // Move to a second term, so that forged log positions can refer to an earlier term.
    let [other, leader, follower] = cluster.form()?;
    let ticket = cluster.world.hosts[other].new_ticket();
    cluster.world.send_input(other, NodeInput::Transfer { ticket, to: Some(node_id(leader)) })?;
    cluster.converge(&[leader])?;
    cluster.write(leader, 2)?;
    cluster.converge(&[leader, follower, other])?;
    let status = cluster.wait_for("the leader", |it| it.status(leader))?;
    let forger = Forger { leader, follower, other, status, chain: cluster.world.hosts[leader].disk.durable().2 };
    let state = |status: Status| {
        let peers: Vec<_> = status.peers.iter().map(|peer| (peer.match_index, peer.counted)).collect();
        (status.hard_state, status.last, status.quarantined, status.halted, peers)
    };
    for (host, message) in forger.malformed() {
        let before = cluster.status(host).map(state);
        let is_ignored = !reacts(cluster, host, vec![message.clone()]) && cluster.status(host).map(state) == before;
        require(is_ignored, || format!("{} acts on `{message}`", node_id(host)))?;
    }
    cluster.coverage.hit(Situation::ForgeryIgnored);
    let violations = forger.violations();
    let proof = &violations[cluster.rng.below(violations.len() as u64) as usize];
    let host = host_index(proof.to);
    // A node that halts must also drop its reply to an earlier message in the same batch.
    let earlier = forger.envelope(other, host, Message::PreVote { last: forger.status.last });
    let is_silent = !reacts(cluster, host, vec![earlier.clone(), proof.clone(), earlier]);
    require(is_silent && cluster.has_halted(host), || format!("{} does not halt at once on `{proof}`", proof.to))?;
    cluster.coverage.hit(Situation::HaltedWithLog);
    Ok(())
}
