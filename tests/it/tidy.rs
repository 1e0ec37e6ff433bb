//! Checks structural rules on the source code: the layering of modules, the use of external crates,
//! determinism, and size limits. `docs/internals/architecture.md` explains the layers.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Maps each module to the modules that it may import, starting with the lowest layer. Every module
/// may also import `util`.
const MAY_IMPORT: &[(&str, &str)] = &[
    ("util", ""),
    ("raft", ""),
    ("machine", ""),
    ("model", "raft machine"),
    ("storage", "raft machine model"),
    ("transport", "raft model"),
    ("safety", "raft machine model"),
    ("node", "raft machine storage model transport safety"),
    ("harness", "raft safety"),
    ("server", "raft machine storage transport node model"),
    ("sim", "raft machine storage model transport safety node"),
    ("diagnosis", "raft model"),
    ("recording", "raft safety model"),
    ("logs", "model diagnosis"),
    ("session", "raft machine storage transport safety node model diagnosis"),
    ("engine", "raft machine storage transport safety node model server sim session"),
    ("api", "raft machine storage transport node model server session engine"),
    ("drill", "raft machine transport safety model diagnosis recording session"),
    ("tui", "raft model diagnosis recording session drill"),
    (
        "cli",
        "raft machine storage transport safety node harness model server sim diagnosis recording logs session engine drill tui",
    ),
];

/// The crates that one layer hides from the others, each with the files or directories that may use it.
const CRATE_USERS: &[(&str, &[&str])] = &[
    ("bincode", &["util/codec.rs"]),
    ("fjall", &["storage/fjall/"]),
    ("ratatui", &["tui/"]),
    ("crossterm", &["tui/terminal.rs"]),
    ("clap", &["cli/", "tui/panels/columns.rs", "tui/tests/order.rs"]),
    ("anyhow", &["main.rs", "cli/"]),
];

/// The files and directories whose code must be deterministic and free of I/O.
const PURE: &[&str] = &[
    "raft/",
    "machine/",
    "safety/",
    "sim/",
    "harness/",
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
    "model/topology/",
    "server/control/leases.rs",
    "server/control/state_parts.rs",
    "server/control/port/requests.rs",
    "diagnosis/",
    "drill/report/",
    "drill/runner/progress.rs",
    "drill/spec/",
    "drill/verify/",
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

/// The sources of I/O, time and randomness that the files in [`PURE`] must not use.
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

/// The paths that may use the key-value store directly. All other code must use `CommandSet`.
const KV_STORE_USERS: &[&str] = &[
    "api/kind.rs",
    "engine/nats/api.rs",
    "machine/",
    // This file translates key-value commands into etcd requests.
    "engine/etcd/clients.rs",
    // These commands list keys in pages.
    "cli/commands/client/request.rs",
    "cli/commands/submit.rs",
    "cli/notes.rs",
    // The history checker and the simulated clients depend on the meaning of key-value commands.
    "safety/",
    "sim/",
];

/// The maximum number of lines in a source file.
const FILE_LINES_MAX: usize = 1_000;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn collect_rust_files(dir: &Path, into: &mut Vec<PathBuf>) {
    let entries = fs::read_dir(dir).expect("the source directory should exist");
    for entry in entries.flatten() {
        let path = entry.path();
        // Skip the directories of generated files, to which the style rules do not apply.
        if path.is_dir() && !path.ends_with("benches/peers/target") {
            collect_rust_files(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            into.push(path);
        }
    }
    into.sort();
}

/// Returns the text of every source file, keyed by its path relative to `src/`.
fn sources() -> BTreeMap<String, String> {
    let src = root().join("src");
    let mut files = Vec::new();
    collect_rust_files(&src, &mut files);
    let read = |path: PathBuf| {
        let name = path.strip_prefix(&src).expect("the path should be in src").to_string_lossy().into_owned();
        (name, fs::read_to_string(path).expect("the source should be readable"))
    };
    files.into_iter().map(read).collect()
}

/// Like [`sources`], but without the files that hold only tests.
fn sources_without_tests() -> BTreeMap<String, String> {
    let mut sources = sources();
    sources
        .retain(|name, _| !name.contains("/tests/") && !name.ends_with("/tests.rs") && !name.starts_with("support/"));
    sources
}

/// Returns a file's numbered lines, without comments and without the trailing test module.
fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    text.lines().enumerate().filter_map(|(number, line)| {
        let line = line.split("//").next().unwrap_or_default();
        (!line.trim().is_empty()).then_some((number + 1, line))
    })
}

fn module_of(name: &str) -> &str {
    name.split('/').next().unwrap_or_default().trim_end_matches(".rs")
}

fn is_word_at(line: &str, index: usize, word: &str) -> bool {
    let is_boundary = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric() && c != '_');
    let (before, rest) = line.split_at(index);
    is_boundary(before.chars().next_back()) && is_boundary(rest.split_at(word.len()).1.chars().next())
}

