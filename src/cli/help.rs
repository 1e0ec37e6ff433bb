//! Lays out `--help`, grouping subcommands by task and flags by topic. Also suggests the raft-tui
//! equivalent when the user types a command of another tool.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};

use crate::model::grammar::Grammar;
use crate::util::text::{nearest, shell_word};

/// The subcommands listed in `--help`, grouped by task. The most frequently used come first.
pub const GROUPS: &[(&str, &[&str])] = &[
    ("Inspect a cluster", &["attach", "status", "why", "check", "watch", "member", "groups", "context"]),
    ("Change and test", &["ctl", "drill", "forecast", "load", "upgrade-check"]),
    ("Read and write", &["submit", "read", "client"]),
    ("Run nodes", &["node", "certs", "token", "snapshot", "recover", "unblock", "journal"]),
    ("Teach and replay", &["scene", "logs", "replay", "export", "sim", "trace", "core"]),
    ("Customize", &["config", "theme", "completions", "man"]),
];

/// The subcommands that `-h` omits.
const SPECIALIST_COMMANDS: [&str; 4] = ["client", "trace", "core", "man"];

/// The flags that a subcommand's `-h` omits. Each entry is `(marker, flags)`, as in `TOPICS`.
const SPECIALIST_FLAGS: &[(&str, &str)] = &[
    ("preset", "name tls-server-name metrics-port http-port election-timeout key-prefix no-discover"),
    ("preset", "tls-skip-verify creds kube-context group"),
    ("sync-warning", "seen-warning seen-critical certificate-warning sync-warning disk-warning clock-warning"),
    ("shrink", "events shrink mutants only-faults clients operations trace-messages"),
    ("listen", "id-map pace link-delay seed trace trace-messages"),
    ("layout", "color columns no-motion no-mouse no-notify clipboard fault-ttl mask-values"),
];

/// Groups the flags in `--help` under headings. Each entry is `(marker, heading, flags)`. `marker`
/// is a flag that selects the commands to which the entry applies. Those commands list the
/// space-separated `flags` under `heading`.
const TOPICS: &[(&str, &str, &str)] = &[
    ("listen", "Cluster", "id id-map cluster listen control advertise-control peers join bootstrap bootstrap-once"),
    ("listen", "Security", "token-file tls-ca tls-cert tls-key insecure-i-know chaos enable-chaos"),
    ("memory", "Cluster", "nodes processes keep engine program data-dir memory"),
    ("heartbeat", "Raft", "pace election-timeout heartbeat lease-reads snapshot-entries link-delay seed"),
    ("simulated", "New cluster", "nodes processes simulated engine program seed"),
    (
        "expect",
        "Thresholds",
        "lag-warning lag-critical seen-warning seen-critical certificate-warning sync-warning disk-warning clock-warning",
    ),
    ("preset", "Connection", "endpoints context token-file tls-ca access name timeout"),
    ("preset", "Through a proxy or Kubernetes", "proxy kube kube-context"),
    ("preset", "etcd", "preset metrics-port http-port key-prefix"),
    ("preset", "NATS", "creds group"),
    ("preset", "etcd and NATS", "user password-file"),
    (
        "preset",
        "etcd, NATS, Vault, Nomad and Consul",
        "tls-cert tls-key tls-server-name tls-skip-verify election-timeout no-discover",
    ),
    (
        "layout",
        "Dashboard",
        "theme color ascii layout columns no-motion no-mouse no-notify clipboard tour present notes",
    ),
    ("log-file", "Output", "plain output record metrics log-file log-level trace trace-messages"),
];

/// The order of the sections in the long help of a command that connects, starting with what most people
/// need. The sections that are not listed follow `Connection`.
const LEADING_SECTIONS: [&str; 5] = ["Usage", "Example", "Examples", "Arguments", "Connection"];
const TRAILING_SECTIONS: [&str; 8] = [
    "Through a proxy or Kubernetes",
    "etcd",
    "NATS",
    "etcd and NATS",
    "etcd, NATS, Vault, Nomad and Consul",
    "Dashboard",
    "Output",
    "Thresholds",
];

