//! Tests the answers and exit codes of `forecast` on simulated clusters.

use serde_json::{Value, json};

use crate::cli::Exit;
use crate::cli::commands::forecast::{self, ForecastArguments};
use crate::cli::commands::{Output, OutputArguments};
use crate::cli::errors::UsageError;
use crate::support::headless::started;

/// Runs `forecast` on three nodes that n1 leads, after these operations.
async fn ask(before: &[&str], operation: &str, output: Output) -> anyhow::Result<(Exit, String)> {
    let (session, _guard) = started(3, &["wait converged"]).await;
    let leads = session.latest().leader().is_some_and(|leader| leader.id.0 == 1);
    let transfer = if leads { "wait converged" } else { "transfer n1" };
    for line in [transfer, "wait healthy 3"].iter().chain(before) {
        let answer = session.request(crate::model::grammar::parse(line)?, None).await;
        assert!(answer.as_ref().is_ok_and(crate::model::Answer::is_ok), "{line}: {answer:?}");
    }
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;

    let operation = vec![operation.to_owned()];
    let arguments = ForecastArguments { operation, output: OutputArguments { output }, ..ForecastArguments::default() };
    let mut out = Vec::new();
    let exit = forecast::run(session, None, &arguments, &mut out).await?;
    Ok((exit, String::from_utf8(out)?))
}

#[tokio::test(start_paused = true)]
async fn exit_code_is_the_answer_and_the_first_line_gives_the_reason() {
    let cases: [(&[&str], &str, Exit, &str); 11] = [
        (&[], "crash n2", Exit::Success, "yes: writes continue\n"),
        (&[], "crash leader", Exit::Success, "yes: writes continue after an election\n"),
        (&[], "crash all", Exit::Failed, "no: writes would stop, because no majority"),
        (&[], "restart n2", Exit::Failed, "no: "),
        (&["crash n3"], "crash n3", Exit::Success, "yes: writes continue, and it takes no part already"),
        (&["crash n3"], "crash n2", Exit::Failed, "no: writes would stop, because n3 is down\nfirst: try `restart n3`"),
        (&["crash n3"], "member remove n2", Exit::Failed, "no: "),
        (&["cut n2>n3"], "crash n1", Exit::Failed, "no: writes would stop, because the link between n2 and n3"),
        (&["loss n3 30%"], "crash n2", Exit::Inconclusive, "unknown: "),
        (&["crash n2", "crash n3"], "crash n3", Exit::Failed, "no: writes are stalled"),
        (&["crash n2", "crash n3"], "restart n3", Exit::Success, "yes: "),
    ];
    for (before, operation, expected, beginning) in cases {
        let (exit, text) = ask(before, operation, Output::Table).await.unwrap();
        assert!(exit == expected && text.starts_with(beginning), "{before:?}, {operation}: {exit:?}\n{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn json_has_the_answer_and_what_is_in_the_way() {
    let (_, text) = ask(&["crash n3"], "crash n2", Output::Json).await.unwrap();
    let document: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&document["answer"], &document["writes"]), (&json!("no"), &json!("stop")));
    assert_eq!(document["obstacles"], json!([{"kind": "impaired", "members": ["n3"], "text": "n3 is down"}]));
}

#[tokio::test(start_paused = true)]
async fn unknown_member_is_a_usage_error_that_lists_the_members() {
    let error = ask(&[], "crash n9", Output::Table).await.unwrap_err();
    assert!(error.is::<UsageError>() && error.to_string().ends_with("n1 n2 n3"), "{error}");
    let error = ask(&[], "stop n2", Output::Table).await.unwrap_err();
    assert!(error.to_string().ends_with("`forecast crash n2`"), "{error}");
    let error = ask(&[], "crash web-1", Output::Table).await.unwrap_err();
    assert!(error.to_string().ends_with("the members are n1 n2 n3"), "{error}");
}

#[test]
fn mistyped_wait_needs_no_more_access_than_a_correct_one() {
    for line in ["wait healthy 3", "wait healty 3", "wait healthy 3 timeout 5", "wait down cp-1", "why cp-1"] {
        let script = crate::cli::commands::ctl::Script::Words(line.split(' ').map(str::to_owned).collect());
        assert_eq!(script.access(), crate::model::Access::Viewer, "{line}");
    }
}
