//! Tests the output formats of drill reports.

use super::fixtures::report;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::report::{SuiteReport, html, junit, markdown, text};
use crate::support::golden;

#[test]
fn reports_match_golden_files() {
    let all = [
        DrillVerdict::Held,
        DrillVerdict::Refused,
        DrillVerdict::Inconclusive,
        DrillVerdict::Aborted,
        DrillVerdict::Broke,
        DrillVerdict::Violated,
    ];
    let suite = SuiteReport { program_version: "0.0.0", ..SuiteReport::new("all".into(), all.map(report).to_vec()) };
    assert_eq!((suite.verdict, suite.score, suite.score_max), (DrillVerdict::Violated, 3, 12), "two had no result");
    let lines: Vec<_> = suite.drills.iter().map(text::drill).chain([text::summary(&suite)]).collect();
    let only = |verdict| {
        let suite = SuiteReport::new("one".into(), vec![report(verdict)]);
        SuiteReport { program_version: "0.0.0", ..suite }
    };
    let json = serde_json::to_string_pretty(&only(DrillVerdict::Held)).expect("the report should serialize");
    golden::assert_golden("drill/report.txt", &(lines.join("\n") + "\n"));
    golden::assert_golden("drill/report.md", &markdown::page(&suite));
    golden::assert_golden("drill/report.json", &(json + "\n"));
    golden::assert_golden("drill/junit.xml", &junit::document(&suite));
    let cut_short = junit::document(&suite.clone().with_skipped(vec!["late".into()]));
    assert!(cut_short.contains("name=\"late\"") && cut_short.contains("NOT RUN"), "{cut_short}");
    golden::assert_golden("drill/suite.html", &html::page(&suite));
    for verdict in all {
        // Omit the style sheet, which `suite.html` already covers.
        golden::assert_golden(
            &format!("drill/{}.html", verdict.name()),
            &html::page(&only(verdict)).replace(html::STYLE, ""),
        );
    }
}

#[test]
fn incomplete_suite_is_aborted_and_lists_skipped_drills() {
    let held = || SuiteReport::new("quick".into(), vec![report(DrillVerdict::Held)]);
    assert_eq!(held().with_skipped(Vec::new()).verdict, DrillVerdict::Held);
    let suite = held().with_skipped(vec!["kill a follower".into(), "isolate the leader".into()]);
    assert_eq!(suite.verdict, DrillVerdict::Aborted);
    for form in [text::summary(&suite), markdown::page(&suite), html::page(&suite)] {
        assert!(
            form.contains("not run: kill a follower, isolate the leader") && form.contains("no further fault"),
            "{form}"
        );
    }
}

#[test]
fn suite_that_ran_all_it_could_leads_with_its_count_cluster_and_date() {
    let mut drills = [DrillVerdict::Refused, DrillVerdict::Held, DrillVerdict::Held].map(report).to_vec();
    for drill in &mut drills {
        drill.cluster = "staging".into();
        drill.at = Some("2027-01-04T13:18:48.053Z".into());
    }
    let suite = SuiteReport::new("resilience".into(), drills);
    assert_eq!(suite.verdict, DrillVerdict::Refused);
    let html = html::page(&suite).replace(html::STYLE, "");
    let markdown = markdown::page(&suite);
    let score = text::summary(&suite);
    for head in [&score, markdown.split('|').next().unwrap(), html.split("</header>").next().unwrap()] {
        assert!(
            ["2 held, 0 broke, 1 not run", "staging", "2027-01-04"].iter().all(|part| head.contains(part)),
            "{head}"
        );
        assert!(!head.contains("REFUSED") && !head.to_lowercase().contains("score"), "{head}");
    }
}

#[test]
fn html_report_is_self_contained_and_escapes_text() {
    let hostile = "</style><script src=//x.example>alert(1)</script>\"'&\u{202e}";
    let mut drill = report(DrillVerdict::Broke);
    for text in [
        &mut drill.name,
        &mut drill.reason,
        &mut drill.hypothesis,
        &mut drill.cluster,
        &mut drill.source,
        &mut drill.members[0].name,
    ] {
        hostile.clone_into(text);
    }
    for text in [&mut drill.operator, &mut drill.occasion, &mut drill.warning, &mut drill.members[0].version] {
        *text = Some(hostile.into());
    }
    drill.steps[0].faults = vec![hostile.into()];
    drill.steps[0].expect[0].observed = hostile.into();
    drill.timeline[0].text = hostile.into();
    drill.leaders[0].leader = Some(hostile.into());
    drill.advice[0].evidence = hostile.into();
    drill.alert.as_mut().expect("the sample report should set this field").output = Some(hostile.into());
    let page = html::page(&SuiteReport::new(hostile.into(), vec![drill]));
    for never in ["<script", "</style><", "\u{202e}", "http:", "https:", "<link", "<img", "@import", "url("] {
        assert!(!page.contains(never), "{never}");
    }
}
