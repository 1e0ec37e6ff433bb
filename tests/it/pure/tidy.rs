//! The rules of the house, read from its source: who may import whom, where outside crates live, words that pure rooms
//! may not hold, and how long a file may grow. `docs/internals/architecture.md` shows the tables below.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Each module, from the bottom up, and the others that it may import besides `util`.
const MAY_IMPORT: &[(&str, &str)] = &[
    ("util", ""),
    ("raft", ""),
    ("machine", ""),
    ("storage", "raft machine"),
    ("model", "raft machine"),
    ("transport", "raft model"),
    ("check", "raft machine model"),
    ("node", "raft machine storage model transport check"),
    ("cores", "raft check"),
    ("server", "raft machine storage transport node model"),
    ("sim", "raft machine storage model transport check node"),
    ("insight", "raft model"),
    ("recording", "raft check model"),
    ("session", "raft machine storage transport check node model insight"),
    ("engine", "raft machine storage transport check node model server sim session"),
    ("embed", "raft machine storage transport node model server session engine"),
    ("drill", "raft machine transport check model insight recording session"),
    ("tui", "raft model insight recording session drill"),
    (
        "cli",
        "raft machine storage transport check node cores model server sim insight recording session engine drill tui",
    ),
];

/// Outside crates and the only files or folders that may name them.
const HOMES: &[(&str, &[&str])] = &[
    ("bincode", &["util/codec.rs"]),
    ("fjall", &["storage/fjall/"]),
    ("ratatui", &["tui/"]),
    ("crossterm", &["tui/terminal.rs"]),
    ("tui_input", &["tui/"]),
    ("clap", &["cli/"]),
    ("clap_complete", &["cli/"]),
    ("clap_mangen", &["cli/"]),
    ("anyhow", &["main.rs", "cli/"]),
    (
        "serde_json",
        &[
            "util/codec.rs",
            "cli/",
            "cores/json/",
            "check/history/",
            "recording/traces.rs",
            "check/traces.rs",
            "server/control/audit.rs",
            "server/control/journal.rs",
            "engine/",
        ],
    ),
    (
        "toml",
        &[
            "util/settings.rs",
            "tui/theme",
            "engine/native/data_dir.rs",
            "drill/file.rs",
            "drill/scene/file.rs",
            "drill/hooks/lease.rs",
            "cli/",
        ],
    ),
    ("tracing_appender", &["cli/telemetry.rs"]),
    ("tracing_subscriber", &["cli/"]),
    ("tempfile", &["util/durable.rs", "engine/", "cli/headless/spool.rs"]),
    ("tokio_serde", &["transport/frame.rs"]),
    ("tokio_util", &["transport/"]),
    ("rustls", &["transport/tls.rs", "engine/polled/certificate.rs", "engine/polled/tls.rs"]),
    ("x509_parser", &["transport/certificate.rs"]),
    ("toml_edit", &["cli/toml_file.rs"]),
    ("tokio_rustls", &["transport/tls.rs", "engine/polled/tls.rs"]),
    ("prost", &["engine/etcd/"]),
    ("rcgen", &["cli/certs.rs"]),
    ("hyper", &["server/host/monitoring/", "engine/"]),
    ("hyper_util", &["server/host/monitoring/", "engine/"]),
    ("http_body_util", &["server/host/monitoring/", "engine/"]),
    ("prometheus_client", &["server/host/monitoring/"]),
    ("ring", &["util/random.rs", "server/control/tokens.rs", "engine/etcd/", "engine/nats/"]),
    ("hdrhistogram", &["cli/"]),
    ("lz4_flex", &["recording/"]),
    ("imbl", &["machine/", "check/traces.rs"]),
    ("unicode_width", &["util/text.rs", "tui/"]),
    ("unicode_segmentation", &["util/text.rs", "tui/"]),
];

/// Rooms whose results depend on nothing but what goes in.
const PURE: &[&str] = &[
    "raft/",
    "machine/",
    "check/",
    "sim/",
    "cores/",
    "util/codec.rs",
    "util/text.rs",
    "util/units.rs",
    "storage/faults.rs",
    "transport/faults.rs",
    "node/mod.rs",
    "node/waiting.rs",
    "node/meters.rs",
    "model/grammar/",
    "model/values.rs",
    "model/client_outcome.rs",
    "model/faults.rs",
    "model/metrics.rs",
    "model/safety.rs",
    "model/narrate.rs",
    "model/policy.rs",
    "server/control/access.rs",
    "model/impact.rs",
    "server/control/leases.rs",
    "server/control/state_parts.rs",
    "server/control/port/requests.rs",
    "insight/",
    "drill/advice.rs",
    "drill/catalog.rs",
    "drill/condition.rs",
    "drill/evaluation.rs",
    "drill/figures.rs",
    "drill/fault.rs",
    "drill/file.rs",
    "drill/key_history.rs",
    "drill/ledger.rs",
    "drill/names.rs",
    "drill/over.rs",
    "drill/progress.rs",
    "drill/proof.rs",
    "drill/report/",
    "drill/verdict.rs",
    "drill/watch.rs",
    "tui/update/",
    "tui/panels/",
    "tui/widgets/",
    "tui/view.rs",
    "tui/requests.rs",
    "tui/state.rs",
    "tui/elements.rs",
    "tui/event_log.rs",
    "tui/layout.rs",
];

