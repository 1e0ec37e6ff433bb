//! Tests `--proxy` and `--kube` with a proxy in this process and a script in place of `kubectl`.
//! `tests/routes.sh` uses the real programs.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use raft_tui::engine::dial::{Dialer, EnvironmentProxy};
use raft_tui::model::ConnectFailure;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::three_nodes::Cluster;
use crate::support::wait::{retry, until};

/// Serves one connection with SOCKS5 or CONNECT, for the login `ann:p@ss`. Every host is
/// 127.0.0.1. Like ssh, it sends no SOCKS reply if the target refuses.
async fn serve(client: TcpStream, fixed_port: Option<u16>) -> std::io::Result<()> {
    let mut client = BufReader::new(client);
    let (port, accepted, refused): (u16, &[u8], &[u8]) = if client.read_u8().await? == 5 {
        client.read_exact(&mut [0; 3]).await?;
        client.write_all(&[5, 2]).await?;
        let mut login = [0; 10];
        client.read_exact(&mut login).await?;
        client.write_all(&[1, u8::from(&login != b"\x01\x03ann\x04p@ss")]).await?;
        let host_bytes = if client.read_u32().await? == 0x0501_0003 { client.read_u8().await? } else { 4 };
        client.read_exact(&mut vec![0; host_bytes.into()]).await?;
        (client.read_u16().await?, &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0], b"")
    } else {
        let mut head = String::new();
        while client.read_line(&mut head).await? > 2 {}
        if !head.contains("Basic YW5uOnBAc3M=") {
            return client.write_all(b"HTTP/1.1 407 No\r\n\r\n").await;
        }
        let port = head.split([' ', ':']).find_map(|word| word.parse().ok()).expect("there should be a port");
        (port, b"HTTP/1.1 200 OK\r\n\r\n", b"HTTP/1.1 502 No\r\n\r\n")
    };
    let Ok(mut target) = TcpStream::connect(("127.0.0.1", fixed_port.unwrap_or(port))).await else {
        return client.write_all(refused).await;
    };
    client.write_all(accepted).await?;
    copy_bidirectional(&mut client, &mut target).await.map(drop)
}

/// Starts a proxy, which stops with the runtime, and returns its login and address.
fn start_proxy(fixed_port: Option<u16>) -> (Runtime, String) {
    let runtime = Runtime::new().expect("the runtime should start");
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let listener = runtime.block_on(TcpListener::bind(&address)).expect("the port should be free");
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(serve(client, fixed_port));
        }
    });
    (runtime, format!("ann:p%40ss@{address}"))
}

fn console(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).current_dir(dir).env("RAFT_TUI_CONFIG", dir.join("contexts.toml"));
    command.env("PATH", format!("{}:/usr/bin:/bin", dir.display()));
    command
}

fn expect(dir: &Path, line: &str, exit: i32, text: &str) {
    retry(|| {
        let output = console(dir, line).output().expect("the program should start");
        let all = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!all.contains("p%40ss"), "{all}");
        (output.status.code() == Some(exit) && all.contains(text)).then_some(()).ok_or(all)
    });
}

/// A `watch` process, which gets SIGKILL when it is dropped.
struct Watch(Child);

impl Watch {
    fn start(dir: &Path) -> Self {
        let log = fs::File::create(dir.join("watch")).expect("the file should be created");
        Self(console(dir, "watch").stdout(log).spawn().expect("the program should start"))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn wait_for_status(dir: &Path, text: &str) {
    retry(|| {
        let log = fs::read_to_string(dir.join("watch")).unwrap_or_default();
        let has_text = log.lines().rfind(|line| line.starts_with('=')).is_some_and(|line| line.contains(text));
        has_text.then_some(()).ok_or(log)
    });
}

fn install_kubectl(dir: &Path, script: &str) {
    let path = dir.join("kubectl");
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("the script should be written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("the mode should be set");
}

#[test]
fn proxy_shows_dead_members_and_its_own_failure_is_unknown() {
    let mut cluster = Cluster::start();
    let dir = &cluster.root.path().to_owned();
    let (proxy, address) = start_proxy(None);
    expect(
        dir,
        &format!("context set lab --endpoints far.invalid:{} --proxy socks5://{address}", cluster.control(1)),
        0,
        "saved",
    );
    expect(dir, "context show", 0, "socks5://ann@127.0.0.1");
    expect(dir, &format!("check --expect 3 --proxy http://{address}"), 0, "3/3 nodes");
    let mut command = console(dir, "status --timeout 1m");
    command
        .env("RAFT_TUI_ENDPOINTS", format!("far.invalid:{}", cluster.control(1)))
        .env("RAFT_TUI_PROXY", format!("http://{address}"));
    assert!(command.output().is_ok_and(|output| output.status.success()));
    let _watch = Watch::start(dir);
    wait_for_status(dir, "3 of 3");
    cluster.terminate(3);
    expect(dir, "check --expect 3", 1, "n3 is unreachable (refused)");
    cluster.terminate(2);
    expect(dir, "check --expect 3", 2, "stalled");
    drop(proxy);
    wait_for_status(dir, "the cluster may be working");
    expect(dir, "check --expect 3", 3, "the proxy socks5://ann@");
}

#[test]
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
fn proxy_variable_is_used_only_without_a_direct_connection() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").expect("a port should be free");
    let open = server.local_addr().expect("the port should be bound").port();
    let (runtime, address) = start_proxy(Some(open));
    for (value, port, is_routed) in
        [(&*address, open, false), ("ftp://", open, false), (&address, free_ports(1)[0], true)]
    {
        let proxy = EnvironmentProxy::read(&["VAULT_PROXY_ADDR"], &|_| Some(value.to_owned()));
        let dialer = Dialer::Environment(proxy.expect("the variable should be set").into());
        assert!(runtime.block_on(dialer.connect(&format!("127.0.0.1:{port}"))).is_ok());
        assert_eq!(dialer.is_routed(), is_routed);
    }
}

#[test]
fn failed_port_forward_is_restarted_and_ends_with_a_killed_console() {
    let cluster = Cluster::start();
    let dir = cluster.root.path();
    install_kubectl(
        dir,
        r#"[ "$1" = get ] && exec printf '{"items": [{"metadata": {"name": "db"}, "status": {"podIP": "127.0.0.1"}}]}'
        for port; do :; done
        mkdir "tried$port" 2>/dev/null && { echo 'error: error upgrading connection' >&2; exit 1; }
        exec 5>alive
        echo "Forwarding from 127.0.0.1$port -> 1"
        exec sleep 200"#,
    );
    assert!(Command::new("mkfifo").arg(dir.join("alive")).status().is_ok_and(|status| status.success()));
    let mut reader =
        Command::new("cat").arg(dir.join("alive")).stdout(Stdio::null()).spawn().expect("cat should start");
    expect(dir, &format!("context set lab --endpoints :{} --kube lab/app=db", cluster.control(1)), 0, "saved");
    let watch = Watch::start(dir);
    wait_for_status(dir, "3 of 3");
    drop(watch);
    until("every kubectl to close the pipe", || reader.try_wait().ok().flatten());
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
