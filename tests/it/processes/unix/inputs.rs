//! Tests size limits, encodings and `-` for every file that a command reads.

use raft_tui::cli::commands::export::story;
use raft_tui::drill::file as drill;
use raft_tui::machine::kv;
use raft_tui::model::values;
use raft_tui::server::control::{leases, protocol, tokens};
use raft_tui::util::input::{self, InputLimit};
use raft_tui::util::time::ClusterTime;
use raft_tui::util::units::{self, exact_duration, exact_size, grouped};

use super::{NODE, NODE_TOML, with_recording};
use crate::support::shell::Shell;

/// Rows of (command, name of a valid sample file, size limit). In the command, `@` stands for the
/// input file.
const WHOLE_FILES: &[(&str, &str, InputLimit)] = &[
    ("drill check @", "drill", input::SETTINGS),
    ("scene show @", "scene", input::SETTINGS),
    ("theme check @", "theme", input::SETTINGS),
    ("config check @", "config", input::SETTINGS),
    ("config check @", "contexts", input::SETTINGS),
    ("node --check --bootstrap -d data --config @", "node", input::SETTINGS),
    ("ctl --dry-run --endpoints lab:1 --script @", "script", input::SCRIPT),
    ("NODE --token-file @", "tokens", input::CREDENTIALS),
    ("NODE --tls-ca @ --tls-cert n1.pem --tls-key n1.key", "ca.pem", input::CREDENTIALS),
    ("NODE --tls-ca ca.pem --tls-cert @ --tls-key n1.key", "n1.pem", input::CREDENTIALS),
    ("NODE --tls-ca ca.pem --tls-cert n1.pem --tls-key @", "n1.key", input::CREDENTIALS),
];