/// What they may not even name.
const IMPURE: &[&str] = &[
    "tokio",
    "std::fs",
    "std::net",
    "std::thread",
    "Instant::now",
    "SystemTime",
    "rand::",
    "random::",
    "HashMap",
    "HashSet",
];

/// Who may name the key-value store. All others know a machine by its `CommandSet`.
const NAME_THE_STORE: &[&str] = &[
    "engine/nats/api.rs",
    "machine/",
    // It translates the store's commands into etcd's.
    "engine/etcd/clients.rs",
    // They are about its commands: histories of them, their judge, and the clients that it judges.
    "check/",
    "sim/",
];

/// A file is split by responsibility long before it has this many lines.
const LINES_MAX: usize = 1_000;

/// Structs, enums, traits, functions, constants and type aliases that `cargo doc` shows, at most.
const DOCUMENTED_MAX: usize = 150;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn files_below(folder: &Path, into: &mut Vec<PathBuf>) {
    let entries = fs::read_dir(folder).expect("the source directory should exist");
    for entry in entries.flatten() {
        let path = entry.path();
        // Generated files follow no style rules.
        if path.is_dir() && !path.ends_with("target") && !path.ends_with("frozen") {
            files_below(&path, into);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            into.push(path);
        }
    }
    into.sort();
}

/// Path below `src/` and text of every source file.
fn sources() -> BTreeMap<String, String> {
    let src = root().join("src");
    let mut files = Vec::new();
    files_below(&src, &mut files);
    let read = |path: PathBuf| {
        let name = path.strip_prefix(&src).expect("it is below src").to_string_lossy().into_owned();
        (name, fs::read_to_string(path).expect("source is text"))
    };
    files.into_iter().map(read).collect()
}

/// Like [`sources`], but without the files that hold only tests.
fn sources_without_tests() -> BTreeMap<String, String> {
    let mut sources = sources();
    sources.retain(|name, _| !name.contains("/tests/") && !name.ends_with("/tests.rs") && name != "support.rs");
    sources
}

/// A file's lines without comments and without the test module at its end.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    text.lines().enumerate().filter_map(|(number, line)| {
        let line = line.split("//").next().unwrap_or_default();
        (!line.trim().is_empty()).then_some((number + 1, line))
    })
}

fn room(name: &str) -> &str {
    name.split('/').next().unwrap_or_default().trim_end_matches(".rs")
}

fn is_word_at(line: &str, at: usize, word: &str) -> bool {
    let outside = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric() && c != '_');
    let (before, rest) = line.split_at(at);
    outside(before.chars().next_back()) && outside(rest.split_at(word.len()).1.chars().next())
}

fn names_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| is_word_at(line, at, word))
}

/// Names that a `use crate::{a, b::c}` or `crate::a::b` brings in.
fn imported_rooms(line: &str) -> Vec<String> {
    let word = |text: &str| text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let mut rooms = Vec::new();
    for (at, found) in line.match_indices("crate::") {
        let rest = line.split_at(at + found.len()).1;
        match rest.strip_prefix('{') {
            Some(list) => rooms.extend(list.split(',').map(|part| word(part.trim_start()))),
            None => rooms.push(word(rest)),
        }
    }
    rooms
}

