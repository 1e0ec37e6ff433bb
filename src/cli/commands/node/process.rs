//! Replaces the process of `raft-tui node` with a new run, for a crash that a console can undo.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;
use std::{env, fs, io};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::settings::Settings;
use super::{NodeArguments, ShutdownRequest};
use crate::server::NodeConfig;
use crate::server::host::{Handover, NodeProcess};

/// The environment variable that carries a [`PreviousRun`].
const VARIABLE: &str = "RAFT_TUI_PREVIOUS_RUN";

/// Linux limits a variable to 128 KiB.
const VARIABLE_BYTES_MAX: usize = 100_000;

/// What `--version` prints.
const VERSION_LINE: &str = concat!("raft-tui ", env!("CARGO_PKG_VERSION"));

/// The addresses on which a node listens. A node that was given port 0 must return on the same ports.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Addresses {
    pub(super) peers: SocketAddr,
    pub(super) control: SocketAddr,
    pub(super) metrics: Option<SocketAddr>,
}

/// What this process was before a fault crashed it.
#[derive(Serialize, Deserialize)]
pub(super) struct PreviousRun {
    process_id: u32,
    /// The number of the run, counted from 1.
    pub(super) number: u32,
    addresses: Addresses,
    pub(super) handover: Handover,
}

impl PreviousRun {
    pub(super) fn from_environment() -> Option<Self> {
        Self::parse(&env::var(VARIABLE).ok()?)
    }

    /// Ignores a value that this process has inherited from another one.
    fn parse(text: &str) -> Option<Self> {
        let run: Self = serde_json::from_str(text).ok()?;
        (run.process_id == std::process::id()).then_some(run)
    }

    fn into_variable(mut self) -> serde_json::Result<String> {
        if serde_json::to_string(&self)?.len() > VARIABLE_BYTES_MAX {
            // Consoles send their faults again to a node that has restarted.
            self.handover.leases.keep_only_crashes();
        }
        serde_json::to_string(&self)
    }

    /// Keeps the node on its ports, and keeps the new run from overwriting the trace.
    pub(super) fn adjust(&self, settings: &mut Settings) {
        let node = &mut settings.node;
        node.listen = self.addresses.peers.to_string();
        node.control = self.addresses.control.to_string();
        node.metrics = self.addresses.metrics.map(|address| address.to_string());
        rename_trace(settings, self.number + 1);
    }
}

/// Gives the run with this number a trace of its own.
fn rename_trace(settings: &mut Settings, number: u32) {
    if let Some(trace) = &mut settings.trace {
        trace.as_mut_os_string().push(format!(".run{number}"));
    }
}

/// Identifies one version of the program's file.
#[derive(PartialEq, Eq)]
pub(super) struct Program {
    path: PathBuf,
    inode: u64,
    mode: u32,
    modified: SystemTime,
}

impl Program {
    pub(super) fn current() -> io::Result<Self> {
        Self::at(env::current_exe()?)
    }

    fn at(path: PathBuf) -> io::Result<Self> {
        let file = fs::metadata(&path)?;
        Ok(Self { path, inode: file.ino(), mode: file.mode(), modified: file.modified()? })
    }
}

/// The present run of this process.
pub(super) struct ThisRun {
    pub(super) number: u32,
    /// The program as it was when the run began.
    pub(super) program: io::Result<Program>,
    pub(super) command_line: Vec<OsString>,
    pub(super) arguments: NodeArguments,
    /// The settings as they were when the run began.
    pub(super) config: NodeConfig,
    pub(super) addresses: Addresses,
    pub(super) shutdown: watch::Receiver<ShutdownRequest>,
}

