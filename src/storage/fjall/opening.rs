//! Opens and recovers a node's directory, in an order that is safe against crashes.
//!
//! 1. Check the lock and the owner of the files. A rejected directory is left unchanged.
//! 2. Remove temporary files, and initialize the directory if it is new.
//! 3. Increment the epoch, which counts how often the store was opened.
//! 4. Open the database, salvaging it if necessary, and verify the log against the last
//!    acknowledged position.
//! 5. If acknowledged entries are missing, durably record a quarantine before any repair.
//! 6. Record the end of the log as acknowledged, and remove unreferenced files. A damaged log cannot
//!    show that a snapshot is unreferenced, so in quarantine those are moved aside instead.
//! 7. Check the free space, which those files may have taken.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::database::{Change, Contents, Database, SnapshotPointer};
use super::salvage::{self, Salvaged};
use super::{Engine, EngineError, FjallOptions, FjallStorage, Former};
use crate::raft::{Digest, HardState, LogPosition, Recovered};
use crate::storage::commit_bound::CommitBound;
use crate::storage::fence::{self, Fence, Stage};
use crate::storage::files::{Files, IoContext};
use crate::storage::mark::{Mark, MarkRecord};
use crate::storage::node_dir::{Lock, NodeDir, is_empty_data_dir, remove_if_exists};
use crate::storage::records::{
    Bounds, Owner, StoredSnapshot, Unreadable, decode_record, encode_record, merge_hard_states,
};
use crate::storage::snapshots::SnapshotBodies;
use crate::storage::verify::{StoredLog, VerifiedLog, verify_log};
use crate::storage::{Identity, Loaded, StorageError};
use crate::util::random;

/// The state of a store that is being opened. Its directory is locked and belongs to this node.
struct Opening {
    node_dir: NodeDir,
    lock: Lock,
    files: Arc<dyn Files>,
    engine: Option<Arc<dyn Engine>>,
    clock: fn() -> Instant,
    min_free_bytes: u64,
    fence: Fence,
    owner: Owner,
    /// The file that records the last acknowledged log position, or `None` if it is missing or
    /// unreadable.
    mark: Option<Mark>,
    snapshots: Arc<SnapshotBodies>,
    /// Whether the store was closed cleanly when the node last stopped.
    was_closed: bool,
    notes: Vec<String>,
    /// The note about a damaged snapshot. A damaged log means a quarantine.
    damage: Option<String>,
    /// Whether one of the two copies in the term and vote file was unreadable. The lost copy may
    /// have been the newer one.
    fence_was_torn: bool,
    /// Whether the node last shut down cleanly and was not quarantined. If so, the last
    /// acknowledged position on disk is up to date.
    was_mark_synced: bool,
    now: Instant,
}

/// The usable part of the database's contents.
#[derive(Default)]
struct StoreContents {
    log: VerifiedLog,
    /// The body of the log's snapshot, unless it is a file.
    body: Option<Bytes>,
    hard_state: HardState,
}

/// Opens a store, or creates one if `new_store_bytes` are free.
pub(super) fn open(
    dir: &Path,
    identity: &Identity,
    options: FjallOptions,
    new_store_bytes: u64,
) -> Result<FjallStorage, StorageError> {
    let opening = Opening::begin(dir, identity, options, new_store_bytes)?;
    let store = opening.complete()?;
    store.node_dir.check_space(store.min_free_bytes)?;
    Ok(store)
}

