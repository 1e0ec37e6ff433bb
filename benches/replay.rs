//! Measures the size of an hour's recording at 100 writes per second, and the cost of reading it.
//!
//! Each program records five in-memory nodes for `RECORDING_SECONDS` (default 120). A recording of
//! less than an hour is repeated, with later times, until it lasts one.
//!
//! It needs Linux, `script` and GNU `time`. `RAFT_TUI_PROGRAM` selects another build of raft-tui, and
//! `RAFT_TUI_BASELINE` adds an earlier release. If that has another format, it needs a whole hour,
//! because the repetition is written in the current one. `RECORDING_DIR` keeps the recordings for reuse.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use raft_tui::recording::{Block, Record, Recording, SessionRecorder, TimedRecord};
use raft_tui::util::time::ClusterDuration;

const HOUR_MS: u64 = 3_600_000;

fn record(program: &str, file: &Path, length: Duration) -> Result<()> {
    let mut script = Command::new("script")
        .args(["-qec", r#"stty cols 120 rows 40; exec "$PROGRAM" --memory --pace real --record "$FILE""#, "/dev/null"])
        .envs([("TERM", "xterm"), ("PROGRAM", program)])
        .env("FILE", file)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()?;
    let mut keyboard = script.stdin.take().context("a pipe")?;
    for (pause, keys) in [(Duration::from_secs(3), ":load 100/s\r"), (length, "q")] {
        thread::sleep(pause);
        keyboard.write_all(keys.as_bytes())?;
    }
    ensure!(script.wait()?.success(), "{program} failed");
    Ok(())
}

fn postpone(timed: &mut TimedRecord, ms: u64) {
    timed.at_ms += ms;
    let mut times = Vec::new();
    match &mut timed.record {
        Record::Event(event) => times.push(&mut event.at),
        Record::View(view) => {
            times.push(&mut view.now);
            view.real_now += Duration::from_millis(ms);
            view.unix_time += Duration::from_millis(ms);
            for node in &mut view.nodes {
                times.push(&mut node.reported_at);
                times.extend(node.environment.links.iter_mut().filter_map(|link| link.last_received.as_mut()));
                times.extend(node.sent.iter_mut().flat_map(|sent| sent.due_at.iter_mut().chain([&mut sent.sent_at])));
            }
        }
        _ => {}
    }
    for time in times {
        *time += ClusterDuration::from_millis(ms);
    }
}

/// Repeats the part of a recording that is under load.
fn extend_to_an_hour(file: &Path) -> Result<Vec<u8>> {
    let blocks = Recording::open(file)?.recording.blocks;
    if blocks.last().is_some_and(|last| last.last_ms >= HOUR_MS) {
        return Ok(fs::read(file)?);
    }
    let loaded = blocks.get(blocks.partition_point(|block| block.first_ms < 5_000)..blocks.len() - 1);
    let Some(loaded @ [first, .., last]) = loaded else { anyhow::bail!("{} is too short", file.display()) };
    let period_ms = last.last_ms - first.first_ms;
    let mut decoded = loaded.iter().map(Block::records).collect::<Result<Vec<_>, _>>()?;
    let mut recorder = SessionRecorder::new(usize::MAX);
    for ms in (0..HOUR_MS).step_by(period_ms as usize) {
        for (_, records) in
            loaded.iter().zip(&mut decoded).filter(|(block, _)| block.first_ms + ms < first.first_ms + HOUR_MS)
        {
            for timed in records {
                recorder.record(timed.at_ms, timed.record.clone());
                postpone(timed, period_ms);
            }
        }
    }
    let mut bytes = Vec::new();
    recorder.recording().write_to(&mut bytes)?;
    Ok(bytes)
}

/// Returns the path of an hour's recording.
fn prepare(name: &str, program: &str, directory: &Path) -> Result<PathBuf> {
    let [real, hour] = ["real", "hour"].map(|kind| directory.join(format!("{name}-{kind}.rtd")));
    if !real.exists() {
        let seconds = env::var("RECORDING_SECONDS").map_or(Ok(120), |text| text.parse())?;
        record(program, &real, Duration::from_secs(seconds))?;
    }
    if !hour.exists() {
        fs::write(&hour, extend_to_an_hour(&real)?)?;
    }
    for file in [&real, &hour] {
        let (first_ms, last_ms) = Recording::open(file)?.recording.span_ms();
        let mebibytes = file.metadata()?.len() as f64 / f64::from(1 << 20);
        println!("{name}: {mebibytes:.1} MiB for {} s", (last_ms - first_ms) / 1_000);
    }
    Ok(hour)
}

fn main() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let directory = env::var_os("RECORDING_DIR").map_or_else(|| temporary.path().into(), PathBuf::from);
    fs::create_dir_all(&directory)?;
    let program = env::var("RAFT_TUI_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_raft-tui").into());
    let mut cases = vec![("current", program.clone(), prepare("current", &program, &directory)?)];
    if let Ok(baseline) = env::var("RAFT_TUI_BASELINE") {
        let file = prepare("baseline", &baseline, &directory)?;
        cases.extend([("baseline", baseline, file.clone()), ("current, baseline's file", program, file)]);
    }
    for command in ["replay --at 30m", "export --html /dev/null"] {
        for (name, program, file) in cases.iter().cycle().take(3 * cases.len()) {
            let output = Command::new("time")
                .args(["-f", "%e s elapsed, %U s user, %S s system, %M KiB", program])
                .args(command.split(' '))
                .arg(file)
                .output()
                .context("GNU time is not installed")?;
            let report = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{report}");
            println!("{command:24} {name:25} {}", report.lines().last().unwrap_or_default());
        }
    }
    Ok(())
}
