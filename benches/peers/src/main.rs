//! Compares raft-tui with etcd and NATS JetStream on one machine. See
//! `docs/internals/performance.md` for usage.

mod calls;
mod client;
mod cluster;
mod console;
mod console_cost;
mod figures;
mod followers;
mod growth;
mod idle;
mod load;
mod machine;
mod measure;
mod memory;
mod options;
mod probe;
mod ratios;
mod recovery;
mod report;
mod server;
mod snapshots;
mod systems;
mod values;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

use cluster::System;
use machine::Machine;
use measure::Bench;
use options::{Options, Role};
use report::{BASELINE, Report, SystemNote};
use systems::Kind;

/// Prints a progress message.
pub(crate) fn say(text: &str) {
    // A closed stderr must not stop the benchmark.
    let _ = writeln!(std::io::stderr(), "{text}");
}

fn main() -> ExitCode {
    match run(&Options::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            say(&format!("peers: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Runs the benchmark and writes the report. Returns `false` if any measurement failed.
fn run(options: &Options) -> anyhow::Result<bool> {
    if let Some(Role::ProbeNode(node)) = &options.role {
        return node.run().map(|()| true);
    }
    options.check()?;
    // Each raft-tui connection has a socket to every node.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let systems = systems(options)?;
    let machine = Machine::inspect(&options.data_dir)?;
    cluster::remove_left_over(&options.data_dir)?;
    let command = std::env::args().collect::<Vec<_>>().join(" ");
    let notes = systems.iter().map(|system| note(system, options.nodes)).collect();
    let mut report = Report::new(command, options, machine, notes);
    // A child process is killed when the thread that spawned it exits. So spawn them all from this
    // thread.
    let finished = tokio::runtime::Runtime::new()?.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let bench = Bench { options, systems: &systems };
        tokio::select! {
            () = bench.run(&mut report) => anyhow::Ok(true),
            _ = interrupt.recv() => Ok(false),
            _ = terminate.recv() => Ok(false),
        }
    })?;
    if !finished {
        report.failures.push("interrupted: the rest was not measured".to_owned());
    }
    write(&report, options)?;
    Ok(report.failures.is_empty())
}

/// Returns all systems under test.
fn systems(options: &Options) -> anyhow::Result<Vec<System>> {
    let ours = System::new(Kind::RaftTui, &options.raft_tui)?;
    let mut systems = vec![ours.clone()];
    for program in &options.baseline {
        let name = format!("{BASELINE}{}", program.file_name().unwrap_or_default().display());
        systems.push(System { baseline: Some(name.leak()), ..System::new(Kind::RaftTui, program)? });
    }
    systems.push(System { own_load: true, ..ours });
    if options.probe {
        systems.push(System::new(Kind::Probe, &std::env::current_exe()?)?);
    }
    for peer in &options.against {
        systems.push(System::new(peer.kind, &peer.program)?);
    }
    Ok(systems)
}

fn note(system: &System, nodes: u64) -> SystemNote {
    let (differs, settings) = if system.own_load {
        ("the build under test, driven by the command `raft-tui load`".to_owned(), String::new())
    } else if system.baseline.is_some() {
        ("runs the nodes of another build, with the same settings and client".to_owned(), String::new())
    } else {
        (system.kind.differs().to_owned(), systems::settings(system.kind, &system.program, nodes))
    };
    SystemNote { system: system.name().to_owned(), version: system.version.clone(), differs, settings }
}

fn write(report: &Report, options: &Options) -> anyhow::Result<()> {
    let text = report.markdown();
    if let Some(dir) = &options.report {
        std::fs::create_dir_all(dir)?;
        std::fs::write(dir.join("report.md"), &text)?;
        std::fs::write(dir.join("report.json"), report.json()? + "\n")?;
    }
    std::io::stdout().write_all(text.as_bytes())?;
    Ok(())
}
