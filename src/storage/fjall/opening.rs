//! Opening a node's folder, in the order that keeps promises.
//!
//! 1. Lock, free space, fence, mark and owner are checked; nothing has changed yet.
//! 2. A new folder is formed.
//! 3. The epoch rises: from here on this is another incarnation of the node.
//! 4. The database is opened, salvaged if need be, and read; the judge compares the log with what was promised.
//! 5. If less is there than was promised, the fence notes the quarantine before anything else is repaired.
//! 6. The mark is brought up to the log, and files that nothing names any more are removed.
//!
//! Kept true: a folder that is refused stays as it was.
//! Not here: opening a damaged database (`salvage.rs`), what counts as damage (`judge.rs`), writing (`mod.rs`).

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use super::database::{Change, Contents, Database, SnapshotPointer};
use super::{Engine, FjallOptions, FjallStorage, Former, false_quarantine};
use crate::raft::{Digest, HardState, LogPosition, Recovered};
use crate::storage::commit_bound::CommitBound;
use crate::storage::fence::{self, Fence, Stage};
use crate::storage::files::{Doing, Files};
use crate::storage::folder::{Folder, Lock, holds_nothing, remove_if_there};
use crate::storage::judge::{StoredLog, VerifiedLog, judge};
use crate::storage::mark::{Mark, MarkRecord};
use crate::storage::records::{Bounds, Owner, Unreadable, reconcile, seal, unseal};
use crate::storage::salvage::{self, Salvaged};
use crate::storage::snapshots::SnapshotFiles;
use crate::storage::{Identity, Loaded, StorageError};
use crate::util::random;

/// A folder that is ours and locked, while its store is being opened.
struct Opening {
    folder: Folder,
    lock: Lock,
    files: Arc<dyn Files>,
    engine: Option<Arc<dyn Engine>>,
    clock: fn() -> Instant,
    min_free_bytes: u64,
    fence: Fence,
    owner: Owner,
    /// `None`: it is missing or unreadable.
    mark: Option<Mark>,
    snapshots: Arc<SnapshotFiles>,
    /// The node closed its store when it last stopped.
    was_closed: bool,
    notes: Vec<String>,
    /// One slot of the fence was unreadable: the newest record may have been in it.
    fence_was_torn: bool,
    /// The log was trusted, and mark and fence were synced, when the node last stopped.
    mark_was_closed: bool,
    now: Instant,
}

/// What can be used of the database.
struct StoreContents {
    log: VerifiedLog,
    hard_state: HardState,
}

pub(super) fn open(dir: &Path, identity: &Identity, options: FjallOptions) -> Result<FjallStorage, StorageError> {
    let mut opening = Opening::begin(dir, identity, options)?;
    let (database, mut found) = opening.read()?;
    if let Some(database) = database.as_ref().filter(|_| found.log.quarantine.is_none()) {
        opening.undo_false_quarantine(database, &mut found)?;
    }
    opening.finish(database, found)
}

impl Opening {
    /// Steps 1 to 3.
    fn begin(dir: &Path, identity: &Identity, options: FjallOptions) -> Result<Self, StorageError> {
        let FjallOptions { min_free_bytes, files, former, engine, now: clock } = options;
        let folder = Folder::new(dir);
        if let Some(former) = former {
            refuse_outdated(files.as_ref(), &folder, former)?;
        }
        let lock = folder.enter()?;
        folder.check_space(min_free_bytes)?;
        let now = clock();
        if matches!(files.open(&folder.fence), Err(error) if error.kind() == ErrorKind::NotFound) {
            Fence::create(files.as_ref(), &folder.fence, identity, random::id())?;
        }
        let (mut fence, mut mark) = check(files.as_ref(), &folder, identity, now)?;
        let unreadable = fence.unreadable_slot();
        fence.settle()?;
        let mut notes = Vec::new();
        if let Some(slot) = unreadable {
            notes.push(format!("slot {slot} of the fence was unreadable (a torn write or bit rot) and was rewritten"));
        }
        let owner = Owner { cluster: identity.cluster, node: identity.node, store: fence.record().store };
        let mut was_closed = fence.record().clean;
        let mark_was_closed = was_closed && unreadable.is_none() && fence.record().quarantine.is_none();
        if fence.record().stage == Stage::Forming {
            form(files.as_ref(), engine.as_deref(), &folder, owner, now)?;
            fence.change(|record| record.stage = Stage::Formed)?;
            mark = open_mark(files.as_ref(), &folder, now)?;
            was_closed = true;
        }
        fence.change(|record| {
            record.epoch = record.epoch.next();
            record.clean = false;
        })?;
        files.create_dir(&folder.snapshots).doing("creating", &folder.snapshots)?;
        let snapshots = Arc::new(SnapshotFiles::new(Arc::clone(&files), folder.snapshots.clone()));
        let fence_was_torn = unreadable.is_some();
        Ok(Self {
            folder,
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
            fence_was_torn,
            mark_was_closed,
            now,
        })
    }

