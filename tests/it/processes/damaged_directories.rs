//! Damages each file of a stopped node in turn, and compares what `recover` yields with a ledger of
//! the acknowledged writes. The default run takes a sample, and `.ci/run` tries every case.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_tui::machine::kv::{KvCommand, KvStore};
use raft_tui::machine::{ApplyContext, ReplicatedState, StateMachine as _};
use raft_tui::raft::EntryKind;
use raft_tui::storage::files::OsFiles;
use raft_tui::storage::fjall::FjallStorage;
use raft_tui::storage::{Identity, Storage as _, fence};
use serde_json::Value;

use crate::support::command::{clean_command, finish};
use crate::support::members::{Member, NodeProcess, node, run_subcommand, status, three_members};
use crate::support::node_dirs::{Form, copy, options, temp_root, tree, used_len};
use crate::support::nodes::PROGRAM;
use crate::support::shell::Shell;
use crate::support::sweep::sample;
use crate::support::wait::until;

/// The writes that a cluster has acknowledged.
struct Ledger {
    state: KvStore,
    /// The digest of the state before the first write, and after each one.
    digests: Vec<u128>,
    /// How many keys have large values. That decides whether the database can hold a snapshot.
    large_keys: usize,
}

impl Ledger {
    fn new(form: Form) -> Self {
        let state = KvStore::new();
        Self { digests: vec![state.digest()], state, large_keys: if form == Form::File { 12 } else { 2 } }
    }

    fn len(&self) -> usize {
        self.digests.len() - 1
    }

    /// Returns the number of writes that lead to this state.
    fn writes_in(&self, state: &ReplicatedState) -> usize {
        let digest = state.machine().digest();
        self.digests.iter().position(|known| *known == digest).expect("the state should be a prefix of the ledger")
    }

    /// Makes `count` writes. Every fourth has a key of its own, and the others fill the log.
    fn write(&mut self, members: &[&Member], count: usize) {
        let mut script = String::new();
        for _ in 0..count {
            let number = self.len();
            let (key, value) = match number % 4 {
                0 => (format!("key{number}"), number.to_string()),
                _ => (format!("large{}", number / 4 % self.large_keys), format!("{number:016000}")),
            };
            writeln!(script, "submit SET {key} {value}").unwrap();
            self.state.execute(KvCommand::Set { key: key.into(), value: value.into() });
            self.digests.push(self.state.digest());
        }
        run_script(members, &script);
    }
}

/// Returns a node's entry in `status`, which is null until the node responds.
fn status_of(member: &Member) -> Value {
    node(&status(&[member.control]), member.id).clone()
}

