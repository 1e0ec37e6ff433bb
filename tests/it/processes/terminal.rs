//! Tests the dashboard's input, output and shutdown on a pseudo-terminal.

use rustix::process::{Pid, Signal, kill_process};

use crate::support::allow_list::{AllowList, Source};
use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::processes::Nodes;
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn console(columns: u16, rows: u16) -> Terminal {
    let terminal = Terminal::start(columns, rows, &["--nodes", "3", "--pace", "real", "--memory", "--seed", "5"]);
    terminal.until_shown("LEADER");
    terminal
}

fn signal(terminal: &Terminal, signal: Signal) {
    let id = i32::try_from(terminal.id()).ok().and_then(Pid::from_raw).expect("the pid should be valid");
    kill_process(id, signal).expect("the signal should be sent");
}

#[test]
fn dashboard_keys_inject_and_heal_faults_and_quit_restores_terminal() {
    // Use on-disk storage, which is the default for users.
    let mut terminal = Terminal::start(120, 40, &["--nodes", "5", "--pace", "real", "--seed", "7"]);
    terminal.until_shown("leads t");
    terminal.until("a writable cluster", |screen| screen.contains("writes work"));
    assert!(terminal.is_alternate_screen(), "the alternate screen should be active");
    terminal.press("sSET colour blue\r");
    terminal.until_shown("stored (entry");
    terminal.press("Rcolour\r");
    terminal.until_shown("read from");
    terminal.press(":crash leader\r");
    terminal.until_shown("4 of 5 up");
    terminal.until_shown("DOWN");
    terminal.until("another leader", |screen| screen.contains("leads t") && !screen.contains("leads term 1 "));
    terminal.press(":restart all\r");
    terminal.until_shown("5 of 5 up");
    terminal.press("pbb\r");
    terminal.until_shown("1 fault: partition");
    terminal.press("H");
    terminal.until_shown("all faults are healed");
    terminal.press(" ");
    terminal.until_shown("PAUSED");
    terminal.press(" ");
    terminal.until("the clock to resume", |screen| !screen.contains("PAUSED"));
    terminal.press("X");
    terminal.until_shown("X does nothing here; ? lists the keys");
    terminal.press("q");
    let status = terminal.wait();
    assert!(status.success(), "{status:?}");
    terminal.until("the normal screen", |_| !terminal.is_alternate_screen());
    assert!(!terminal.is_cursor_hidden(), "the cursor should be visible");
}

#[test]
fn dashboard_redraws_after_resize() {
    let mut terminal = console(120, 40);
    for (columns, rows) in [(80, 24), (30, 8), (200, 60), (3, 1), (80, 24)] {
        terminal.resize(columns, rows);
    }
    terminal.until("a redraw at 80x24", |screen| {
        screen.contains("LEADER") && screen.lines().all(|line| line.chars().count() <= 80)
    });
    terminal.press("q");
    assert!(terminal.wait().success());
}

#[test]
#[ignore = "real time"]
fn fatal_signals_restore_terminal() {
    let usual = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2, Signal::ALARM];
    for sent in usual.into_iter().chain([Signal::ABORT, Signal::VTALARM, Signal::PROF, Signal::IO, Signal::XCPU]) {
        let mut terminal = console(80, 24);
        signal(&terminal, sent);
        terminal.wait();
        terminal.until("the normal screen", |_| !terminal.is_alternate_screen());
        assert!(!terminal.is_cursor_hidden(), "the cursor should be visible after {sent:?}");
    }
}

#[test]
fn dashboard_exits_when_terminal_closes() {
    let mut terminal = console(80, 24);
    terminal.close();
    terminal.wait();
}

#[test]
fn ctrl_z_restores_terminal_until_resumed() {
    let mut terminal = Terminal::shell(80, 24);
    terminal.until_shown("shell>");
    terminal.press(&format!("'{PROGRAM}' --nodes 3 --pace real --memory\r"));
    terminal.until_shown("LEADER");
    terminal.press("\u{1a}");
    terminal.until("the normal screen", |_| !terminal.is_alternate_screen());
    terminal.until_shown("Stopped");
    terminal.press("fg\r");
    terminal.until_shown("LEADER");
    assert!(terminal.is_alternate_screen(), "the alternate screen should be active again");
    terminal.press("q");
    terminal.until("the normal screen after quitting", |_| !terminal.is_alternate_screen());
    terminal.press("exit $?\r");
    assert!(terminal.wait().success());
}

