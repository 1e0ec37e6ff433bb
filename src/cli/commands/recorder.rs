//! `raft-tui watch --record` records a cluster into a directory until it is stopped.
//!
//! An unreachable cluster, a full disk and a closed standard output do not stop it.

use std::io::{self, Write};
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use futures_util::FutureExt as _;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::watch::{self, WatchArguments};
use super::{SessionOptions, ShutdownSignal, connect, wait_for_shutdown};
use crate::cli::errors::{UnreachableError, with_causes};
use crate::cli::{Exit, stdio};
use crate::diagnosis;
use crate::model::{Access, values};
use crate::model::{Feature, Pace};
use crate::recording::directory::DirectoryWriter;
use crate::recording::growing::SAVE_INTERVAL;
use crate::recording::{DEFAULT_LIMIT_BYTES, Record, SessionRecorder};
use crate::session::Session;
use crate::tui::changes::is_busy;
use crate::util::units::size;

const DIRECTORY_LIMIT_BYTES: u64 = 1 << 30;
const VIEW_INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// Parses `--record-limit`.
pub(super) fn limit(text: &str) -> Result<u64, String> {
    let bytes = values::size(text).map_err(|error| error.to_string())?;
    if bytes < 100_000 { Err("must be at least 100kB".into()) } else { Ok(bytes) }
}

/// Records and prints events until `--for` elapses or shutdown is requested.
pub(super) async fn run(
    directory: &Path,
    arguments: &WatchArguments,
    options: SessionOptions,
    out: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    arguments.endpoints.resolve()?;
    let failure = || format!("cannot record to {}", directory.display());
    let limit = arguments.record_limit.unwrap_or(DIRECTORY_LIMIT_BYTES);
    let mut writer = DirectoryWriter::open(directory, limit).with_context(failure)?;
    let began = Instant::now();
    let mut stopped = pin!(tokio::time::timeout(arguments.span.unwrap_or(Duration::MAX), end.requested()).fuse());
    let mut has_recorded = false;
    loop {
        let connected = tokio::select! {
            connected = connect(&arguments.endpoints, Access::Viewer, options) => connected,
            _ = &mut stopped => break,
        };
        let result = match connected {
            Ok((session, guard)) => {
                stdio::report(&format!("recording to {}, which keeps the newest {}", directory.display(), size(limit)));
                has_recorded = true;
                let (trigger, finished) = ShutdownSignal::new();
                // A separate task keeps recording while standard output is blocked.
                let recorded = session.clone();
                let task = tokio::spawn(async move { (record(recorded, &mut writer, finished).await, writer) });
                let span = arguments.span.map(|span| span.saturating_sub(began.elapsed()));
                let result = watch::run(session, &WatchArguments { span, ..arguments.clone() }, out, end).await;
                trigger.send_replace(true);
                let saved;
                (saved, writer) = task.await?;
                wait_for_shutdown(guard).await;
                result.and_then(|exit| saved.map(|()| exit).with_context(failure))
            }
            Err(error) => Err(error),
        };
        match result {
            Err(error) if Exit::from_error(&error) == Exit::Unreachable => {
                stdio::warn(&format!("{}; retrying", with_causes(&error)));
            }
            result => return result,
        }
        tokio::select! {
            () = sleep(RECONNECT_DELAY) => {}
            _ = &mut stopped => break,
        }
    }
    if has_recorded || end.is_requested() {
        return Ok(Exit::Success);
    }
    Err(UnreachableError("nothing was recorded, because no node responded".into()).into())
}

/// Records one session. Fails if its last blocks could not be saved.
pub(in crate::cli) async fn record(
    mut session: Session,
    writer: &mut DirectoryWriter,
    end: ShutdownSignal,
) -> io::Result<()> {
    writer.begin_run();
    let mut events = session.subscribe();
    let mut recorder = SessionRecorder::new(DEFAULT_LIMIT_BYTES);
    let began = Instant::now();
    let now_ms = || began.elapsed().as_millis() as u64;
    let mut saves = interval(SAVE_INTERVAL);
    saves.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = None;
    let mut is_failing = false;
    loop {
        let is_last = tokio::select! {
            Some(event) = events.recv() => {
                recorder.record(now_ms(), Record::Event((*event).clone()));
                continue;
            }
            Ok(()) = session.view.changed() => {
                // Keep one view per second, each change of health, and the views around each event.
                let view = session.latest();
                let state = Some((view.real_now.periods(VIEW_INTERVAL), diagnosis::stable_summary(&view)));
                if state == last && is_busy(&view) && view.has(Feature::Streaming) {
                    recorder.record_steady(now_ms(), &view, Pace::REAL.to_cluster(VIEW_INTERVAL));
                } else if state == last {
                    recorder.record_idle(now_ms(), &view);
                } else {
                    recorder.record(now_ms(), Record::View(Box::new((*view).clone())));
                }
                last = state;
                continue;
            }
            _ = saves.tick() => false,
            () = end.requested() => true,
        };
        recorder.record(now_ms(), Record::View(Box::new((*session.latest()).clone())));
        let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let origin_ms = unix_ms.saturating_sub(now_ms());
        let saved =
            recorder.take_blocks().iter().try_for_each(|block| writer.append(block, origin_ms + block.first_ms));
        match &saved {
            _ if is_last => return saved,
            Err(error) if !is_failing => stdio::report(&format!("cannot save the recording: {error}; retrying")),
            Ok(()) if is_failing => stdio::report("saving the recording again"),
            _ => {}
        }
        is_failing = saved.is_err();
    }
}