fn run_script(members: &[&Member], script: &str) {
    let file = members[0].dir.with_extension("script");
    fs::write(&file, format!("wait leader timeout 60s\n{script}")).unwrap();
    until("the nodes to run", || {
        members.iter().all(|member| status_of(member)["run_state"] == "running").then_some(())
    });
    let controls: Vec<_> = members.iter().map(|member| member.control).collect();
    let output = run_subcommand("ctl", &controls, &["--arm", "test", "--yes", "--script", file.to_str().unwrap()]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

fn members(root: &Path) -> Vec<Member> {
    three_members(root, &[]).into_values().map(|member| Member { cluster: Some("5e"), ..member }).collect()
}

/// Returns the only node of a cluster. It has taken a snapshot, and was stopped cleanly.
fn single_node(root: &Path, ledger: &mut Ledger) -> Member {
    let mut member = members(root).remove(0);
    member.peers.retain(|id, _| *id == 1);
    write_until_snapshot(&[&member], ledger);
    let process = member.start();
    write_until_table(&[&member], &member, ledger);
    process.terminate();
    member
}

/// Returns one node of three. It has received its snapshot from a leader, and was killed.
fn last_survivor(root: &Path, ledger: &mut Ledger) -> Member {
    let members = members(root);
    let all: Vec<_> = members.iter().collect();
    // The founders must meet once.
    let founders: Vec<_> = members.iter().map(Member::start).collect();
    run_script(&all, "wait converged timeout 60s\n");
    drop(founders);
    write_until_snapshot(&all[..2], ledger);
    let _processes: Vec<_> = members.iter().map(Member::start).collect();
    run_script(&all, "wait converged timeout 60s\n");
    write_until_table(&all, &members[2], ledger);
    run_script(&all, "wait converged timeout 60s\n");
    members[2].clone()
}

/// Runs the nodes until each has taken one snapshot and compacted its log.
fn write_until_snapshot(members: &[&Member], ledger: &mut Ledger) {
    let extra_args = vec!["--snapshot-entries".to_owned(), "50".to_owned()];
    let mut processes = Vec::new();
    for member in members {
        processes.push(Member { extra_args: extra_args.clone(), ..(*member).clone() }.start());
    }
    ledger.write(members, 60);
    for member in members {
        until("a snapshot", || (status_of(member)["log"]["first"].as_u64()? > 1).then_some(()));
    }
    processes.into_iter().for_each(NodeProcess::terminate);
}

/// Writes to the cluster until the database of `member` has a table. No fixed number of writes will
/// do, because a node on a slower disk flushes its memtable later.
fn write_until_table(members: &[&Member], member: &Member, ledger: &mut Ledger) {
    let keyspace = member.dir.join("db/keyspaces/1");
    while fs::read_dir(keyspace.join("tables")).unwrap().next().is_none() {
        assert!(ledger.len() < 4_000, "the log was never flushed to a table");
        ledger.write(members, 60);
    }

    // The keyspace gets one new manifest when the table is written, and another when it is compacted.
    until("the table to be compacted", || keyspace.join("v2").exists());
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Delete,
    Empty,
    CutInHalf,
    /// Flips a bit at this percentage of the file's data.
    Flip(usize),
}

impl Damage {
    fn apply(self, path: &Path) {
        if path.is_dir() {
            return fs::remove_dir_all(path).unwrap();
        }
        let mut bytes = fs::read(path).unwrap();
        // A journal ends in preallocated zeros.
        let used = used_len(&bytes);
        match self {
            Self::Delete => return fs::remove_file(path).unwrap(),
            Self::Empty => bytes.clear(),
            Self::CutInHalf => bytes.truncate(used / 2),
            Self::Flip(percent) => bytes[(used - 1) * percent / 100] ^= 1 << (percent % 7),
        }
        fs::write(path, bytes).unwrap();
    }
}

/// Lists each way to damage each file in `dir`. The paths are relative to `dir`.
fn cases(dir: &Path) -> Vec<(PathBuf, Damage)> {
    let mut cases = Vec::new();
    for (path, _) in tree(dir) {
        let mut damages = vec![Damage::Delete];
        if path.is_file() && used_len(&fs::read(&path).unwrap()) > 0 {
            damages.extend([Damage::Empty, Damage::CutInHalf]);
            damages.extend([5, 50, 100].map(Damage::Flip));
        }
        cases.extend(damages.into_iter().map(|damage| (path.strip_prefix(dir).unwrap().to_owned(), damage)));
    }
    cases
}

/// Runs `recover` with a shell, and returns how many writes of the ledger it yields. Checks that they
/// are a prefix of the ledger, that any loss is announced, and that the source stays as it is.
fn recover(command: &str, dir: &Path, ledger: &Ledger) -> usize {
    let before = tree(dir);
    let command = format!("{} --yes", command.replacen("raft-tui recover", "\"$0\" recover", 1));
    let output = finish(clean_command("sh").args(["-c", &command, PROGRAM]));
    assert!(tree(dir) == before, "the source has changed");
    let to = dir.with_extension("recovered");
    if output.code == 65 {
        assert!(output.text.contains("restore a backup") && !to.exists(), "{output:?}");
        return 0;
    }
    assert_eq!(output.code, 0, "{output:?}");
    let writes = ledger.writes_in(&state_of(&to));
    fs::remove_dir_all(to).unwrap();
    assert_eq!(output.text.contains("left behind"), writes < ledger.len(), "{writes} writes: {output:?}");
    writes
}

/// Returns the state that the node in `dir` will serve.
fn state_of(dir: &Path) -> ReplicatedState {
    let record = fence::peek(&OsFiles, &dir.join("fence")).unwrap();
    let identity = Identity { cluster: record.cluster, node: record.node, configuration: record.configuration };
    let mut store = FjallStorage::open(dir, &identity, options()).unwrap();
    let recovered = store.load().unwrap().recovered;
    assert_eq!(recovered.quarantine, None);
    assert_eq!(recovered.configuration(&identity.configuration).voters(), [identity.node]);
    let mut state = ReplicatedState::new(Box::new(KvStore::new()));
    if let Some(snapshot) = &recovered.snapshot {
        state.restore(&mut store.snapshots().open(snapshot).unwrap()).unwrap();
    }
    for entry in &recovered.entries {
        let context = ApplyContext::new(entry.index.0, entry.term.0, Duration::from_micros(entry.proposed_at_us));
        match entry.kind {
            EntryKind::Command => drop(state.apply(&entry.command, context)),
            EntryKind::Session => drop(state.apply_in_session(&entry.command, context)),
            _ => {}
        }
    }
    state
}

/// Returns the state in a node's snapshot file, if it has one.
fn state_in_snapshot_file(dir: &Path) -> Option<ReplicatedState> {
    let (path, _) = tree(&dir.join("snap")).into_iter().find(|(path, _)| is_snapshot_file(path))?;
    let mut state = ReplicatedState::new(Box::new(KvStore::new()));
    state.restore(&mut fs::read(path).unwrap().as_slice()).unwrap();
    Some(state)
}

fn is_snapshot_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "snap")
}

