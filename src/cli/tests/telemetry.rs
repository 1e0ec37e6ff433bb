//! Tests for log levels and log files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::cli::telemetry::{DEFAULT_LEVEL, Telemetry, TelemetryError, default_file, parse_level};
use crate::util::text::is_safe;

#[test]
fn log_level_parser_accepts_valid_filters_and_quotes_invalid_ones() {
    for level in [DEFAULT_LEVEL, "debug", "off", "warn,raft_tui::node=trace"] {
        assert!(parse_level(level).is_ok(), "{level}");
    }
    for nonsense in ["", "loud", "info,loud", "fjall=loud", "info,"] {
        let error = parse_level(nonsense).expect_err(nonsense);
        assert!(error.to_string().starts_with(&format!("`{nonsense}` is not a log level; write ")), "{error}");
    }
}

#[test]
fn default_log_is_in_data_dir_or_temp_dir() {
    assert_eq!(default_file(Some(Path::new("demo"))), Path::new("demo/raft-tui.log"));
    assert_eq!(default_file(None).parent(), Some(std::env::temp_dir().as_path()));
}

/// No other test may start the logger, because it is global to the process.
#[test]
fn log_lines_are_sanitized_and_buffered_until_open() {
    let dir = tempfile::tempdir().expect("the temporary directory should be created");
    let file = dir.path().join("a.log");
    let telemetry = Telemetry::start(&parse_level("info").expect("the level should parse"))
        .expect("no logger should be installed yet");
    tracing::info!(target: "nasty", key = "a\u{1b}]52;c;x\u{7}", "one\r\ntwo\u{202e}");
    tracing::debug!(target: "nasty", "not let through");
    assert!(!file.exists());
    let missing = dir.path().join("nowhere").join("a.log");
    assert!(matches!(telemetry.open(&missing), Err(TelemetryError::Open { path, .. }) if path == missing));
    telemetry.open(&file).expect("the file should be writable");
    tracing::warn!(target: "nasty", number = 7, "late");
    assert!(matches!(
        Telemetry::start(&parse_level("info").expect("the level should parse")),
        Err(TelemetryError::AlreadyStarted)
    ));
    telemetry.close(true);

    let text = std::fs::read_to_string(&file).expect("the log should be readable");
    // Keep only this test's lines, because other tests in this process write to the same log.
    let lines: Vec<_> =
        text.lines().filter_map(|line| line.split_once("Z ").filter(|(_, rest)| rest.contains(" nasty: "))).collect();
    let bare: Vec<_> = lines.iter().map(|(_, rest)| *rest).collect();
    assert_eq!(bare, [" INFO nasty: one\\x0d | two\\u{202e} key=a\\x1b]52;c;x\\x07", " WARN nasty: late number=7"]);
    assert!(text.lines().all(is_safe));
    let mode = std::fs::metadata(&file).expect("the file should exist").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "the log should be private");
}
