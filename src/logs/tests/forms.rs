//! The same logs give the same result in every form.

use super::*;

fn assert_same(change: impl Fn([String; 3]) -> Report) {
    for set in PRODUCTS {
        let report = change(logs(set));
        assert_eq!(outline(&report), outline(&analyze(&logs(set))), "{set}\n{report}");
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
fn prefixes_tell_the_members_in_one_file_apart() {
    for prefix in [
        "[pod/NAME/server] ",
        "Dec  9 03:00:00 NAME server[12]: ",
        "2026-12-09T03:00:00+0100 NAME server: ",
        "\x1b[36mNAME  |\x1b[0m ",
        "logs/NAME.log:",
    ] {
        assert_same(|logs| {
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
    let forms: [fn(&str) -> String; 4] = [
        |line| format!("2026-12-09T03:00:00.123456789Z stderr F {line}"),
        |line| serde_json::json!({"log": format!("{line}\n"), "stream": "stderr"}).to_string(),
        |line| serde_json::json!({"MESSAGE": line}).to_string(),
        |line| format!("\u{feff}{line}\r"),
    ];
    for form in forms {
        assert_same(|logs| analyze(&logs.map(|log| map_lines(&log, form))));
    }
}

#[test]
fn logs_may_be_reversed_or_duplicated() {
    assert_same(|logs| analyze(&logs.map(|log| log.lines().rev().collect::<Vec<_>>().join("\n"))));
    assert_same(|logs| analyze(&[logs.clone(), logs].concat()));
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
        logs[0] = retime(&logs[0], |us| timestamp::format(us + 19_800 * SECOND).replace('Z', "+0530"));
        let report = analyze(&logs);
        assert!(report.warnings.is_empty(), "{report}");
        report
    });
}

#[test]
fn a_directory_of_gzip_files_is_read_even_if_one_is_truncated() {
    let paths = crate::logs::files(&fixture(ETCD)).unwrap();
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
    for (log, expected) in [
        ("", "became leader at term"),
        ("[INF] JetStream cluster new metadata leader", "NATS logs no terms"),
        ("a became leader at term 2\n", "no timestamps"),
    ] {
        assert!(try_analyze(&[log]).unwrap_err().to_string().contains(expected));
    }
}
