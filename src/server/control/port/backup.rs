//! A backup on its way to a console: the node's state, frozen at one entry, in pieces.
//!
//! A thread writes the state into a short queue, and waits when that is full. The console asks for one piece after the other,
//! so nothing piles up for one that is slow, and the node goes on meanwhile: it only had to freeze its state.
//!
//! Kept true: one backup at a time, of which a few pieces are in memory; one that nobody reads on ends by itself; a piece that is
//! asked for again, over a new connection, is the same.
//! Not here: how a state is frozen (`node/`), the file that a console makes of it (`storage/backup.rs`).

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Mutex, mpsc};
use xxhash_rust::xxh3::Xxh3;

use super::state::ServerState;
use crate::machine::Frozen;
use crate::model::refusal::{RefusalCode, Refused};
use crate::node::FrozenState;
use crate::raft::{Digest, SnapshotMeta};
use crate::server::control::audit::AuditEntry;
use crate::server::control::protocol::{BackupPart, ControlReply};
use crate::util::sync::lock;

/// Size of a piece: a quarter of a frame.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// Pieces that wait for the console.
const PIECES_WAITING: usize = 8;

/// A backup of which nothing is read for so long is given up.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);

/// Time between two looks whether there is room in the queue.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// A backup that is being read.
pub(super) struct BackupStream {
    parts: Mutex<Parts>,
    /// When a piece was asked for last; `None`: all were read.
    read_at: std::sync::Mutex<Option<Instant>>,
}

struct Parts {
    coming: mpsc::Receiver<BackupPart>,
    /// The number of the next, and the one before it.
    next: u64,
    last: Option<BackupPart>,
}

impl ServerState {
    /// Freezes the node's state and begins to send it.
    pub(super) async fn begin_backup(self: Arc<Self>, mut entry: AuditEntry) -> ControlReply {
        let session = entry.session;
        let begun = match self.spec.node.freeze().await {
            Ok(state) => self.send_backup(session, state),
            Err(refused) => Err(refused),
        };
        entry.result = match &begun {
            Ok(BackupPart::Begun { covers, .. }) => format!("started, up to entry {}", covers.last),
            Ok(_) => "begun".to_owned(),
            Err(refused) => format!("refused: {refused}"),
        };
        self.tell(entry);
        begun.map_or_else(|Refused { code, why }| ControlReply::Refused { code, why }, ControlReply::Backup)
    }

    fn send_backup(&self, session: u128, state: FrozenState) -> Result<BackupPart, Refused> {
        let FrozenState { covers, digest, summary, body } = state;
        let mut current = lock(&self.backup);
        if current
            .as_ref()
            .is_some_and(|(whose, stream)| *whose != session && stream.is_read() && self.is_connected(*whose))
        {
            let why =
                "another backup of this node is in progress: wait for it to finish, or choose another node with --via";
            return Err(Refused::new(RefusalCode::NotReady, why));
        }
        let (to, coming) = mpsc::channel(PIECES_WAITING);
        let parts = Mutex::new(Parts { coming, next: 0, last: None });
        *current = Some((session, Arc::new(BackupStream { parts, read_at: Some(Instant::now()).into() })));
        drop(current);
        let thread = std::thread::Builder::new().name("backup".into());
        let started = thread.spawn(move || {
            if let Err(error) = send(body, &to) {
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
        Ok(BackupPart::Begun { covers, summary })
    }

    /// Waits for the piece of this number.
    pub(super) async fn read_backup(self: Arc<Self>, session: u128, piece: u64) -> ControlReply {
        let current = lock(&self.backup).clone();
        let found = match current.filter(|(whose, _)| *whose == session) {
            Some((_, stream)) => stream.read(piece).await,
            None => None,
        };
        found.map_or_else(
            || ControlReply::Refused {
                code: RefusalCode::Invalid,
                why: "this backup is no longer available: start a new one".to_owned(),
            },
            ControlReply::Backup,
        )
    }
}

impl BackupStream {
    /// Whether somebody is still at it.
    fn is_read(&self) -> bool {
        lock(&self.read_at).is_some_and(|at| at.elapsed() < GIVEN_UP_AFTER)
    }

    async fn read(&self, piece: u64) -> Option<BackupPart> {
        let mut parts = self.parts.lock().await;
        if piece.checked_add(1) == Some(parts.next) {
            return parts.last.clone();
        }
        if piece != parts.next {
            return None;
        }
        let part = parts.coming.recv().await?;
        let is_end = matches!(part, BackupPart::End { .. });
        *lock(&self.read_at) = (!is_end).then(Instant::now);
        parts.next += 1;
        parts.last = Some(part.clone());
        Some(part)
    }
}

/// Writes the state into the queue.
fn send(body: Frozen, to: &mpsc::Sender<BackupPart>) -> io::Result<()> {
    let mut pieces = Pieces { to, buffer: Vec::with_capacity(PIECE_BYTES), hash: Xxh3::new(), size_bytes: 0 };
    body(&mut pieces)?;
    pieces.flush()?;
    let end = BackupPart::End { size_bytes: pieces.size_bytes, checksum: Digest(pieces.hash.digest128()) };
    put(to, end)
}

/// Waits until there is room; nobody who is gone is waited for.
fn put(to: &mpsc::Sender<BackupPart>, mut part: BackupPart) -> io::Result<()> {
    let began = Instant::now();
    loop {
        part = match to.try_send(part) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Full(part)) if began.elapsed() < GIVEN_UP_AFTER => part,
            Err(TrySendError::Full(_)) => return Err(io::ErrorKind::TimedOut.into()),
            Err(TrySendError::Closed(_)) => return Err(io::ErrorKind::BrokenPipe.into()),
        };
        std::thread::sleep(LOOK_AGAIN);
    }
}

struct Pieces<'a> {
    to: &'a mpsc::Sender<BackupPart>,
    buffer: Vec<u8>,
    hash: Xxh3,
    size_bytes: u64,
}

impl Write for Pieces<'_> {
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
        put(self.to, BackupPart::Piece(Bytes::from(piece)))
    }
}
