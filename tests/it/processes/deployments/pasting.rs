//! Pastes the manual's blocks into a shell that has stand-ins for `systemctl`, `docker` and `kubectl`.

use std::collections::BTreeSet;

use super::{Deployment, Variables};
use crate::support::command::{CommandOutput, finish};
use crate::support::lan::OPERATOR;
use crate::support::shell::Shell;
use crate::support::wait::until;

pub(super) const BACKUP_PAGE: &str = include_str!("../../../../docs/operating/backup.md");
const STAND_INS: &str = include_str!("../../../deployments/stand_ins.sh");

/// Everything that a block may change.
const STATE: &str = "raft1 raft2 raft3 wanted kube .env*";

/// Prints what a block has achieved: the node directories, where their data came from, the settings,
/// and the nodes that run.
const RESULT: &str = "find raft? wanted kube -name fence -o -name removed -o -name superseded -o -path 'wanted/*' -o -path 'kube/*' | sort
    find raft? kube -type f \\( -name origin -o -name 'node.toml*' -o -path 'kube/*' \\) | sort | xargs cat
    for file in .env*; do sort -u $file; done";

/// The mark in the blocks for going back, which the operator replaces.
pub(super) const EXAMPLE_MARK: &str = "restored-prod-1234567890";

/// Returns the shell blocks that follow a heading.
pub(super) fn blocks_after(page: &str, heading: &str) -> Vec<String> {
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect("the page should have the heading");
    rest.split("```sh\n").skip(1).filter_map(|block| block.split("```").next()).map(str::to_owned).collect()
}

/// A block, and how the test's operator uses it.
#[derive(Clone)]
pub(super) struct Block {
    pub(super) host: u64,
    pub(super) text: String,
    /// What the block tells the operator to run if it finds its work done, but the nodes stopped.
    pub(super) start: &'static str,
}

impl Block {
    pub(super) fn replacing(&self, from: &str, to: &str) -> Self {
        assert!(self.text.contains(from), "the block should contain {from}");
        Self { text: self.text.replace(from, to), ..self.clone() }
    }
}

/// A deployment whose nodes the stand-ins start and stop.
pub(super) struct Managed {
    pub(super) cluster: Deployment,
    /// Prepares a node's start as the platform would, and returns its environment.
    prepare: fn(&Shell, u64) -> Variables,
}

impl Managed {
    pub(super) fn new(cluster: Deployment, prepare: fn(&Shell, u64) -> Variables) -> Self {
        cluster.shell.write("stand_ins.sh", STAND_INS);
        cluster.shell.ok("mkdir wanted kube; touch .env");
        Self { cluster, prepare }
    }

    /// Runs exactly these nodes. Those that run already are not restarted.
    pub(super) fn run_only(&mut self, hosts: &[u64]) {
        self.cluster.shell.ok("rm -f wanted/*");
        for host in hosts {
            self.cluster.shell.write(&format!("wanted/{host}"), "");
        }
        self.reconcile();
    }

    fn reconcile(&mut self) {
        for host in 1..=3 {
            if !self.cluster.shell.path(&format!("wanted/{host}")).exists() {
                self.cluster.running.remove(&host);
            } else if !self.cluster.running.contains_key(&host) {
                self.cluster.variables.insert(host, (self.prepare)(&self.cluster.shell, host));
                self.cluster.start(host);
            }
        }
    }

    fn paste_with(&mut self, block: &Block, settings: &str) -> CommandOutput {
        let top = self.cluster.shell.path("");
        // The operator confirms `recover` with the survivor's id.
        let survivor = if block.host == OPERATOR { 1 } else { block.host };
        let setup = format!("TOP='{}' {settings}; rm -f \"$TOP/calls\"; exec <<< n{survivor}", top.display());
        let mut command = self.cluster.on(block.host, &format!("{setup}\n. \"$TOP/stand_ins.sh\"\n{}", block.text));
        let shell = std::thread::spawn(move || finish(&mut command));
        let request = top.join("request");
        until("the block to end", || {
            if request.exists() {
                self.reconcile();
                std::fs::remove_file(&request).expect("the request should be removed");
            }
            shell.is_finished()
        });
        shell.join().expect("the shell should run")
    }

    pub(super) fn paste(&mut self, block: &Block) {
        let output = self.paste_with(block, "");
        assert_eq!(output.code, 0, "{output:?}\n{}", self.cluster.shell.run("tail -n 6 raft?/log").stdout);
    }

    /// Pastes a block while the node of the pod `raft-1` is dead, and takes the step that it prints.
    pub(super) fn paste_with_a_dead_node(&mut self, block: &Block) {
        self.cluster.shell.write("dead", "");
        let output = self.paste_with(block, "DRY=1");
        assert!(output.code == 1 && output.contains_all(&["make sure that it is off"]), "{output:?}");
        let step = output.text.split('\'').find(|text| text.starts_with("kubectl")).expect("a step should be printed");
        for text in [step.replace("POD", "raft-1"), block.text.clone()] {
            let output = self.paste_with(&Block { text, ..block.clone() }, "DRY=1");
            assert_eq!(output.code, 0, "{output:?}");
        }
    }

    /// Asserts that a block which has finished before stops, and leaves the running nodes alone.
    pub(super) fn assert_refuses(&mut self, block: &Block) {
        let before = (self.cluster.shell.ok(RESULT), self.process_ids());
        let output = self.paste_with(block, "");
        assert!(output.code == 1 && output.contains_all(&["Already", "a new name"]), "{output:?}");
        assert_eq!((self.cluster.shell.ok(RESULT), self.process_ids()), before);
    }