/// Help examples for the subcommands that do not define their own. A test runs each subcommand's
/// first example.
const EXAMPLES: &[(&str, &[&str])] = &[
    (
        "attach",
        &[
            "10.0.0.1:7101",
            "etcd://10.0.0.1:2379",
            "etcd+tls://10.0.0.1:2379 --tls-cert me.pem --tls-key me.key",
            "--context prod",
        ],
    ),
    ("node", &["--config node.toml --bootstrap --check", "--config node.toml --bootstrap"]),
    ("member", &["list", "add n4 raft4:7001 --arm 'one more zone'"]),
    ("member add", &["n4 raft4:7001 --dry-run"]),
    ("member promote", &["n3 --dry-run"]),
    ("member demote", &["n3 --dry-run"]),
    ("member remove", &["n3 --dry-run"]),
    ("member replace", &["n3 n4 raft4:7001 --dry-run"]),
    ("member move", &["n3 raft3:7001 --dry-run"]),
    ("member force", &["remove n3 --dry-run"]),
    ("groups", &["--endpoints nats://10.0.0.1,10.0.0.2,10.0.0.3"]),
    ("member list", &["--endpoints 10.0.0.1:7101"]),
    ("journal", &["--data-dir n1", "--data-dir n1 --audit -o jsonl"]),
    ("certs", &["--out certs --nodes 3", "--out certs --add 4", "--out certs --renew"]),
    ("sim", &["--seeds 10", "--screen"]),
    ("core", &[r#"<<< '{"cmd":"nodes","n":3}'"#]),
    ("drill", &["list", "run kill-leader"]),
    ("drill list", &[""]),
    ("drill show", &["kill-leader > my.toml"]),
    ("drill check", &["my.toml"]),
    ("drill undo", &["--context prod"]),
    ("context list", &[""]),
    ("context show", &["prod"]),
    ("context use", &["prod"]),
    ("context set", &["staging --endpoints etcd://10.0.0.1:2379"]),
    ("context delete", &["staging"]),
    ("snapshot save", &["monday.backup --endpoints 10.0.0.1:7101", "- | gzip > monday.backup.gz"]),
    ("snapshot inspect", &["monday.backup"]),
    ("snapshot restore", &["monday.backup --data-dir /var/lib/raft-tui/data"]),
    ("scene list", &[""]),
    ("scene show", &["elect > mine.toml"]),
    ("scene notes", &["notes.txt"]),
    ("scene animate", &["elect > elect.svg"]),
    ("scene check", &["mine.toml"]),
    ("trace", &["check traces"]),
    ("config show", &["> config.toml"]),
    ("config check", &["", "node.toml"]),
    ("theme list", &[""]),
    ("theme show", &["nord > colors.toml"]),
    ("theme preview", &["nord"]),
    ("theme check", &["colors.toml"]),
];

/// Maps commands from etcdctl, kubectl and similar tools to the raft-tui command to suggest.
const HINTS: &[(&str, &str)] = &[
    ("put set write", "submit SET KEY VALUE"),
    ("del delete rm", "submit DELETE KEY"),
    ("list ls", "member list` or `raft-tui read LIST"),
    ("audit", "journal --data-dir DIR"),
    ("log entries", "attach` for the Raft log, or `raft-tui watch"),
    ("endpoint alarm cluster", "status"),
    ("health ping", "check --expect 3"),
    ("backup", "snapshot save FILE"),
    ("restore", "snapshot restore FILE --data-dir DIR"),
    ("server serve agent", "node --config node.toml"),
    ("start run up", "--nodes 5"),
    ("move-leader transfer-leader transfer-leadership elect", "ctl transfer NODE"),
    ("stepdown failover", "ctl step-down"),
    ("add-node add-member add-peer add join", "member add NODE ADDRESS"),
    ("remove-node remove-member remove-peer remove leave", "member remove NODE"),
    ("metrics prometheus", "check --expect 3 -o prometheus"),
    ("incr increment", "submit INCR KEY"),
    ("cas", "submit CAS KEY OLD NEW"),
    ("compact", "ctl snapshot"),
    ("defrag", "ctl defrag"),
    ("kill stop shutdown", "ctl crash NODE"),
    ("bench benchmark", "load"),
];

/// Flags that people try, with advice. Each entry is `(tried, marker, advice)`, and applies to the
/// commands that have the flag `marker`. The first match applies.
const FLAG_HINTS: &[(&str, &str, &str)] = &[
    ("speed slow fast slow-motion real-time realtime", "pace", "use `--pace real` or `--pace 1/10`"),
    ("headless no-tui no-ui batch text", "plain", "use `--plain`"),
    ("tcp mode transport network", "processes", "use `--processes` to run the nodes over TCP"),
    ("in-process inproc", "processes", "the nodes run in this process by default"),
    ("size count replicas cluster-size", "nodes", "use `--nodes 5`"),
    (CONNECTING, "endpoints", "use `--endpoints ADDRESS`"),
    (CONNECTING, "tour", "to open a running cluster, use `raft-tui attach ADDRESS`"),
    ("read-only readonly", "access", "a console only reads until you arm it; `--access viewer` forbids that"),
    ("read-only readonly", "tour", "`raft-tui attach ADDRESS` only reads by default"),
];

const CONNECTING: &str = "attach connect remote addr address server host port url peers";

const USAGE: &str = "Usage: raft-tui [OPTIONS]    Start a demo cluster and open its dashboard
       raft-tui <COMMAND>    Run one of the commands below";

const MAIN_OPTIONS: &str = "Options:
  -n, --nodes <1..25>   Number of nodes [default: 5]
      --tour            Start with a guided tour of Raft
      --pace real       Run at full speed instead of in slow motion
      --processes       Run each node as a process, over TCP
      --engine <NAME>   Start real servers of another engine: etcd or nats
  -d, --data-dir <DIR>  Keep the cluster for the next run

Use --help for all commands and options, or `raft-tui <COMMAND> -h` for one.";

/// Adds help headings and examples to `command` and its subcommands. `path` contains the words
/// between `raft-tui` and the command's arguments, such as `trace check`.
fn arrange(mut command: Command, path: &str) -> Command {
    let has = |flag: &str| command.get_arguments().any(|arg| arg.get_long() == Some(flag));
    let topics: Vec<_> = TOPICS.iter().filter(|(marker, ..)| has(marker)).collect();
    // The top-level `-h` has its own list, `MAIN_OPTIONS`.
    let omitted: Vec<_> = SPECIALIST_FLAGS.iter().filter(|(marker, _)| !path.is_empty() && has(marker)).collect();
    command = command.mut_args(|arg| {
        let is_among = |flags: &str| flags.split(' ').any(|flag| arg.get_long() == Some(flag));
        let topic = topics.iter().find(|(.., flags)| is_among(flags));
        let is_omitted = omitted.iter().any(|(_, flags)| is_among(flags));
        arg.help_heading(topic.map(|(_, heading, _)| *heading)).hide_short_help(is_omitted)
    });
    if let Some((_, examples)) = EXAMPLES.iter().find(|(of, _)| *of == path) {
        let lines: Vec<_> =
            examples.iter().map(|rest| format!("  raft-tui {path} {rest}").trim_end().to_owned()).collect();
        command = command.after_help(format!("Examples:\n{}", lines.join("\n")));
    }
    if super::intent::TAKE_ADDRESSES.contains(&path) {
        let rest = match path {
            "why" => " [TARGET]",
            "forecast" => " <OPERATION>",
            "check" => " --expect <NODES>",
            _ => "",
        };
        command = command.override_usage(format!("raft-tui {path} [ADDRESS]{rest} [OPTIONS]"));
    }
    command.mut_subcommands(|inner| {
        let path = format!("{path} {}", inner.get_name());
        arrange(inner, path.trim_start())
    })
}

/// Adds help headings and examples to the whole command line.
pub(crate) fn with_help_layout(command: Command) -> Command {
    arrange(command, "")
}

/// Renders the top-level help. The subcommands are listed manually, because clap cannot group them.
#[must_use]
pub fn overview(command: Command, is_long: bool) -> String {
    let mut list = String::new();
    for (heading, names) in GROUPS {
        if is_long {
            let _ = writeln!(list, "\n{heading}:");
            for inner in names.iter().filter_map(|name| command.find_subcommand(name)) {
                let _ = writeln!(list, "  {:<15}{}", inner.get_name(), inner.get_about().unwrap_or_default());
            }
        } else {
            let names: Vec<_> = names.iter().copied().filter(|name| !SPECIALIST_COMMANDS.contains(name)).collect();
            let _ = writeln!(list, "  {heading:<19}{}", names.join(", "));
        }
    }
    if !is_long {
        return format!(
            "{}\n\n{USAGE}\n\nCommands:\n{list}\n{MAIN_OPTIONS}\n",
            command.get_about().unwrap_or_default()
        );
    }
    let template = format!("{{about}}\n\n{USAGE}\n{list}\n{{all-args}}{{after-help}}");
    let about = command.get_long_about().cloned().unwrap_or_default();
    command.mut_subcommands(|inner| inner.hide(true)).about(about).help_template(template).render_help().to_string()
}

/// Renders `--help` for the subcommand that `words` name, if it connects to a cluster.
///
/// Such a command has dozens of flags, for which clap's long form takes several screens. This form gives
/// each flag one entry, and starts with the examples.
pub(super) fn of_connecting_command(mut root: Command, words: &[&str]) -> Option<String> {
    root.build();
    let mut command = &root;
    for word in words {
        let Some(inner) = command.find_subcommand(word) else { break };
        command = inner;
    }
    if !command.get_arguments().any(|arg| arg.get_long() == Some("preset")) {
        return None;
    }
    let about = command.get_long_about().or_else(|| command.get_about()).cloned().unwrap_or_default();
    let mut whole = command.clone().about(about).mut_args(|arg| {
        let is_help = arg.get_long() == Some("help");
        if is_help { arg.help("Print help; -h prints a summary") } else { arg.hide_short_help(false) }
    });
    let text = whole.render_help().to_string();
    let (about, rest) = text.split_at(text.find("Usage:")?);

    // A paragraph without a heading continues the previous section.
    let mut sections: Vec<String> = Vec::new();
    for part in rest.trim_end().split("\n\n") {
        match sections.last_mut() {
            Some(section) if heading(part).is_none() => *section = format!("{section}\n\n{part}"),
            _ => sections.push(part.to_owned()),
        }
    }
    sections.sort_by_key(|section| rank(heading(section).unwrap_or_default()));
    Some(format!("{about}{}\n", sections.join("\n\n")))
}

fn heading(section: &str) -> Option<&str> {
    if section.starts_with("Usage:") { Some("Usage") } else { section.lines().next()?.strip_suffix(':') }
}

fn rank(heading: &str) -> usize {
    let position = |list: &[&str]| list.iter().position(|listed| *listed == heading);
    match (position(&LEADING_SECTIONS), position(&TRAILING_SECTIONS)) {
        (Some(leading), _) => leading,
        (None, None) => LEADING_SECTIONS.len(),
        (None, Some(trailing)) => LEADING_SECTIONS.len() + 1 + trailing,
    }
}

/// Rewrites `help [COMMAND]` as `[COMMAND] --help`, and `version` as `--version`.
pub(super) fn with_flags_for_words(mut line: Vec<OsString>) -> Vec<OsString> {
    if let Some(word @ ("help" | "version")) = line.get(1).and_then(|word| word.to_str()) {
        line.push(format!("--{word}").into());
        line.remove(1);
    }
    line
}

/// Corrects clap's tips for an unknown flag. Clap suggests any flag that shares a few letters with
/// it, and also to pass it as a value after `--`.
pub(super) fn with_flag_hint(mut error: clap::Error, root: &Command, line: &[OsString]) -> clap::Error {
    let typed = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
    let (ErrorKind::UnknownArgument, Some(typed)) = (error.kind(), typed.strip_prefix("--")) else { return error };
    let mut command = root;
    for word in line.iter().skip(1) {
        let Some(inner) = command.find_subcommand(word) else { break };
        command = inner;
    }
    let flags: Vec<_> = command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(Arg::get_long).collect();
    for misleading in [ContextKind::Suggested, ContextKind::SuggestedArg, ContextKind::Usage] {
        error.remove(misleading);
    }
    if let Some(advice) = flag_advice(typed, &flags) {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![advice.into()]));
    }
    error
}

