//! Tests `--proxy` and `--kube` with a proxy in this process and a script in place of `kubectl`.
//! `tests/routes.sh` uses the real programs.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use raft_tui::engine::dial::{ClientProxy, Dialer};
use raft_tui::model::ConnectFailure;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;

use crate::support::command::{clean_command, finish};
use crate::support::nodes::PROGRAM;
use crate::support::ports::{accept, free_ports};
use crate::support::proxy::{self, install_kubectl};
use crate::support::three_nodes::Cluster;
use crate::support::wait::{retry, until};

/// Starts a proxy for which every host is 127.0.0.1. It stops with the runtime.
fn start_proxy(fixed_port: Option<u16>) -> (Runtime, String) {
    let runtime = Runtime::new().expect("the runtime should start");
    let address = proxy::start(&runtime, move |_, port| fixed_port.unwrap_or(port));
    (runtime, address)
}

fn console(dir: &Path, line: &str) -> Command {
    let mut command = clean_command(PROGRAM);
    command.args(line.split(' ')).current_dir(dir).env("RAFT_TUI_CONFIG", dir.join("contexts.toml"));
    command.env("PATH", format!("{}:/usr/bin:/bin", dir.display())).env("KUBECONFIG", dir.join("kubeconfig"));
    command.env("RAFT_TUI_PROXY_PASSWORD", "p@ss");
    command
}

pub(super) fn expect(dir: &Path, line: &str, exit: i32, text: &str) {
    retry(|| {
        let output = console(dir, line).output().expect("the program should start");
        let all = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!all.contains("p%40ss"), "{all}");
        (output.status.code() == Some(exit) && all.contains(text)).then_some(()).ok_or(all)
    });
}

/// A `watch` process, which gets SIGKILL when it is dropped.
pub(super) struct Watch(Child);

impl Watch {
    pub(super) fn start(dir: &Path) -> Self {
        Self::start_as(dir, "watch")
    }

