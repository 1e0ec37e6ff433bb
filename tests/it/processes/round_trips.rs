//! Tests that data arrives as it was given: random keys, values and orders go in and out through
//! every interface, and the results equal those of a sequential model.

use std::collections::BTreeMap;
use std::fs::File;
use std::process::Output;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use raft_tui::machine::kv::print_word;
use raft_tui::raft::rng::Rng;
use raft_tui::util::sweep::sweep;
use serde_json::{Value, json};

use crate::support::command::clean_command;
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::shell::Shell;

/// Texts that mean something to a shell, to the prompt, to JSON or to the command line.
#[rustfmt::skip]
const PIECES: &[&str] = &[
    "", "a", "b", "7", " ", "\n", "\t", "\"", "'", "\\", "\\x41", "#", "=", "-5", "--raw", "\u{9b}", "\u{a0}",
    "\u{feff}", "café", "New York", "\"hello\"", "'x'", "{\"port\":8080}", "p@ss'w0rd", "C:\\temp", "host:1",
    "list", "LIST", "List", "LIST a", "none", "NONE", "None", "get", "GET", "GET a", "after", "AFTER", "via", "local",
];

#[derive(Clone, Debug)]
enum Step {
    Set { key: Vec<u8>, value: Vec<u8> },
    Cas { key: Vec<u8>, expected: Option<Vec<u8>>, new: Vec<u8> },
    Delete { key: Vec<u8> },
    Get { key: Vec<u8> },
    List { prefix: Vec<u8> },
}

#[derive(Clone, Copy, Debug)]
enum Interface {
    /// `submit` and `read`, with each key and value as its own argument.
    Arguments,
    /// The same words after `ctl`.
    CtlArguments,
    Script,
    Prompt,
    Client,
}

const INTERFACES: [Interface; 5] =
    [Interface::Arguments, Interface::CtlArguments, Interface::Script, Interface::Prompt, Interface::Client];

/// Returns bytes as JSON has them.
fn text(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| json!({"b64": STANDARD.encode(bytes)}), Value::from)
}

/// Returns bytes as a quoted word of the prompt.
fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

impl Step {
    /// Returns the words after `raft-tui`, with each key and value spelled by `spell`.
    fn words(&self, spell: impl Fn(&[u8]) -> String) -> Vec<String> {
        let fixed = str::to_owned;
        match self {
            Self::Set { key, value } => vec![fixed("submit"), fixed("SET"), spell(key), spell(value)],
            Self::Cas { key, expected, new } => {
                let expected = expected.as_deref().map_or_else(|| fixed("NONE"), &spell);
                vec![fixed("submit"), fixed("cas"), spell(key), expected, spell(new)]
            }
            Self::Delete { key } => vec![fixed("submit"), fixed("DELETE"), spell(key)],
            Self::Get { key } if key == b"LIST" => vec![fixed("read"), fixed("GET"), spell(key)],
            Self::Get { key } => vec![fixed("read"), spell(key)],
            Self::List { prefix } => vec![fixed("read"), fixed("LIST"), spell(prefix)],
        }
    }

    fn line(&self, op: usize) -> Value {
        match self {
            Self::Set { key, value } => json!({"op": op, "f": "set", "k": text(key), "a": text(value)}),
            Self::Cas { key, expected, new } => {
                json!({"op": op, "f": "cas", "k": text(key), "a": [expected.as_deref().map(text), text(new)]})
            }
            Self::Delete { key } => json!({"op": op, "f": "del", "k": text(key)}),
            Self::Get { key } => json!({"op": op, "f": "get", "k": text(key)}),
            Self::List { prefix } => json!({"op": op, "f": "list", "k": text(prefix)}),
        }
    }
}

/// The store as it is if the steps run one after the other.
#[derive(Default)]
struct Model(BTreeMap<Vec<u8>, Vec<u8>>);

impl Model {
    /// Runs a step, and returns the field `r` of its response.
    fn apply(&mut self, step: &Step) -> Value {
        match step.clone() {
            Step::Set { key, value } => {
                self.0.insert(key, value);
                Value::Null
            }
            Step::Cas { key, expected, new } => {
                let swaps = self.0.get(&key) == expected.as_ref();
                if swaps {
                    self.0.insert(key, new);
                }
                swaps.into()
            }
            Step::Delete { key } => self.0.remove(&key).is_some().into(),
            Step::Get { key } => self.0.get(&key).map(|value| text(value)).into(),
            Step::List { prefix } => {
                let entries = self.0.iter().filter(|(key, _)| key.starts_with(&prefix));
                entries.map(|(key, value)| json!([text(key), text(value)])).collect()
            }
        }
    }
}

