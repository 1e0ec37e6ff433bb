//! Runs the manual's blocks for restore and recovery on hosts with systemd.
//!
//! Host 1 has the manual's data directory. The other two have one that cannot be renamed: the unit's
//! state directory on host 2, and a mount point on host 3.

use super::pasting::{BACKUP_PAGE, Block, EXAMPLE_MARK, Managed, blocks_after};
use super::{Deployment, UNIT, Variables, step};
use crate::support::wait::until;

/// A node that starts after an interruption must find data, or else refuse to found a cluster.
const NO_EMPTY_CLUSTER: &str = "test -e raft1/volume/data/fence || ! grep ^bootstrap raft1/etc/node.toml";

const GOING_BACK: &str = "Go back with systemd";

/// Returns the block with this `index` after a heading.
fn block(host: u64, heading: &str, index: usize) -> Block {
    let printed = blocks_after(BACKUP_PAGE, heading).remove(index);
    let text = printed.replace("/etc/raft-tui", "$HOME/etc").replace("/var/lib/raft-tui", "$HOME/volume");
    let mount = if host == 3 { "mount --bind volume/data volume/data\n" } else { "" };
    Block { host, text: format!("{mount}{text}"), start: "systemctl start raft-tui" }
}

fn restore(host: u64) -> Block {
    block(host, "Restore a backup", 0).replacing("id=1\n", &format!("id={host}\n"))
}

fn recover(host: u64) -> Block {
    block(host, "A lost majority", 0).replacing("1=raft1:7001", &format!("{host}=raft{host}:7001"))
}

fn go_back(host: u64, mark: &str) -> Block {
    block(host, GOING_BACK, 1).replacing(EXAMPLE_MARK, mark)
}

fn stop_all(managed: &mut Managed) {
    for host in 1..=3 {
        managed.paste(&block(host, GOING_BACK, 0));
    }
    assert!(managed.cluster.running.is_empty());
}

/// Starts the old node on `host` beside a newer cluster, and waits until it has given way.
fn let_old_node_give_way(managed: &mut Managed, host: u64, dir: &str) {
    managed.paste(&Block { text: "systemctl start raft-tui".into(), ..recover(host) });
    until("the hold", || managed.cluster.shell.path(dir).join("superseded").exists());
}

/// Copies the first settings to all hosts, with `bootstrap-once`.
fn deploy_settings(managed: &Managed) {
    let hosts = r#"ssh() (cd "${1#*@}"; eval "$2"); chown() { :; }; systemctl() { :; }"#;
    managed.cluster.shell.ok(&format!(
        r#"{hosts}
           {}{}
           sed -i "s|~|$PWD/raft1|" raft1/etc/node.toml
           sed -i "s|~/volume/data|$PWD/raft2/volume|" raft2/etc/node.toml
           sed -i "s|~|$PWD/raft3|" raft3/etc/node.toml"#,
        step(2),
        step(3)
    ));
}

/// Returns a stopped cluster that has written around a backup.
fn stopped_cluster() -> Option<Managed> {
    let command_line =
        UNIT.lines().find_map(|line| line.strip_prefix("ExecStart=")).expect("the unit should start a node");
    let mut managed = Managed::new(Deployment::new(command_line, |_| Variables::new())?, |_, _| Variables::new());
    deploy_settings(&managed);
    managed.run_only(&[1, 2, 3]);
    managed.write_around_a_backup();
    managed.run_only(&[]);
    managed.cluster.shell.ok("for host in raft?; do cp monday.backup $host; done");
    Some(managed)
}

