//! Tests that commands validate output paths first, never overwrite unrelated files, and accept
//! `-`.

use clap::CommandFactory as _;
use raft_tui::cli::{Arguments, paths};

use super::{NODE, with_recording};
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;

/// Rows of (command, expected prefix of the output file). In the command, `@` stands for the output
/// file.
const OUTPUTS: &[(&str, &str)] = &[
    ("export run.rtd --html @", "<!doctype"),
    ("export run.rtd --md @", "# "),
    ("export run.rtd --svg @", "<svg"),
    ("export run.rtd --cast @", "{"),
    ("export run.rtd --script @", "# raft-tui"),
    ("replay run.rtd --save @", "raft-tui recording"),
    ("sim --events 100 --trace @", "{\"ev\""),
    ("sim --events 100 --history @", "{\"e\""),
    ("load --endpoints lab:1 --clients 1 --rate 10/s --duration 100ms --history @", "{\"e\""),
    ("snapshot save @ --endpoints lab:1", "RAFTBAK1"),
];

#[test]
fn every_cli_path_argument_is_classified_for_path_validation() {
    fn visit(command: &clap::Command, name: &str) {
        for arg in command.get_arguments() {
            let names = arg.get_value_names().unwrap_or_default();
            let is_path = arg.get_value_parser().type_id() == std::any::TypeId::of::<std::path::PathBuf>()
                || names.iter().any(|name| name.split('|').any(|part| part == "FILE"));
            assert!(!is_path || paths::role(name, arg.get_id().as_str()).is_some(), "{name}: {}", arg.get_id());
        }
        command.get_subcommands().for_each(|inner| visit(inner, format!("{name} {}", inner.get_name()).trim()));
    }
    visit(&Arguments::command(), "");
}

#[test]
#[ignore = "real time"]
fn output_can_be_stdout_fifo_symlink_or_previous_output() {
    let shell = with_recording();
    shell.ok("mkfifo fifo; ln -s target link");
    for (command, start) in OUTPUTS {
        let line =
            |file| format!("raft-tui {}", command.replace('@', file).replace("snapshot save", "snapshot save --force"));
        assert!(shell.ok(&line("-")).starts_with(start) && !shell.path("-").exists(), "{command}");
        shell.ok(&format!("rm -f target; {0}; {0}; test -L link", line("link")));
        shell.ok(&format!("cat fifo > piped & {} || {{ kill $!; exit 1; }}; wait; test -p fifo", line("fifo")));
        assert!(shell.read("target").starts_with(start) && shell.read("piped").starts_with(start), "{command}");
    }
    shell.expect(
        "raft-tui snapshot save - --endpoints lab:1 | raft-tui snapshot restore - -d 'new data'",
        0,
        &["--data-dir 'new data'"],
    );
    shell.ok("cd 'new data'; raft-tui recover -d . --as-only-member --yes; test -d '../new data.recovered'");
}

#[test]
fn earlier_output_is_moved_aside_under_a_printed_name() {
    let shell = with_recording();
    for (command, start) in OUTPUTS.iter().filter(|(command, _)| !command.starts_with("snapshot")) {
        let line = format!("raft-tui {}", command.replace('@', "out"));
        let first = shell.expect(&format!("rm -f out*; : > out; {line}"), 0, &[]);
        assert!(!first.text.contains("moved the earlier"), "an empty file is worth nothing: {first:?}");
        for aside in ["out.~1~", "out.~2~"] {
            shell.ok("echo mark >> out; chmod 600 out; cp out before");
            shell.expect(&line, 0, &[&format!("moved the earlier out to {aside}")]);
            assert_eq!(shell.read(aside), shell.read("before"), "{command}");
            assert!(shell.read("out").starts_with(start) && !shell.read("out").ends_with("mark\n"), "{command}");
            assert!(shell.ok("ls -l out").starts_with("-rw-------"), "{command}");
        }

        // A link stays in place, and the file behind it is moved.
        shell.ok("echo mark >> out; cp out before; ln -sf out link");
        shell.expect(&format!("raft-tui {}; test -L link", command.replace('@', "link")), 0, &["out.~3~"]);
        assert_eq!(shell.read("out.~3~"), shell.read("before"), "{command}");
    }

    // A command that fails before it writes moves nothing.
    shell.ok("rm out*; cp run.rtd out; cp trace out.trace");
    shell.expect("raft-tui replay missing.rtd --save out", 74, &[]);
    shell.expect("raft-tui -d run.rtd/data --trace out.trace", 73, &[]);
    assert_eq!(shell.ok("ls out*"), "out\nout.trace\n");
}

