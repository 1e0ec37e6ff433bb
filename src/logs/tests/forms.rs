//! The same logs give the same result in every form.

use serde_json::{Value, json};

use super::*;

fn assert_same(change: impl Fn([String; 3]) -> Report) {
    for set in PRODUCTS {
        let report = change(logs(set));
        assert_eq!(outline(&report), outline(&analyze(&logs(set))), "{set}\n{report}");
    }
}

/// Compares the complaints and the findings too.
#[track_caller]
fn assert_identical(change: impl Fn([String; 3]) -> Report) {
    for set in PRODUCTS {
        let report = change(logs(set));
        assert_eq!(substance(&report), substance(&analyze(&logs(set))), "{set}\n{report}");
    }
}

/// Merges the logs by time. `NAME` in `prefix` stands for the member.
fn merged(logs: &[String], prefix: &str) -> String {
    let mut lines: Vec<_> =
        (1..).zip(logs).flat_map(|(member, log)| log.lines().map(move |line| (member, line))).collect();
    lines.sort_by_cached_key(|(_, line)| timestamp::all(line).next().map(|time| time.us));
    lines.into_iter().map(|(member, line)| prefix.replace("NAME", &format!("m{member}")) + line + "\n").collect()
}

#[test]
#[ignore = "slow"]
fn prefixes_tell_the_members_in_one_file_apart() {
    for prefix in [
        "[pod/NAME/server] ",
        "Dec  9 03:00:00 NAME server[12]: ",
        "2026-12-09T03:00:00+0100 NAME server: ",
        "\x1b[36mNAME  |\x1b[0m ",
        "logs/NAME.log:",
        "NAME: ",
        "[NAME] ",
        "kube-system NAME server ",
        "2026-12-09T03:00:00.123000+00:00 ecs/server/NAME ",
        "1796785200123\t2026-12-09T03:00:00.123Z\t{app=\"db\", pod=\"NAME\"}\t",
    ] {
        assert_identical(|logs| {
            let report = analyze_files([("-".into(), merged(&logs, prefix))]).unwrap();
            assert!(report.members.iter().map(|member| &member.name).eq(["m1", "m2", "m3"]), "{report}");
            report
        });
    }
}

#[test]
fn logs_may_be_concatenated() {
    assert_same(|logs| analyze(&[logs.concat()]));
}

#[test]
fn logs_merged_without_prefixes_get_no_wrong_cause() {
    for logs in [ETCD, NOMAD].map(logs) {
        assert_consistent(&analyze(&[merged(&logs, "")]), &analyze(&logs));
    }
}

#[test]
fn wrappers_and_line_endings_are_ignored() {
    let forms: [fn(&str) -> String; 5] = [
        |line| line.replace(' ', "\u{a0}"),
        |line| format!("2026-12-09T03:00:00.123456789Z stderr F {line}"),
        |line| json!({"log": format!("{line}\n"), "stream": "stderr"}).to_string(),
        |line| json!({"MESSAGE": line}).to_string(),
        |line| format!("\u{feff}{line}\r"),
    ];
    for form in forms {
        assert_identical(|logs| analyze(&logs.map(|log| map_lines(&log, form))));
    }
}

#[test]
fn logs_may_be_reversed_or_duplicated() {
    assert_same(|logs| analyze(&logs.map(|log| log.lines().rev().collect::<Vec<_>>().join("\n"))));
    assert_identical(|logs| analyze(&[logs.clone(), logs].concat()));
}

#[test]
fn rotated_files_may_overlap_and_be_cut_in_mid_line() {
    assert_same(|logs| {
        let parts = (1..).zip(logs.iter().map(String::as_bytes)).flat_map(|(member, log)| {
            [(format!("m{member}.log"), &log[log.len() / 3..]), (format!("m{member}.log.1"), &log[..log.len() / 2])]
        });
        analyze_files(parts).unwrap()
    });
}

#[test]
fn overlong_and_binary_lines_are_skipped() {
    assert_same(|logs| analyze(&logs.map(|log| [&vec![0xff; 300_000], &b"\n"[..], log.as_bytes()].concat())));
}

#[test]
fn time_zones_are_converted() {
    assert_same(|mut logs| {
        logs[0] = retime(&logs[0], |us| utc_micros(us + 19_800 * SECOND).replace('Z', "+0530"));
        let report = analyze(&logs);
        assert!(report.warnings.is_empty(), "{report}");
        report
    });
}

