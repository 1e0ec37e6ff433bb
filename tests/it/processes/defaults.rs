//! Tests what commands and nodes do without any flag for safety: what they show, whom they admit,
//! and how they say that they do not know.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::support::command::ChildGuard;
use crate::support::nodes::Nodes;
use crate::support::ports::free_port;
use crate::support::shell::Shell;
use crate::support::wait::eventually;

/// Returns the flags that connect to `nodes`.
fn flags(nodes: &Nodes) -> String {
    format!("--endpoints {} --token-file {}", nodes.endpoints(), nodes.path("tokens").display())
}

fn start(count: u64, shell: &Shell) -> Nodes {
    let nodes = Nodes::start(count, &[]);
    shell.ok(&format!("raft-tui ctl wait converged --timeout 2m {}", flags(&nodes)));
    nodes
}

/// Returns what `watch` prints about a write, which it does only in JSON.
fn watched_write(shell: &Shell, flags: &str) -> String {
    let mut watch = shell.command(&format!("exec raft-tui watch -o jsonl {flags} > watched"));
    let _watch = ChildGuard(watch.spawn().expect("the program should start"));
    let write = format!("raft-tui submit SET password hunter2 {flags}; grep 'SET password' watched");
    eventually!(shell.run(&write).code == 0, "{}", shell.read("watched"));
    shell.read("watched")
}

#[test]
#[ignore = "real time"]
fn values_are_masked_unless_a_demo_started_the_nodes() {
    let shell = Shell::new();
    let nodes = start(1, &shell);
    assert!(!watched_write(&shell, &flags(&nodes)).contains("hunter2"));

    let mut demo = shell.command("exec raft-tui --processes -n 1 --pace real -d demo --plain > /dev/null");
    let _demo = ChildGuard(demo.stdin(std::process::Stdio::piped()).spawn().expect("the program should start"));
    eventually!(shell.path("demo/n1.ready").exists(), "the demo does not start");
    let ready: Value = serde_json::from_str(&shell.read("demo/n1.ready")).expect("the JSON should parse");
    let control = ready["control"].as_str().expect("the field should be a string");
    assert!(
        watched_write(&shell, &format!("--endpoints {control} --token-file demo/console.token")).contains("hunter2")
    );

    // A token that lies in a demo's directory does not make another cluster a demo.
    std::fs::copy(nodes.path("tokens"), shell.path("demo/other.token")).expect("the file should be copied");
    let other = format!("--endpoints {} --token-file demo/other.token", nodes.endpoints());
    assert!(!watched_write(&shell, &other).contains("hunter2"));
}