fn with_samples() -> Shell {
    let shell = Shell::new();
    shell.ok("raft-tui drill show kill-leader > drill; raft-tui scene show elect > scene; raft-tui theme show nord > theme
        raft-tui certs --out . -n 1; raft-tui token viewer v --file tokens; RAFT_TUI_CONFIG=contexts raft-tui context set a --endpoints lab:1
        touch file.toml; chmod 600 file.toml");
    shell.write("config", "# mine\nnodes = 3\n");
    shell.write("node", NODE_TOML);
    shell.write("script", "# mine\nstatus\nsubmit SET a é\n");
    shell
}

fn line(command: &str, file: &str) -> String {
    format!("raft-tui {}", command.replace("NODE", &format!("{NODE} --check -d data")).replace('@', file))
}

#[test]
fn input_files_parse_equally_in_all_encodings_and_from_stdin() {
    let shell = with_samples();
    for (command, sample, _) in WHOLE_FILES {
        let text = shell.read(sample);
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        let variants = [
            text.clone().into(),
            marked.clone().into(),
            text.replace('\n', "\r").into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        let results = variants.map(|variant| {
            shell.write("file.toml", variant);
            shell.expect(&line(command, "file.toml"), 0, &[]).text
        });
        assert!(results.iter().all(|result| *result == results[0]), "{command}: {results:?}");
        let piped = shell.expect(&format!("cat {sample} | {}", line(command, "-")), 0, &[]);
        assert_eq!(piped.text, results[0].replace("file.toml", "-"));

        shell.write("file.toml", text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
        let refused = shell.run(&line(command, "file.toml"));
        let names_cause = refused.contains_all(&["file.toml", "UTF-16 without a byte order mark"]);
        assert!(refused.code != 0 && names_cause, "{command}: {refused:?}");
    }
    shell.write("file.toml", b"# a\n# caf\xe9\n");
    shell.expect("raft-tui drill check file.toml", 78, &["file.toml", "line 2", "UTF-8"]);
}

#[test]
fn certificate_may_have_invalid_text_around_it_and_der_is_named() {
    let shell = with_samples();
    let command = line("NODE --tls-ca @ --tls-cert n1.pem --tls-key n1.key", "file.toml");

    shell.write("file.toml", [b"\xef\xbb\xbf", shell.read("ca.pem").as_bytes(), b"# caf\xe9\n"].concat());
    shell.expect(&command, 0, &[]);

    shell.write("file.toml", b"\x30\x82\x01\x00\x30\x81");
    shell.expect(&command, 78, &["DER"]);
}

#[test]
fn token_is_appended_only_where_it_leaves_the_file_readable() {
    let shell = with_samples();
    let text = format!("# mine\n{}", shell.read("tokens"));
    let append = "raft-tui token viewer w --file file.toml";

    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    shell.write("file.toml", &marked);
    shell.ok(append);
    assert!(shell.read("file.toml").starts_with(&format!("{marked}viewer w ")));

    for other in [marked.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.replace('\n', "\r").into_bytes()] {
        shell.write("file.toml", &other);
        let refused = shell.run(append);
        assert!(refused.code != 0 && refused.contains_all(&["UTF-8 with LF or CRLF"]), "{refused:?}");
        assert_eq!(std::fs::read(shell.path("file.toml")).unwrap(), other);
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "real time"]
fn input_past_a_limit_is_refused_in_bounded_memory_and_time() {
    let shell = with_samples();
    shell.write("big.rtd", "raft-tui recording\n");
    for name in ["file.toml", "big.rtd"] {
        let file = std::fs::File::options().create(true).append(true).open(shell.path(name)).unwrap();
        file.set_len(8 << 30).unwrap();
    }
    let refused = |line: &str, name: &str, limit: InputLimit| {
        let output = shell.run(&format!("ulimit -d 400000 -t 30; TOKIO_WORKER_THREADS=2 {line}"));
        assert!(
            (1..100).contains(&output.code) && output.contains_all(&[name, &exact_size(limit.bytes)]),
            "{line}: {output:?}"
        );
    };
    let others = [
        ("drill run @", input::SETTINGS),
        ("scene check @", input::SETTINGS),
        ("--present @", input::SETTINGS),
        ("trace check @", input::TRACE_LINE),
        ("replay --trace @", input::TRACE_LINE),
        ("status --endpoints 127.0.0.1:1 --token-file @", input::CREDENTIALS),
        ("status --endpoints etcd+tls://127.0.0.1:1 --tls-ca @", input::CREDENTIALS),
        ("status --endpoints etcd://127.0.0.1:1 --user u --password-file @", input::CREDENTIALS),
    ];
    for (command, limit) in WHOLE_FILES.iter().map(|(command, _, limit)| (*command, *limit)).chain(others) {
        refused(&line(command, "file.toml"), "file.toml", limit);
        refused(&(line(command, "-") + " < /dev/zero"), "-", limit);
    }
    refused("RAFT_TUI_CONFIG=file.toml raft-tui context list", "file.toml", input::SETTINGS);
    refused("raft-tui token viewer w --file file.toml", "file.toml", input::CREDENTIALS);
    refused("raft-tui replay big.rtd", "big.rtd", input::RECORDING);
    refused("raft-tui export big.rtd --md -", "big.rtd", input::RECORDING);
    for command in ["core", "client --endpoints lab:1", "--plain --memory -n 1"] {
        refused(&format!("raft-tui {command} < /dev/zero"), "line", input::COMMAND_LINE);
    }
    shell.expect("raft-tui replay /dev/zero", 65, &["not a recording"]);
    shell.expect("raft-tui snapshot inspect /dev/zero", 65, &["not a raft-tui backup"]);
    shell.expect("seq 1000001 | raft-tui ctl --script - --endpoints lab:1", 64, &["1000000 lines"]);
}

#[test]
fn line_input_goes_on_after_a_huge_line() {
    let shell = Shell::new();
    for (command, next, response) in [
        ("client --endpoints lab:1 --timeout 1m", r#"{"op":7,"f":"get","k":"x"}"#, r#""op":7,"e":"ok""#),
        ("--plain --memory -n 1", "wait leader", "= wait leader"),
        ("core", "nonsense", "invalid JSON"),
    ] {
        let input = format!("head -c 70000000 /dev/zero; echo; echo '{next}'");
        shell.expect(&format!("({input}) | raft-tui {command}"), 1, &["1 MiB", response]);
    }
}

#[test]
fn line_input_skips_blank_lines_and_reports_wrong_encoding() {
    let shell = with_recording();
    assert_eq!(shell.ok("sed G trace | raft-tui trace check -"), shell.ok("raft-tui trace check trace"));
    for (command, code) in [
        ("core", 1),
        ("client --endpoints lab:1", 1),
        ("--plain --memory -n 1", 1),
        ("trace check -", 65),
        ("replay --trace -", 65),
    ] {
        shell.expect(&format!("printf '# a\\rstatus\\r' | raft-tui {command}"), code, &["carriage returns"]);
        shell.expect(&format!("printf '\\xff\\xfea\\0' | raft-tui {command}"), code, &["UTF-16"]);
    }
}

#[test]
fn replay_prints_all_events_of_long_recording() {
    let shell = Shell::new();
    let event = |term| format!("{{\"ev\":\"leader\",\"node\":\"n1\",\"at_us\":{term},\"term\":{term}}}\n");
    shell.write("long", (1..=4_500).map(event).collect::<String>());
    assert_eq!(shell.ok("raft-tui replay --trace long").matches("n1 leads term").count(), 4_500);
}

#[test]
fn documented_limits_match_code() {
    let files = [
        input::SETTINGS,
        input::CREDENTIALS,
        input::SCRIPT,
        input::RECORDING,
        input::COMMAND_LINE,
        input::TRACE_LINE,
        input::TRACES,
    ];
    let size = |bytes: usize| exact_size(bytes as u64);
    let count = |count: usize| grouped(count as u64);
    let others = [
        ("lines of a script", count(raft_tui::cli::commands::ctl::SCRIPT_LINES_MAX)),
        ("tokens in a file", count(tokens::TOKENS_MAX)),
        ("key", size(kv::KEY_MAX)),
        ("value", size(kv::VALUE_MAX)),
        ("request to a control port", size(protocol::FRAME_BYTES_MAX)),
        ("nodes in a cluster", grouped(raft_tui::session::NODES_MAX)),
        ("duration", units::duration(values::DURATION_MAX_US).replace("00m", "")),
        ("rate of a load", grouped(values::RATE_MAX.into()) + "/s"),
        ("fault on an attached cluster", exact_duration(leases::TTL_MS_MAX * 1_000)),
        ("`ttl` of a drill step", exact_duration(drill::TTL_MAX)),
        ("`time_box` of a drill", exact_duration(drill::TIME_BOX_MAX)),
        ("clients of a drill", grouped(drill::CLIENTS_MAX)),
        ("rate of a drill", grouped(drill::RATE_MAX.into()) + "/s"),
        ("recording of a dashboard or drill", size(raft_tui::recording::DEFAULT_LIMIT_BYTES)),
        ("recording with `--record`", size(raft_tui::recording::FILE_LIMIT_BYTES)),
        ("moments in an HTML export or a cast", count(story::MAX_FRAMES)),
        ("events in an HTML export", count(story::EVENTS_MAX)),
        ("messages in an HTML export", count(story::MESSAGES_MAX)),
    ];
    let expected: Vec<_> = files.map(|limit| (limit.name, exact_size(limit.bytes))).into_iter().chain(others).collect();
    let rows = include_str!("../../../../docs/reference/limits.md")
        .lines()
        .skip_while(|line| !line.starts_with("| ---"))
        .skip(1);
    let cells =
        rows.take_while(|row| row.starts_with('|')).map(|row| row.split('|').map(str::trim).collect::<Vec<_>>());
    assert_eq!(cells.map(|cells| (cells[1], cells[2].to_owned())).collect::<Vec<_>>(), expected);
}

#[test]
fn formatted_times_sizes_and_rates_round_trip() {
    for us in [250_000, 1_500_000, 185_000_000, 7_440_000_000] {
        for print in [units::duration, exact_duration, units::latency, |us| units::clock(ClusterTime::from_micros(us))]
        {
            assert_eq!(values::duration(&print(us)), Ok(us), "{}", print(us));
        }
    }
    for bytes in [900, 12_800, 3 << 20, 115 << 29] {
        for print in [units::size, exact_size, values::print_size] {
            assert_eq!(values::size(&print(bytes)), Ok(bytes), "{}", print(bytes));
        }
    }
    assert_eq!(values::rate(&format!("{}/s", units::rate(1_200.0))), Ok(1_200));
    let parse = |line| raft_tui::model::grammar::parse(line).expect(line);
    assert_eq!(parse("delay n1 500 ms"), parse("delay n1 500ms"));
    assert_eq!(parse("bandwidth n1 1.5 KiB/s"), parse("bandwidth n1 1536B/s"));
    assert!(["1s1m", "1m30", "1:60", "ms", ""].iter().all(|wrong| values::duration(wrong).is_err()));
}

#[test]
fn submitted_value_with_leading_hyphen_is_not_parsed_as_a_flag() {
    let shell = Shell::new();
    for value in ["-5", "-x", "-old", "--verbose", "-", "---"] {
        let output =
            shell.expect(&format!("raft-tui ctl submit SET k {value} -ojson --arm '- test' --endpoints lab:1"), 0, &[]);
        assert_eq!(output.json()["command"], format!("submit SET k {value}"));
    }
    assert_eq!(shell.ok("raft-tui submit INCR hits -5 --endpoints lab:1"), "-5\n");
    shell.expect("raft-tui submit SET k --help --endpoints lab:1", 64, &["`--`"]);
    shell.expect("raft-tui submit --endpoints lab:1 SET k -- --help", 0, &["stored"]);
    shell.expect("raft-tui submit SET k v --endpionts lab:1", 64, &["--endpoints"]);
}
