//! Tests for log levels and log files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::cli::telemetry::{DEFAULT_LEVEL, Telemetry, TelemetryError, default_file, parse_level, sweep};
use crate::util::text::is_safe;

#[test]
fn levels_are_levels_or_lists_of_them() {
    for level in [DEFAULT_LEVEL, "debug", "off", "warn,raft_tui::node=trace"] {
        assert!(parse_level(level).is_ok(), "{level}");
    }
    for nonsense in ["", "loud", "info,loud", "fjall=loud", "info,"] {
        let error = parse_level(nonsense).expect_err(nonsense);
        assert!(error.to_string().starts_with(&format!("`{nonsense}` is not a log level; write ")), "{error}");
    }
}

#[test]
fn the_log_is_in_the_data_folder_or_named_after_the_process() {
    assert_eq!(default_file(Some(Path::new("demo"))), Path::new("demo/raft-tui.log"));
    let name = format!("raft-tui-{}.log", std::process::id());
    assert_eq!(default_file(None), std::env::temp_dir().join(name));
}

/// No other test may start the logger, because it is global to the process.
#[test]
fn what_is_logged_is_one_safe_line_each_also_from_before_the_file_was_known() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("a.log");
    let telemetry = Telemetry::start(&parse_level("info").expect("a level")).expect("the first");
    tracing::info!(target: "nasty", key = "a\u{1b}]52;c;x\u{7}", "one\r\ntwo\u{202e}");
    tracing::debug!(target: "nasty", "not let through");
    assert!(!file.exists());
    let missing = folder.path().join("nowhere").join("a.log");
    assert!(matches!(telemetry.open(&missing), Err(TelemetryError::Open { path, .. }) if path == missing));
    telemetry.open(&file).expect("it can be written");
    tracing::warn!(target: "nasty", number = 7, "late");
    assert!(matches!(Telemetry::start(&parse_level("info").expect("a level")), Err(TelemetryError::Twice)));
    assert_eq!(telemetry.dropped_lines(), 0);
    telemetry.close(true);

    let text = std::fs::read_to_string(&file).expect("text");
    // Other tests of this process log too.
    let lines: Vec<_> =
        text.lines().filter_map(|line| line.split_once("Z ").filter(|(_, rest)| rest.contains(" nasty: "))).collect();
    let bare: Vec<_> = lines.iter().map(|(_, rest)| *rest).collect();
    assert_eq!(bare, [" INFO nasty: one\\x0d | two\\u{202e} key=a\\x1b]52;c;x\\x07", " WARN nasty: late number=7"]);
    assert!(text.lines().all(is_safe));
    let mode = std::fs::metadata(&file).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "nobody else's to read");
}

#[test]
fn a_log_that_nobody_has_read_for_a_day_goes() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut ended = std::process::Command::new("true").spawn().expect("it starts");
    let gone = ended.id();
    ended.wait().expect("it ends");
    let left = |id: u32, hours: u64| {
        let path = folder.path().join(format!("raft-tui-{id}.log"));
        let file = std::fs::File::create(&path).expect("made");
        let old = std::time::SystemTime::now() - std::time::Duration::from_hours(hours);
        file.set_modified(old).expect("set");
        path
    };
    let runs = left(std::process::id(), 30);
    let fresh = left(gone, 20);
    sweep(folder.path());
    assert!(runs.exists() && fresh.exists());
    let old = left(gone, 30);
    sweep(folder.path());
    assert!(runs.exists() && !old.exists());
}