fn contains_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(index, _)| is_word_at(line, index, word))
}

/// Returns the top-level modules that a line refers to with `crate::a` or `crate::{a, b}`.
fn imported_modules(line: &str) -> Vec<String> {
    let word = |text: &str| text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let mut modules = Vec::new();
    for (index, found) in line.match_indices("crate::") {
        let rest = line.split_at(index + found.len()).1;
        match rest.strip_prefix('{') {
            Some(list) => modules.extend(list.split(',').map(|part| word(part.trim_start()))),
            None => modules.push(word(rest)),
        }
    }
    modules
}

#[test]
fn modules_import_only_lower_layers() {
    let mut violations = Vec::new();
    for (name, text) in sources_without_tests() {
        let importer = module_of(&name);
        if importer == "main" || importer == "lib" {
            continue;
        }
        let Some((_, allowed)) = MAY_IMPORT.iter().find(|(module, _)| *module == importer) else {
            violations.push(format!("src/{name}: add the module `{importer}` to MAY_IMPORT"));
            continue;
        };
        for (number, line) in code(&text) {
            for imported in imported_modules(line) {
                let known = MAY_IMPORT.iter().any(|(module, _)| *module == imported);
                if known && imported != importer && imported != "util" && !allowed.split(' ').any(|one| one == imported)
                {
                    violations.push(format!("src/{name}:{number}: `{importer}` may not import `{imported}`"));
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// Runs `check` on each code line of the files that `includes` selects, and asserts that it finds
/// no violations. Paths are relative to `src/`.
fn check_lines(includes: impl Fn(&str) -> bool, check: impl Fn(&str, &str) -> Vec<String>) {
    let mut found = Vec::new();
    for (name, text) in sources_without_tests().into_iter().filter(|(name, _)| includes(name)) {
        for (number, line) in code(&text) {
            found.extend(check(&name, line).into_iter().map(|message| format!("src/{name}:{number}: {message}")));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

fn is_below(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether `line` contains a Rust path that starts with `path`, such as `rand::`. A match
/// is ignored if the preceding character is part of an identifier or is in `not_after`.
fn contains_path(line: &str, path: &str, not_after: &[char]) -> bool {
    line.match_indices(path).any(|(index, _)| {
        let before = line.split_at(index).0.chars().next_back();
        before.is_none_or(|c| !c.is_alphanumeric() && c != '_' && !not_after.contains(&c))
    })
}

#[test]
fn external_crates_are_used_only_in_listed_files() {
    check_lines(
        |_| true,
        |name, line| {
            let misplaced = CRATE_USERS.iter().filter(|(krate, allowed)| {
                !is_below(name, allowed) && contains_path(line, &format!("{krate}::"), &[':'])
            });
            misplaced.map(|(krate, allowed)| format!("`{krate}` may only be used in {}", allowed.join(", "))).collect()
        },
    );
}

#[test]
fn pure_modules_use_no_clock_io_or_randomness() {
    check_lines(
        |name| is_below(name, PURE),
        |_, line| {
            let names = |word: &&&str| {
                if word.ends_with("::") { contains_path(line, word, &[]) } else { contains_word(line, word) }
            };
            IMPURE.iter().filter(names).map(|word| format!("deterministic code may not use `{word}`")).collect()
        },
    );
}

#[test]
fn console_modules_name_no_engine_or_wire_protocol() {
    const NEUTRAL: &[&str] = &["session/", "diagnosis/", "drill/", "tui/"];
    const WIRE: &[&str] = &["protocol", "NodeState", "Welcome", "Connection", "FromNode", "ToNode"];
    check_lines(
        |name| is_below(name, NEUTRAL),
        |_, line| {
            let lower = line.to_lowercase();
            let engines = ["etcd", "nats", "vault", "nomad", "consul"].into_iter().filter(|word| lower.contains(word));
            let wire = WIRE.iter().copied().filter(|word| !line.contains('"') && contains_word(line, word));
            engines
                .chain(wire)
                .map(|word| format!("names `{word}`; use the model and the traits of a member"))
                .collect()
        },
    );
}

/// Help text is exempt. That covers doc comments, `help.rs` and the `EXAMPLE` constants.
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

/// Calls that use real time. Code in `session/hub/` must use the clock that its `Launcher` provides
/// instead.
const REAL_TIME_CALLS: &[&str] =
    &["Instant::now", ".elapsed()", "time::sleep", "time::timeout", "time::interval", "SystemTime"];

#[test]
fn session_hub_source_never_reads_the_real_time_clock() {
    check_lines(
        |name| name.starts_with("session/hub/"),
        |_, line| {
            let others = REAL_TIME_CALLS.iter().filter(|word| line.contains(**word));
            others.map(|word| format!("`{word}`: use the session's clock")).collect()
        },
    );
}

#[test]
fn kv_store_is_used_only_in_listed_files() {
    check_lines(
        |name| !is_below(name, KV_STORE_USERS),
        |_, line| {
            let named = ["kv", "KvStore"].into_iter().filter(|word| contains_word(line, word));
            named.map(|word| format!("names `{word}`; use the machine's `CommandSet`")).collect()
        },
    );
}

#[test]
fn files_stay_within_line_limit() {
    let mut files = Vec::new();
    for dir in ["src", "tests", "benches"] {
        collect_rust_files(&root().join(dir), &mut files);
    }
    let mut violations = Vec::new();
    for path in files {
        let name =
            path.strip_prefix(root()).expect("the path should be in the repository").to_string_lossy().into_owned();
        let lines = fs::read_to_string(&path).expect("the source should be readable").lines().count();
        if lines > FILE_LINES_MAX {
            violations.push(format!("{name} has {lines} lines, but the limit is {FILE_LINES_MAX}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// Editors, search tools and backups often skip directories with the names of build output.
#[test]
fn no_source_directory_is_named_like_build_output() {
    for name in sources().keys() {
        for part in name.split('/') {
            assert!(!["target", "build", "dist", "out"].contains(&part), "rename the directory `{part}` of src/{name}");
        }
    }
}

#[test]
fn tests_start_programs_without_the_users_environment() {
    // These files set up that environment, or run the test binary itself.
    const EXEMPT: &[&str] = &[
        "support/command.rs",
        "support/terminal.rs",
        "support/own_process.rs",
        "support/mutants.rs",
        "sandbox.rs",
        "tidy.rs",
    ];
    let mut files = Vec::new();
    collect_rust_files(&root().join("tests/it"), &mut files);
    for path in files {
        if !EXEMPT.iter().any(|exempt| path.ends_with(exempt)) {
            let text = fs::read_to_string(&path).expect("the source should be readable");
            assert!(!text.contains("Command::new("), "{} should use `clean_command`", path.display());
        }
    }
}

/// A comment may name a file by a suffix of its path, or by its path in the repository.
#[test]
fn files_mentioned_in_comments_exist() {
    let sources = sources();
    let mut violations = Vec::new();
    for (name, text) in &sources {
        let dir = name.rsplit_once('/').map_or("", |(dir, _)| dir);
        for (number, line) in text.lines().enumerate().filter(|(_, line)| line.trim_start().starts_with("//")) {
            for named in line
                .split('`')
                .skip(1)
                .step_by(2)
                .filter(|word| word.split_once('.').is_some_and(|(_, end)| end == "rs"))
            {
                let beside = if dir.is_empty() { named.to_owned() } else { format!("{dir}/{named}") };
                let exists = sources.contains_key(named)
                    || sources.contains_key(&beside)
                    || sources.keys().any(|file| file.ends_with(&format!("/{named}")))
                    || root().join(named).is_file();
                if !exists {
                    violations.push(format!("src/{name}:{}: there is no `{named}`", number + 1));
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn every_source_file_starts_with_module_comment() {
    let mut violations = Vec::new();
    for (name, text) in sources() {
        if !text.starts_with("//! ") {
            violations.push(format!("src/{name} does not start with a `//!` comment"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn architecture_page_mentions_every_module() {
    let text = fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("docs/internals/architecture.md should exist");
    let mut missing = Vec::new();
    for (module, _) in MAY_IMPORT {
        let exists =
            root().join("src").join(module).is_dir() || root().join("src").join(format!("{module}.rs")).is_file();
        if exists && !text.contains(&format!("`{module}`")) {
            missing.push(*module);
        }
    }
    assert!(missing.is_empty(), "docs/internals/architecture.md does not mention the modules {missing:?}");
    assert!(text.lines().count() < 400, "docs/internals/architecture.md should stay under 400 lines");
}

#[test]
fn only_readers_of_earlier_releases_know_their_wording() {
    const READERS: [&str; 5] = [
        "model/mod.rs",
        "recording/earlier/",
        "server/control/journal.rs",
        "server/control/version10.rs",
        "transport/tcp/node_info.rs",
    ];
    check_lines(
        |name| !is_below(name, &READERS),
        |_, line| Vec::from_iter(line.contains("old_wording").then(|| "pass the fact as a value instead".to_owned())),
    );
}
