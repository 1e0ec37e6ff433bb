//! Tests the parsing and validation of drill files.

use std::path::Path;

use crate::cli::commands::drill::parse;
use crate::drill::spec::condition::{DrillCondition, METRICS};
use crate::drill::spec::{catalog, names};
use crate::drill::verify::evaluate::{Sample, StepContext};
use crate::model::MemberLabel;
use crate::raft::NodeId;
use crate::support::views;

const VALID_DRILL: &str = r#"[drill]
name = "try"
hypothesis = "it goes on"
steady_state = ["leaders == 1"]

[load]
clients = 2

[[step]]
fault = "crash leader"
ttl = "2s"
expect = ["leaders == 1 within 1s"]
"#;

/// Returns the parse error for the valid drill with `old` replaced by `new`.
fn parse_error(old: &str, new: &str) -> String {
    assert!(VALID_DRILL.contains(old), "{old}");
    let error = parse(Path::new("x.toml"), &VALID_DRILL.replacen(old, new, 1)).expect_err(new);
    error.to_string()
}

#[test]
fn parse_errors_include_line_and_hint() {
    parse(Path::new("x.toml"), VALID_DRILL).expect("the drill should parse");
    for (old, new, line, expected) in [
        ("steady_state", "steady_stat", 4, "did you mean `steady_state`?"),
        ("clients", "client", 7, "did you mean `clients`?"),
        ("leaders == 1\"", "leader_count == 1\"", 4, "is not a valid metric"),
        ("leaders == 1 within 1s", "leadrs == 1 within 1s", 12, "did you mean leaders?"),
        ("leaders == 1 within 1s", "leaders == 1 within 9s", 12, "raise ttl"),
        ("leaders == 1 within 1s", "leaders 1", 12, "is not a comparison"),
        ("leaders == 1\"", "term > term0\"", 4, "refers to a step"),
        ("leaders == 1\"", "leaders == 1 within 3s\"", 4, "use `for` or no time qualifier"),
        ("crash leader", "crash", 10, "missing argument after `crash`"),
        ("crash leader", "crush leader", 10, "did you mean `crash`?"),
        ("crash leader", "loss n2 20%", 10, "at least 3s to be verified"),
        ("crash leader", "loss n2 100%", 10, "drills cannot verify this fault"),
        ("crash leader", "submit SET a b", 10, "drills cannot verify this fault"),
        ("\"crash leader\"", "[\"crash leader\", \"crash follower\"]", 10, "max_faults"),
        ("expect = [\"leaders == 1 within 1s\"]", "", 9, "needs at least one expectation"),
        ("fault = ", "prepare = \"crash n2\"\nfault = ", 10, "only transfer, step-down and member"),
        ("\"2s\"", "\"2\"", 11, "2"),
        ("fault = ", "meanwhile = \"crash n2\"\nfault = ", 10, "only transfer, step-down and member"),
        ("crash leader", "overload 1x", 10, "write `overload 10x`"),
        ("crash leader", "skew-clock n2 2", 10, "at least 3s to be verified"),
        ("crash leader", "skew-clock n2 real", 10, "drills cannot verify this fault"),
        ("clients = 2", "clients = 0", 7, "from 1 to 64"),
        ("expect =", "figures = [\"p98\"]\nexpect =", 12, "did you mean p99?"),
        ("expect =", "figures = [\"lag\"]\nexpect =", 12, "needs a node"),
        ("[[step]]", "[step]", 9, "write [[step]]"),
        ("crash leader", "isolate folower", 10, "did you mean `follower`?"),
        ("within 1s", "wthin 1s", 12, "did you mean within?"),
        ("leaders == 1 within 1s", "lost_committed == 0", 12, "is checked in every drill"),
        ("[[step]]", "[alert]\nran = \"true\"\n[[step]]", 10, "did you mean `run`?"),
        ("[[step]]", "[alert]\nrun = \" \"\n[[step]]", 10, "a command is missing"),
    ] {
        let error = parse_error(old, new);
        assert!(error.starts_with(&format!("x.toml:{line}: ")) && error.contains(expected), "{new}: {error}");
    }
}

#[test]
fn built_in_drills_and_suites_are_valid() {
    for (name, text) in catalog::DRILLS {
        let drill = parse(Path::new(name), text).unwrap_or_else(|error| panic!("{error}"));
        assert!(drill.purpose.is_some() && drill.steps.iter().all(|step| !step.expect.is_empty()), "{name}");
    }
    for suite in catalog::SUITES {
        assert!(suite.drills.iter().all(|name| catalog::text(name).is_some()), "{}", suite.name);
    }
}