/// Starts the node and stops it again. Returns its error message if it does not start.
fn try_to_start(member: &Member) -> Option<String> {
    let mut process = member.start();
    let printed = || fs::read_to_string(member.dir.with_extension("stderr")).unwrap();
    let has_started = until("the node to start or exit", || {
        if printed().contains("consoles on") {
            return Some(true);
        }
        process.has_exited().then_some(false)
    });
    if has_started {
        process.terminate();
        return None;
    }
    Some(printed())
}

/// Returns the command in `message` that begins with `start`.
fn quoted<'a>(message: &'a str, start: &str) -> Option<&'a str> {
    message.split('`').skip(1).step_by(2).find(|command| command.starts_with(start))
}

/// Returns how many writes must survive damage to `file`.
///
/// All of this log is still in fjall's one journal. Anything else may be lost without a loss of
/// writes, except for a snapshot that replaces entries which the node never had.
fn required_writes(file: &Path, intact: &Member, ledger: &Ledger) -> usize {
    let snapshot = state_in_snapshot_file(&intact.dir);
    if Path::new("db/0.jnl").starts_with(file) {
        return snapshot.map_or(0, |state| ledger.writes_in(&state));
    }
    let is_snapshot_lost = snapshot.is_some() && (file == Path::new("snap") || is_snapshot_file(file));
    if is_snapshot_lost && intact.peers.len() > 1 { 0 } else { ledger.len() }
}