#[test]
fn nothing_imports_upward() {
    let mut wrong = Vec::new();
    for (name, text) in sources_without_tests() {
        let here = room(&name);
        if here == "main" || here == "lib" {
            continue;
        }
        let Some((_, allowed)) = MAY_IMPORT.iter().find(|(room, _)| *room == here) else {
            wrong.push(format!("src/{name}: the room `{here}` has no floor; give it one in this test"));
            continue;
        };
        for (number, line) in code(&text) {
            for imported in imported_rooms(line) {
                let known = MAY_IMPORT.iter().any(|(room, _)| *room == imported);
                if known && imported != here && imported != "util" && !allowed.split(' ').any(|one| one == imported) {
                    wrong.push(format!("src/{name}:{number}: `{here}` may not import `{imported}`"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Looks at each line of code in the files that are `judged`, given by their paths below `src/`; `wrong` says what breaks a rule.
fn judge(judged: impl Fn(&str) -> bool, wrong: impl Fn(&str, &str) -> Vec<String>) {
    let mut found = Vec::new();
    for (name, text) in sources_without_tests().into_iter().filter(|(name, _)| judged(name)) {
        for (number, line) in code(&text) {
            found.extend(wrong(&name, line).into_iter().map(|why| format!("src/{name}:{number}: {why}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

fn is_below(name: &str, places: &[&str]) -> bool {
    places.iter().any(|place| name.starts_with(place))
}

/// Whether a line names `path`, which ends in `::`, and not one that only ends like it.
fn names_path(line: &str, path: &str, more: &[char]) -> bool {
    line.match_indices(path).any(|(at, _)| {
        let before = line.split_at(at).0.chars().next_back();
        before.is_none_or(|c| !c.is_alphanumeric() && c != '_' && !more.contains(&c))
    })
}

#[test]
fn outside_crates_stay_in_their_homes() {
    judge(
        |_| true,
        |name, line| {
            let strays = HOMES
                .iter()
                .filter(|(outside, homes)| !is_below(name, homes) && names_path(line, &format!("{outside}::"), &[':']));
            strays.map(|(outside, homes)| format!("`{outside}` is at home in {}", homes.join(", "))).collect()
        },
    );
}

#[test]
fn pure_rooms_know_no_clock_disk_or_chance() {
    judge(
        |name| is_below(name, PURE),
        |_, line| {
            let names =
                |word: &&&str| if word.ends_with("::") { names_path(line, word, &[]) } else { names_word(line, word) };
            IMPURE.iter().filter(names).map(|word| format!("a pure room may not name `{word}`")).collect()
        },
    );
}

#[test]
fn what_shows_a_cluster_names_no_engine_and_no_wire_protocol() {
    const NEUTRAL: &[&str] = &["session/", "insight/", "drill/", "tui/"];
    const WIRE: &[&str] = &["protocol", "NodeState", "Welcome", "Connection", "FromNode", "ToNode"];
    judge(
        |name| is_below(name, NEUTRAL),
        |_, line| {
            let lower = line.to_lowercase();
            let engines = ["etcd", "nats", "vault", "nomad", "consul"].into_iter().filter(|word| lower.contains(word));
            let wire = WIRE.iter().copied().filter(|word| !line.contains('"') && names_word(line, word));
            engines
                .chain(wire)
                .map(|word| format!("names `{word}`; use the model and the traits of a member"))
                .collect()
        },
    );
}

/// Help text may mention engines: doc comments, `help.rs` and the `EXAMPLE` constants.
#[test]
fn cli_names_no_engine_outside_help_text() {
    let mut violations = Vec::new();
    for (name, text) in sources_without_tests() {
        if !name.starts_with("cli/") || name == "cli/help.rs" {
            continue;
        }
        let mut in_example = false;
        for (number, line) in code(&text) {
            in_example |= line.contains("EXAMPLE: &str =");
            let lowercase = line.to_lowercase();
            if !in_example && raft_tui::engine::ENGINES.iter().any(|engine| lowercase.contains(engine.scheme)) {
                violations.push(format!("src/{name}:{number}: names an engine; use its `EngineDescriptor`"));
            }
            in_example &= !text.lines().nth(number - 1).is_some_and(|line| line.ends_with("\";"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// What asks another clock than the launcher's.
const OTHER_CLOCKS: &[&str] =
    &["Instant::now", ".elapsed()", "time::sleep", "time::timeout", "time::interval", "SystemTime"];

#[test]
fn the_hub_takes_time_only_from_its_launcher() {
    judge(
        |name| name.starts_with("session/hub/"),
        |_, line| {
            let others = OTHER_CLOCKS.iter().filter(|word| line.contains(**word));
            others.map(|word| format!("`{word}`: ask the session's clock")).collect()
        },
    );
}

#[test]
fn consoles_work_with_any_machine() {
    judge(
        |name| !is_below(name, NAME_THE_STORE),
        |_, line| {
            let named = ["kv", "KvStore"].into_iter().filter(|word| names_word(line, word));
            named.map(|word| format!("names `{word}`; use the machine's `CommandSet`")).collect()
        },
    );
}

/// Modules that a file declares and that are not in the documentation.
fn hidden_modules(text: &str) -> Vec<String> {
    let lines: Vec<_> = text.lines().collect();
    let hidden = lines.windows(2).filter(|pair| pair[0].trim() == "#[doc(hidden)]");
    let name = |pair: &[&str]| Some(pair[1].trim().strip_prefix("pub mod ")?.trim_end_matches(';').to_owned());
    hidden.filter_map(name).collect()
}

#[test]
fn the_documented_interface_stays_small() {
    const ITEMS: &[&str] = &["struct", "enum", "trait", "fn", "const", "static", "type", "async"];
    let sources = sources_without_tests();
    let mut hidden = Vec::new();
    for (name, text) in &sources {
        let folder = name.strip_suffix("mod.rs").or_else(|| name.strip_suffix("lib.rs"));
        hidden.extend(folder.into_iter().flat_map(|folder| {
            hidden_modules(text)
                .into_iter()
                .flat_map(move |module| [format!("{folder}{module}/"), format!("{folder}{module}.rs")])
        }));
    }
    assert!(hidden.iter().any(|path| path == "session/"), "lib.rs hides what is no interface");
    let (mut count, mut counts) = (0, Vec::new());
    for (name, text) in sources.iter().filter(|(name, _)| !hidden.iter().any(|path| name.starts_with(path.as_str()))) {
        let items = text.lines().filter_map(|line| line.strip_prefix("pub ")?.split(' ').next());
        let items = items.filter(|word| ITEMS.contains(word)).count();
        counts.push(format!("{items:4} {name}"));
        count += items;
    }
    assert!(count <= DOCUMENTED_MAX, "{count} items are documented, {DOCUMENTED_MAX} are the most: {counts:#?}");
}

#[test]
fn files_stay_short() {
    let mut files = Vec::new();
    for folder in ["src", "tests", "benches"] {
        files_below(&root().join(folder), &mut files);
    }
    let mut wrong = Vec::new();
    for path in files {
        let name = path.strip_prefix(root()).expect("it is below the root").to_string_lossy().into_owned();
        let lines = fs::read_to_string(&path).expect("source is text").lines().count();
        if lines > LINES_MAX {
            wrong.push(format!("{name} has {lines} lines, {LINES_MAX} is the most"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// No function is longer, from its signature to its last brace.
const FUNCTION_LINES_MAX: usize = 100;

#[test]
fn functions_fit_on_a_page() {
    let mut files = Vec::new();
    for folder in ["src", "tests", "benches", "examples"] {
        files_below(&root().join(folder), &mut files);
    }
    let mut wrong = Vec::new();
    for path in files {
        let name = path.strip_prefix(root()).expect("it is below the root").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("source is text");
        let lines: Vec<_> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            let code = line.trim_start();
            let begins = ["fn ", "pub fn ", "async fn ", "pub async fn ", "const fn ", "pub const fn "];
            let is_function =
                begins.iter().any(|begin| code.starts_with(begin)) || code.starts_with("pub(") && code.contains(" fn ");
            // Those of a macro have no end of their own.
            if !is_function || code.contains("fn $") {
                continue;
            }
            let opens =
                lines.iter().skip(at).find(|line| line.ends_with('{') || line.ends_with(';') || line.ends_with('}'));
            if !opens.is_some_and(|line| line.ends_with('{')) {
                continue;
            }
            // The formatter puts the last brace below the first word.
            let end = format!("{}}}", line.split_at(line.len() - code.len()).0);
            let length = lines.iter().skip(at).position(|line| *line == end).map_or(0, |last| last + 1);
            if length > FUNCTION_LINES_MAX {
                wrong.push(format!("{name}:{}: {length} lines, {FUNCTION_LINES_MAX} is the most", at + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Files that headers and comments of the source name, as `room/file.rs` or beside the file itself.
#[test]
fn files_that_are_named_exist() {
    let sources = sources();
    let mut wrong = Vec::new();
    for (name, text) in &sources {
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        for (number, line) in text.lines().enumerate().filter(|(_, line)| line.trim_start().starts_with("//")) {
            for named in line
                .split('`')
                .skip(1)
                .step_by(2)
                .filter(|word| word.split_once('.').is_some_and(|(_, end)| end == "rs"))
            {
                let beside = if folder.is_empty() { named.to_owned() } else { format!("{folder}/{named}") };
                let is_there = sources.contains_key(named)
                    || sources.contains_key(&beside)
                    || sources.keys().any(|file| file.ends_with(&format!("/{named}")))
                    || root().join(named).is_file();
                if !is_there {
                    wrong.push(format!("src/{name}:{}: there is no `{named}`", number + 1));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_file_says_what_it_is() {
    let mut wrong = Vec::new();
    for (name, text) in sources() {
        if !text.starts_with("//! ") {
            wrong.push(format!("src/{name} does not open with what it is"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_architecture_shows_these_tables() {
    let text = fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("docs/internals/architecture.md is there");
    let mut missing = Vec::new();
    for (room, _) in MAY_IMPORT {
        let there = root().join("src").join(room).is_dir() || root().join("src").join(format!("{room}.rs")).is_file();
        if there && !text.contains(&format!("`{room}`")) {
            missing.push(*room);
        }
    }
    assert!(missing.is_empty(), "docs/internals/architecture.md does not name the rooms {missing:?}");
    assert!(text.lines().count() < 400, "docs/internals/architecture.md is to stay under 400 lines");
}