#[test]
fn conditions_round_trip_through_display() {
    for text in [
        "leaders == 1 within 2s",
        "term == term0 + 1",
        "in_sync == all",
        "up >= majority",
        "writes_ok >= 99.5% for 10s",
        "p99 > 250ms for 10s",
        "role target == follower",
        "leader != target always",
        "lag n2 < 100",
        "lag CP-2.example < 100",
        "leader != Nomad-1.global within 2s",
        "disk_free < 200MB",
        "disk_free < 1500kB",
    ] {
        let condition: DrillCondition = text.parse().unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(condition.to_string(), text);
    }
    for text in ["", "leaders", "role == leader", "leaders n1 == 1", "role n1 > leader", "p99 > 250", "term == -1"] {
        text.parse::<DrillCondition>().expect_err(text);
    }
}

#[test]
fn conditions_that_can_never_hold_or_name_unknown_nodes_are_rejected() {
    let view = views::healthy(3);
    let check = |text: &str| text.parse::<DrillCondition>().expect(text).check(&view);
    assert!(check("up == 3").is_ok() && check("lag n3 == 0").is_ok());
    assert!(check("leaders >= 1").is_ok() && check("up != 3").is_ok() && check("claimants > 1").is_ok());
    for text in ["up == 4", "up > 3", "up < 0", "leaders > 1", "leaders == 2", "lag n4 == 0", "leader == n9"] {
        let error = check(text).expect_err(text).to_string();
        assert!(error.contains("can never be true") || error.contains("the nodes are n1 n2 n3"), "{error}");
    }
}

#[test]
fn conditions_name_members_as_status_does() {
    let mut view = views::healthy(3);
    for node in &mut view.nodes {
        let name = format!("CP-{}.global", node.id.0);
        node.label = Some(MemberLabel { name, native_id: String::new(), pending_address: None, verbatim: None });
    }
    for (text, holds) in [
        ("leader == CP-3.global", true),
        ("LEADER != CP-3", false),
        ("leader != CP-2", true),
        ("role CP-1 == follower", true),
        ("Role CP-3.global == Follower", false),
    ] {
        let condition: DrillCondition = text.parse().expect(text);
        assert_eq!(condition.check(&view), Ok(()));
        let step = StepContext::default();
        let sample = Sample { at: std::time::Duration::ZERO, view: &view, clients: None, step: &step };
        assert_eq!(sample.evaluate(&condition).map(|(holds, _)| holds), Some(holds), "{text}");
    }

    // A member that has stopped has no role.
    view.nodes[0].run_state = crate::model::RunState::Stopped;
    let (step, condition) = (StepContext::default(), "role CP-1 == follower".parse().unwrap());
    let sample = Sample { at: std::time::Duration::ZERO, view: &view, clients: None, step: &step };
    assert!(sample.evaluate(&condition).is_none());

    let unknown = "lag CP-4 == 0".parse::<DrillCondition>().unwrap().check(&view).unwrap_err();
    assert!(unknown.0.contains("refers to CP-4, but the nodes are"), "{unknown}");
    let misspelled = "leader != taget".parse::<DrillCondition>().unwrap_err();
    assert!(misspelled.0.ends_with("did you mean target?"), "{misspelled}");
}

#[test]
fn role_names_in_drill_faults_are_replaced_with_node_ids() {
    // In this view, n3 is the leader.
    let roles = names::roles(&views::healthy(5));
    assert_eq!(roles, [3, 4, 5, 1, 2].map(NodeId));
    let fill = |text| names::resolve_roles(text, &roles, names::new_node(&roles));
    assert_eq!(fill("cut follower>leader").as_deref(), Ok("cut n4>n3"));
    assert_eq!(fill("partition leader,follower/follower2,follower3").as_deref(), Ok("partition n3,n4/n5,n1"));
    assert_eq!(fill("slow-disk leader 80ms").as_deref(), Ok("slow-disk n3 80ms"));
    assert_eq!(fill("member replace follower new").as_deref(), Ok("member replace n4 n6"));
    assert!(fill("crash follower5").is_err());
}

#[test]
fn documentation_lists_all_metrics() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/drill-files.md");
    let text = std::fs::read_to_string(path).expect("docs/reference/drill-files.md is there");
    for row in METRICS {
        let name = if row.has_subject {
            format!("{} {}", row.name, if row.name == "probe" { "NAME" } else { "NODE" })
        } else {
            row.name.to_owned()
        };
        let line = format!("| `{name}` | {} |", row.description);
        assert!(text.contains(&line), "docs/reference/drill-files.md lacks\n{line}");
    }
}

#[test]
fn any_word_in_the_place_of_a_node_can_be_a_members_name() {
    // Names are global, so these are ones that no other test gives to a member.
    for (text, expected) in [
        ("crash drilled-1.example", "crash n25"),
        ("cut port<>starboard", "cut n25<>n24"),
        ("cut leader>drilled2", "cut n1>n25"),
        ("partition fore,mid/aft", "partition n25,n24/n23"),
        ("slow-disk drilled1 80ms", "slow-disk n25 80ms"),
        ("transfer drilled2", "transfer n25"),
        // Keywords stay, and so does a mistake that no name explains.
        ("crash all", "crash all"),
        ("slow-disk drilled1 slowly", "slow-disk drilled1 slowly"),
    ] {
        assert_eq!(names::resolve_samples(text).unwrap(), expected);
    }
}
