//! Tests that no reply exhausts 1 GiB of address space. In each case, all members answer one call
//! with a reply that is either far beyond the limits, or as large as they allow.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Read as _;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use flate2::Compression;
use flate2::read::GzEncoder;
use raft_tui::engine::polled::http::Reply;
use raft_tui::util::sync::lock;
use serde_json::{Value, json};

use super::mock_cluster::{MEMBERS, MockCluster, RepliesByMember, Setup, grpc_frame, unrecorded_reply};
use crate::support::command::{CommandOutput, clean_command, finish};
use crate::support::nodes::PROGRAM;

const MIB: usize = 1 << 20;

/// A call of etcd that only `read` makes, so that no reply is recorded.
const RANGE: &str = "/etcdserverpb.KV/Range";

/// A row of the table in `docs/reference/limits.md`.
#[derive(Clone, Copy)]
struct Limit {
    bytes: usize,
    containers: usize,
    values: usize,
}

fn limit(path: &str) -> Limit {
    if path.starts_with("/jsz") || (path.starts_with("/raftz") && path.ends_with("group=")) {
        Limit { bytes: 64 * MIB, containers: 500_000, values: 5_000_000 }
    } else if path.ends_with("/metrics") || ["/routez", "/accountz", RANGE].contains(&path) {
        Limit { bytes: 8 * MIB, containers: 20_000, values: 200_000 }
    } else {
        Limit { bytes: MIB, containers: 5_000, values: 50_000 }
    }
}

#[derive(Clone, Debug)]
enum Shape {
    /// A few megabytes of gzip that expand to 4 GiB.
    Bomb,
    /// As many bytes of `[{},{},…]` as are allowed.
    EmptyObjects,
    Nested,
    /// The real reply, with more copies of the first item in the object or array at this pointer.
    Copies(String),
    /// The same, with the smallest item that looks like it.
    SmallItems(String),
    /// The real metrics, with more values for each label.
    Series,
    /// The real message, with empty values of the field with this number.
    EmptyFields(u8),
}

#[derive(Clone, Debug)]
struct Case {
    engine: &'static str,
    path: String,
    shape: Shape,
}

/// Adds the pointers to all objects and arrays that have an item. Of similar siblings, it visits one.
fn find_containers(value: &Value, pointer: &str, found: &mut Vec<String>) {
    let items: Vec<(String, &Value)> = match value {
        Value::Object(object) => object.iter().map(|(key, item)| (key.replace('/', "~1"), item)).collect(),
        Value::Array(array) => array.first().map(|item| ("0".to_owned(), item)).into_iter().collect(),
        _ => Vec::new(),
    };
    if !items.is_empty() {
        found.push(pointer.to_owned());
    }
    let mut seen = BTreeSet::new();
    for (key, item) in items {
        let is_unread = ["config", "DebugConfig", "Config", "memstats"].contains(&key.as_str()) && pointer.is_empty();
        if is_unread {
            found.push(format!("/{key}"));
        } else if item.as_object().is_none_or(|object| seen.insert(object.keys().collect::<Vec<_>>())) {
            find_containers(item, &format!("{pointer}/{key}"), found);
        }
    }
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for engine in ["etcd", "nats", "vault", "nomad", "consul"] {
        let mut replies = MockCluster::start(engine, Setup::default()).replies();
        if engine == "etcd" {
            replies.insert(RANGE.to_owned(), unrecorded_reply(RANGE));
        }
        for (path, reply) in replies {
            let mut shapes = vec![Shape::Bomb];
            if path.starts_with("/etcdserverpb") {
                shapes.extend([2, 8].map(Shape::EmptyFields));
            } else if path == "/metrics" {
                shapes.push(Shape::Series);
            } else {
                shapes.extend([Shape::EmptyObjects, Shape::Nested]);
            }
            let mut pointers = Vec::new();
            find_containers(&serde_json::from_slice(&reply.body).unwrap_or_default(), "", &mut pointers);
            for pointer in pointers {
                shapes.extend([Shape::Copies(pointer.clone()), Shape::SmallItems(pointer)]);
            }
            cases.extend(shapes.into_iter().map(|shape| Case { engine, path: path.clone(), shape }));
        }
    }
    cases
}

/// Stands for the number of a copy.
const NUMBER: &str = "@number@";

