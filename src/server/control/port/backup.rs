//! Streams a backup of the node's state, frozen at one log entry, to a console in pieces.
//!
//! A thread writes the state into a short queue and blocks when the queue is full. The console
//! requests one piece at a time, so only a few pieces are in memory even if it is slow. The node
//! keeps running meanwhile.
//!
//! Only one backup runs at a time, and an abandoned backup times out. A piece that is requested
//! again after a reconnection has the same content.

use std::io::{self, Write};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep_until};
use xxhash_rust::xxh3::Xxh3;

use super::state::ServerState;
use crate::machine::Frozen;
use crate::model::refusal::{RefusalCode, Refused};
use crate::model::{Advice, message};
use crate::node::FrozenState;
use crate::raft::{Digest, SnapshotMeta};
use crate::server::control::audit::AuditEntry;
use crate::server::control::protocol::{BackupPart, ControlReply};
use crate::util::sync::lock;

/// The size of a backup piece, which is a quarter of the maximum frame size.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// The maximum number of backup pieces queued for the console.
const QUEUE_CAPACITY: usize = 8;

/// A backup is abandoned if no piece is requested or on its way for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A backup that a console is downloading.
pub(super) struct BackupStream {
    parts: Mutex<Parts>,
    /// The time at which a piece was last read or on its way, or `None` once all pieces have been read.
    read_at: std::sync::Mutex<Option<Instant>>,
}

struct Parts {
    receiver: mpsc::Receiver<BackupPart>,
    /// The index of the next piece of the backup that the console will read.
    next: u64,
    /// The backup piece that was sent last, kept in case the console requests it again.
    last: Option<BackupPart>,
}

impl ServerState {
    /// Freezes the node's state and starts streaming it.
    pub(super) async fn begin_backup(self: Arc<Self>, mut entry: AuditEntry) -> ControlReply {
        let session = entry.session;
        let begun = match self.spec.node.freeze().await {
            Ok(state) => self.send_backup(session, state),
            Err(refused) => Err(refused),
        };
        entry.result = match &begun {
            Ok(BackupPart::Begun { meta, .. }) => format!("started, up to entry {}", meta.last),
            Ok(_) => "begun".to_owned(),
            Err(refused) => format!("refused: {refused}"),
        };
        self.audit(entry);
        begun.map_or_else(|Refused { code, message }| ControlReply::Refused { code, message }, ControlReply::Backup)
    }

    fn send_backup(&self, session: u128, state: FrozenState) -> Result<BackupPart, Refused> {
        let FrozenState { covers, digest, summary, body } = state;
        let mut current = lock(&self.backup);
        if current
            .as_ref()
            .is_some_and(|(owner, stream)| *owner != session && stream.is_active() && self.is_connected(*owner))
        {
            let why =
                message!["another backup of this node is in progress: wait for it to finish", Advice::OrChooseNode];
            return Err(Refused::new(RefusalCode::NotReady, why));
        }
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let parts = Mutex::new(Parts { receiver, next: 0, last: None });
        let stream = Arc::new(BackupStream { parts, read_at: Some(Instant::now()).into() });
        tokio::spawn(cancel_when_abandoned(Arc::downgrade(&stream)));
        *current = Some((session, stream));
        drop(current);
        let thread = std::thread::Builder::new().name("backup".into());
        let started = thread.spawn(move || {
            if let Err(error) = send(body, &sender) {
                tracing::info!(%error, "a backup download was not completed");
            }
        });
        started
            .map_err(|error| Refused::new(RefusalCode::NotReady, format!("cannot start the backup thread: {error}")))?;
        let covers = Box::new(SnapshotMeta {
            last: covers.last,
            chain: covers.chain,
            configuration: covers.configuration,
            proposed_at_us: covers.proposed_at_us,
            digest,
            size_bytes: 0,
            checksum: Digest::default(),
        });
        Ok(BackupPart::Begun { meta: covers, summary })
    }

    /// Postpones the timeout of the session's backup, if it has one, because a slow link is still delivering.
    pub(super) fn keep_backup(&self, session: u128) {
        if let Some((owner, stream)) = &*lock(&self.backup)
            && *owner == session
            && stream.is_active()
            && let Some(read_at) = &mut *lock(&stream.read_at)
        {
            *read_at = Instant::now();
        }
    }

    /// Waits for the backup piece with the given number.
    pub(super) async fn read_backup(self: Arc<Self>, session: u128, piece: u64) -> ControlReply {
        let current = lock(&self.backup).clone();
        let found = match current.filter(|(owner, _)| *owner == session) {
            Some((_, stream)) => stream.read(piece).await,
            None => None,
        };
        found.map_or_else(
            || ControlReply::Refused {
                code: RefusalCode::Invalid,
                message: "this backup is no longer available: start a new one".into(),
            },
            ControlReply::Backup,
        )
    }
}

impl BackupStream {
    /// Returns whether the backup is unfinished and has been read from recently.
    fn is_active(&self) -> bool {
        lock(&self.read_at).is_some_and(|at| at.elapsed() < IDLE_TIMEOUT)
    }

    async fn read(&self, piece: u64) -> Option<BackupPart> {
        let mut parts = self.parts.lock().await;
        if piece.checked_add(1) == Some(parts.next) {
            return parts.last.clone();
        }
        if piece != parts.next {
            return None;
        }
        let part = parts.receiver.recv().await?;
        let is_end = matches!(part, BackupPart::End { .. });
        *lock(&self.read_at) = (!is_end).then(Instant::now);
        parts.next += 1;
        parts.last = Some(part.clone());
        Some(part)
    }
}

/// Ends the thread of a backup that nobody reads, which frees the frozen state.
async fn cancel_when_abandoned(stream: Weak<BackupStream>) {
    while let Some(stream) = stream.upgrade() {
        let mut parts = stream.parts.lock().await;
        let Some(read_at) = *lock(&stream.read_at) else { return };
        if !stream.is_active() {
            return parts.receiver.close();
        }
        // A backup that is replaced meanwhile must be freed at once.
        drop(parts);
        drop(stream);
        sleep_until(read_at + IDLE_TIMEOUT).await;
    }
}

/// Serializes the frozen state into the queue of backup pieces.
fn send(body: Frozen, sender: &mpsc::Sender<BackupPart>) -> io::Result<()> {
    let mut pieces = PieceWriter { sender, buffer: Vec::with_capacity(PIECE_BYTES), hash: Xxh3::new(), size_bytes: 0 };
    body(&mut pieces)?;
    pieces.flush()?;
    let end = BackupPart::End { size_bytes: pieces.size_bytes, checksum: Digest(pieces.hash.digest128()) };
    enqueue(sender, end)
}

/// Queues a backup part, waiting for space. Fails if the backup was canceled.
fn enqueue(sender: &mpsc::Sender<BackupPart>, part: BackupPart) -> io::Result<()> {
    sender.blocking_send(part).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

struct PieceWriter<'a> {
    sender: &'a mpsc::Sender<BackupPart>,
    buffer: Vec<u8>,
    hash: Xxh3,
    size_bytes: u64,
}

impl Write for PieceWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PIECE_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == PIECE_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let piece = std::mem::replace(&mut self.buffer, Vec::with_capacity(PIECE_BYTES));
        self.hash.update(&piece);
        self.size_bytes += piece.len() as u64;
        enqueue(self.sender, BackupPart::Piece(Bytes::from(piece)))
    }
}
