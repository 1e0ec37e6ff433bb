//! Tests the subcommands on a cluster with a custom state machine.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser as _;
use raft_tui::cli::commands::client::{self, ClientArguments};
use raft_tui::cli::commands::ctl::{self, CtlArguments, Script};
use raft_tui::cli::commands::load::{self, LoadArguments};
use raft_tui::cli::commands::submit::{self, SubmitArguments};
use raft_tui::cli::commands::{Headless, ShutdownSignal};
use raft_tui::cli::{Arguments, Command, Exit};
use raft_tui::engine::native::Spec;
use raft_tui::engine::{AttachSpec, attach, native};
use raft_tui::model::{Access, Answer, Condition, Operation, RefusalCode};
use raft_tui::session::{Guard, Session};
use raft_tui::transport::net::Tcp;

use crate::support::second_machine::Ledger;
use crate::support::served::EmbeddedServer;

async fn ledger() -> (Session, Guard) {
    let spec = Spec { seed: 7, ..Spec::new(1).real_time().in_memory() }.with_machine(Ledger::default);
    let (session, guard) = native::start(spec).expect("the cluster should start");
    let leads = Operation::Wait { condition: Condition::Leader, timeout: Duration::from_secs(30) };
    assert!(session.request(leads, None).await.is_ok_and(|answer| answer.is_ok()));
    (session, guard)
}

fn load_arguments(line: &[&str]) -> LoadArguments {
    match Arguments::try_parse_from(["raft-tui", "load"].iter().chain(line)).expect("the input should parse").command {
        Some(Command::Headless(Headless::Load(arguments))) => arguments,
        other => panic!("{other:?}"),
    }
}

async fn assert_load_is_refused(session: Session) {
    let view = session.view.clone();
    let arguments = load_arguments(&["--duration", "300ms"]);
    let result =
        load::run(session, &arguments, false, &mut Vec::new(), &mut Vec::new(), &ShutdownSignal::never()).await;
    let error = result.expect_err("the custom machine should be refused");
    assert!(error.to_string().contains("runs a custom state machine"), "{error}");
    assert_eq!(view.borrow().clients.applied, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn submit_and_ctl_parse_commands_of_custom_state_machine() {
    let mut out = Vec::new();
    let mut err = Vec::new();
    let (session, guard) = ledger().await;
    let arguments = SubmitArguments { command: vec!["-30".into()], ..SubmitArguments::default() };
    let exit = submit::submit(session, &arguments, &mut out, &mut err).await.expect("the command should run");
    assert_eq!(
        (exit, String::from_utf8_lossy(&out).as_ref()),
        (Exit::Success, "\\x01\\x00\\x00\\x00\\x00\\x00\\x00\\x00\n")
    );
    guard.join().await;

    let (session, guard) = ledger().await;
    let arguments = SubmitArguments { command: vec!["SET a 1".into()], ..SubmitArguments::default() };
    let error =
        submit::submit(session, &arguments, &mut out, &mut err).await.expect_err("the ledger should reject SET");
    assert_eq!(error.to_string(), "an amount is a whole number");
    guard.join().await;

    let (session, guard) = ledger().await;
    let arguments = CtlArguments { operation: vec!["submit".into(), "70".into()], ..CtlArguments::default() };
    let script = Script::read(&arguments).expect("the script should parse");
    out.clear();
    let exit = ctl::run(session, &arguments, &script, &mut out, &mut err, &ShutdownSignal::never())
        .await
        .expect("the command should run");
    assert_eq!(exit, Exit::Success);
    assert!(String::from_utf8_lossy(&out).starts_with("= submit 70: "), "{out:?}");
    guard.join().await;
}

/// Commands must work even though an attached console learns only the name of the cluster's state
/// machine.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn attached_console_submits_commands_to_custom_state_machine() {
    let dir = tempfile::tempdir().expect("the temporary directory should be created");
    let node = EmbeddedServer::start(dir.path().join("n1"), Ledger::default).await;
    let session = || attach(AttachSpec::new(Arc::new(Tcp), vec![node.control.clone()]));
    let mut out = Vec::new();
    let mut err = Vec::new();
    for (command, said) in [("-30", "\\x01\\x00\\x00\\x00\\x00\\x00\\x00\\x00\n"), ("lots", "")] {
        let (session, guard) = session().await.expect("the server should respond");
        let arguments = SubmitArguments { command: vec![command.into()], ..SubmitArguments::default() };
        out.clear();
        let exit = submit::submit(session, &arguments, &mut out, &mut err).await.expect("the command should run");
        assert_eq!((exit == Exit::Success, String::from_utf8_lossy(&out).as_ref()), (!said.is_empty(), said));
        guard.join().await;
    }
    assert_eq!(String::from_utf8_lossy(&err), "failed without any effect: an amount is a whole number\n");

    let (session, guard) = session().await.expect("the server should respond");
    let arm = Operation::Arm { access: Access::Operator, duration: Duration::from_mins(1), reason: "test".into() };
    assert!(session.request(arm, None).await.is_ok_and(|answer| answer.is_ok()));
    let answer = session.request(Operation::Load { per_second: 10, duration: None }, None).await;
    assert!(matches!(answer, Ok(Answer::Refused { code: RefusalCode::Unsupported, .. })), "{answer:?}");
    assert_load_is_refused(session).await;
    guard.join().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn load_and_client_refuse_a_custom_machine() {
    let mut out = Vec::new();
    let (session, guard) = ledger().await;
    assert_load_is_refused(session).await;
    guard.join().await;

    let (session, guard) = ledger().await;
    // Send one request. With empty input, `client` could exit before noticing that the state
    // machine is unsupported.
    let line = std::io::Cursor::new(br#"{"op":1,"f":"get","k":"x"}"#.to_vec());
    let error = client::run(
        ready(Ok(session)),
        tokio::sync::watch::channel(None).1,
        &ClientArguments::default(),
        line,
        &mut out,
        &mut Vec::new(),
        &ShutdownSignal::never(),
    )
    .await;
    assert!(error.expect_err("the custom machine should be rejected").to_string().contains("use `submit`"));
    tokio::time::timeout(Duration::from_secs(30), guard.join()).await.expect("shutdown should complete");
}