impl Opening {
    /// Validates and locks the directory, initializes it if it is new, and increments the epoch.
    fn begin(
        dir: &Path,
        identity: &Identity,
        options: FjallOptions,
        new_store_bytes: u64,
    ) -> Result<Self, StorageError> {
        let FjallOptions { min_free_bytes, files, former, engine, now: clock } = options;
        let node_dir = NodeDir::new(dir);
        if let Some(former) = former {
            reject_outdated(files.as_ref(), &node_dir, former)?;
        }
        let lock = node_dir.lock()?;
        let now = clock();
        if matches!(files.open(&node_dir.fence), Err(error) if error.kind() == ErrorKind::NotFound) {
            node_dir.check_space(new_store_bytes)?;
            Fence::create(files.as_ref(), &node_dir.fence, identity, random::id())?;
        }
        let (mut fence, mut mark) = open_fence_and_mark(files.as_ref(), &node_dir, identity, now)?;
        node_dir.make_private();
        let mut snapshots = SnapshotBodies::new(Arc::clone(&files), node_dir.snapshots.clone());
        snapshots.min_free_bytes = min_free_bytes;
        let has_snapshots = snapshots.remove_unfinished()?;
        remove_if_exists(&node_dir.scratch, |path| std::fs::remove_dir_all(path))?;
        // Only the log can show that a snapshot or the copy of a journal is a leftover.
        if !has_snapshots && !node_dir.journal_backup.exists() {
            node_dir.check_space(min_free_bytes)?;
        }
        let unreadable = fence.unreadable_slot();
        fence.settle()?;
        let mut notes = Vec::new();
        if let Some(slot) = unreadable {
            notes.push(format!("slot {slot} of the fence was unreadable (a torn write or bit rot) and was rewritten"));
        }
        let owner = Owner { cluster: identity.cluster, node: identity.node, store: fence.record().store };
        let mut was_closed = fence.record().clean;
        let was_mark_synced = was_closed && unreadable.is_none() && fence.record().quarantine.is_none();
        if fence.record().stage == Stage::Initializing {
            initialize(files.as_ref(), engine.as_deref(), &node_dir, owner, now)?;
            fence.update(|record| record.stage = Stage::Initialized)?;
            mark = open_mark(files.as_ref(), &node_dir, now)?;
            was_closed = true;
        }
        fence.update(|record| {
            record.epoch = record.epoch.next();
            record.clean = false;
        })?;
        files.create_dir(&node_dir.snapshots).context("creating", &node_dir.snapshots)?;
        let snapshots = Arc::new(snapshots);
        let fence_was_torn = unreadable.is_some();
        Ok(Self {
            node_dir,
            lock,
            files,
            engine,
            clock,
            min_free_bytes,
            fence,
            owner,
            mark,
            snapshots,
            was_closed,
            notes,
            damage: None,
            fence_was_torn,
            was_mark_synced,
            now,
        })
    }

    /// Recovers the log, and returns the open store. A failure gives back the space that it took.
    fn complete(mut self) -> Result<FjallStorage, StorageError> {
        let recovered = self.recover();
        if recovered.is_err() {
            salvage::free_space(&self.node_dir);
        }
        let (database, found) = recovered?;
        self.finish(database, found)
    }

    /// Returns a database that holds just the usable part of the log, and those contents.
    fn recover(&mut self) -> Result<(Database, StoreContents), StorageError> {
        let (mut database, mut found) = self.read()?;
        if found.log.quarantine.is_some() {
            // A damaged database must be closed before it is moved.
            database = None;
        }
        let aside = self.node_dir.next_aside();
        let database = match database {
            Some(database) => {
                self.undo_false_quarantine(&database, &mut found)?;
                // Clear the snapshot pointer if it refers to a body that no longer exists.
                let pointer = if found.log.snapshot.is_some() { SnapshotPointer::Keep } else { SnapshotPointer::Clear };
                let bounds = Bounds::from_shape(&found.log.shape);
                database.commit(&Change::of_pointer(bounds, found.hard_state, pointer))?;
                database
            }
            None => self.rebuild(&found, &aside)?,
        };
        if self.fence.record().quarantine.is_some() {
            salvage::keep_cut_records(&self.node_dir, &aside)?;
            let used = found.log.snapshot.as_ref().map(|meta| meta.last);
            for path in self.snapshots.move_newer(used, &aside)? {
                self.notes.push(format!("a snapshot that the log no longer refers to is kept as {}", path.display()));
            }
        }
        Ok((database, found))
    }