impl ThisRun {
    /// Returns the command that has started this run, if it would start the same program again.
    fn command(&self) -> Result<Command, String> {
        if *self.shutdown.borrow() != ShutdownRequest::None {
            return Err("it is shutting down".to_owned());
        }
        let program = self.program.as_ref().map_err(|error| format!("it cannot find its own program: {error}"))?;
        if !Program::at(program.path.clone()).is_ok_and(|now| now == *program) {
            return Err(format!("its program {} has been replaced or removed", program.path.display()));
        }
        let (name, arguments) = match self.command_line.split_first() {
            Some((name, arguments)) if arguments.contains(&"node".into()) => (name, arguments),
            _ => return Err("it was not started as `raft-tui node`".to_owned()),
        };
        let mut command = Command::new(&program.path);
        command.arg0(name).args(arguments);
        Ok(command)
    }
}

impl NodeProcess for ThisRun {
    fn next_config(&self) -> Result<NodeConfig, String> {
        check_runs(Path::new(self.command()?.get_program()))?;
        let file = self.arguments.config.as_deref();
        file.map(check_reopens).transpose()?;
        let mut settings =
            self.arguments.settings().map_err(|error| format!("its settings no longer load: {error}"))?;
        let node = &settings.node;
        let tls_files = node.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
        for path in tls_files.chain(&node.token_file).chain(&settings.trace) {
            check_reopens(path)?;
        }
        settings.check_paths(file).map_err(|error| format!("its settings no longer load: {error}"))?;
        if let Some(key) = changed_setting(&self.config, node) {
            return Err(format!("its setting `{key}` has changed since it started"));
        }
        rename_trace(&mut settings, self.number + 1);
        settings.check_paths(file).map_err(|error| format!("its next run could not write a trace: {error}"))?;
        Ok(settings.node)
    }

    fn replace(&self, handover: Handover) -> io::Error {
        let run =
            PreviousRun { process_id: std::process::id(), number: self.number, addresses: self.addresses, handover };
        match (self.command(), run.into_variable()) {
            (Ok(mut command), Ok(text)) => command.env(VARIABLE, text).exec(),
            (Err(reason), _) => io::Error::other(reason),
            (_, Err(error)) => error.into(),
        }
    }

    fn belongs_to_console(&self) -> bool {
        self.arguments.die_with_parent
    }
}

/// Fails unless executing `program` now starts this release. An unchanged file does not show that: it may
/// be the dynamic loader through which the node was started, it may lack a library that has been removed,
/// or its volume may no longer allow execution.
pub(super) fn check_runs(program: &Path) -> Result<(), String> {
    let name = program.display();
    let mut trial = Command::new(program);
    trial.arg("--version").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = trial.spawn().map_err(|error| format!("it cannot execute {name} again: {error}"))?;
    let printed = child.stdout.take().and_then(|stdout| io::read_to_string(stdout).ok()).unwrap_or_default();
    // The output decides, because a process that ignores SIGCHLD gets no exit status.
    let _ = child.wait();
    if printed.trim_end() != VERSION_LINE {
        return Err(format!("it cannot execute itself again: `{name} --version` does not print `{VERSION_LINE}`"));
    }
    Ok(())
}

/// Fails unless `path` names a regular file. A pipe or a descriptor gives its content only once.
fn check_reopens(path: &Path) -> Result<(), String> {
    let file = fs::metadata(path).map_err(|error| format!("it cannot open {} again: {error}", path.display()))?;
    if is_descriptor(path) || !file.is_file() {
        return Err(format!("{} is a pipe or a device, which it cannot open again", path.display()));
    }
    Ok(())
}

fn is_descriptor(path: &Path) -> bool {
    ["/dev/fd", "/dev/stdin", "/dev/stdout", "/proc"].iter().any(|start| path.starts_with(start))
}