/// The program, with the flags that lead it to a cluster.
struct Cluster {
    shell: Shell,
    endpoints: String,
    flags: Vec<String>,
    is_etcd: bool,
}

impl Cluster {
    fn run(&self, command: &[&str], operands: &[String], input: &str) -> Output {
        self.shell.write("input", input);
        let mut program = clean_command(PROGRAM);
        program.args(command).args(&self.flags).env("RAFT_TUI_ENDPOINTS", &self.endpoints);
        program.env("RAFT_TUI_TIMEOUT", "2m").arg("--").args(operands);
        program.stdin(File::open(self.shell.path("input")).unwrap()).output().unwrap()
    }

    fn json_lines(&self, command: &[&str], operands: &[String], input: &str) -> Vec<Value> {
        let output = self.run(command, operands, input);
        print!("{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn export(&self) -> Vec<Value> {
        self.json_lines(&["read", "--all"], &["LIST".to_owned()], "")
    }

    fn delete_all(&self) {
        let delete = |line: &Value| json!({"op": 1, "f": "del", "k": line["k"]}).to_string() + "\n";
        let input: String = self.export().iter().map(delete).collect();
        assert!(self.run(&["client"], &[], &input).status.success());
    }
}

/// A run of random steps on a few keys. It starts with an empty store.
struct Round<'a> {
    cluster: &'a Cluster,
    rng: Rng,
    keys: Vec<Vec<u8>>,
    model: Model,
    comparisons: usize,
    differences: Vec<String>,
}

