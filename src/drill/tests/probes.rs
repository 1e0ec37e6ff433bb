//! Tests which conditions a drill gets for its probes, and what it refuses to measure.

use std::path::Path;

use super::runner::{drill, run_on};
use crate::cli::commands::drill::parse;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::spec::condition::DrillCondition;
use crate::drill::spec::probe::ApplicationProbe;
use crate::drill::spec::{Drill, catalog};
use crate::engine::native::{self, Spec};

const STEP: &str = "fault = 'crash leader'\nttl = '3s'\nexpect = ['writes > 0 within 3s']\n";

fn read(text: &str) -> Drill {
    parse(Path::new("d.toml"), text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn of_context(names: &[&str]) -> Vec<ApplicationProbe> {
    let tables: Vec<_> = names.iter().map(|name| format!("[probe.{name}]\nrun = 'context'\n")).collect();
    drill("", &format!("{STEP}{}", tables.concat())).probes
}

fn on_probes(conditions: &[DrillCondition]) -> Vec<String> {
    conditions.iter().filter(|condition| condition.probe().is_some()).map(ToString::to_string).collect()
}

#[test]
fn every_probe_must_work_unless_a_condition_in_that_place_says_otherwise() {
    let choices = ["", "'probe a == ok'", "'probe a == failed'", "'probe a != ok'"];
    for own in ["", "[probe.a]\nrun = 'file'", "[probe.b]\nrun = 'file'"] {
        for (steady, after) in choices.iter().flat_map(|steady| choices.map(|after| (*steady, after))) {
            let steps = format!("{STEP}after = [{after}]\n[[step]]\n{STEP}{own}");
            let mut drill = drill(&format!("steady_state = [{steady}]\nabort_if = ['probe b == failed']"), &steps);
            drill.add_probes(&of_context(&["a", "b"]));

            let fails_always = choices[2..].contains(&steady);
            let expected = |written: &str| {
                let mut all = Vec::new();
                if !written.is_empty() {
                    all.push(written.replace('\'', ""));
                } else if !fails_always {
                    all.push("probe a == ok".to_owned());
                }
                all.push("probe b == ok".to_owned());
                all
            };
            let found = [&drill.steady_state, &drill.steps[0].after, &drill.steps[1].after].map(|conditions| {
                let mut found = on_probes(conditions);
                found.sort();
                found
            });
            assert_eq!(found, [steady, after, ""].map(expected), "{own}; {steady}; {after}");

            let from_file = drill.probes.iter().filter(|probe| probe.command.contains(&"file".to_owned())).count();
            assert_eq!((drill.probes.len(), from_file), (2, usize::from(!own.is_empty())));
            assert!(drill.steps.iter().all(|step| on_probes(&step.expect).is_empty()));
        }
    }
}

#[test]
#[ignore = "slow"]
fn copy_of_a_built_in_drill_is_checked_like_it() {
    let edits: [fn(&str) -> String; 6] = [
        |text| format!("# for our game day\n{text}"),
        |text| text.replace('\n', "\r\n"),
        |text| text.replace("[[step]]", "[[step]]\nmanual = true"),
        |text| text.replace("note = \"", "note = \"first, ").replace("name = \"", "name = \"our "),
        |text| format!("{text}\n[alert]\nrun = 'true'"),
        |text| format!("{text}\n[probe.shop]\nrun = 'true'"),
    ];
    let conditions = |text: &str, has_clients: bool| {
        let mut drill = read(text);
        drill.add_probes(&of_context(&["shop"]));
        if !has_clients {
            drill.drop_clients();
        }
        (drill.conditions().copied().collect::<Vec<_>>(), drill.hypothesis)
    };
    for (name, text) in catalog::DRILLS {
        for (edit, has_clients) in edits.iter().flat_map(|edit| [(edit, true), (edit, false)]) {
            assert_eq!(conditions(&edit(text), has_clients), conditions(text, has_clients), "{name}");
        }
    }
    for ttl in ["6s", "8s"] {
        let (found, _) = conditions(&catalog::text("kill-leader").unwrap().replace("6s", ttl), true);
        assert!(on_probes(&found).contains(&"probe shop == ok within 5s".to_owned()), "{found:?}");
    }
}

#[test]
fn what_the_user_wrote_is_never_dropped() {
    let original = catalog::text("kill-leader").unwrap();
    for (old, new, kept) in [
        ("ttl = \"6s\"", "ttl = \"7s\"", "writes > 0"),
        ("writes == 0 for 30s", "p99 > 1s", "p99 > 1s"),
        ("severity = 5", "steady_state = ['leaders == 1', 'in_sync == all', 'writes_ok == 100%']", "writes_ok == 100%"),
    ] {
        let mut drill = read(&original.replace(old, new));
        drill.drop_clients();
        assert!(drill.conditions().any(|condition| condition.to_string() == kept), "{new}");
    }
}

#[test]
fn shared_source_has_no_command_url_or_comment_however_they_are_written() {
    for probes in [
        "[probe.a]\nrun = 'mysql -pHUSH'\n[probe.b]\nurl = \"http://h/?apikey=HUSH\"",
        "[probe]\na.run = '''\nredis-cli -a HUSH\n'''\nb = { url = 'https://h/HUSH' }",
        "[probe.run]\n\"run\" = \"MYSQL_PWD=HUSH mysql\" # or HUSH\n# run = 'HUSH'",
        "[alert]\nrun = 'consul kv put -token HUSH'",
    ] {
        let shared = drill("", &format!("{STEP}{probes}")).shared_source;
        assert!(
            !shared.contains("HUSH") && shared.contains("(left out)") && shared.contains("crash leader"),
            "{shared}"
        );
    }
}

#[test]
fn names_may_have_emoji_and_any_kind_of_space() {
    let named = |name: &str| format!("[drill]\nname = \"{name}\"\nhypothesis = 'h'\n[[step]]\n{STEP}");
    assert_eq!(read(&named("\u{26a0}\u{fe0f} game\u{a0}day")).name, "\u{26a0} game day");
    let error = parse(Path::new("d.toml"), &named("a\\u202Eb")).unwrap_err().to_string();
    assert!(error.contains("U+202E"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn drill_is_refused_before_any_fault_if_nothing_measures_a_condition() {
    let spec = Spec { nodes: 3, ..super::simulated::spec(7) };
    for (extra, step, reason) in [
        ("abort_if = ['probe shop == failed']", "", "there is no probe `shop`"),
        ("", "figures = ['probe shpo']\n[probe.shop]\nrun = 'true'", "did you mean `shop`?"),
        ("abort_if = ['disk_free < 1MB']", "", "`disk_free < 1MB` cannot be measured"),
    ] {
        let cluster = native::start_simulated(&spec).expect("the simulation should start");
        let report = run_on(cluster, &drill(extra, &format!("{STEP}{step}"))).await;
        assert_eq!((report.verdict, report.has_injected), (DrillVerdict::Refused, false), "{}", report.reason);
        assert!(report.reason.contains(reason), "{}", report.reason);
    }
}