#[test]
#[ignore = "real time"]
fn traces_reports_and_recordings_of_an_earlier_run_are_kept_apart() {
    let shell = Shell::new();
    let demo = "raft-tui --processes -n 1 --pace real --trace traces/run";
    shell.ok(&format!("mkdir traces; printf 'wait leader\ncrash n1\nrestart n1\nwait leader\n' | {demo}"));
    shell.expect(&format!("{demo} <<< 'wait leader'"), 0, &["to traces/run.n1.~1~", "to traces/run.n1.2.~1~"]);
    shell.expect("raft-tui trace check traces", 0, &["1 elections", "skipped traces/run.n1.~1~"]);
    shell.expect("raft-tui trace check traces/*~", 0, &["2 elections"]);

    let drill = "raft-tui drill run kill-leader --simulated -n 3 --report out --seed";
    shell.ok(&format!("{drill} 1; cp -R out first; {drill} 2"));
    shell.ok("for file in $(ls first); do cmp first/$file out/$file.~1~; test -s out/$file; done; ! ls out/*~2~");

    let recording = shell.path("out/kill-the-leader.rtd");
    let before = shell.read("out/kill-the-leader.rtd");
    let mut terminal = Terminal::start(120, 40, &["--memory", "--record", &recording.display().to_string()]);
    terminal.until_shown("n1");
    terminal.press("q");
    assert!(terminal.wait().success());
    terminal.until("the name is printed", |screen| screen.replace('\n', "").contains("kill-the-leader.rtd.~2~"));
    assert_eq!(shell.read("out/kill-the-leader.rtd.~2~"), before);
    shell.ok("raft-tui replay out/kill-the-leader.rtd; raft-tui replay out/kill-the-leader.rtd.~2~");
}

#[test]
fn invalid_output_path_is_refused_before_any_work() {
    let shell = with_recording();
    shell.write("mine", "my notes\n");
    shell.write("report/junit.xml", "<testsuite name=\"another tool\"/>");
    let node = format!("{NODE} -d data --trace @");
    let files_only = [
        "-d data --record @",
        "-d data --trace @",
        "-d data --present elect --notes @",
        "attach 127.0.0.1:1 --record @",
        &node,
    ];
    for command in OUTPUTS.iter().map(|(command, _)| *command).chain(files_only) {
        for (file, code, reason) in
            [("missing/x", 74, "missing does not exist"), ("report", 74, "is a directory"), ("mine", 73, "exists")]
        {
            shell.expect(&format!("raft-tui {}", command.replace('@', file)), code, &[file, reason]);
        }
    }
    for command in files_only.into_iter().chain(["certs --out @", "man --out @", "drill run quick --report @", "-d @"])
    {
        shell.expect(&format!("raft-tui {}", command.replace('@', "-")), 64, &["cannot be `-`"]);
    }
    shell.ok("ln run.rtd same.rtd");
    for command in [
        "export run.rtd --html ./run.rtd",
        "replay run.rtd --save same.rtd",
        "export run.rtd --md x --svg ./x",
        "export run.rtd --md - --svg -",
        "snapshot save mine --force --token-file mine",
    ] {
        shell.expect(&format!("raft-tui {command}"), 64, &["both refer to"]);
    }
    shell.expect("raft-tui export run.rtd --html x --md missing/x", 74, &[]);
    shell.expect("raft-tui drill run quick --report report", 73, &["junit.xml"]);
    shell.expect("raft-tui -d data --record x", 64, &["--record", "terminal"]);
    assert_eq!(shell.read("mine"), "my notes\n");
    assert!(!shell.path("data").exists() && !shell.path("x").exists());
}

#[test]
#[ignore = "slow"]
fn drill_rerun_command_and_exported_script_work() {
    let shell = Shell::new();
    shell.write("my drill;x.toml", "[drill]\nname = \"x\"\nhypothesis = \"y\"\nnodes = 3\n[[step]]\nfault = \"Crash Leader\"\nttl = \"0m02s\"\nexpect = [\"Leaders == 1  Within 2 s\"]\n");
    let output =
        shell.expect("raft-tui drill run 'my drill;x.toml' --simulated -n 3 --seed 1 --report out -o JSON", 0, &[]);
    shell.expect(
        &format!("{} --report out", output.json()["command"].as_str().expect("the field should be a string")),
        0,
        &["HELD"],
    );
    shell.expect(
        "raft-tui export out/x.rtd --script - | raft-tui -n 3 --memory --pace real",
        0,
        &["= crash leader", "= restart all"],
    );
    assert!(shell.ok("NO_COLOR=1 raft-tui export out/x.rtd --size 40x10 --cast -").contains("38;2;"));
}
