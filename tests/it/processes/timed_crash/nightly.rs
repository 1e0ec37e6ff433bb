//! Runs all built-in drills over TLS, from a host that is not a member.

use std::process::Stdio;

use crate::support::command::{ChildGuard, finish};
use crate::support::lan::{Lan, OPERATOR, address};
use crate::support::nodes::{PROGRAM, write_secret};

#[test]
#[ignore = "needs root and iproute2, and takes minutes"]
fn drills_hold_without_hooks_however_the_nodes_were_started() {
    let Some(lan) = Lan::without_nodes(5) else { return };
    std::fs::remove_file(lan.path("tokens")).unwrap();
    write_secret(&lan.path("tokens"), &format!("chaos drill {}\n", "5a".repeat(32)));
    let as_process_1 = ["unshare", "--pid", "--mount-proc", "--kill-child"];
    let supervised =
        [&as_process_1[..], &["sh", "-c", r#"while :; do "$@"; touch exited; sleep 2; done"#, "-"]].concat();
    let mut running = Vec::new();
    for (host, wrapper) in lan.hosts().zip([&as_process_1[..], &supervised, &[], &as_process_1, &supervised]) {
        let mut command = lan.command_on(host);
        command
            .args(wrapper)
            .args([PROGRAM, "node", "--chaos", "--enable-chaos"])
            .args(lan.flags(host).split_whitespace());
        running.push(ChildGuard(command.stderr(Stdio::null()).spawn().unwrap()));
    }
    lan.until("all nodes", |lan| lan.run(&["status"]).contains_all(&["5 of 5 nodes up"]) && lan.set("k", 0));
    let crashed = lan.run(&["ctl", "crash all for 3s", "--arm", "test", "--yes"]);
    assert_eq!(crashed.code, 0, "{crashed:?}");
    lan.until("a write", |lan| lan.set("k", 1));

    let line = format!(
        "drill run resilience --yes -o json --endpoints {}:9001 --token-file tokens --tls-ca ca.pem",
        address(1)
    );
    let output = finish(lan.command_on(OPERATOR).arg(PROGRAM).args(line.split(' ')));
    let report = output.json();
    let drills = report["drills"].as_array().unwrap();
    let count = |verdict: &str| drills.iter().filter(|drill| drill["verdict"] == verdict).count();
    let reasons: Vec<_> =
        drills.iter().map(|drill| format!("{} {} {}", drill["verdict"], drill["name"], drill["reason"])).collect();
    assert_eq!((count("held"), count("refused"), output.code), (17, 3, 77), "{reasons:#?}");
    assert!(!lan.path("exited").exists(), "a supervisor had to restart its node");
}