    /// Step 4; without a database when that does not open.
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
            Err(Unreadable::Newer(why)) => {
                return Err(StorageError::NewerData { path: self.folder.database.clone(), why });
            }
            Err(Unreadable::Failed(why)) => return Err(StorageError::Database { doing: "loading the log", why }),
            Err(Unreadable::Damaged(why)) => StoreContents {
                log: VerifiedLog { quarantine: Some(why), ..VerifiedLog::default() },
                hard_state: self.fence.record().hard_state,
            },
        };
        self.fence.change(|record| record.hard_state = found.hard_state)?;
        Ok((database, found))
    }

    fn open_database(&mut self) -> Result<Salvaged, StorageError> {
        let Some(engine) = &self.engine else {
            return salvage::open(&self.folder, self.was_closed, &mut self.notes);
        };
        let opened = engine.open(&self.folder.database)?;
        Ok(opened.map_or_else(Salvaged::Unusable, |store| Salvaged::Usable(Database::new(store))))
    }

    fn verify(&mut self, contents: Contents) -> Result<StoreContents, StorageError> {
        refuse_other_owner(&self.folder.database, contents.owner, self.owner)?;
        let (hard_state, note) = reconcile(self.fence.record().hard_state, contents.hard_state)
            .map_err(|why| StorageError::Corrupt { path: self.folder.path.clone(), why })?;
        // The fence is written first. Only a slot that was lost can have been ahead of the database.
        if let (Some(why), false) = (&note, self.fence_was_torn) {
            return Err(StorageError::Amnesia {
                path: self.folder.fence.clone(),
                why: format!("{why}, so an older copy of the fence was put in its place"),
            });
        }
        self.notes.extend(note);
        let mut snapshot = contents.snapshot;
        if let Some(meta) = &snapshot
            && let Err(error) = self.snapshots.verify_for_start(meta)
        {
            if !is_lost(&error) {
                return Err(error);
            }
            self.notes.push(format!("snapshot {} cannot be used: {error}", meta.last));
            self.snapshots.put_aside(meta)?;
            snapshot = None;
        }
        // In quarantine it is known already that less is here than was promised; the mark still says how much that was.
        let promised = if self.fence.record().quarantine.is_some() {
            Some((LogPosition::ZERO, Digest::default()))
        } else {
            self.mark.as_ref().map(|mark| (mark.record().last, mark.record().chain))
        };
        let log = judge(StoredLog {
            base: contents.bounds.base,
            last: contents.bounds.last,
            chain: contents.bounds.chain,
            entries: contents.entries,
            unreadable: contents.unreadable,
            snapshot,
            promised,
        });
        Ok(StoreContents { log, hard_state })
    }

    /// Restores the entries that an earlier release set aside by mistake, and ends the quarantine. If it is interrupted, the next
    /// opening repeats it.
    fn undo_false_quarantine(&mut self, database: &Database, found: &mut StoreContents) -> Result<(), StorageError> {
        let (Some(reason), Some(mark)) = (&self.fence.record().quarantine, &mut self.mark) else { return Ok(()) };
        if !false_quarantine::applies(reason, mark.is_exact(false)) {
            return Ok(());
        }
        // An operator may have moved the original database back by hand.
        let (path, original) = if database.is_of_first_format() {
            (self.folder.database.clone(), database.read_all())
        } else {
            let Some(path) = self.folder.newest_database_aside()? else { return Ok(()) };
            let Salvaged::Usable(aside) = salvage::open_as_it_is(&path)? else { return Ok(()) };
            (path, aside.read_all())
        };
        let original = original.ok().filter(|original| original.owner == self.owner);
        let promised = (mark.record().last, mark.record().chain);
        let Some(log) = original.and_then(|original| false_quarantine::restore(&found.log, original, promised)) else {
            return Ok(());
        };
        let puts = log.entries.iter().skip(found.log.entries.len()).collect();
        let (bounds, hard_state) = (Bounds::of(&log.shape), found.hard_state);
        database.commit(&Change { puts, removes: Vec::new(), bounds, hard_state, pointer: SnapshotPointer::Keep })?;
        let (last, chain) = (log.shape.last(), log.shape.chain());
        mark.set(MarkRecord { last, chain, ..mark.record() }, false, self.now)?;
        self.fence.change(|record| record.quarantine = None)?;
        self.notes.push(format!(
            "an earlier release quarantined this node by mistake; its log was restored up to entry {last} from {}",
            path.display()
        ));
        found.log = log;
        Ok(())
    }

    /// Puts a database that lost something aside and makes a new one of what can be used.
    fn rebuild(&mut self, log: &VerifiedLog, hard_state: HardState) -> Result<Database, StorageError> {
        // First of all the fence says that this node may have lost entries.
        let why = log.quarantine.clone().unwrap_or_default();
        self.fence.change(|record| record.quarantine = Some(why))?;
        if let Some(aside) = self.folder.put_database_aside()? {
            self.notes.push(format!("the damaged database is kept as {}", aside.display()));
        }
        let database = filled(self.engine.as_deref(), &self.folder, self.owner, log, hard_state)?;
        self.folder.sync()?;
        Ok(database)
    }

    /// Steps 5 and 6.
    fn finish(mut self, database: Option<Database>, found: StoreContents) -> Result<FjallStorage, StorageError> {
        let StoreContents { log, hard_state } = found;
        let database = match (database, &log.quarantine) {
            (Some(database), None) => {
                // A pointer to a body that is gone must not be followed again.
                let pointer = SnapshotPointer::to(log.snapshot.as_ref());
                let bounds = Bounds::of(&log.shape);
                database.commit(&Change { puts: Vec::new(), removes: Vec::new(), bounds, hard_state, pointer })?;
                database
            }
            (database, _) => {
                drop(database);
                self.rebuild(&log, hard_state)?
            }
        };
        let is_mark_exact = self.mark.as_ref().is_some_and(|mark| mark.is_exact(self.mark_was_closed));
        let mut mark = match self.mark {
            Some(mark) => mark,
            None => new_mark(self.files.as_ref(), &self.folder, self.owner, self.now)?,
        };
        let quarantine = self.fence.record().quarantine.clone();
        let mut promised = None;
        if quarantine.is_none() {
            // What survived a crash without having been promised is promised from now on.
            mark.advance(log.shape.last(), log.shape.chain())?;
        } else if is_mark_exact {
            mark.set(mark.record(), true, self.now)?;
            promised = Some(mark.record().last);
        }
        self.fence.settle()?;
        self.folder.tidy()?;
        self.snapshots.remove_others(log.snapshot.as_ref().map(|meta| meta.last), true)?;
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
            commit_bound: CommitBound::open(self.files.as_ref(), &self.folder.commit_bound)?,
            folder: self.folder,
            fence: self.fence,
            mark,
            snapshots: self.snapshots,
            shape: log.shape,
            min_free_bytes: self.min_free_bytes,
            now: self.clock,
            loaded: Some(Loaded { recovered, notes: self.notes, store: self.owner.store }),
            failed: None,
            _lock: self.lock,
        })
    }
}