    fn start_as(dir: &Path, line: &str) -> Self {
        let log = fs::File::create(dir.join("watch")).expect("the file should be created");
        let mut watch = console(dir, &format!("{line} -o jsonl"));
        Self(watch.stdout(log).stderr(Stdio::null()).spawn().expect("the program should start"))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) fn wait_until_up(dir: &Path, up: u64) {
    wait_for_status(dir, r#""members":3,"#);
    wait_for_status(dir, &format!(r#""up":{up},"#));
}

pub(super) fn wait_for_status(dir: &Path, text: &str) {
    retry(|| {
        let log = fs::read_to_string(dir.join("watch")).unwrap_or_default();
        let status = log.lines().rfind(|line| line.contains(r#""e":"status""#));
        let has_text = status.is_some_and(|line| line.contains(text));
        has_text.then_some(()).ok_or(log)
    });
}

#[test]
#[ignore = "real time"]
fn proxy_shows_dead_members_and_its_own_failure_is_unknown() {
    let mut cluster = Cluster::start();
    let dir = &cluster.root.path().to_owned();
    let (proxy, address) = start_proxy(None);
    expect(
        dir,
        &format!(
            "context set lab --endpoints far.invalid:{} --proxy socks5://{}",
            cluster.control(1),
            address.replace(":p%40ss", "")
        ),
        0,
        "saved",
    );
    expect(dir, "context show", 0, "socks5://ann@127.0.0.1");
    expect(dir, &format!("check --expect 3 --proxy http://{address}"), 0, "3 of 3 up");
    let mut command = console(dir, "status --timeout 1m");
    command
        .env("RAFT_TUI_ENDPOINTS", format!("far.invalid:{}", cluster.control(1)))
        .env("RAFT_TUI_PROXY", format!("http://{address}"));
    assert!(command.output().is_ok_and(|output| output.status.success()));
    let _watch = Watch::start(dir);
    wait_until_up(dir, 3);
    expect(dir, "ctl wait healthy 3", 0, "healthy");
    expect(dir, "forecast crash n2", 0, "yes: ");
    cluster.terminate(3);
    expect(dir, "check --expect 3", 1, "n3 does not respond (connection refused)");
    expect(dir, "forecast crash n2", 1, "because n3");
    cluster.terminate(2);
    expect(dir, "check --expect 3", 2, "stalled");
    drop(proxy);
    wait_for_status(dir, "the cluster may be working");
    expect(dir, "check --expect 3", 3, "the proxy socks5://ann@");
}

#[test]
#[ignore = "real time"]
fn wrong_login_is_blamed_on_the_proxy_and_a_closed_port_on_the_member() {
    let (runtime, address) = start_proxy(None);
    let closed = format!("far.invalid:{}", free_ports(1)[0]);
    for scheme in ["socks5", "http"] {
        for (user, failure) in [("ann", ConnectFailure::Refused), ("bob", ConnectFailure::Route)] {
            let proxy =
                format!("{scheme}://{}", address.replace("ann", user)).parse().expect("the URL should be valid");
            let error = runtime.block_on(Dialer::Proxy(std::sync::Arc::new(proxy)).connect(&closed)).err();
            assert_eq!(error.map(|error| error.failure), Some(failure), "{scheme} {user}");
        }
    }
}

#[test]
fn proxy_gets_its_login_whether_it_asks_with_407_or_401() {
    let server = TcpListener::bind("127.0.0.1:0").expect("a port should be free");
    let target = server.local_addr().expect("the port should be bound").to_string();
    let runtime = Runtime::new().expect("the runtime should start");
    for status in [407, 401] {
        let address = proxy::start_asking_with(status, &runtime, |_, port| port);
        let failure = |user: &str| {
            let proxy = format!("http://{}", address.replace("ann", user)).parse().expect("the URL should be valid");
            runtime.block_on(Dialer::Proxy(std::sync::Arc::new(proxy)).connect(&target)).err()
        };
        assert_eq!(failure("ann"), None, "{status}");
        assert!(failure("bob").is_some_and(|error| error.message.contains("valid user and password")), "{status}");
    }
}

#[test]
fn proxy_variable_is_obeyed_although_another_server_answers_directly() {
    let listen = || TcpListener::bind("127.0.0.1:0").expect("a port should be free");
    let port = |server: &TcpListener| server.local_addr().expect("the port should be bound").port();
    let (near, far) = (listen(), listen());
    let (runtime, address) = start_proxy(Some(port(&far)));
    for (server, name) in [(&near, "near"), (&far, "far")] {
        let server = server.try_clone().expect("the socket should be shared");
        server.set_nonblocking(true).expect("the mode should be set");
        runtime.spawn(async move {
            let server = tokio::net::TcpListener::from_std(server).expect("the socket should be registered");
            loop {
                drop(accept(&server).await.write_all(name.as_bytes()).await);
            }
        });
    }

    // The variable does not apply to 127.0.0.1, unless that is written in another way.
    let closed = format!("127.0.0.1:{}", free_ports(1)[0]);
    for (value, exceptions, host, is_routed, expected) in [
        (&*address, "", "127.1", true, "far"),
        (&address, "127.1", "127.1", false, "near"),
        (&address, "", "127.0.0.1", false, "near"),
        (&closed, "", "127.1", true, "HTTP_PROXY applies to every host that NO_PROXY does not list"),
        ("ftp://", "", "127.1", true, "invalid proxy in HTTP_PROXY"),
        ("ftp://", "*", "127.1", false, "near"),
    ] {
        let environment = |name: &str| match name {
            "HTTP_PROXY" => Some(value.to_owned()),
            "NO_PROXY" => Some(exceptions.to_owned()),
            _ => None,
        };
        let dialer = ClientProxy::HTTP.read(false, &environment).expect("a shared variable should never fail");
        let target = format!("{host}:{}", port(&near));
        let mut answer = String::new();
        match runtime.block_on(dialer.connect(&target)) {
            Ok(mut wire) => drop(runtime.block_on(wire.read_to_string(&mut answer))),
            Err(error) => answer = error.message,
        }
        assert!(answer.contains(expected), "{value}, {exceptions}, {host}: {answer}");
        assert_eq!(dialer.is_routed(&target), is_routed, "{value}, {exceptions}, {host}");
    }
}

#[test]
#[ignore = "real time"]
fn failed_port_forward_is_restarted_and_ends_with_a_killed_console() {
    let cluster = Cluster::start();
    let dir = cluster.root.path();
    install_kubectl(
        dir,
        r#"[ "$1" = config ] && exec echo {}
        [ "$1" = get ] && exec printf '{"items": [{"metadata": {"name": "db"}, "status": {"podIP": "127.0.0.1"}}]}'
        for port; do :; done
        mkdir "tried$port" 2>/dev/null && { echo 'error: error upgrading connection' >&2; exit 1; }
        exec 5>alive
        echo "Forwarding from 127.0.0.1$port -> 1"
        exec sleep 200"#,
    );
    assert!(clean_command("mkfifo").arg(dir.join("alive")).status().is_ok_and(|status| status.success()));
    let mut reader =
        clean_command("cat").arg(dir.join("alive")).stdout(Stdio::null()).spawn().expect("cat should start");
    expect(dir, &format!("context set lab --endpoints :{} --kube lab/app=db", cluster.control(1)), 0, "saved");
    let watch = Watch::start(dir);
    wait_until_up(dir, 3);
    drop(watch);
    until("every kubectl to close the pipe", || reader.try_wait().ok().flatten());
}

/// Installs a `kubectl` for the contexts `staging` and `prod`, which logs its calls and finds no pod.
fn install_two_clusters(dir: &Path) {
    install_kubectl(dir, r#"[ "$1" = config ] && exec cat kubeconfig; echo "$*" >>calls; echo {}"#);
    write_kubeconfig(dir, "staging", "https://staging.test");
}

fn write_kubeconfig(dir: &Path, current: &str, staging_server: &str) {
    let config = json!({
        "current-context": current,
        "contexts": [{"name": "staging", "context": {"cluster": "s"}}, {"name": "prod", "context": {"cluster": "p"}}],
        "clusters": [
            {"name": "s", "cluster": {"server": staging_server}},
            {"name": "p", "cluster": {"server": "https://prod.test"}},
        ],
    });
    fs::write(dir.join("kubeconfig.new"), config.to_string()).expect("the file should be written");
    fs::rename(dir.join("kubeconfig.new"), dir.join("kubeconfig")).expect("the file should be renamed");
}

/// Returns the calls of `kubectl` that went to a cluster, and forgets them.
fn take_calls(dir: &Path) -> String {
    let calls = fs::read_to_string(dir.join("calls")).unwrap_or_default();
    fs::write(dir.join("calls"), "").expect("the file should be written");
    calls
}

#[test]
#[ignore = "real time"]
fn saved_route_stays_with_its_kubernetes_cluster() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let dir = root.path();
    install_two_clusters(dir);
    expect(dir, "context set db --endpoints etcd:// --kube lab/app=db", 0, "context staging (https://staging.test)");
    write_kubeconfig(dir, "prod", "https://staging.test");
    expect(dir, "check --expect 3", 3, "in the Kubernetes context staging");
    assert!(take_calls(dir).starts_with("get --context=staging "));
    expect(dir, "check --expect 3 --kube-context prod", 3, "in the Kubernetes context prod");
    assert!(take_calls(dir).starts_with("get --context=prod "));

    expect(dir, "context set db --kube-context test", 64, "kubectl has no context `test`");
    expect(dir, "context set db --proxy socks5://127.0.0.1", 64, "without --kube, a context needs an address");
    expect(dir, "check --expect 3 --kube-context test", 3, "kubectl has no context `test`");
    write_kubeconfig(dir, "staging", "https://other.test");
    expect(dir, "check --expect 3", 3, "was saved for the API server https://staging.test");
    assert_eq!(take_calls(dir), "");
}

#[test]
#[ignore = "real time"]
fn route_saved_without_a_kubernetes_context_is_refused_until_one_is_named() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let dir = root.path();
    install_two_clusters(dir);
    let written_by_0_3 = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/89f5bcb1/contexts-with-routes.toml");
    fs::copy(written_by_0_3, dir.join("contexts.toml")).expect("the file should be copied");
    expect(dir, "check --expect 3 --context staging", 3, "uses the Kubernetes context staging (https://staging.test)");
    expect(dir, "status --context staging --kube lab/app=other", 5, "context set staging --kube-context staging`");
    assert_eq!(take_calls(dir), "");

    finish(console(dir, "check --expect 3 --context staging").env("RAFT_TUI_KUBE_CONTEXT", "prod"));
    assert!(take_calls(dir).starts_with("get --context=prod "));

    // Pods that no context has saved are in the current cluster.
    for flags in ["--endpoints etcd://", "--context bastion --endpoints vault+tls://"] {
        expect(dir, &format!("check --expect 3 {flags} --kube lab/app=db"), 3, "no pods match");
        assert!(take_calls(dir).starts_with("get --context=staging "));
    }

    expect(dir, "context set staging --kube-context staging", 0, "saved");
    expect(dir, "check --expect 3 --context staging", 3, "no pods match");
}

#[test]
#[ignore = "real time"]
fn open_route_does_not_follow_a_changed_kubeconfig() {
    let mut cluster = Cluster::start();
    let dir = &cluster.root.path().to_owned();
    write_kubeconfig(dir, "staging", "https://staging.test");
    // Each forward ends soon, so the console starts a new one for a later connection.
    install_kubectl(
        dir,
        r#"[ "$1" = config ] && echo config >>calls && exec cat kubeconfig
        [ "$1" = get ] && exec printf '{"items": [{"metadata": {"name": "db"}, "status": {"podIP": "127.0.0.1"}}]}'
        echo "$2" >>calls
        for port; do :; done
        echo "Forwarding from 127.0.0.1$port -> 1"
        exec sleep 3"#,
    );
    let line = format!("watch --endpoints :{} --kube lab/app=db", cluster.control(1));
    let _watch = Watch::start_as(dir, &line);
    wait_until_up(dir, 3);
    cluster.terminate(3);
    write_kubeconfig(dir, "prod", "https://staging.test");
    take_calls(dir);
    let calls = until("a new forward", || Some(take_calls(dir)).filter(|calls| calls.contains("--")));
    assert!(calls.contains("--context=staging") && !calls.contains("prod"), "{calls}");

    write_kubeconfig(dir, "prod", "https://other.test");
    cluster.terminate(2);
    until("the console to read the kubeconfig again and again, without starting a forward", || {
        fs::read_to_string(dir.join("calls")).is_ok_and(|calls| calls.ends_with(&"config\n".repeat(5)))
    });
}

#[test]
fn failing_kubectl_is_unknown() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    for (script, text) in
        [("sleep 200", "use ssh"), ("echo Forbidden >&2; exit 1", "Forbidden"), ("echo {}", "no pods match")]
    {
        install_kubectl(root.path(), script);
        expect(root.path(), "check --expect 3 --endpoints etcd:// --kube lab/app=db --timeout 500ms", 3, text);
    }
}