impl Round<'_> {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len() as u64) as usize].clone()
    }

    /// Returns one or two pieces. With `is_binary`, they may be followed by any byte.
    fn bytes(&mut self, is_binary: bool) -> Vec<u8> {
        let mut bytes = self.pick(PIECES).as_bytes().to_vec();
        if self.rng.chance(1, 3) {
            bytes.extend(self.pick(PIECES).as_bytes());
        }
        if is_binary && self.rng.chance(1, 3) {
            bytes.push(self.rng.next_u64().to_le_bytes()[0]);
        }
        bytes
    }

    fn key(&mut self, is_binary: bool) -> Vec<u8> {
        let mut key = if is_binary && self.rng.chance(1, 8) { self.bytes(true) } else { self.pick(&self.keys.clone()) };

        // etcd has no empty key.
        if key.is_empty() && self.cluster.is_etcd {
            key.push(b'k');
        }
        key
    }

    /// Returns a step that `interface` can express. An argument cannot hold every byte.
    fn step(&mut self, interface: Interface) -> Step {
        let is_binary = !matches!(interface, Interface::Arguments | Interface::CtlArguments);
        let key = self.key(is_binary);
        match self.rng.below(10) {
            0..=2 => Step::Set { key, value: self.bytes(is_binary) },
            3 | 4 => {
                let current = self.model.0.get(&key).cloned();
                let expected = if self.rng.chance(2, 3) { current } else { Some(self.bytes(is_binary)) };
                let is_argument =
                    |bytes: &Vec<u8>| bytes != b"NONE" && !bytes.contains(&0) && str::from_utf8(bytes).is_ok();
                let expected = expected.filter(|bytes| is_binary || is_argument(bytes));
                Step::Cas { key, expected, new: self.bytes(is_binary) }
            }
            5 => Step::Delete { key },
            6 if self.rng.chance(1, 2) => Step::List { prefix: Vec::new() },
            6 => Step::List { prefix: key },
            _ => Step::Get { key },
        }
    }

    fn compare<T: PartialEq + std::fmt::Debug>(&mut self, what: &str, found: &T, expected: &T) {
        self.comparisons += 1;
        if found != expected {
            self.differences.push(format!("{what}: {found:?} instead of {expected:?}"));
        }
    }

    /// Compares the response of `client`, or of `submit` or `read` with `-o json`.
    fn compare_response(&mut self, step: &Step, response: &Value, result: &Value) {
        self.compare(&step.line(0).to_string(), &json!([response["e"], response["r"]]), &json!(["ok", result]));
    }

    /// Runs a step on the model, and returns what `ctl` and the prompt should answer.
    fn expected_answer(&mut self, step: &Step) -> Value {
        let result = self.model.apply(step);
        match step {
            Step::Get { key } => {
                let value = self.model.0.get(key).map(|value| print_word(value, usize::MAX));
                json!({"kind": "value", "reply": value.as_deref().unwrap_or("(no such key)")})
            }
            Step::List { .. } => json!({"kind": "value"}),
            Step::Cas { .. } => json!({"kind": "applied", "swapped": result}),
            Step::Set { .. } | Step::Delete { .. } => json!({"kind": "applied"}),
        }
    }

    fn compare_answer(&mut self, line: &str, answer: Option<&Value>, expected: &Value) {
        let fields = expected.as_object().unwrap().keys();
        let found: Value = fields.map(|name| (name.clone(), answer.map(|answer| answer[name].clone()))).collect();
        self.compare(line, &found, expected);
    }

    fn through_arguments(&mut self) {
        let step = self.step(Interface::Arguments);
        let words = step.words(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        let responses = self.cluster.json_lines(&[&words[0], "-o", "json"], &words[1..], "");
        let result = self.model.apply(&step);
        self.compare_response(&step, responses.first().unwrap_or_default(), &result);

        // Read a value as `$(raft-tui read key)` does, or with `--raw`.
        let key = self.key(false);
        let is_raw = self.rng.chance(1, 4);
        let command: &[&str] = if is_raw { &["read", "--raw"] } else { &["read"] };
        let end: &[u8] = if is_raw { b"" } else { b"\n" };
        let expected = self.model.0.get(&key).map_or_default(|value| [value, end].concat());

        let words = Step::Get { key }.words(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        let printed = self.cluster.run(command, &words[1..], "").stdout;
        self.compare(&format!("{words:?}"), &text(&printed), &text(&expected));
    }

    fn through_ctl_arguments(&mut self) {
        let step = self.step(Interface::CtlArguments);
        let words = step.words(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        let answers = self.cluster.json_lines(&["ctl", "--arm", "test", "-o", "json"], &words, "");
        let expected = self.expected_answer(&step);
        self.compare_answer(&format!("ctl {words:?}"), answers.first(), &expected);
    }

    fn through_lines(&mut self, interface: Interface) {
        let mut lines = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..10 {
            let step = self.step(interface);
            let answer = self.expected_answer(&step);
            let is_no = answer["swapped"] == false || answer["reply"] == "(no such key)";
            lines.push(step.words(quoted).join(" "));
            expected.push(answer);

            // A script ends at the first answer that is no.
            if is_no && matches!(interface, Interface::Script) {
                break;
            }
        }

        let input = lines.join("\n");
        let mut answers = if matches!(interface, Interface::Script) {
            self.cluster.json_lines(&["ctl", "--arm", "test", "-o", "json", "--script", "-"], &[], &input)
        } else {
            let input = format!("wait leader timeout 2m\narm operate 10m test\n{input}");
            self.cluster.json_lines(&["attach", "--json"], &[], &input)
        };
        answers.retain(|answer| answer["e"] == "answer" && answer["kind"] != "done");
        for (index, line) in lines.iter().enumerate() {
            self.compare_answer(line, answers.get(index), &expected[index]);
        }
    }

    fn through_client(&mut self) {
        let mut steps = Vec::new();
        let mut results = Vec::new();
        for _ in 0..40 {
            let step = self.step(Interface::Client);
            results.push(self.model.apply(&step));
            steps.push(step);
        }

        let input: String = steps.iter().enumerate().map(|(op, step)| step.line(op).to_string() + "\n").collect();
        let responses = self.cluster.json_lines(&["client"], &[], &input);
        for (op, step) in steps.iter().enumerate() {
            let response = responses.iter().find(|response| response["op"] == op);
            self.compare_response(step, response.unwrap_or_default(), &results[op]);
        }
    }

    fn run(&mut self) {
        self.cluster.delete_all();
        self.keys = (0..3).map(|_| self.bytes(false)).collect();

        // Each interface gets a turn, in random order.
        let mut turns = INTERFACES.to_vec();
        turns.extend([Interface::Arguments; 3]);
        turns.sort_by_cached_key(|_| self.rng.next_u64());
        for interface in turns {
            match interface {
                Interface::Arguments => self.through_arguments(),
                Interface::CtlArguments => self.through_ctl_arguments(),
                Interface::Script | Interface::Prompt => self.through_lines(interface),
                Interface::Client => self.through_client(),
            }
        }

        let exported: Value = self.cluster.export().iter().map(|line| json!([line["k"], line["a"]])).collect();
        let stored = self.model.apply(&Step::List { prefix: Vec::new() });
        self.compare("read LIST --all", &exported, &stored);
    }
}

fn assert_equals_model(cluster: &Cluster, rounds: u64) {
    let mut comparisons = 0;
    let mut differences = 0;
    let mut failures = Vec::new();
    for seed in 0..rounds {
        let rng = Rng::new(seed);
        let mut round =
            Round { cluster, rng, keys: Vec::new(), model: Model::default(), comparisons: 0, differences: Vec::new() };
        round.run();

        // Later differences may only follow from the first.
        comparisons += round.comparisons;
        differences += round.differences.len();
        failures.extend(round.differences.first().map(|first| format!("seed {seed}: {first}")));
    }

    println!("{differences} of {comparisons} results differ, in {} of {rounds} rounds", failures.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn data_on_our_nodes_equals_a_sequential_model() {
    let nodes = Nodes::start(sweep(1, 3), &[]);
    let flags = vec![format!("--token-file={}", nodes.path("tokens").display())];
    let cluster = Cluster { shell: Shell::new(), endpoints: nodes.endpoints(), flags, is_etcd: false };
    assert_equals_model(&cluster, sweep(3, 40));
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs etcd"]
fn data_on_etcd_equals_a_sequential_model() {
    let Some(etcd) = crate::support::etcd::Etcd::start(&[]) else { return };
    let flags = vec!["--access=operator".to_owned()];
    let cluster = Cluster { shell: Shell::new(), endpoints: etcd.endpoint(etcd.leader().0), flags, is_etcd: true };
    assert_equals_model(&cluster, sweep(8, 40));
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs etcd"]
fn export_of_etcd_reads_one_revision_and_counts_leases() {
    use std::io::Read as _;
    use std::process::Stdio;

    let Some(etcd) = crate::support::etcd::Etcd::start(&[]) else { return };
    let leader = etcd.leader().0;
    let shell = Shell::new();
    shell.ok(&format!("raft-tui context set db --endpoints {} --access operator", etcd.endpoint(leader)));

    // There are three pages, and the first is larger than a pipe.
    let value = "v".repeat(2_000);
    shell.ok(&format!(r#"seq -f '{{"op":1,"f":"set","k":"%04g","a":"{value}"}}' 2100 | raft-tui client --timeout 2m"#));
    let lease = etcd.post(leader, "/v3/lease/grant", &json!({"TTL": 3_600}))["ID"].clone();
    let put = |key: &str, lease: &Value| {
        etcd.post(leader, "/v3/kv/put", &json!({"key": STANDARD.encode(key), "value": "", "lease": lease}))
    };
    put("0001", &lease);
    put("lock", &lease);
    let before = shell.expect("raft-tui read LIST --all --timeout 2m", 0, &["2 keys had a lease"]).stdout;

    // Runs `change` while an export is held up in its first page.
    let export_during = |change: &dyn Fn()| {
        let mut export = shell.command("exec raft-tui read LIST --all --timeout 2m");
        let mut export = export.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        export.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        change();
        export.wait_with_output().unwrap()
    };

    let changed = export_during(&|| {
        put("1500", &json!(0));
        put("new", &json!(0));
    });
    assert!(changed.status.success() && changed.stdout == before.as_bytes()[1..]);

    let compacted = export_during(&|| {
        let revision = put("new", &json!(0))["header"]["revision"].clone();
        etcd.post(leader, "/v3/kv/compaction", &json!({"revision": revision}));
    });
    let said = String::from_utf8_lossy(&compacted.stderr);
    assert!(!compacted.status.success() && said.contains("incomplete") && said.contains("compacted"), "{said}");
}

#[test]
fn key_or_value_that_asks_for_help_is_no_success() {
    let shell = Shell::new();
    for command in ["SET -h v", "SET k -h", "DELETE -h", "INCR --help", "CAS -h a b"] {
        shell.expect(&format!("raft-tui submit --endpoints lab:1 {command}"), 64, &["write `--` before it"]);
        shell.ok(&format!("raft-tui submit --endpoints lab:1 -- {}", command.replace("a b", "NONE b")));
    }
    shell.expect("raft-tui submit --help", 0, &["Usage"]);
}