/// Refuses a folder that has less than the node is known to have had there. One whose fence is damaged is judged later.
fn refuse_outdated(files: &dyn Files, folder: &Folder, former: Former) -> Result<(), StorageError> {
    let outdated = |why| Err(StorageError::Outdated { path: folder.path.clone(), why });
    let Some(found) = fence::peek(files, &folder.fence) else {
        return if holds_nothing(&folder.path) {
            outdated("is empty, but previously held this node's data".to_owned())
        } else {
            Ok(())
        };
    };
    if let Some(store) = former.store.filter(|store| *store != found.store) {
        return Err(wrong_store(&folder.fence, found.store, store));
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

/// Reads fence, mark and owner and refuses a folder that is not ours; changes nothing.
fn check(
    files: &dyn Files,
    folder: &Folder,
    identity: &Identity,
    now: Instant,
) -> Result<(Fence, Option<Mark>), StorageError> {
    let fence = Fence::open(files, &folder.fence, identity)?;
    let mark = open_mark(files, folder, now)?;
    let wanted = Owner { cluster: identity.cluster, node: identity.node, store: fence.record().store };
    if fence.record().stage == Stage::Formed {
        if let Some(mark) = &mark
            && mark.record().store != wanted.store
        {
            return Err(wrong_store(&folder.mark, mark.record().store, wanted.store));
        }
        // Only a hint, so that a wrong database is refused before it is opened; the owner is in the database too.
        let owner = std::fs::read(folder.database.join("owner")).ok().and_then(|bytes| unseal(&bytes).ok());
        if let Some(owner) = owner {
            refuse_other_owner(&folder.database, owner, wanted)?;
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

fn refuse_other_owner(path: &Path, found: Owner, wanted: Owner) -> Result<(), StorageError> {
    if found == wanted { Ok(()) } else { Err(wrong_store(path, found.store, wanted.store)) }
}

fn open_mark(files: &dyn Files, folder: &Folder, now: Instant) -> Result<Option<Mark>, StorageError> {
    match Mark::open(files, &folder.mark, now) {
        Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened,
    }
}

fn new_mark(files: &dyn Files, folder: &Folder, owner: Owner, now: Instant) -> Result<Mark, StorageError> {
    let record = MarkRecord { store: owner.store, last: LogPosition::ZERO, chain: Digest::default() };
    Mark::create(files, &folder.mark, record, now)
}

/// Makes everything but the fence. What an interrupted attempt has left is removed.
fn form(
    files: &dyn Files,
    engine: Option<&dyn Engine>,
    folder: &Folder,
    owner: Owner,
    now: Instant,
) -> Result<(), StorageError> {
    remove_if_there(&folder.database, |path| std::fs::remove_dir_all(path))?;
    new_mark(files, folder, owner, now)?;
    files.create_dir(&folder.snapshots).doing("creating", &folder.snapshots)?;
    drop(filled(engine, folder, owner, &VerifiedLog::default(), HardState::default())?);
    folder.sync()
}

/// A new database that holds `log`.
fn filled(
    engine: Option<&dyn Engine>,
    folder: &Folder,
    owner: Owner,
    log: &VerifiedLog,
    hard_state: HardState,
) -> Result<Database, StorageError> {
    let path = &folder.database;
    if let Some(engine) = engine {
        return Database::new(engine.create(path)?).fill(owner, log, hard_state);
    }
    let database = Database::create(path)?.fill(owner, log, hard_state)?;
    // A hint for the next opening, so that it refuses a wrong database before it opens it.
    let sealed = seal(&owner).map_err(|why| StorageError::Database { doing: "encoding", why })?;
    std::fs::write(path.join("owner"), sealed).doing("writing", path)?;
    Ok(database)
}

/// Whether a snapshot's body is lost, rather than unreadable for now.
fn is_lost(error: &StorageError) -> bool {
    match error {
        StorageError::Io { source, .. } => {
            source.kind() == ErrorKind::NotFound || source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
        }
        other => matches!(other, StorageError::Corrupt { .. }),
    }
}
