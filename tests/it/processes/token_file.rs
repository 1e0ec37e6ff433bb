//! Tests changes to the token file of a running node.

use std::fs;

use crate::support::command::clean_command;
use crate::support::nodes::{Nodes, PROGRAM, write_secret};
use crate::support::program::Program;
use crate::support::wait::until;

const REFUSED: Option<i32> = Some(77);

#[test]
#[ignore = "real time"]
fn token_reload_revokes_connections_and_invalid_file_grants_nothing() {
    let nodes = Nodes::start(1, &[]);
    let line = |name: &str, digit: &str| format!("operator {name} {}\n", digit.repeat(64));
    let ann = line("ann", "a");
    let bob = line("bob", "b");
    let cay = line("cay", "c");
    for (name, line) in [("ann", &ann), ("bob", &bob), ("cay", &cay)] {
        write_secret(&nodes.path(name), line);
    }
    let command = |verb: &str, name: &str| {
        let mut command = clean_command(PROGRAM);
        command.arg(verb).arg("--token-file").arg(nodes.path(name));
        command.args((verb != "attach").then_some("--endpoints")).arg(nodes.endpoints());
        command
    };
    let submit = |name: &str| {
        command("submit", name).args(["SET", "a", name]).output().expect("the command should run").status.code()
    };
    let set_tokens = |text: String| fs::write(nodes.path("tokens"), text).expect("the file should be writable");

    set_tokens(format!("{ann}{bob}"));
    until("bob's token is accepted", || (submit("bob") == Some(0)).then_some(()));
    let mut console = Program::spawn(command("attach", "bob").arg("--json"));
    console.request_ok("arm operate 15m test");
    console.request_ok("submit SET a 1");

    set_tokens(format!("{ann}{cay}not a token\n"));
    until("bob's token is refused", || (submit("bob") == REFUSED).then_some(()));
    until("bob is disconnected", || nodes.log(1).contains("token was revoked").then_some(()));
    assert_eq!((submit("ann"), submit("cay")), (Some(0), REFUSED));
    let wait_for_alarm = |text: &str| {
        until(text, || {
            let check = command("check", "ann").args(["--expect", "1"]).output().expect("the command should run");
            String::from_utf8_lossy(&check.stdout).contains(text).then_some(())
        });
    };
    wait_for_alarm("tokens:3");

    fs::remove_file(nodes.path("tokens")).expect("the file should be removed");
    wait_for_alarm("reading the token file");
    assert_eq!((submit("ann"), submit("bob")), (Some(0), REFUSED));

    let audit = fs::read_to_string(nodes.path("n1/audit.log")).expect("the file should be readable");
    for result in ["added", "revoked"] {
        assert!(audit.contains(&format!(r#""what":"operator token of bob","result":"{result}""#)), "{audit}");
    }
}