#[test]
#[ignore = "needs root and iproute2"]
fn restore_happens_once_and_old_settings_do_not_undo_it() {
    let Some(mut managed) = stopped_cluster() else { return };
    managed.cluster.shell.ok("chown -R 65534 raft1/volume/data");
    for host in 1..=3 {
        managed.paste(&restore(host));
    }
    assert_eq!(
        managed
            .cluster
            .shell
            .ok("stat -c %u raft1/volume/data/origin; cat raft?/etc/node.toml | grep -c ^boot || true"),
        "65534\n0\n"
    );
    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.ask(1, "submit SET later 1");
    managed.assert_keys(1, &["later", "saved"]);
    for host in 1..=3 {
        managed.assert_refuses(&restore(host));
    }

    managed.ask(1, "ctl wait converged");
    managed.run_only(&[]);
    managed.cluster.shell.ok("for host in raft?; do cp $host/etc/node.toml $host/corrected.toml; done");
    deploy_settings(&managed);
    managed.run_only(&[1, 2, 3]);
    for host in [2, 3] {
        assert_eq!(managed.exit_code(host), Some(76));
        assert!(managed.cluster.shell.read(&format!("raft{host}/log")).contains("set data-dir to"));
        managed.assert_refuses(&restore(host));
    }
    managed.run_only(&[1]);
    managed.cluster.shell.ok("for host in raft2 raft3; do cp $host/corrected.toml $host/etc/node.toml; done");
    managed.run_only(&[1, 2]);
    managed.assert_keys(1, &["later", "saved"]);

    managed.run_only(&[]);
    managed.cluster.shell.ok("sed -i /^cluster/s/prod/second/ raft?/etc/node.toml");
    for host in 1..=3 {
        managed.paste(&restore(host));
    }
    managed.assert_keys(1, &["saved"]);
    managed.run_only(&[]);
    managed.cluster.shell.ok("sed -i '/^cluster/s/second/prod/' raft?/etc/node.toml");
    for host in 1..=3 {
        managed.assert_refuses(&restore(host));
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn recovery_happens_once_and_old_settings_do_not_undo_it() {
    let Some(mut managed) = stopped_cluster() else { return };
    for host in 1..=3 {
        managed.paste(&recover(host));
        managed.assert_keys(host, &["saved", "unsaved"]);
        managed.assert_voters(host, &[&format!("n{host}")]);
        managed.assert_refuses(&recover(host));
        managed.run_only(&[]);
    }
    deploy_settings(&managed);
    managed.run_only(&[1, 2, 3]);
    assert_eq!([1, 2, 3].map(|host| managed.exit_code(host)), [Some(78), Some(76), Some(76)]);
}

#[test]
#[ignore = "needs root and iproute2"]
fn going_back_after_a_restore_serves_the_writes_since_the_backup() {
    let Some(mut managed) = stopped_cluster() else { return };
    // The restored cluster gets another name, which going back must undo.
    for host in [2, 3] {
        managed.cluster.shell.ok(&format!("sed -i /^cluster/s/prod/second/ raft{host}/etc/node.toml"));
        managed.paste(&restore(host));
    }
    managed.ask(2, "submit SET later 1");
    let_old_node_give_way(&mut managed, 1, "raft1/volume/data");
    managed.cluster.shell.ok("sed -i /^cluster/s/prod/second/ raft1/etc/node.toml");
    managed.paste(&restore(1));
    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.assert_keys(1, &["later", "saved"]);

    let mark = managed.restore_mark("second");
    stop_all(&mut managed);
    for host in 1..=3 {
        managed.paste(&go_back(host, &mark));
    }
    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.assert_keys(1, &["saved", "unsaved"]);
    assert_eq!(managed.cluster.shell.ok("find raft? -name superseded; grep ^boot raft?/etc/node.toml || true"), "");

    for pattern in
        ["raft1/volume/data.before-undoing-*", "raft2/volume/restored-*.data", "raft3/volume/restored-*.data"]
    {
        managed.assert_keeps_later_write(pattern);
    }
    for host in 1..=3 {
        managed.assert_already_undone(&go_back(host, &mark));
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn going_back_after_a_recovery_brings_back_the_old_members() {
    let Some(mut managed) = stopped_cluster() else { return };
    managed.paste(&recover(1));
    managed.ask(1, "submit SET later 1");
    let_old_node_give_way(&mut managed, 2, "raft2/volume");
    let_old_node_give_way(&mut managed, 3, "raft3/volume/data");

    stop_all(&mut managed);
    managed.paste(&go_back(1, "recovered-prod"));
    managed.paste(&block(2, GOING_BACK, 2).replacing("volume/data", "volume"));
    managed.paste(&block(3, GOING_BACK, 2));

    managed.assert_voters(1, &["n1", "n2", "n3"]);
    managed.assert_keys(1, &["saved", "unsaved"]);
    managed.assert_keeps_later_write("raft1/volume/data.before-undoing-*");
    managed.assert_refuses(&recover(1));
}

#[test]
#[ignore = "needs root and iproute2"]
fn interrupted_going_back_finishes_when_pasted_again() {
    let Some(mut managed) = stopped_cluster() else { return };
    let mark = managed.restore_mark("prod");
    for host in 1..=3 {
        managed.paste(&restore(host));
        managed.run_only(&[]);
        managed.assert_survives_interruptions(&go_back(host, &mark), NO_EMPTY_CLUSTER);
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn interrupted_blocks_finish_when_pasted_again() {
    let Some(mut managed) = stopped_cluster() else { return };
    for host in 1..=3 {
        managed.assert_survives_interruptions(&restore(host), NO_EMPTY_CLUSTER);
        managed.assert_survives_interruptions(&recover(host), NO_EMPTY_CLUSTER);
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn damaged_backup_or_missing_confirmation_changes_nothing() {
    let Some(mut managed) = stopped_cluster() else { return };
    managed.cluster.shell.ok("truncate -s -1 raft1/monday.backup");
    managed.assert_fails_without_a_change(&restore(1), 65);
    managed.assert_fails_without_a_change(&recover(1).replacing("survivor=1", "exec < /dev/null; survivor=1"), 77);
}