fn flag_advice(typed: &str, flags: &[&str]) -> Option<String> {
    for (tried, marker, advice) in FLAG_HINTS {
        if flags.contains(marker) && tried.split(' ').any(|flag| flag == typed) {
            return Some((*advice).to_owned());
        }
    }
    // Otherwise, it may be a misspelled flag, or one with a word too few or too many.
    let shares_word =
        |flag: &&str| flag.split('-').any(|word| word == typed) || typed.split('-').any(|word| word == *flag);
    let similar = nearest(typed, flags).or_else(|| flags.iter().copied().find(shares_word))?;
    Some(format!("a similar argument exists: '--{similar}'"))
}

/// Suggests a command for arguments that start with an unknown subcommand.
pub(super) fn hint(words: &[&str]) -> Option<String> {
    let first = *words.first()?;
    if first.parse::<u8>().is_ok() {
        return Some(format!("raft-tui --nodes {first}"));
    }
    let first = if words.starts_with(&["endpoint", "health"]) { "health" } else { first };
    if let Some((_, here)) = HINTS.iter().find(|(tried, _)| tried.split(' ').any(|word| word == first)) {
        return Some(format!("raft-tui {here}"));
    }
    let is_operation = Grammar::default().help().any(|(usage, _)| usage.split(' ').next() == Some(first));
    let subcommand = if is_operation { "ctl" } else { first.contains(':').then_some("attach")? };
    let mut line = format!("raft-tui {subcommand}");
    let mut previous = "";
    for word in words {
        if is_operation && super::intent::is_address(word) && !previous.starts_with('-') {
            line.push_str(" --endpoints");
        }
        let _ = write!(line, " {}", shell_word(word));
        previous = word;
    }
    Some(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guessed_flag_gets_one_tip_that_points_to_the_right_one() {
        let root = crate::cli::definition();
        for (typed, tip) in [
            ("--speed=2", "--pace"),
            ("--headless", "--plain"),
            ("--mode tcp", "--processes"),
            ("--attach a:1", "raft-tui attach ADDRESS"),
            ("--dir d", "--data-dir"),
            ("--ndoes 3", "--nodes"),
            ("read k --addr a:1", "--endpoints"),
            ("attach --read-only", "only reads"),
        ] {
            let line: Vec<_> = format!("raft-tui {typed}").split(' ').map(OsString::from).collect();
            let error = with_flag_hint(root.clone().try_get_matches_from(&line).unwrap_err(), &root, &line).to_string();
            assert!(error.contains(tip) && error.matches("tip:").count() == 1, "{error}");
        }
    }
}