/// Returns a setting whose new value would make this another node, or put it out of the console's reach.
fn changed_setting(old: &NodeConfig, new: &NodeConfig) -> Option<&'static str> {
    let changes = [
        ("id", old.id != new.id),
        ("data-dir", old.data_dir != new.data_dir),
        ("listen", old.listen != new.listen),
        ("control", old.control != new.control),
        ("metrics", old.metrics != new.metrics),
        ("enable-chaos", old.enable_chaos != new.enable_chaos),
        ("token-file", old.token_file != new.token_file),
        ("tls-ca", old.tls.as_ref().map(|tls| &tls.ca) != new.tls.as_ref().map(|tls| &tls.ca)),
    ];
    changes.into_iter().find(|(_, has_changed)| *has_changed).map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use serde_json::json;
    use tempfile::TempDir;

    use super::*;

    const SETTINGS: [(&str, &str); 10] = [
        ("id", "1"),
        ("peers", "{ 1 = '127.0.0.1:1' }"),
        ("listen", "'127.0.0.1:1'"),
        ("control", "'127.0.0.1:2'"),
        ("data-dir", "'data'"),
        ("token-file", "'tokens'"),
        ("tls-ca", "'ca'"),
        ("tls-cert", "'cert'"),
        ("tls-key", "'key'"),
        ("trace", "'trace'"),
    ];

    /// A run that would come back. Its program is a script that prints this release.
    struct Fixture {
        dir: TempDir,
        run: ThisRun,
        shutdown: watch::Sender<ShutdownRequest>,
    }

    impl Fixture {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            shell(dir.path(), "touch tokens ca cert key trace other");
            shell(dir.path(), &format!("echo 'echo {VERSION_LINE}' > library"));
            shell(dir.path(), r#"printf '#!/bin/sh\n. "%s/library"\n' "$PWD" > program; chmod 700 program"#);
            write_settings(dir.path(), None);
            let arguments = NodeArguments::with_file(&dir.path().join("node.toml"));
            let address = SocketAddr::from(([127, 0, 0, 1], 1));
            let (shutdown, requests) = watch::channel(ShutdownRequest::None);
            let run = ThisRun {
                number: 1,
                program: Program::at(dir.path().join("program")),
                command_line: vec!["raft-tui".into(), "node".into()],
                config: arguments.settings().unwrap().node,
                arguments,
                addresses: Addresses { peers: address, control: address, metrics: None },
                shutdown: requests,
            };
            assert_eq!(run.next_config().err(), None);
            Self { dir, run, shutdown }
        }

        #[track_caller]
        fn assert_refused(&self, reason: &str) {
            let refusal = self.run.next_config().err().unwrap_or_default();
            assert!(refusal.contains(reason), "expected `{reason}`, got `{refusal}`");
        }
    }

    /// Changes files from another process, because a program cannot run while it is open for writing.
    fn shell(dir: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(dir).status().unwrap().success(), "{script}");
    }

    fn write_settings(dir: &Path, change: Option<(&str, &str)>) {
        let settings: std::collections::BTreeMap<_, _> = SETTINGS.into_iter().chain(change).collect();
        let lines: Vec<_> = settings.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
        fs::write(dir.join("node.toml"), lines.concat()).unwrap();
    }

    #[test]
    fn crash_is_refused_after_a_change_to_a_setting_that_identifies_the_node() {
        let fixture = Fixture::new();
        for (key, value) in [
            ("id", "2"),
            ("data-dir", "'elsewhere'"),
            ("listen", "'127.0.0.1:3'"),
            ("control", "'127.0.0.1:3'"),
            ("metrics", "'127.0.0.1:3'"),
            ("enable-chaos", "true"),
            ("token-file", "'other'"),
            ("tls-ca", "'other'"),
        ] {
            write_settings(fixture.dir.path(), Some((key, value)));
            fixture.assert_refused(&format!("`{key}` has changed"));
        }
        write_settings(fixture.dir.path(), Some(("tls-cert", "'other'")));
        assert_eq!(fixture.run.next_config().err(), None);
    }

    #[test]
    fn crash_is_refused_if_a_file_cannot_be_opened_again() {
        for name in ["node.toml", "tokens", "ca", "cert", "key", "trace"] {
            let fixture = Fixture::new();
            let path = fixture.dir.path().join(name);
            fs::remove_file(&path).unwrap();
            fixture.assert_refused(&format!("cannot open {} again", path.display()));
            std::os::unix::fs::symlink("/dev/null", &path).unwrap();
            fixture.assert_refused("is a pipe or a device");
        }
    }

    #[test]
    fn descriptor_cannot_be_opened_again_even_if_it_is_a_regular_file() {
        let file = tempfile::tempfile().unwrap();
        let number = std::os::fd::AsRawFd::as_raw_fd(&file);
        let refusal = check_reopens(Path::new(&format!("/dev/fd/{number}"))).unwrap_err();
        assert!(refusal.contains("is a pipe or a device"), "{refusal}");
        for path in ["/dev/stdin", "/dev/stdout", "/proc/self/fd/3"] {
            assert!(is_descriptor(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn crash_is_refused_if_the_settings_or_the_outputs_would_stop_the_next_run() {
        for (script, reason) in [
            ("echo 'id =' > node.toml", "no longer load"),
            ("echo \"log-file = 'missing/log'\" >> node.toml", "no longer load"),
            ("mkdir trace.run2", "could not write a trace"),
        ] {
            let fixture = Fixture::new();
            shell(fixture.dir.path(), script);
            fixture.assert_refused(reason);
        }
    }

    #[test]
    fn crash_is_refused_if_the_program_has_changed_or_no_longer_runs() {
        for (script, reason) in [
            ("rm program", "replaced or removed"),
            ("cp -p program new; touch -r program new; mv new program", "replaced or removed"),
            ("chmod 500 program", "replaced or removed"),
            ("touch -t 200001010000 program", "replaced or removed"),
            ("rm library", "cannot execute itself again"),
            ("echo 'echo ld.so 2.36' > library", "cannot execute itself again"),
        ] {
            let fixture = Fixture::new();
            shell(fixture.dir.path(), script);
            fixture.assert_refused(reason);
        }
    }

    #[test]
    fn crash_is_refused_if_the_program_could_never_be_executed_again() {
        let mut fixture = Fixture::new();
        let path = fixture.dir.path().join("program");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        fixture.run.program = Program::at(path);
        fixture.assert_refused("Permission denied");

        fixture.run.command_line = vec!["node".into(), "serve".into()];
        fixture.assert_refused("was not started as");

        fixture.run.program = Err(io::ErrorKind::NotFound.into());
        fixture.assert_refused("cannot find its own program");
    }

    #[test]
    fn crash_is_refused_during_a_shutdown() {
        let fixture = Fixture::new();
        fixture.shutdown.send_replace(ShutdownRequest::Graceful);
        fixture.assert_refused("shutting down");
    }

    /// Returns the variable of a run with one crash, and `others` further faults.
    fn variable(process_id: u32, others: u64) -> String {
        let mut leases = Vec::new();
        for number in 0..=others {
            let fault = json!({ "number": number, "text": "", "links": [], "disk_full": true, "ttl_ms": 1 });
            leases.push(
                json!({ "session": 1, "owner": "", "fault": fault, "holds_down": number == 0, "silence_left_ms": 1 }),
            );
        }
        let handover = json!({ "run_state": crate::model::RunState::Running, "members": [], "leases": { "machine_ms": 0, "leases": leases } });
        let addresses = json!({ "peers": "127.0.0.1:1", "control": "127.0.0.1:2" });
        json!({ "process_id": process_id, "number": 1, "addresses": addresses, "handover": handover }).to_string()
    }

    #[test]
    fn previous_run_of_another_process_is_ignored() {
        assert!(PreviousRun::parse(&variable(std::process::id(), 0)).is_some());
        assert!(PreviousRun::parse(&variable(std::process::id() + 1, 0)).is_none());
    }

    #[test]
    fn only_the_crash_is_handed_over_if_all_faults_do_not_fit_in_a_variable() {
        for (others, kept) in [(10, 10), (1_000, 0)] {
            let text = PreviousRun::parse(&variable(std::process::id(), others)).unwrap().into_variable().unwrap();
            assert_eq!(text.matches(r#""holds_down":true"#).count(), 1);
            assert_eq!(text.matches(r#""holds_down":false"#).count(), kept);
        }
    }
}