/// Gives each copy of `value` its own names and IDs.
fn mark_names(value: &mut Value, key: &str) {
    let is_name = ["name", "id", "group", "address"].iter().any(|end| key.to_lowercase().ends_with(end));
    match value {
        Value::String(text) if is_name => text.insert_str(0, NUMBER),
        Value::Object(object) => object.iter_mut().for_each(|(key, item)| mark_names(item, key)),
        Value::Array(array) => array.iter_mut().for_each(|item| mark_names(item, key)),
        _ => {}
    }
}

/// Returns `real` with as many more items at `pointer` as `limit` allows.
fn inflate(real: &[u8], pointer: &str, is_small: bool, limit: Limit) -> String {
    // Where the leader replies with JSON, a standby may redirect.
    let mut root: Value = serde_json::from_slice(real).unwrap_or_default();
    let Some(container) = root.pointer_mut(pointer) else { return String::from_utf8_lossy(real).into_owned() };
    let original = std::mem::replace(container, json!("@container@"));
    let first = original.get(0).or_else(|| original.as_object()?.values().next());
    let Some(first) = first else { return String::from_utf8_lossy(real).into_owned() };
    let mut item = match first {
        Value::Object(_) if is_small => json!({"name": ""}),
        Value::Array(_) if is_small => json!([]),
        Value::String(_) if is_small => json!(""),
        item => item.clone(),
    };
    mark_names(&mut item, "name");
    let item = if original.is_object() { format!(",\"{NUMBER}\":{item}") } else { format!(",{item}") };

    let real = String::from_utf8_lossy(real);
    let room = |max: usize, signs: &[char]| (max - real.matches(signs).count()) / item.matches(signs).count().max(1);
    let by_containers = if item.contains(['{', '[']) { room(limit.containers, &['{', '[']) } else { usize::MAX };
    let count = by_containers.min(room(limit.values, &[','])).min((limit.bytes - real.len()) / item.len());
    let mut text = original.to_string();
    let closing = text.pop();
    let pieces: Vec<_> = item.split(NUMBER).collect();
    for number in 0..count {
        text += &pieces.join(&format!("{number:08}"));
    }
    text.extend(closing);
    root.to_string().replace("\"@container@\"", &text)
}

fn reply_for(case: &Case, mut reply: Reply) -> Reply {
    let limit = limit(&case.path);
    reply.body = match &case.shape {
        Shape::Bomb => {
            let mut part = Vec::new();
            GzEncoder::new(&vec![b' '; MIB][..], Compression::best()).read_to_end(&mut part).expect("it should pack");
            reply.headers.insert("content-encoding", "gzip".parse().expect("the header should be valid"));
            part.repeat((limit.bytes / part.len()).min(4_096)).into()
        }
        Shape::EmptyObjects => format!("[{}{{}}]", "{},".repeat(limit.bytes / 3 - 2)).into(),
        Shape::Nested => "{\"a\":[".repeat(limit.containers / 2).into(),
        Shape::Copies(pointer) => inflate(&reply.body, pointer, false, limit).into(),
        Shape::SmallItems(pointer) => inflate(&reply.body, pointer, true, limit).into(),
        Shape::Series => {
            let mut text = String::from_utf8_lossy(&reply.body).into_owned();
            let labelled: Vec<_> = text.lines().filter(|line| line.contains("=\"")).map(str::to_owned).collect();
            for (number, line) in labelled.iter().cycle().enumerate() {
                if text.len() > limit.bytes - 1_000 {
                    break;
                }
                let _ = writeln!(text, "{}", line.replacen("=\"", &format!("=\"{number}"), 1));
            }
            text.into()
        }
        Shape::EmptyFields(number) => {
            let real = reply.body.get(5..).unwrap_or_default();
            grpc_frame(&[real, &[number << 3 | 2, 0].repeat((limit.bytes - real.len()) / 2 - 3)].concat())
        }
    };
    reply
}

