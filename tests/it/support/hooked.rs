//! A cluster for testing fault hooks. Three members run as services in network namespaces, and the
//! hooks inject faults with `examples/raft-fault`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::command::{CommandOutput, finish};
use super::etcd;
use super::lan::{Lan, OPERATOR, address};
use super::nodes::PROGRAM;
use super::require::{Need, require};

/// A minimal service manager, used as `service start|stop HOST`. It kills each member after 15
/// minutes, so that none is left running if the test dies.
const SERVICE: &str = r#"#!/bin/bash
if [ "$1" = stop ] && [ -e "pid$2" ]; then
  kill -KILL -- "-$(cat "pid$2")"; rm "pid$2"
elif [ "$1" = start ] && [ ! -e "pid$2" ]; then
  setsid timeout -s KILL 15m sh "member$2" </dev/null >>"log$2" 2>&1 &
  echo $! >"pid$2"
fi
"#;

pub struct HookCluster(pub Lan);

fn join_hosts(text: impl Fn(u64) -> String) -> String {
    [1, 2, 3].map(text).join(",")
}

fn network() -> Option<Lan> {
    if !require(&[Need::Program("nft"), Need::Program("setsid"), Need::Program("timeout")]) {
        return None;
    }
    Lan::without_nodes(3)
}

impl HookCluster {
    /// Starts raft-tui nodes that have their built-in fault injection disabled.
    pub fn native() -> Option<Self> {
        let lan = network()?;
        let commands = [1, 2, 3].map(|host| format!("'{PROGRAM}' node {}", lan.flags(host)));
        let endpoints = join_hosts(|host| format!("'{}:9001'", address(host)));
        Some(Self::start(
            lan,
            &commands,
            "n",
            &format!("endpoints = [{endpoints}]\ntoken_file = 'tokens'\ntls_ca = 'ca.pem'"),
        ))
    }

    pub fn etcd() -> Option<Self> {
        let program = etcd::program()?;
        let lan = network()?;
        let peers = join_hosts(|host| format!("cp-{host}=http://{}:2380", address(host)));
        let commands = [1, 2, 3].map(|host| {
            format!(
                "'{}' --name cp-{host} --listen-client-urls {at}:2379 --advertise-client-urls {at}:2379 --listen-peer-urls {at}:2380 \
                 --initial-advertise-peer-urls {at}:2380 --initial-cluster {peers} --pre-vote",
                program.display(),
                at = format_args!("http://{}", address(host)),
            )
        });
        let endpoints = join_hosts(|host| format!("'etcd://{}'", address(host)));
        Some(Self::start(lan, &commands, "cp-", &format!("endpoints = [{endpoints}]\nkey_prefix = '/drills/'")))
    }

    fn start(lan: Lan, commands: &[String], name: &str, connection: &str) -> Self {
        let write = |file: &str, text: &str| fs::write(lan.path(file), text).expect("the file should be writable");
        write("service", SERVICE);
        fs::set_permissions(lan.path("service"), fs::Permissions::from_mode(0o700))
            .expect("the permissions should be set");
        let mut context = vec![format!("[contexts.lan]\n{connection}")];
        for (host, command) in (1..).zip(commands) {
            write(&format!("member{host}"), &format!("exec {command}"));
            context.push(format!(
                "members.{name}{host} = {{ host = '{host}', space = '{}', ip = '{}' }}",
                lan.namespace(host),
                address(host)
            ));
        }
        let script =
            concat!("'ip', 'netns', 'exec', '{space}', '", env!("CARGO_MANIFEST_DIR"), "/examples/raft-fault'");
        let isolate = format!("'nft-drop', '{}'", join_hosts(address));
        for (kind, fault) in
            [("crash", "'script', './service', '{host}'"), ("cut", "'nft-drop', '{peer.ip}'"), ("isolate", &isolate)]
        {
            context.push(format!(
                "hooks.{kind} = {{ run = [{script}, '{{seconds}}', {fault}], undo = [{script}, 'undo', {fault}] }}"
            ));
        }
        write("contexts.toml", &context.join("\n"));
        let hooked = Self(lan);
        for host in hooked.0.hosts() {
            hooked.0.run_on(host, &["./service", "start", &host.to_string()]);
        }
        hooked.until_healthy();
        hooked
    }

    pub fn console(&self, line: &str) -> Command {
        let mut command = self.0.command_on(OPERATOR);
        command.env("RAFT_TUI_CONFIG", "contexts.toml").arg(PROGRAM).args(line.split(' ')).args(["--context", "lan"]);
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        finish(&mut self.console(line))
    }

    pub fn until_healthy(&self) {
        self.0.until("a voter to spare", |_| self.run("status").contains_all(&["1 may fail"]));
    }

    /// Returns whether a fault is still in effect: a member is stopped, or its host has the
    /// `raft_fault` packet filter.
    pub fn has_fault(&self) -> bool {
        let has_filter =
            |host| finish(self.0.command_on(host).args(["nft", "list", "tables"])).contains_all(&["raft_fault"]);
        self.0.hosts().any(|host| !self.0.path(&format!("pid{host}")).exists() || has_filter(host))
    }
}

impl Drop for HookCluster {
    fn drop(&mut self) {
        for host in self.0.hosts() {
            finish(self.0.command_on(host).args(["./service", "stop", &host.to_string()]));
        }
    }
}