#[test]
fn dashboard_adapts_to_terminal_query_replies() {
    let start = || Terminal::start(100, 30, &["--nodes", "3", "--pace", "real", "--memory"]);
    let mut light = start();
    light.answer_queries("\x1b]11;rgb:fdfd/f6f6/e3e3\x1b\\\x1b[?2026;2$y\x1b[1;5R\x1b[?62;22c");
    light.until("a leader in ASCII", |screen| screen.contains("* LEADER"));
    assert_ne!(light.background(), vt100::Color::Default, "the light theme should set a background");
    assert!(light.synchronized_frames() > 0);
    light.press("q");
    light.until_normal_screen();

    let mut dark = start();
    dark.answer_queries("\x1b]11;rgb:0000/0000/0000\x07\x1b[?2026;0$y\x1b[1;3R\x1b[?62;22c");
    dark.until_shown("★ LEADER");
    assert!(matches!(dark.background(), vt100::Color::Idx(232..=238)), "{:?}", dark.background());
    assert_eq!(dark.synchronized_frames(), 0);
    dark.press("q");
    dark.until_normal_screen();
}

#[test]
#[ignore = "real time"]
fn selection_is_copied_unless_the_settings_forbid_it() {
    let start = |environment: &[(&str, &str)]| {
        let arguments = ["--nodes", "3", "--pace", "real", "--memory"];
        let mut terminal = Terminal::start_with_env(100, 30, &arguments, environment);
        terminal.allow_clipboard();
        terminal.until_shown("LEADER");
        terminal.press("2y");
        terminal
    };
    let home = tempfile::tempdir().expect("the temp dir should be created");
    std::fs::create_dir(home.path().join("raft-tui")).unwrap();
    std::fs::write(home.path().join("raft-tui/config.toml"), "clipboard = false\n").unwrap();
    let mut silent = start(&[("XDG_CONFIG_HOME", home.path().to_str().unwrap())]);
    silent.until_shown("copying is off");
    assert_eq!(silent.copied(), None);
    silent.press("q");
    silent.until_normal_screen();

    let mut terminal = start(&[]);
    terminal.until("the copied node", |_| {
        terminal.copied().is_some_and(|text| text.contains("n2") && text.lines().count() > 3)
    });
    terminal.press("c");
    terminal.until_shown("n2 is down");
    terminal.press("Y");
    terminal.until("the copied command", |_| {
        terminal.copied().as_deref() == Some("raft-tui ctl 'crash n2' --endpoints lab:3 --yes")
    });
    terminal.press("q");
    terminal.until_normal_screen();
}

#[test]
fn settings_and_key_bindings_load_from_files() {
    let home = tempfile::tempdir().expect("the temp dir should be created");
    let dir = home.path().join("raft-tui");
    std::fs::create_dir(&dir).expect("the directory should be created");
    let settings = "layout = \"table\"\ncolumns = [\"epoch\", \"digest\"]\n";
    std::fs::write(dir.join("config.toml"), settings).expect("the file should be writable");
    std::fs::write(dir.join("keys.toml"), "crash = \"K\"\n").expect("the file should be writable");
    let environment = [("XDG_CONFIG_HOME", home.path().to_str().expect("the path should be UTF-8"))];
    for arguments in [&["--memory"][..], &["sim", "--screen"]] {
        let mut terminal = Terminal::start_with_env(120, 40, arguments, &environment);
        let is_heading = |line: &str| line.replace(' ', "").contains("#roleepochdigest");
        terminal.until("the configured columns and key", |screen| {
            screen.lines().any(is_heading) && screen.contains("K crash")
        });

        terminal.press("q");
        terminal.until_normal_screen();
    }
}

#[test]
fn edited_theme_file_is_reloaded() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("mine.toml");
    let write = |text: &str| std::fs::write(&file, text).expect("the file should be writable");
    let theme = |background: &str| {
        let head = "[meta]\nname = \"mine\"\nversion = 1\ninherits = \"dark\"\n";
        format!("{head}[slots]\n\"ui.bar\" = {{ bg = \"{background}\" }}\n")
    };
    write(&theme("#000080"));
    let path = file.display().to_string();
    let arguments = ["--nodes", "3", "--pace", "real", "--memory", "--color", "truecolor", "--theme", &path];
    let mut terminal = Terminal::start(100, 30, &arguments);
    let wait_for_background = |color| terminal.until("the theme's background", |_| terminal.background() == color);
    wait_for_background(vt100::Color::Rgb(0, 0, 0x80));
    write(&theme("#800000"));
    wait_for_background(vt100::Color::Rgb(0x80, 0, 0));
    write(&theme("bleu"));
    terminal.until_shown("did you mean \"blue\"");
    assert_eq!(terminal.background(), vt100::Color::Rgb(0x80, 0, 0), "the last valid theme should stay active");
    terminal.press("q");
    terminal.until_normal_screen();
}