#[test]
fn a_directory_of_gzip_files_is_read_even_if_one_is_truncated() {
    let paths = Reader::new(Window::default()).list(&fixture(ETCD)).unwrap();
    let mut files: Vec<_> =
        paths.iter().map(|path| (path.display().to_string(), std::fs::read(path).unwrap())).collect();
    files[0].1.pop();
    let report = analyze_files(files).unwrap();
    assert_eq!(outline(&report), outline(&analyze(&logs(ETCD))));
    assert!(report.warnings[0].contains("n1.log.gz is truncated"));
}

#[test]
fn two_clusters_are_not_merged() {
    let moved = logs(NOMAD).map(|log| log.replace("10.9.0.", "10.8.0."));
    let renamed = logs(ETCD).map(|log| log.replace("\"cluster-id\":\"", "\"cluster-id\":\"f"));
    for sets in [[logs(ETCD), logs(NOMAD)], [logs(NOMAD), moved], [logs(ETCD), renamed]] {
        assert!(try_analyze(&sets.concat()).unwrap_err().to_string().contains("more than one cluster"));
    }
}

#[test]
fn unusable_input_says_what_was_expected() {
    for (log, expected) in [("", "became leader at term"), ("a became leader at term 2\n", "no timestamps")] {
        assert!(try_analyze(&[log]).unwrap_err().to_string().contains(expected));
    }
}

#[test]
fn information_alone_is_an_answer() {
    for log in ["[INF] JetStream cluster new metadata leader", "2026-01-01T10:00:00Z [INFO] agent: Synced node info"] {
        assert!(analyze(&[log]).to_string().contains("No line is marked as a warning"));
    }
}

#[test]
fn a_panic_between_two_logs_is_quoted_without_a_name() {
    let line = |second: u32, text: &str| format!("2026-01-01T10:00:{second}.5Z [INFO] {text}\n");
    let log = line(10, "a became leader at term 2") + &line(30, "all is well") + "panic: the moon is full\n";
    let report = analyze(&[log + &line(20, "b elected leader a at term 2") + &line(21, "all is well")]);
    assert!(report.findings[0].members.is_empty() && report.to_string().contains("moon is full"), "{report}");
    assert!(report.members.len() == 2 && report.members.iter().all(|it| it.downtimes.is_empty()), "{report}");
}

#[test]
fn a_banner_that_names_another_server_begins_another_log() {
    let run = |second: u32, name: &str| {
        format!(
            "[7] 2026/01/01 10:00:{second}.1 [INF] Starting nats-server\n[7] 2026/01/01 10:00:{second}.2 [INF]   Name: {name}\n"
        )
    };
    let report = analyze(&[run(10, "one") + &run(20, "two") + &run(30, "two")]);
    let starts: Vec<_> = report.members.iter().map(|it| (it.name.as_str(), it.runs.unwrap().starts)).collect();
    assert_eq!(starts, [("one", 1), ("two", 2)], "{report}");
}

#[test]
fn one_late_line_begins_no_other_log() {
    let lines = [10, 30, 15, 31].map(|second| format!("2026-01-01T10:00:{second}.5Z [WARN] raft: something is odd\n"));
    assert_eq!(analyze(&[lines.concat()]).members.len(), 1);
}

#[test]
fn the_label_is_the_word_that_goes_with_the_id() {
    assert_identical(|logs| {
        let log = merged(&logs, "ZONE NAME ").replace("ZONE m3", "west m3").replace("ZONE", "east");
        analyze(&[log.replace("t m1", "t one").replace("t m2", "t two")])
    });
}

/// Returns the host and the text of each line, newest first, as log services export them.
fn exported(logs: &[String]) -> Vec<[String; 2]> {
    merged(logs, "NAME ")
        .lines()
        .rev()
        .map(|line| <[_; 2]>::from(line.split_once(' ').unwrap()).map(str::to_owned))
        .collect()
}

#[test]
fn csv_is_decoded_with_any_delimiter_and_headings() {
    for (delimiter, headings) in
        [(b',', "An export\n\nDate,Host,Content\n"), (b';', "\u{feff}Zeit;Rechner;Text\r\n"), (b'\t', "")]
    {
        assert_identical(|logs| {
            let mut builder = csv::WriterBuilder::new();
            let mut table =
                builder.delimiter(delimiter).quote_style(csv::QuoteStyle::Always).from_writer(Vec::from(headings));
            for [host, line] in exported(&logs) {
                table.write_record(["2026-12-29T17:00:00Z", &host, &line]).unwrap();
            }
            analyze(&[table.into_inner().unwrap()])
        });
    }
}