    /// Reads and verifies the log. The returned database is `None` if it is too corrupt to open.
    fn read(&mut self) -> Result<(Option<Database>, StoreContents), StorageError> {
        if !self.was_closed {
            self.notes.push("the node did not close its store when it last stopped".to_owned());
        }
        let (database, contents) = match self.open_database()? {
            Salvaged::Usable(database) => {
                let contents = database.read_all();
                (Some(database), contents)
            }
            Salvaged::Unusable(why) => (None, Err(Unreadable::Damaged(why))),
        };
        let found = match contents {
            Ok(contents) => self.verify(contents)?,
            Err(unreadable) => {
                let why = unreadable.into_damage(&self.node_dir.database)?;
                let log = VerifiedLog { quarantine: Some(why), ..VerifiedLog::default() };
                StoreContents { log, body: None, hard_state: self.fence.record().hard_state }
            }
        };
        self.fence.update(|record| record.hard_state = found.hard_state)?;
        Ok((database, found))
    }

    fn open_database(&mut self) -> Result<Salvaged, StorageError> {
        let Some(engine) = &self.engine else {
            return salvage::open(&self.node_dir, self.was_closed, &mut self.notes);
        };
        let opened = engine.open(&self.node_dir.database)?;
        Ok(opened.map_or_else(Salvaged::Unusable, |store| Salvaged::Usable(Database::new(store))))
    }

    fn verify(&mut self, contents: Contents) -> Result<StoreContents, StorageError> {
        check_owner(&self.node_dir.database, contents.owner, self.owner)?;
        let (hard_state, note) = merge_hard_states(self.fence.record().hard_state, contents.hard_state)
            .map_err(|why| StorageError::Corrupt { path: self.node_dir.path.clone(), why })?;
        // The term and vote are written to the `fence` file before the database. If that file is
        // intact but older than the database, it was replaced by an old copy and may lack votes.
        if let (Some(why), false) = (&note, self.fence_was_torn) {
            return Err(StorageError::Amnesia {
                path: self.node_dir.fence.clone(),
                why: format!("{why}, so an older copy of the fence was put in its place"),
            });
        }
        self.notes.extend(note);
        let (snapshot, body) = match contents.snapshot {
            Some(stored) if self.is_usable(&stored)? => (Some(stored.meta), stored.body),
            Some(_) | None => (None, None),
        };
        // A quarantined log is already known to be incomplete, so don't compare its end with the
        // last acknowledged position in the `mark` file.
        let acknowledged = if self.fence.record().quarantine.is_some() {
            Some((LogPosition::ZERO, Digest::default()))
        } else {
            self.mark.as_ref().map(|mark| (mark.record().last, mark.record().chain))
        };
        let log = verify_log(StoredLog {
            base: contents.bounds.base,
            last: contents.bounds.last,
            chain: contents.bounds.chain,
            entries: contents.entries,
            unreadable: contents.unreadable,
            snapshot,
            acknowledged,
        });
        Ok(StoreContents { log, body, hard_state })
    }