/// The environment variable that makes the child process panic. Its value is the log file's path.
const PANIC_VARIABLE: &str = "RAFT_TUI_TEST_PANICS_WITH_LOG";

#[test]
fn panic_restores_terminal_and_names_log_file() {
    let name = "processes::terminal::panic_restores_terminal_and_names_log_file";
    if let Ok(log) = std::env::var(PANIC_VARIABLE) {
        // This branch runs in the child process, which enters the alternate screen and then panics.
        raft_tui::cli::telemetry::install_panic_hook(log.into(), raft_tui::tui::restore);
        let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
        let _guard = runtime.enter();
        let screen = raft_tui::tui::terminal::Screen::open().expect("the terminal should be available");
        assert!(screen.size().is_err(), "deliberate panic");
        return;
    }
    let mut terminal = Terminal::start_test(80, 24, name, PANIC_VARIABLE, "/somewhere/raft-tui.log");
    let status = terminal.wait();
    assert!(!status.success(), "a panic should fail the process");
    terminal.until_shown("details are in /somewhere/raft-tui.log");
    assert!(!terminal.is_alternate_screen(), "the normal screen should be restored");
    assert!(!terminal.is_cursor_hidden(), "the cursor should be visible");
}

/// Returns the first allow-list violation in `bytes`. Also asserts that feeding the bytes one at a
/// time gives the same result.
fn violation(source: Source, bytes: &[u8]) -> Option<String> {
    let mut whole = AllowList::new(source);
    whole.read(bytes);
    let mut single = AllowList::new(source);
    for byte in bytes {
        single.read(&[*byte]);
    }
    let violation = whole.take_violation();
    assert_eq!(single.take_violation(), violation);
    violation
}

#[test]
fn allow_list_rejects_unexpected_control_sequences() {
    let allowed =
        "\x1b[?1049h\x1b[?2004h\x1b[?25l\x1b[2J\x1b[1;1H\x1b[38;5;10;49mn1 ★ LEADER│漢字\x1b[0m\r\n\x1b[?1049l";
    assert_eq!(violation(Source::Program, allowed.as_bytes()), None);
    let forbidden: [&[u8]; 31] = [
        b"\x1b]52;c;cm0gLXJm\x07",
        b"\x1b]0;title",
        b"\x1b]8;;http://somewhere\x1b\\",
        b"\x1bPq",
        b"\x1b_Gq",
        b"\x1b^q",
        b"\x1bXq",
        b"\x1b\\",
        b"\x1bc",
        b"\x1b7",
        b"\x1b(0",
        b"\x1b\x1b",
        b"\x1b[6n",
        b"\x1b[c",
        b"\x1b[>c",
        b"\x1b[5i",
        b"\x1b[21t",
        b"\x1b[3S",
        b"\x1b[?1003h",
        b"\x1b[?1049;25h",
        b"\x1b[4h",
        b"\x1b[!p",
        b"\x1b[1;\r1H",
        b"\x1b[1111111111111111111111111111111111111111111111",
        b"\x07",
        b"\x08",
        b"\t",
        b"\x7f",
        b"\x9b31m",
        "\u{9d}0;title\u{9c}".as_bytes(),
        "\u{202e}".as_bytes(),
    ];
    for bytes in forbidden {
        let shown = String::from_utf8_lossy(bytes);
        assert!(violation(Source::Program, &[b"fine ", bytes].concat()).is_some(), "{shown:?} should be forbidden");
    }
    for byte in 0..=0xff {
        let plain = matches!(byte, b'\r' | b'\n' | b' '..=b'~');
        assert_eq!(violation(Source::Program, &[byte, b'x']).is_none(), plain, "{byte:#04x}");
    }
}

#[test]
fn terminal_harness_reports_forbidden_escape_sequence() {
    let terminal = Terminal::start_program(80, 24, "printf", &[r"hello \033]52;c;cm0gLXJm\007"]);
    terminal.until_shown("hello");
    let violation = until("the sequence to be reported", || terminal.take_violation());
    assert!(violation.contains("ESC ']'"), "{violation}");
}

