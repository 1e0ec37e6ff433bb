//! Tests the dashboard and drills on the local etcd cluster that `--engine etcd` starts.

use rustix::process::{Pid, Signal, kill_process};

use crate::support::command::{CommandOutput, run, run_with};
use crate::support::etcd::program;
use crate::support::processes::pids_matching;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn drill(name: &str, environment: &[(&str, &str)]) -> Option<CommandOutput> {
    let program = program()?.display().to_string();
    Some(run_with(&["drill", "run", name, "--engine", "etcd", "-n", "3", "--program", &program], environment))
}

#[test]
fn missing_etcd_prints_install_hint() {
    for program in ["/nonexistent/etcd", "/bin/true"] {
        let ran = run(&["--engine", "etcd", "--program", program]);
        assert!(ran.code == 64 && ran.contains_all(&[program, "apt install etcd-server"]), "{ran:?}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn dashboard_injects_faults_and_members_exit_with_console() {
    let Some(program) = program() else { return };
    let directory = tempfile::tempdir().expect("the temporary directory should be created");
    let program = program.display().to_string();
    let data = directory.path().display().to_string();
    let mut terminal = Terminal::start_with_env(
        120,
        50,
        &["--engine", "etcd", "-n", "3", "--program", &program],
        &[("TMPDIR", &data)],
    );
    for (keys, shown) in [
        ("", "1 more node may fail"),
        ("sSET city Oslo\r", "Oslo: stored (term"),
        ("1c", "n1 ✗ DOWN"),
        ("r", "n1 is running"),
        ("i", "cut off from"),
        ("H", "1 more node may fail"),
        ("RLIST\r", "(read from"),
        ("P", "n1 ‖ FROZEN"),
    ] {
        terminal.press(keys);
        terminal.until(shown, |screen| screen.to_lowercase().contains(&shown.to_lowercase()));
    }
    assert_eq!(pids_matching(&data).len(), 3);
    kill_process(Pid::from_raw(terminal.id().cast_signed()).expect("the process should have an ID"), Signal::KILL)
        .expect("the child should accept the signal");
    until("the members have ended", || pids_matching(&data).is_empty().then_some(()));
}

#[test]
#[ignore = "needs etcd"]
fn drill_verifies_cut_with_etcd_counters() {
    let Some(ran) = drill("isolate-leader", &[]) else { return };
    assert!(
        ran.code == 0 && ran.contains_all(&["no message arrived", "bytes", "linearizable", "scaled by 1.5"]),
        "{}",
        ran.text
    );
}

#[cfg(feature = "mutants")]
mod nightly {
    use super::*;

    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn etcd_drill_with_disabled_injector_is_inconclusive() {
        for (variant, drills) in [
            ("skip_crash", "kill-leader kill-follower"),
            ("skip_pause", "freeze-leader"),
            ("skip_link_fault", "isolate-leader isolate-follower one-way-link far-leader"),
            ("skip_overload", "overload"),
        ] {
            for ran in drills.split(' ').filter_map(|name| drill(name, &[("RAFT_TUI_VARIANT", variant)])) {
                assert!(ran.code == 7 && ran.contains_all(&["the fault could not be verified"]), "{}", ran.text);
            }
        }
    }
}
