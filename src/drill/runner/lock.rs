//! A lock that allows only one drill at a time on a cluster.
//!
//! The lock is a key in the store, acquired by compare-and-swap. Its holder changes the value every
//! second. If the value stops changing, the holder is presumed dead and the next drill takes over.
//! A holder that is still alive detects the takeover at its next heartbeat.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::drill::verify::ledger::{PREFIX, decode_name, encode_name};
use crate::machine::ReplyValue;
use crate::safety::history::Call;
use crate::session::Session;
use crate::session::outcome::{OperationOutcome, operation};

/// The interval at which the holder changes the lock's value.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The lock counts as abandoned if its value has not changed for this long. The time spans several
/// heartbeats, so that the holder can retry a lost one.
const EXPIRY: Duration = Duration::from_secs(5);

/// The maximum number of reads used to find out whether the lock has a live holder.
const MAX_HOLDER_READS: usize = 10;

fn key() -> Bytes {
    format!("{PREFIX}lock").into()
}

/// An acquired drill lock.
pub(super) struct DrillLock {
    session: Session,
    /// The heartbeat task, which is aborted when the lock is dropped.
    heartbeat: JoinSet<()>,
    taken_by: Arc<OnceLock<String>>,
    /// The name and run id of the previous holder, if it abandoned the lock.
    pub(super) interrupted: Option<(String, u64)>,
}

/// Reads and writes the lock's key on behalf of one drill.
#[derive(Clone)]
struct LockClient {
    session: Session,
    /// The prefix that identifies the values written by this drill.
    owner_id: String,
}

/// Parses a lock value into the drill's name and run id.
fn parse_value(value: &Bytes) -> Option<(String, u64)> {
    let [name, run, beat] = str::from_utf8(value).ok()?.split(' ').collect::<Vec<_>>()[..] else { return None };
    let is_ours = encode_name(name) == name && run.len() == 16 && beat.parse::<u64>().is_ok();
    Some((decode_name(name), u64::from_str_radix(run, 16).ok().filter(|_| is_ours)?))
}

fn holder_name(value: &Bytes) -> String {
    parse_value(value).map_or_else(|| "unknown".to_owned(), |(name, _)| name)
}

/// Returns the error message for a lock that the drill `name` holds.
pub(super) fn already_running_message(name: &str) -> String {
    format!("the drill `{name}` is running on this cluster: wait for it to finish")
}

impl LockClient {
    fn value(&self, beat: u64) -> Bytes {
        format!("{} {beat}", self.owner_id).into()
    }

    fn is_mine(&self, value: &Bytes) -> bool {
        str::from_utf8(value)
            .is_ok_and(|text| text.rsplit_once(' ').is_some_and(|(owner_id, _)| owner_id == self.owner_id))
    }

    async fn ask(&self, call: Call) -> OperationOutcome {
        OperationOutcome::from_result(
            self.session.request(operation(key(), call, None), Some(REQUEST_TIMEOUT)).await,
            self.session.commands,
        )
    }

    /// Reads the lock's value. The outer `None` means that the read failed.
    async fn read(&self) -> Option<Option<Bytes>> {
        match self.ask(Call::Get).await {
            OperationOutcome::Ok { value: ReplyValue::Bytes(value), .. } => Some(Some(value)),
            OperationOutcome::Ok { value: ReplyValue::Missing, .. } => Some(None),
            _ => None,
        }
    }

    /// Performs a compare-and-swap on the lock's key, and returns whether it succeeded.
    async fn swap(&self, expected: Option<Bytes>, new: Bytes) -> bool {
        matches!(self.ask(Call::Cas { expected, new }).await, OperationOutcome::Ok { swapped: Some(true), .. })
    }

    /// Acquires the lock. Returns its new value, and the previous holder if it was abandoned.
    async fn take(&self) -> Result<(Bytes, Option<(String, u64)>), String> {
        let mut abandoned = None;
        loop {
            let Some(found) = self.read().await else {
                sleep(REQUEST_TIMEOUT).await;
                continue;
            };
            if let Some(value) = &found {
                if self.is_mine(value) {
                    return Ok((value.clone(), abandoned));
                }
                let foreign = || format!("the key `{PREFIX}lock` is reserved for drills, but contains other data");
                abandoned = Some(parse_value(value).ok_or_else(foreign)?);
                sleep(EXPIRY).await;
                match self.read().await {
                    Some(Some(later)) if later != *value => return Err(already_running_message(&holder_name(&later))),
                    Some(Some(_)) => {}
                    // The lock was released or the read failed, so start again.
                    Some(None) | None => continue,
                }
            }
            // If the swap fails, the next read shows which drill won the race.
            if self.swap(found, self.value(0)).await {
                return Ok((self.value(0), abandoned));
            }
        }
    }

    /// Sends heartbeats until another drill takes the lock over, and returns that drill's name.
    async fn send_heartbeats(&self, value: Bytes) -> String {
        let mut last = Some(value);
        for beat in 1_u64.. {
            sleep(HEARTBEAT_INTERVAL).await;
            let next = self.value(beat);
            if self.swap(last.clone(), next.clone()).await {
                last = Some(next);
                continue;
            }
            match self.read().await {
                Some(Some(other)) if !self.is_mine(&other) => return holder_name(&other),
                Some(found) => last = found,
                None => {}
            }
        }
        String::new()
    }
}

impl DrillLock {
    /// Acquires the lock. Fails if another drill holds it or its key contains other data.
    pub(super) async fn take(session: Session, name: &str, run: u64) -> Result<Self, String> {
        let holder = LockClient { session: session.clone(), owner_id: format!("{} {run:016x}", encode_name(name)) };
        let (value, interrupted) = holder.take().await?;
        let taken_by = Arc::new(OnceLock::new());
        let mut heartbeat = JoinSet::new();
        let shared = Arc::clone(&taken_by);
        heartbeat.spawn(async move {
            let _ = shared.set(holder.send_heartbeats(value).await);
        });
        Ok(Self { session, heartbeat, taken_by, interrupted })
    }

    /// Returns the name of the drill that holds the lock, if that drill is still sending
    /// heartbeats.
    pub(super) async fn holder(session: Session) -> Option<String> {
        let reader = LockClient { session, owner_id: String::new() };
        let mut first = None;
        for _ in 0..MAX_HOLDER_READS {
            // Reads may fail while the other drill's fault is active.
            if let Some(found) = reader.read().await {
                let value = found?;
                if first.get_or_insert_with(|| value.clone()) != &value {
                    return Some(holder_name(&value));
                }
            }
            sleep(HEARTBEAT_INTERVAL).await;
        }
        None
    }

    /// Returns the name of the drill that has taken the lock over, if any.
    pub(super) fn taken_by(&self) -> Option<&str> {
        self.taken_by.get().map(String::as_str)
    }

    /// Releases the lock, so that the next drill can start immediately.
    pub(super) async fn release(mut self) {
        self.heartbeat.shutdown().await;
        if self.taken_by().is_none() {
            // If the delete fails, the next drill waits for the lock to expire.
            let _ = self.session.request(operation(key(), Call::Del, None), Some(EXPIRY)).await;
        }
    }
}