/// Keys and values that contain terminal control sequences, quoted for a command line.
const HOSTILE: [&str; 14] = [
    r#""\x1b]52;c;cm0gLXJm\x07""#,
    r#""\x1b]0;swallows the rest""#,
    r#""\x1b]8;;http://somewhere\x1b\\""#,
    r#""\x1b[2J\x1b[H\x1b[6n""#,
    r#""\x1bP+q544e\x1b\\""#,
    r#""\x1b_Ga=T\x1b\\\x1b^x\x1bXy""#,
    r#""\x9b31m\x9d0;title\x9c""#,
    r#""\u{9b}31m\u{9d}0;title\u{9c}\u{90}q""#,
    r#""\u{202e}evil\u{202c}\u{2066}iso\u{2069}\u{200f}""#,
    r#""zero\u{200b}\u{feff}\u{2060}\u{e0041}""#,
    r#""\r\n\t\x08\x7f\x0e\x0f\x05""#,
    r#""\u{85}\u{2028}\u{2029}""#,
    r#""\xff\xfe\xc2""#,
    "\"raw \u{1b}]52;c;cm0gLXJm\u{7} \u{9b}31m \u{202e}evil\"",
];

#[test]
#[ignore = "real time"]
fn hostile_keys_and_values_are_shown_as_escapes() {
    let nodes = Nodes::start(1, false);
    let mut terminal = Terminal::start(160, 50, &["attach", &nodes.address(1), "--mask-values=false"]);
    terminal.until_shown("1 of 1 up");
    terminal.press("E");
    let program = |arguments: &[&str]| {
        let mut command = clean_command(PROGRAM);
        let output =
            command.args(arguments).args(["--endpoints", &nodes.address(1)]).output().expect("the command should run");
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    };
    for (number, word) in HOSTILE.iter().enumerate() {
        program(&["submit", &format!("SET {word} v{number}-")]);
        program(&["submit", &format!("SET k{number}- {word}")]);
        // Wait for each write to appear, because the event list summarizes bursts.
        terminal.until_shown(&format!("SET k{number}- \""));
        assert_eq!(terminal.take_violation(), None, "{word}");
    }
    // Read results and pasted input must also be sanitized.
    terminal.press("Rk0-\r");
    terminal.until_shown(r"\x1b]52;c;cm0gLXJm\x07");
    terminal.press("Rk6-\r");
    terminal.until_shown(r"\x9b31m\x9d0;title\x9c");
    terminal.press("RLIST\r");
    terminal.until_shown(r"\x1b]0;swallows the rest");
    terminal.press("R\x1b[200~\x1b]52;c;\u{202e}\u{9b}31m\x1b[201~");
    terminal.until_shown("not pasted: U+001B is invisible");
    terminal.press("\x03");
    terminal.until("the prompt to close", |screen| !screen.contains("read>"));
    terminal.press("q");
    assert!(terminal.wait().success());
}

#[test]
fn terminal_without_a_size_gets_80x24() {
    let script = format!("stty rows 0 cols 0 && exec '{PROGRAM}' --memory");
    let mut terminal = Terminal::start_program(80, 24, "sh", &["-c", &script]);
    terminal
        .until("the keys in the last row", |screen| screen.lines().nth(23).is_some_and(|row| row.contains("q quit")));
    terminal.press("q");
    assert!(terminal.wait().success());
}

#[test]
fn list_of_drills_has_each_drill_file_or_its_error() {
    let shell = Shell::new();
    let drill =
        "[drill]\nname = 'd'\nhypothesis = 'the last one'\n[[step]]\nfault = 'crash leader'\nexpect = ['up == 2']";
    for number in 0..250 {
        shell.write(&format!("a{number}.toml"), "other = 1");
    }
    shell.write("latin.toml", [b"# caf\xe9\n", drill.as_bytes()].concat());
    shell.write("typo.toml", drill.replace("hypothesis", "hypotesis"));
    shell.write("z.toml", drill);

    let script = format!("cd '{}' && exec '{PROGRAM}' --nodes 3 --pace real --memory", shell.path("").display());
    let mut terminal = Terminal::start_program(200, 60, "sh", &["-c", &script]);
    terminal.until_shown("LEADER");
    terminal.press("D");
    for text in ["latin.toml", "typo.toml", "the last one"] {
        terminal.until_shown(text);
    }
    assert!(!terminal.screen().contains("a1.toml"));
}

#[test]
fn dashboard_clears_a_terminal_that_has_no_alternate_screen() {
    let script = format!(
        "printf '%01900d' 0 | tr 0 @; read _; NO_COLOR=1 '{PROGRAM}' --nodes 3 --memory; printf prompt; read _"
    );
    let mut terminal = Terminal::start_program(80, 24, "sh", &["-c", &script]);
    terminal.until_shown("@@@");
    terminal.lose_alternate_screen();
    terminal.press("\r");
    terminal.until_shown("quit");
    assert!(!terminal.is_alternate_screen() && !terminal.screen().contains("@@"), "{}", terminal.screen());

    terminal.press("q");
    terminal.until("the prompt in the last row", |screen| {
        screen.lines().nth(23).is_some_and(|row| row.starts_with("prompt"))
    });
}