fn sweep(form: Form, create: fn(&Path, &mut Ledger) -> Member) {
    let root = temp_root();
    let mut ledger = Ledger::new(form);
    let template = create(root.path(), &mut ledger);
    assert_eq!(state_in_snapshot_file(&template.dir).is_some(), form == Form::File);

    let member = Member { dir: root.path().join("it's damaged"), ..template.clone() };
    let usual_command = format!("raft-tui recover --data-dir \"{}\" --as-only-member", member.dir.display());
    let [mut whole, mut partial, mut empty, mut refused_starts] = [0; 4];
    for (file, damage) in sample(29, cases(&template.dir)) {
        println!("{damage:?} {}", file.display());
        copy(&template.dir, &member.dir);
        damage.apply(&member.dir.join(&file));
        let writes = recover(&usual_command, &member.dir, &ledger);
        assert!(writes >= required_writes(&file, &template, &ledger), "only {writes} writes");

        // Usually a supervisor has started the node since, and the node has set files aside.
        let mut command = usual_command.as_str();
        let error = try_to_start(&member);
        if let Some(error) = &error {
            refused_starts += 1;
            if let Some(remove) = quoted(error, "rm ").or_else(|| quoted(error, "raft-tui unblock ")) {
                let remove = remove.replacen("raft-tui unblock", "\"$0\" unblock", 1);
                assert_eq!(finish(clean_command("sh").args(["-c", &remove, PROGRAM])).code, 0);
                assert_eq!(try_to_start(&member), None);
            } else {
                command = quoted(error, "raft-tui recover ").expect(error);
            }
        }
        assert_eq!(recover(command, &member.dir, &ledger), writes, "after a start: {error:?}");

        match writes {
            0 => empty += 1,
            _ if writes < ledger.len() => partial += 1,
            _ => whole += 1,
        }
        fs::remove_dir_all(&member.dir).unwrap();
        fs::remove_file(member.dir.with_extension("stderr")).unwrap();
    }
    println!("recovered: {whole} whole, {partial} in part, {empty} not at all; {refused_starts} nodes did not start");
}

#[test]
#[ignore = "real time"]
fn single_node_with_a_snapshot_file() {
    sweep(Form::File, single_node);
}

#[test]
fn single_node_with_a_snapshot_in_the_database() {
    sweep(Form::Database, single_node);
}

#[test]
#[ignore = "real time"]
fn last_survivor_with_a_snapshot_file() {
    sweep(Form::File, last_survivor);
}

#[test]
#[ignore = "real time"]
fn last_survivor_with_a_snapshot_in_the_database() {
    sweep(Form::Database, last_survivor);
}

/// Makes each file and directory fail as a bad sector does: at once, or after the first piece.
#[test]
#[ignore = "needs strace"]
#[cfg(target_os = "linux")]
fn unreadable_file_costs_no_more_than_a_deleted_one() {
    use crate::support::require::{Need, require};
    if !require(&[Need::Program("strace")]) {
        return;
    }
    let root = temp_root();
    let mut ledger = Ledger::new(Form::File);
    let member = single_node(root.path(), &mut ledger);
    let dir = member.dir.canonicalize().unwrap();
    let reads = "read,pread64,readv,copy_file_range,sendfile,getdents64";
    let failing = |path: &Path, calls: &str, how: &str| {
        format!(
            "strace -fqq --seccomp-bpf -o /dev/null -P '{}' -e trace={calls} -e inject={calls}:error={how} \
             raft-tui recover --data-dir '{}' --as-only-member",
            path.display(),
            dir.display()
        )
    };
    let mut cases = Vec::new();
    for (path, _) in tree(&dir) {
        cases.extend([(reads, "EIO"), (reads, "EIO:when=2+"), ("openat", "EBADMSG")].map(|how| (path.clone(), how)));
    }
    for (path, (calls, how)) in sample(4, cases) {
        println!("{calls} of {}: {how}", path.display());
        let writes = recover(&failing(&path, calls, how), &dir, &ledger);
        assert!(writes >= required_writes(path.strip_prefix(&dir).unwrap(), &member, &ledger), "only {writes} writes");
    }

    // With the permission, nothing would be lost.
    let denied = format!("{} --yes", failing(&dir.join("db/0.jnl"), "openat", "EACCES"));
    let output = Shell::new().run(&denied);
    assert!(output.code != 0 && output.text.contains("Permission denied"), "{output:?}");
}

#[test]
fn check_of_the_settings_fails_without_a_readable_fence() {
    let shell = Shell::new();
    shell.ok("mkdir -m 700 data && mkdir -p data/db/keyspaces");
    let check =
        "raft-tui node --id 1 --peers 1=127.0.0.1:7001 --listen 127.0.0.1:0 --control 127.0.0.1:0 -d data --check";
    for damage in ["true", "touch data/fence"] {
        shell.ok(damage);
        shell.expect(check, 65, &["fence is missing or cannot be read"]);
    }
}