#[test]
#[ignore = "real time"]
fn load_leaves_no_key_and_needs_the_name_on_production() {
    let shell = Shell::new();
    let nodes = start(1, &shell);
    shell.ok(&format!("raft-tui context set prod --production {}; raft-tui submit SET load-k0 mine", flags(&nodes)));
    let name = shell.run("raft-tui status -o json").json()["cluster"]["name"].as_str().unwrap().to_owned();
    let before = shell.ok("raft-tui read LIST --all");
    for confirm in ["", "--confirm other"] {
        shell.expect(&format!("raft-tui load --history refused {confirm}"), 77, &[&format!("add --confirm {name}")]);
    }
    shell.expect("raft-tui ctl load 10/s 1s --arm test", 1, &["run `raft-tui load`"]);
    assert!(!shell.path("refused").exists());
    for history in ["", "--history history"] {
        let load = format!("raft-tui load --duration 1s --keys 1 --timeout 1m --confirm {name} {history}");
        shell.expect(&load, 0, &["are removed at the end"]);
        assert_eq!(shell.ok("raft-tui read LIST --all"), before);
    }

    shell.ok("raft-tui context set prod --production=false");
    shell.expect("raft-tui load --duration 1s --keys 1 --timeout 1m", 0, &["are removed at the end"]);
    assert_eq!(shell.ok("raft-tui read LIST --all"), before);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs etcd"]
fn load_on_etcd_keeps_to_its_own_keys_and_removes_them_even_if_interrupted() {
    let Some(etcd) = crate::support::etcd::Etcd::start(&[]) else { return };
    let shell = Shell::new();
    let endpoint = etcd.endpoint(etcd.leader().0);
    shell.ok(&format!("raft-tui context set db --endpoints {endpoint} --access operator"));
    shell.ok("raft-tui submit SET load-k0 mine --timeout 1m");
    let before = shell.ok("raft-tui read LIST --all");

    shell.expect("raft-tui ctl load 10/s 1s --arm test", 1, &["run `raft-tui load`"]);
    shell.expect("raft-tui load --mix set=1,incr=1", 64, &["no INCR"]);
    shell.ok(&format!("raft-tui context set prod --production --endpoints {endpoint} --access operator"));
    let refused = shell.run("raft-tui load --context prod");
    let (_, advice) = refused.text.split_once("add ").expect("the refusal should give advice");
    let flag = advice.trim_end().trim_end_matches(" to load it");
    shell.ok(&format!("raft-tui load --context prod --duration 1s --timeout 1m {flag}"));

    let mut load = shell.command("exec raft-tui load --context db --duration 10m --keys 20 --timeout 1m > output 2>&1");
    let mut load = ChildGuard(load.spawn().expect("the program should start"));
    eventually!(shell.ok("raft-tui read LIST --all").lines().count() > 10, "{}", shell.read("output"));
    shell.ok(&format!("kill -INT {}", load.0.id()));
    assert!(load.0.wait().unwrap().success(), "{}", shell.read("output"));
    assert!(!shell.read("output").contains("the commands are"), "{}", shell.read("output"));
    assert_eq!(shell.ok("raft-tui read LIST --all"), before);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs etcd"]
fn all_keys_of_etcd_go_out_whatever_their_size() {
    let Some(etcd) = crate::support::etcd::Etcd::start(&[]) else { return };
    let shell = Shell::new();
    let endpoint = etcd.endpoint(etcd.leader().0);
    shell.ok(&format!("raft-tui context set db --endpoints {endpoint} --access operator"));

    // Together, the values are larger than a reply may be.
    let value = "v".repeat(1 << 16);
    let line = |op: u32| format!(r#"{{"op":{op},"f":"set","k":"{op:03}","a":"{value}"}}"#) + "\n";
    shell.write("input", (1..=150).map(line).collect::<String>());
    shell.ok("while read -r line; do raft-tui client --timeout 1m <<< $line; done < input");
    shell.ok("raft-tui read LIST --all --timeout 1m > output; cmp input output");

    assert!(etcd.put(etcd.leader().0, value.len() + 1));
    shell.expect("raft-tui read LIST --all --timeout 1m > output", 65, &["will refuse 1 of them"]);
    assert_eq!(shell.read("output").lines().count(), 151);
}

#[test]
fn variable_turns_off_a_switch_of_the_file() {
    let shell = Shell::new();
    let (listen, control) = (free_port(), free_port());
    let settings = format!(
        "id = 1\ndata-dir = 'data'\nlisten = '127.0.0.1:{listen}'\ncontrol = '0.0.0.0:{control}'\n\
         peers = '1=127.0.0.1:{listen}'\nbootstrap = true\ninsecure-i-know = true\n"
    );
    shell.write("node.toml", settings);
    let check = "RAFT_TUI_NODE_INSECURE_I_KNOW=false raft-tui node --config node.toml --check";
    shell.ok("raft-tui node --config node.toml --check");
    shell.ok(&format!("{check} --insecure-i-know"));
    shell.expect(check, 78, &["--insecure-i-know"]);
}

#[test]
#[ignore = "real time"]
fn no_and_unknown_have_different_exit_codes() {
    let shell = Shell::new();
    let mut nodes = start(3, &shell);
    shell.ok(&format!("raft-tui context set db {}; raft-tui submit SET lock ann", flags(&nodes)));
    let noes =
        ["read missing", "submit CAS lock NONE bob", "submit INCR lock", "ctl submit CAS lock NONE bob --arm test"];
    for command in noes {
        shell.expect(&format!("raft-tui {command} --timeout 1m"), 1, &[]);
    }
    shell.expect("raft-tui read lock --via n9", 64, &[]);
    let swap = json!({"op": 1, "f": "cas", "k": "lock", "a": [null, "bob"]});
    shell.expect(&format!("raft-tui client --timeout 1m <<< '{swap}'"), 0, &[r#""swapped":false"#]);

    nodes.kill(1);
    nodes.kill(2);
    eventually!(shell.run("raft-tui status -o json").json()["cluster"]["leader"].is_null(), "n3 still leads");
    for command in noes.into_iter().chain(["read LIST --all", "ctl read lock", "snapshot save -"]) {
        shell.expect(&format!("raft-tui {command} --timeout 1s"), 5, &[]);
    }
    shell.expect("raft-tui ctl wait leader timeout 1s", 1, &[]);
    shell.expect("raft-tui forecast step-down --timeout 1m", 1, &["no: there is no leader"]);
    shell.expect(
        &format!("raft-tui client --timeout 1s <<< '{swap}'"),
        1,
        &["1 of 1 operation did not succeed (1 failed"],
    );
}

#[test]
fn request_that_cannot_be_honored_in_full_is_refused() {
    let shell = Shell::new();
    for (field, request) in [
        ("prefix", json!({"op": 1, "f": "list", "prefix": "app/"})),
        ("ttl", json!({"op": 1, "f": "set", "k": "x", "a": "v", "ttl": 60})),
        ("a", json!({"op": 1, "f": "del", "k": "x", "a": "only if it has this value"})),
        ("limit", json!({"op": 1, "f": "get", "k": "x", "limit": 1})),
    ] {
        let line = format!("raft-tui client --endpoints lab:1 <<< '{request}'");
        shell.expect(&line, 1, &[&format!("has no field `{field}`"), "1 invalid"]);
    }
    shell.expect("raft-tui sim --events 1000000", 64, &["200000"]);
    shell.expect("raft-tui read city --all --endpoints lab:1", 64, &["read LIST"]);
    let recording = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/83a91678/recording.rtd");
    for command in ["replay", "export --svg out"] {
        shell.expect(&format!("raft-tui {command} '{recording}' --at 1h"), 64, &["lasts only"]);
    }
}

#[test]
#[ignore = "real time"]
fn all_keys_go_out_and_come_back_byte_for_byte() {
    let shell = Shell::new();
    let (from, to) = (start(1, &shell), start(1, &shell));
    let mut lines = String::new();
    for number in 0..2_500_u32 {
        // Every byte occurs, alone and in text. Large values end a page early.
        let byte = number as u8;
        let key = [&number.to_be_bytes()[..], b"\"\\\n", &[byte]].concat();
        let value = vec![byte; [0, 1, 9, 1 << 16][if number % 100 == 7 { 3 } else { number as usize % 3 }]];
        let [key, value] = [key, value].map(|bytes| json!({"b64": STANDARD.encode(bytes)}));
        let _ = writeln!(lines, "{}", json!({"op": number, "f": "set", "k": key, "a": value}));
    }
    shell.write("input", lines);
    let (from, to) = (flags(&from) + " --timeout 2m", flags(&to) + " --timeout 2m");
    shell.ok(&format!("raft-tui client {from} < input; raft-tui read LIST --all {from} | raft-tui client {to}"));

    // The copy has each key with its value, whichever way a listing spells them.
    let decode = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("the JSON should parse");
        [&line["k"], &line["a"]].map(|field| match field.as_str() {
            Some(text) => text.as_bytes().to_vec(),
            None => STANDARD.decode(field["b64"].as_str().unwrap()).unwrap(),
        })
    };
    let copied = shell.ok(&format!("raft-tui read LIST --all {to}"));
    assert!(copied.lines().map(decode).eq(shell.read("input").lines().map(decode)));
}

#[test]
fn setting_is_checked_alike_as_a_flag_and_in_a_context() {
    let shell = Shell::new();
    let endpoint = format!("etcd://127.0.0.1:{}", free_port());
    for (key, value, is_valid) in [
        ("name", "'Ann Lee'", true),
        ("name", "'José@example.com'", true),
        ("name", "''", false),
        ("metrics_port", "0", false),
        ("http_port", "0", false),
        ("http_port", "2382", true),
        ("election_timeout", "'2h'", false),
        ("user", "'root:x'", false),
    ] {
        shell.write(
            "file.toml",
            format!("current = 'db'\n[contexts.db]\nendpoints = ['{endpoint}']\n{key} = {value}\n"),
        );
        let flag = format!("--{} {value}", key.replace('_', "-"));
        for (command, valid, invalid) in [
            (format!("status --endpoints {endpoint} --timeout 10ms {flag}"), 5, 64),
            (format!("context set other --endpoints {endpoint} {flag}"), 0, 64),
            ("config check file.toml".to_owned(), 0, 78),
        ] {
            shell.expect(&format!("raft-tui {command}"), if is_valid { valid } else { invalid }, &[]);
        }
        shell.expect("RAFT_TUI_CONFIG=file.toml raft-tui status --timeout 10ms", if is_valid { 5 } else { 64 }, &[]);
    }
}

#[cfg(target_os = "linux")]
mod other_users {
    use std::os::unix::fs::PermissionsExt as _;
    use std::os::unix::process::CommandExt as _;

    use raft_tui::machine::kv::KvStore;

    use super::*;
    use crate::support::command::{CommandOutput, finish};
    use crate::support::nodes::PROGRAM;
    use crate::support::require::{Need, require};
    use crate::support::served::EmbeddedServer;

    const OWNER: u32 = 65_533;
    const OTHER: u32 = 65_534;

    fn run_as(user: u32, shell: &Shell, script: &str) -> CommandOutput {
        finish(shell.command(script).uid(user).gid(user))
    }

    #[test]
    #[ignore = "needs root"]
    fn port_without_tokens_admits_only_its_own_user_and_root() {
        if !require(&[Need::Root]) {
            return;
        }
        let shell = Shell::new();
        shell.ok(&format!("cp '{PROGRAM}' program; chmod 755 program; chmod 1777 ."));
        for (flag, is_open) in [("", false), ("--insecure-i-know", true)] {
            let port = free_port();
            let control = format!("127.0.0.1:{port}");
            let node = "exec ./program node --id 1 --peers 1=127.0.0.1:1 --listen 127.0.0.1:0 --bootstrap";
            let mut node = shell.command(&format!("{node} --control {control} -d {port} {flag} 2> /dev/null"));
            let _node = ChildGuard(node.uid(OWNER).gid(OWNER).spawn().expect("the node should start"));
            let write = format!("./program submit SET city Oslo --name 'Ann Lee' --timeout 2m --endpoints {control}");
            assert_eq!(run_as(OWNER, &shell, &write).code, 0);
            shell.expect(&format!("raft-tui read city --endpoints {control}"), 0, &["Oslo"]);

            let as_ipv6 = format!("[::ffff:127.0.0.1]:{port}");
            let commands = ["read city", "submit DELETE x", "snapshot save - > /dev/null", "status"];
            for (command, address) in commands.into_iter().zip([&control, &as_ipv6].into_iter().cycle()) {
                let output = run_as(OTHER, &shell, &format!("./program {command} --endpoints '{address}'"));
                let is_told = output.contains_all(&[&format!("sudo -u '#{OWNER}'"), "--token-file"]);
                assert_eq!((output.code, is_told), if is_open { (0, false) } else { (77, true) }, "{output:?}");
            }
            let open_files = shell.ok(&format!("find {port} -maxdepth 1 -perm /077"));
            assert_eq!(open_files, "");
        }
    }

    /// The program sets a strict umask, but a library must not.
    #[tokio::test(flavor = "multi_thread")]
    async fn files_of_an_embedded_node_are_private_in_an_open_directory() {
        let shell = Shell::new();
        shell.ok("mkdir -m 755 data");
        for earlier_mode in [None, Some(0o755)] {
            if let Some(mode) = earlier_mode {
                std::fs::set_permissions(shell.path("data/db"), std::fs::Permissions::from_mode(mode)).unwrap();
            }
            EmbeddedServer::start(shell.path("data"), KvStore::default).await.stop().await;
            assert!(shell.path("data/db/0.jnl").exists());
            assert_eq!(shell.ok("find data -mindepth 1 -maxdepth 1 -perm /077"), "");
        }
    }
}