#[test]
#[ignore = "slow"]
fn json_documents_are_decoded() {
    let records = |logs: &[String], record: fn(String, String) -> Value| -> Vec<Value> {
        exported(logs).into_iter().map(|[host, line]| record(host, line)).collect()
    };
    assert_identical(|logs| {
        analyze(&[json!(records(&logs, |host, line| json!({"line": line, "labels": {"box": host}}))).to_string()])
    });
    assert_identical(|logs| {
        let events = records(&logs, |host, line| json!({"message": line, "logStreamName": host}));
        analyze(&[format!("```json\n{:#}\n```", json!({"events": events}))])
    });
    assert_identical(|logs| {
        let parsed = |host, line: String| {
            let payload = serde_json::from_str(&line).unwrap_or_else(|_| json!({"textPayload": line}));
            json!({"jsonPayload": payload, "resource": {"labels": {"pod_name": host}}})
        };
        analyze(&[format!("{:#}", json!(records(&logs, parsed)))])
    });
    assert_identical(|logs| {
        let streams = (1..).zip(&logs).map(|(member, log)| {
            let values: Vec<_> = log.lines().map(|line| ["1798563600000000000", line]).collect();
            json!({"stream": {"pod": format!("m{member}")}, "values": values})
        });
        analyze(&[json!({"data": {"result": streams.collect::<Vec<_>>()}}).to_string()])
    });
}

#[test]
fn utf16_and_carriage_returns_are_decoded() {
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        assert_identical(|logs| {
            analyze(&logs.map(|log| format!("\u{feff}{log}").encode_utf16().flat_map(unit).collect::<Vec<_>>()))
        });
    }
    assert_identical(|logs| analyze(&logs.map(|log| log.replace('\n', "\r"))));
}

#[test]
fn utf16_without_a_byte_order_mark_is_refused_by_name() {
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let log = "2026-01-01 10:00:01 a became leader at term 1\n".encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let error = try_analyze(&[log]).unwrap_err().to_string();
        assert!(error.contains("UTF-16 without a byte order mark"), "{error}");
    }
}

#[test]
fn every_line_that_is_dropped_is_counted() {
    let log = format!(
        "[WARN] a problem\n{}\n{}\na became leader at term 2\n2026-01-01 10:00:00 a lost leader b at term 12\n{}",
        "x".repeat(600_000),
        r#"{"level":"error","note":"an unknown layout"}"#,
        "2026-01-01 10:00:01 a became leader at term 1"
    );
    let report = analyze(&[log]);
    assert_eq!(report.warnings.iter().filter(|warning| warning.ends_with(": 1")).count(), 4, "{report}");
}

#[test]
fn lines_that_are_cut_or_garbled_anywhere_cause_no_panic() {
    let mut rng = crate::raft::rng::Rng::new(7);
    for set in PRODUCTS {
        let mut garbled = String::new();
        for line in merged(&logs(set), "Dec  9 03:00:00 NAME server[12]: ").lines() {
            let (head, tail) = line.split_at(line.floor_char_boundary(rng.below(line.len() as u64) as usize));
            let noise = ["é", "\"", "\\", "=", "{\"", "://", "\u{202e}", "\x1b"][rng.below(8) as usize];
            garbled.extend([head, noise, "\n", tail, "\n", head, noise, tail, "\n"]);
        }
        let text = try_analyze(&[garbled]).map_or_else(|error| error.to_string(), |report| report.to_string());
        assert!(text.lines().all(crate::util::text::is_safe), "{text}");
    }
}

#[test]
fn damage_is_reported_and_wrapped_lines_invent_no_member() {
    let zeroed = logs(ETCD).map(|log| log.replace("became leader", "\0\0\0"));
    assert!(analyze(&zeroed).warnings.iter().any(|warning| warning.contains("zero bytes")));
    for width in [115, 120, 130, 200] {
        for set in [ETCD, NOMAD] {
            let report = analyze(&logs(set).map(|log| map_lines(&log, |line| line.chars().take(width).collect())));
            assert_eq!(report.members.iter().filter(|member| member.has_log).count(), 3, "{report}");
        }
    }
}