    /// Asserts that a block for going back, which has finished before, changes nothing.
    pub(super) fn assert_already_undone(&mut self, block: &Block) {
        let before = (self.cluster.shell.ok(RESULT), self.process_ids());
        let output = self.paste_with(block, "");
        assert!(output.code == 1 && output.contains_all(&["Already undone"]), "{output:?}");
        assert_eq!((self.cluster.shell.ok(RESULT), self.process_ids()), before);
    }

    /// Returns the mark that restoring the backup as the cluster `name` leaves.
    pub(super) fn restore_mark(&self, name: &str) -> String {
        format!("restored-{name}-{}", self.cluster.shell.ok("cksum < monday.backup | cut -d' ' -f1").trim())
    }

    /// Asserts that the stopped node in the one directory that matches `pattern` has the key `later`.
    pub(super) fn assert_keeps_later_write(&self, pattern: &str) {
        self.cluster.shell.ok(&format!(
            "raft-tui recover --data-dir {pattern} --to kept --as-only-member --yes; grep -rq later kept; rm -r kept"
        ));
    }

    /// Asserts that a block exits with `code`, and leaves the data, the settings and the services as they were.
    pub(super) fn assert_fails_without_a_change(&mut self, block: &Block, code: i32) {
        let before = (self.cluster.shell.ok(RESULT), self.data());
        let output = self.paste_with(block, "DRY=1");
        assert_eq!(output.code, code, "{output:?}");
        assert_eq!((self.cluster.shell.ok(RESULT), self.data()), before);
    }

    fn process_ids(&self) -> Vec<u32> {
        self.cluster.running.values().map(|child| child.0.id()).collect()
    }

    /// Interrupts a block at each of its commands in turn. No old data may be lost, the script
    /// `invariant` must succeed, and a second paste must finish the work. The nodes must be stopped,
    /// and their files are left as they were.
    pub(super) fn assert_survives_interruptions(&mut self, block: &Block, invariant: &str) {
        self.cluster.shell.ok(&format!("mkdir saved; cp -a {STATE} saved"));
        let reset = format!("rm -r {STATE}; cp -a saved/. .");
        let old_data = self.data();
        let whole = self.paste_with(block, "DRY=1");
        assert_eq!(whole.code, 0, "{whole:?}");
        let calls = self.cluster.shell.read("calls").len();
        assert!(calls >= 5, "the stand-ins should count the commands");
        let expected = self.cluster.shell.ok(RESULT);
        for call in 1..=calls {
            self.cluster.shell.ok(&reset);
            let interrupted = self.paste_with(block, &format!("DRY=1 FAIL_FROM={call}"));
            assert_ne!(interrupted.code, 0, "command {call}: {interrupted:?}");
            self.cluster.shell.ok(invariant);
            let again = self.paste_with(block, "DRY=1");
            if again.contains_all(&["Already"]) {
                self.paste_with(&Block { text: block.start.to_owned(), ..block.clone() }, "DRY=1");
            } else {
                assert_eq!(again.code, 0, "command {call}: {again:?}");
            }
            assert_eq!(self.cluster.shell.ok(RESULT), expected, "command {call}");
            assert!(old_data.is_subset(&self.data()), "command {call}");
        }
        self.cluster.shell.ok(&format!("{reset}; rm -r saved"));
    }

    /// Returns the checksums of the files on the volumes.
    fn data(&self) -> BTreeSet<String> {
        // Going back deletes these two, which hold no data.
        let files = "find raft?/volume* -type f ! -name removed ! -name superseded";
        let sums = self.cluster.shell.ok(&format!("{files} -exec cksum {{}} + | cut -d' ' -f1,2"));
        sums.lines().map(str::to_owned).collect()
    }

    /// Runs a subcommand against the node on `host` until it succeeds.
    pub(super) fn ask(&self, host: u64, line: &str) -> CommandOutput {
        let connection = format!("--endpoints raft{host}:7101 --token-file pki/tokens --tls-ca pki/ca.pem");
        self.cluster.eventually(OPERATOR, &format!("raft-tui {line} {connection}"))
    }

    /// Writes the key `saved`, takes a backup, and writes the key `unsaved` to all nodes.
    pub(super) fn write_around_a_backup(&self) {
        self.ask(1, "submit SET saved 1");
        self.ask(1, "snapshot save monday.backup --force");
        self.ask(1, "submit SET unsaved 1");
        self.ask(1, "ctl wait converged");
    }

    /// Asserts that the cluster of `host` has exactly these keys.
    pub(super) fn assert_keys(&self, host: u64, expected: &[&str]) {
        let listed = self.ask(host, "read LIST -o json").json();
        let pairs = listed["r"].as_array().unwrap_or_else(|| panic!("{listed}"));
        assert_eq!(pairs.iter().filter_map(|pair| pair[0].as_str()).collect::<Vec<_>>(), expected);
    }

    /// Waits until exactly these nodes vote, and have caught up.
    pub(super) fn assert_voters(&self, host: u64, expected: &[&str]) {
        self.ask(host, "ctl wait converged");
        until("the voters", || {
            let status = self.ask(host, "status -o json").json();
            status["cluster"]["voters"] == serde_json::json!(expected) && status["cluster"]["running"] == expected.len()
        });
    }

    pub(super) fn exit_code(&mut self, host: u64) -> Option<i32> {
        let child = &mut self.cluster.running.get_mut(&host).expect("the node should have been started").0;
        until("an exit", || child.try_wait().expect("the process status should be available")).code()
    }
}