    /// Verifies the body of the recorded snapshot. A damaged file is put aside.
    fn is_usable(&mut self, stored: &StoredSnapshot) -> Result<bool, StorageError> {
        match self.snapshots.verify_for_start(stored) {
            Ok(()) => Ok(true),
            Err(error) if is_snapshot_lost(&error) => {
                let note = format!("snapshot {} cannot be used: {error}", stored.meta.last);
                self.damage = Some(note.clone());
                self.notes.push(note);
                self.snapshots.put_aside(&stored.meta)?;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Undoes the quarantine that version 0.1.1 imposed on intact databases of the first format.
    ///
    /// Version 0.1.1 read the placeholder at key 0 as a corrupt entry, renamed the database to
    /// `db.broken-N`, and started an empty log. The renamed database still has every entry.
    /// `raft/quarantine.rs` explains why it is safe to restore them.
    ///
    /// The quarantine ends only if the restored log passes all of the usual checks, including the
    /// comparison with the last acknowledged position in the `mark` file.
    ///
    /// If interrupted, this runs again the next time the store is opened.
    fn undo_false_quarantine(&mut self, database: &Database, found: &mut StoreContents) -> Result<(), StorageError> {
        let (Some(reason), Some(mark)) = (&self.fence.record().quarantine, &mut self.mark) else { return Ok(()) };
        if !is_false_quarantine(reason, mark.is_exact(false)) {
            return Ok(());
        }
        // Find the original database. The quarantine moved it aside, but an operator may have moved
        // it back by hand.
        let (path, original) = if database.is_first_format() {
            (self.node_dir.database.clone(), database.read_all())
        } else {
            let Some(path) = self.node_dir.databases_aside()?.pop() else { return Ok(()) };
            let Salvaged::Usable(aside) = salvage::open_without_truncating(&path)? else { return Ok(()) };
            (path, aside.read_all())
        };
        let original = original.ok().filter(|original| original.owner == self.owner);
        let promised = (mark.record().last, mark.record().chain);
        let Some(log) = original.and_then(|original| restore_entries(&found.log, original, promised)) else {
            return Ok(());
        };
        let puts = log.entries.iter().skip(found.log.entries.len()).collect();
        let bounds = Bounds::from_shape(&log.shape);
        let hard_state = found.hard_state;
        database.commit(&Change { puts, removes: Vec::new(), bounds, hard_state, pointer: SnapshotPointer::Keep })?;
        let last = log.shape.last();
        let chain = log.shape.chain();
        mark.set(MarkRecord { last, chain, ..mark.record() }, false, self.now)?;
        self.fence.update(|record| record.quarantine = None)?;
        self.notes.push(format!(
            "an earlier release quarantined this node by mistake; its log was restored up to entry {last} from {}",
            path.display()
        ));
        found.log = log;
        Ok(())
    }

    /// Builds a new database from the usable part of the log, and moves the damaged one to `aside`.
    ///
    /// The new one is complete before it takes the other's place, so a failure or a crash while it is
    /// written changes nothing.
    fn rebuild(&mut self, found: &StoreContents, aside: &Path) -> Result<Database, StorageError> {
        let reason = found.log.quarantine.clone().unwrap_or_default();
        let NodeDir { database, scratch, .. } = &self.node_dir;
        if let Some(engine) = self.engine.as_deref() {
            // A simulated disk cannot rename directories.
            self.fence.update(|record| record.quarantine = Some(reason))?;
            return create_database(Some(engine), database, self.owner, found);
        }
        remove_if_exists(scratch, |path| std::fs::remove_dir_all(path))?;
        drop(create_database(None, scratch, self.owner, found)?);
        self.fence.update(|record| record.quarantine = Some(reason))?;
        if self.node_dir.put_database_aside(aside)? {
            self.notes.push(format!("the damaged database is kept as {}", aside.display()));
        }
        std::fs::rename(scratch, database).context("renaming", scratch)?;
        self.node_dir.sync()?;
        Database::open(database).map_err(|error| match error {
            EngineError::Failed(error) => error,
            EngineError::Damaged(why) => StorageError::Database { doing: "opening the rebuilt log", why },
        })
    }

    /// Finishes opening the store: updates the last acknowledged position, and removes unused files.
    fn finish(mut self, database: Database, found: StoreContents) -> Result<FjallStorage, StorageError> {
        let StoreContents { log, body, hard_state } = found;
        let is_mark_exact = self.mark.as_ref().is_some_and(|mark| mark.is_exact(self.was_mark_synced));
        let mut mark = match self.mark {
            Some(mark) => mark,
            None => new_mark(self.files.as_ref(), &self.node_dir, self.owner, self.now)?,
        };
        let quarantine = self.fence.record().quarantine.clone();
        let mut promised = None;
        if quarantine.is_none() {
            // The node may now acknowledge any recovered entry without writing it again, so record
            // the whole log as acknowledged.
            mark.advance(log.shape.last(), log.shape.chain())?;
        } else if is_mark_exact {
            mark.set(mark.record(), true, self.now)?;
            promised = Some(mark.record().last);
        }
        self.fence.settle()?;
        self.node_dir.remove_temp_files()?;
        let in_file = if body.is_some() { None } else { log.snapshot.as_ref() };
        self.snapshots.remove_others(in_file.map(|meta| meta.last), true)?;
        if let Some(meta) = in_file {
            // Releases up to 0.6.0 wrote no record. A node starts without one if the disk is full.
            match self.snapshots.write_record(self.owner, meta) {
                Err(error) if error.is_no_space() => {}
                written => written?,
            }
        }
        let recovered = Recovered {
            epoch: self.fence.record().epoch,
            hard_state,
            snapshot: log.snapshot,
            base: log.shape.base(),
            entries: log.entries,
            quarantine,
            promised,
        };
        Ok(FjallStorage {
            is_simulated: self.engine.is_some(),
            database: Some(database),
            commit_bound: CommitBound::open(self.files.as_ref(), &self.node_dir.commit_bound)?,
            node_dir: self.node_dir,
            owner: self.owner,
            fence: self.fence,
            mark,
            snapshots: self.snapshots,
            shape: log.shape,
            min_free_bytes: self.min_free_bytes,
            database_body_bytes_max: super::DATABASE_BODY_BYTES_MAX,
            now: self.clock,
            damage: self.damage,
            loaded: Some(Loaded { recovered, notes: self.notes, store: self.owner.store }),
            failure: None,
            _lock: self.lock,
        })
    }
}

/// Rejects a directory that was wiped, replaced or rolled back since the node's previous run. A
/// corrupt term and vote file passes this check, and is detected later.
fn reject_outdated(files: &dyn Files, node_dir: &NodeDir, former: Former) -> Result<(), StorageError> {
    let outdated = |why| Err(StorageError::Outdated { path: node_dir.path.clone(), why });
    let Some(found) = fence::peek(files, &node_dir.fence) else {
        return if is_empty_data_dir(&node_dir.path) {
            outdated("is empty, but previously held this node's data".to_owned())
        } else {
            Ok(())
        };
    };
    if let Some(store) = former.store.filter(|store| *store != found.store) {
        return Err(wrong_store(&node_dir.fence, found.store, store));
    }
    if found.epoch < former.epoch {
        let why = format!(
            "is an older copy of the node's data directory: it has epoch {}, but the node reached epoch {}",
            found.epoch, former.epoch
        );
        return outdated(why);
    }
    Ok(())
}

/// Opens the `fence` file (term and vote) and the `mark` file (last acknowledged position) without
/// modifying them. Fails if the directory contains files from another store.
fn open_fence_and_mark(
    files: &dyn Files,
    node_dir: &NodeDir,
    identity: &Identity,
    now: Instant,
) -> Result<(Fence, Option<Mark>), StorageError> {
    let fence = Fence::open(files, &node_dir.fence, identity)?;
    let mark = open_mark(files, node_dir, now)?;
    let wanted = Owner { cluster: identity.cluster, node: identity.node, store: fence.record().store };
    if fence.record().stage == Stage::Initialized {
        if let Some(mark) = &mark
            && mark.record().store != wanted.store
        {
            return Err(wrong_store(&node_dir.mark, mark.record().store, wanted.store));
        }
        // The `owner` file is only a hint that lets us reject the wrong database without opening
        // it. The authoritative owner record is inside the database.
        let owner = std::fs::read(node_dir.database.join("owner")).ok().and_then(|bytes| decode_record(&bytes).ok());
        if let Some(owner) = owner {
            check_owner(&node_dir.database, owner, wanted)?;
        }
    }
    Ok((fence, mark))
}

fn wrong_store(path: &Path, found: u128, wanted: u128) -> StorageError {
    StorageError::WrongIdentity {
        path: path.to_owned(),
        found: format!("store {found:032x}"),
        wanted: format!("store {wanted:032x}"),
    }
}

fn check_owner(path: &Path, found: Owner, wanted: Owner) -> Result<(), StorageError> {
    if found == wanted { Ok(()) } else { Err(wrong_store(path, found.store, wanted.store)) }
}

fn open_mark(files: &dyn Files, node_dir: &NodeDir, now: Instant) -> Result<Option<Mark>, StorageError> {
    match Mark::open(files, &node_dir.mark, now) {
        Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened,
    }
}

fn new_mark(files: &dyn Files, node_dir: &NodeDir, owner: Owner, now: Instant) -> Result<Mark, StorageError> {
    let record = MarkRecord { store: owner.store, last: LogPosition::ZERO, chain: Digest::default() };
    Mark::create(files, &node_dir.mark, record, now)
}

/// Creates the files of an empty store, after removing the leftovers of any interrupted attempt.
/// The term and vote file must already exist.
fn initialize(
    files: &dyn Files,
    engine: Option<&dyn Engine>,
    node_dir: &NodeDir,
    owner: Owner,
    now: Instant,
) -> Result<(), StorageError> {
    remove_if_exists(&node_dir.database, |path| std::fs::remove_dir_all(path))?;
    new_mark(files, node_dir, owner, now)?;
    files.create_dir(&node_dir.snapshots).context("creating", &node_dir.snapshots)?;
    drop(create_database(engine, &node_dir.database, owner, &StoreContents::default())?);
    node_dir.sync()
}

/// Creates a new database with the given contents.
fn create_database(
    engine: Option<&dyn Engine>,
    path: &Path,
    owner: Owner,
    contents: &StoreContents,
) -> Result<Database, StorageError> {
    let StoreContents { log, body, hard_state } = contents;
    if let Some(engine) = engine {
        return Database::new(engine.create(path)?).fill(owner, log, body.clone(), *hard_state);
    }
    let database = Database::create(path)?.fill(owner, log, body.clone(), *hard_state)?;
    // Also record which store owns the database in a plain file. Another store's database can then
    // be rejected without opening it.
    let encoded = encode_record(&owner).map_err(|why| StorageError::Database { doing: "encoding", why })?;
    std::fs::write(path.join("owner"), encoded).context("writing", path)?;
    Ok(database)
}

/// Returns whether an error means that a snapshot body is lost, rather than briefly unreadable.
fn is_snapshot_lost(error: &StorageError) -> bool {
    match error {
        StorageError::Io { source, .. } => {
            source.kind() == ErrorKind::NotFound || source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
        }
        other => matches!(other, StorageError::Corrupt { .. }),
    }
}

/// Version 0.1.1 had a bug that quarantined intact databases as corrupt. The reason that it
/// recorded starts with this text.
const FALSE_QUARANTINE_REASON: &str = "entry 0 is empty";
/// This phrase appears in the quarantine reason if the log ended before the last acknowledged
/// position in the `mark` file. Its presence proves that the file was readable, and that the log
/// was not already quarantined.
const COMPARED_WITH_MARK: &str = "it was promised up to";

/// Returns whether a quarantine was a false alarm that can be undone. Version 0.1.1 had a bug that
/// quarantined intact databases. Undoing that requires a reliable record of the last acknowledged
/// position, to prove that nothing was really lost.
fn is_false_quarantine(reason: &str, is_mark_exact: bool) -> bool {
    reason.starts_with(FALSE_QUARANTINE_REASON) && (is_mark_exact || reason.contains(COMPARED_WITH_MARK))
}

/// Extends `log` with the later entries of the `original` database. Returns `None` if the two logs
/// diverge, if `log` is already the longer one, or if the result lacks acknowledged entries.
fn restore_entries(log: &VerifiedLog, original: Contents, acknowledged: (LogPosition, Digest)) -> Option<VerifiedLog> {
    let last = log.shape.last().index;
    let missing = original.entries.into_iter().filter(|entry| entry.index > last);
    let restored = verify_log(StoredLog {
        base: log.shape.base(),
        last: original.bounds.last,
        chain: original.bounds.chain,
        entries: log.entries.iter().cloned().chain(missing).collect(),
        unreadable: original.unreadable,
        snapshot: log.snapshot.clone(),
        acknowledged: Some(acknowledged),
    });
    restored.quarantine.is_none().then_some(restored)
}