/// Runs a command on all members. The last line of its output is the CPU time that it used.
fn run_limited(engine: &str, cluster: &MockCluster, command: &str) -> CommandOutput {
    let endpoints = format!("{engine}://{}", cluster.addresses(MEMBERS));
    let mut shell = clean_command("/bin/sh");
    shell.args(["-c", r#"ulimit -v 1048576 && "$@"; code=$?; times; exit $code"#, "sh", PROGRAM]);
    shell.args(command.split(' ')).env_clear().env("RAFT_TUI_ENDPOINTS", endpoints).env("ETCDCTL_USER", "root:unused");
    finish(shell.envs(["VAULT_TOKEN", "NOMAD_TOKEN", "CONSUL_HTTP_TOKEN"].map(|name| (name, "unused"))))
}

fn start(case: &Case) -> MockCluster {
    MockCluster::start_edited(case.engine, Setup::default(), |replies| {
        if case.path == RANGE {
            replies.insert((1, case.path.clone()), unrecorded_reply(&case.path));
        }
        for (_, reply) in replies.iter_mut().filter(|((_, path), _)| *path == case.path) {
            *reply = reply_for(case, reply.clone());
        }
    })
}

/// Returns what went wrong, if anything.
fn check(case: &Case) -> Option<String> {
    let cluster = start(case);
    let command = if case.path == RANGE { "read LIST key --access operator" } else { "why" };
    let ran = run_limited(case.engine, &cluster, &format!("{command} --timeout 15s"));
    let calls = cluster.received().iter().filter(|it| it.text.split(' ').next() == Some(&case.path)).count();
    let time = ran.stdout.lines().last().unwrap_or_default();
    println!("{time} for {calls} replies, exit {}: {case:?}", ran.code);
    let has_crashed = !(0..=5).contains(&ran.code) || ran.text.contains("panicked");
    (has_crashed || calls == 0).then(|| format!("{case:?}, {calls} calls, exit {}: {:.500}", ran.code, ran.text))
}

fn check_all(cases: &[Case]) {
    let next = AtomicUsize::new(0);
    let failures = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let failure = check(case);
                    lock(&failures).extend(failure);
                }
            });
        }
    });
    assert!(lock(&failures).is_empty(), "{:#?}", lock(&failures));
}

#[test]
#[ignore = "real time"]
fn large_replies_fit_in_a_gibibyte() {
    let is_quick = |case: &Case| limit(&case.path).bytes == MIB;
    check_all(&cases().into_iter().filter(is_quick).step_by(29).collect::<Vec<_>>());
}

#[test]
#[ignore = "real time"]
fn reply_beyond_a_limit_is_refused_by_name() {
    for (shape, reason) in [(Shape::Bomb, "larger than 1 MiB"), (Shape::EmptyObjects, "more than 5000 objects")] {
        let case = Case { engine: "consul", path: "/v1/agent/self".into(), shape };
        let ran = run_limited("consul", &start(&case), "status");
        assert!(ran.contains_all(&[reason]), "{ran:?}");
    }
}

mod nightly {
    use super::*;

    /// `CALLS` selects the paths that contain it. Each line of the output starts with the CPU
    /// time of the whole command.
    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn every_call_of_every_engine() {
        let wanted = std::env::var("CALLS").unwrap_or_default();
        let cases: Vec<_> = cases().into_iter().filter(|case| case.path.contains(&wanted)).collect();
        assert!(!cases.is_empty(), "no path contains {wanted}");
        check_all(&cases);
    }

    /// Makes 5,000 copies of the recorded stream and of its consumer.
    fn multiply_groups(replies: &mut RepliesByMember) {
        for ((_, path), reply) in replies {
            if !path.starts_with("/jsz") && !path.starts_with("/raftz?acc=%24G") {
                continue;
            }
            let mut real: Value = serde_json::from_slice(&reply.body).expect("the reply should be JSON");
            if let Some(streams) = real.pointer_mut("/account_details/0/stream_detail") {
                let stream = streams[0].to_string().replace("ORDERS", NUMBER).replace("-R3F-", &format!("-{NUMBER}-"));
                let copy = |number: usize| serde_json::from_str::<Value>(&stream.replace(NUMBER, &number.to_string()));
                *streams = (0..5_000).flat_map(copy).collect();
            } else {
                let groups = real["$G"].take();
                for (name, group) in groups.as_object().expect("there should be groups") {
                    for number in 0..5_000 {
                        real["$G"][name.replace("-R3F-", &format!("-{number}-"))] = group.clone();
                    }
                }
            }
            reply.body = format!("{real:#}").into();
        }
    }

    #[test]
    #[ignore = "needs an optimized build; runs nightly"]
    fn ten_thousand_nats_groups_are_listed() {
        let cluster = MockCluster::start_edited("nats", Setup::default(), multiply_groups);
        let ran = run_limited("nats", &cluster, "groups --timeout 1m");
        println!("{}", ran.stdout.lines().last().unwrap_or_default());
        assert!(ran.contains_all(&["10001 groups: 0 critical, 0 warning, 10001 ok"]), "{:.2000}", ran.text);
    }
}
