//! One drill at a time: whoever runs one has a key in the store, and changes its value every second.
//!
//! A value that does not change is of a drill that was killed: the next one takes the key over. Two that begin at the same
//! time ask for the key by compare-and-swap, so only one gets it.
//!
//! Kept true: a drill whose key another one has taken over is told so.
//! Not here: the keys of the drill's clients (`ledger.rs`), what is done about it (`runner/`).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::ledger::{PREFIX, name_of, word};
use crate::check::history::Call;
use crate::machine::ReplyValue;
use crate::session::handle::SessionHandle;
use crate::session::outcome::{OperationOutcome, operation};

/// Time between two changes.
const EVERY: Duration = Duration::from_secs(1);

/// How long one answer may take.
const PATIENCE: Duration = Duration::from_secs(1);

/// Whoever has not changed the key for so long is gone: even one whose answer was lost has tried again by then.
const SILENT: Duration = Duration::from_secs(5);

/// How often the key is looked at where a fault is in force.
const LOOKS: usize = 10;

/// The key of whoever runs a drill.
fn key() -> Bytes {
    format!("{PREFIX}lock").into()
}

/// A drill's hold on the cluster.
pub(super) struct DrillLock {
    hand: SessionHandle,
    /// Ends with this.
    beats: JoinSet<()>,
    taken_by: Arc<OnceLock<String>>,
    /// The name and the run of the drill that left the key behind.
    pub(super) interrupted: Option<(String, u64)>,
}

/// Whose value it is, and what he writes.
#[derive(Clone)]
struct Holder {
    hand: SessionHandle,
    /// Begins each of his values.
    mark: String,
}

/// The name of the drill and the number of its run, if a drill wrote this value.
fn recorded_run(value: &Bytes) -> Option<(String, u64)> {
    let [name, run, beat] = str::from_utf8(value).ok()?.split(' ').collect::<Vec<_>>()[..] else { return None };
    let is_ours = word(name) == name && run.len() == 16 && beat.parse::<u64>().is_ok();
    Some((name_of(name), u64::from_str_radix(run, 16).ok().filter(|_| is_ours)?))
}

fn name_in(value: &Bytes) -> String {
    recorded_run(value).map_or_else(|| "unknown".to_owned(), |(name, _)| name)
}

/// Why a second drill has to wait.
pub(super) fn runs_already(name: &str) -> String {
    format!("the drill `{name}` is running on this cluster: wait for it to finish")
}

impl Holder {
    fn value(&self, beat: u64) -> Bytes {
        format!("{} {beat}", self.mark).into()
    }

    fn is_mine(&self, value: &Bytes) -> bool {
        str::from_utf8(value).is_ok_and(|text| text.rsplit_once(' ').is_some_and(|(mark, _)| mark == self.mark))
    }

    async fn ask(&self, call: Call) -> OperationOutcome {
        OperationOutcome::of(self.hand.ask(operation(key(), call, None), Some(PATIENCE)).await, self.hand.commands)
    }

    /// What is there; `None`: nobody answers.
    async fn read(&self) -> Option<Option<Bytes>> {
        match self.ask(Call::Get).await {
            OperationOutcome::Ok { value: ReplyValue::Bytes(value), .. } => Some(Some(value)),
            OperationOutcome::Ok { value: ReplyValue::Missing, .. } => Some(None),
            _ => None,
        }
    }

    /// Writes if this is there, and says whether it did.
    async fn swap(&self, expected: Option<Bytes>, new: Bytes) -> bool {
        matches!(self.ask(Call::Cas { expected, new }).await, OperationOutcome::Ok { swapped: Some(true), .. })
    }

    /// Gets the key. Returns its value, and the run that had abandoned it.
    async fn take(&self) -> Result<(Bytes, Option<(String, u64)>), String> {
        let mut abandoned = None;
        loop {
            let Some(found) = self.read().await else {
                sleep(PATIENCE).await;
                continue;
            };
            if let Some(value) = &found {
                if self.is_mine(value) {
                    return Ok((value.clone(), abandoned));
                }
                let foreign = || format!("the key `{PREFIX}lock` is reserved for drills, but contains other data");
                abandoned = Some(recorded_run(value).ok_or_else(foreign)?);
                sleep(SILENT).await;
                match self.read().await {
                    Some(Some(later)) if later != *value => return Err(runs_already(&name_in(&later))),
                    Some(Some(_)) => {}
                    // It is over, or nobody knows.
                    Some(None) | None => continue,
                }
            }
            // Where it was not swapped, the next look says who was first.
            if self.swap(found, self.value(0)).await {
                return Ok((self.value(0), abandoned));
            }
        }
    }

    /// Changes the value as long as it is his; gives who has taken it over.
    async fn beat(&self, value: Bytes) -> String {
        let mut last = Some(value);
        for beat in 1_u64.. {
            sleep(EVERY).await;
            let next = self.value(beat);
            if self.swap(last.clone(), next.clone()).await {
                last = Some(next);
                continue;
            }
            match self.read().await {
                Some(Some(other)) if !self.is_mine(&other) => return name_in(&other),
                Some(found) => last = found,
                None => {}
            }
        }
        String::new()
    }
}

impl DrillLock {
    /// Takes the lock, or says why that is not possible.
    pub(super) async fn take(hand: SessionHandle, name: &str, run: u64) -> Result<Self, String> {
        let holder = Holder { hand: hand.clone(), mark: format!("{} {run:016x}", word(name)) };
        let (value, interrupted) = holder.take().await?;
        let (taken_by, mut beats) = (Arc::new(OnceLock::new()), JoinSet::new());
        let told = Arc::clone(&taken_by);
        beats.spawn(async move {
            let _ = told.set(holder.beat(value).await);
        });
        Ok(Self { hand, beats, taken_by, interrupted })
    }

    /// The drill that runs now: whose key changes.
    pub(super) async fn holder(hand: SessionHandle) -> Option<String> {
        let looks = Holder { hand, mark: String::new() };
        let mut first = None;
        for _ in 0..LOOKS {
            // While a fault is in force, an answer may not come.
            if let Some(found) = looks.read().await {
                let value = found?;
                if first.get_or_insert_with(|| value.clone()) != &value {
                    return Some(name_in(&value));
                }
            }
            sleep(EVERY).await;
        }
        None
    }

    /// The drill that has taken the cluster over.
    pub(super) fn taken_by(&self) -> Option<&str> {
        self.taken_by.get().map(String::as_str)
    }

    /// Lets the next drill begin at once.
    pub(super) async fn release(mut self) {
        self.beats.shutdown().await;
        if self.taken_by().is_none() {
            // Where it is not answered, the next drill waits a moment.
            let _ = self.hand.ask(operation(key(), Call::Del, None), Some(SILENT)).await;
        }
    }
}
