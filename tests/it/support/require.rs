//! The only way for a test to depend on an external program or a privilege.
//!
//! Tests may assume bash and the utilities in `tests/base-programs.txt`. A test that needs more
//! calls [`require`] first, and is marked `#[ignore]` so that it runs in `tests/full.sh`.
#![cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "most requirements belong to Linux-only tests"))]

use std::io::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use raft_tui::util::process;

use super::command::{ChildGuard, clean_command};
use super::wait::until;

/// Each line names a program and the Debian package that provides it. CI installs its tools from
/// the same file.
const PACKAGES: &str = include_str!("../../packages.txt");

#[derive(Clone, Copy, Debug)]
pub enum Need {
    /// A program from `tests/packages.txt`.
    Program(&'static str),
    /// Permission to run a program under strace.
    Strace,
    /// Permission to attach strace to a running process.
    StraceAttach,
    Root,
    /// All of 127.0.0.0/8. By default, macOS has only 127.0.0.1.
    LoopbackRange,
    /// Permission to use `ip netns`.
    NetworkNamespaces,
    /// Permission to use `unshare` for a private network.
    UserNamespaces,
    /// Permission to have at least this many file descriptors open.
    OpenFiles(u64),
}

impl Need {
    /// Checks that this machine meets the requirement. The error tells the developer what is
    /// missing.
    fn check(self) -> Result<(), String> {
        let (is_met, advice) = match self {
            Self::Program(name) => {
                let package = PACKAGES.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
                let package = package.expect("the program should be listed in tests/packages.txt");
                (find_on_path(name).is_some(), format!("{name} is not on the PATH; install the package {package}"))
            }
            Self::Strace => {
                Self::Program("strace").check()?;
                (succeeds("strace", &["-f", "true"]), "this system does not permit ptrace".into())
            }
            Self::StraceAttach => {
                Self::Strace.check()?;
                (can_attach_strace(), "strace cannot attach; run as root, or set kernel.yama.ptrace_scope=0".into())
            }
            Self::Root => (rustix::process::geteuid().is_root(), "the test must run as root".into()),
            Self::LoopbackRange => {
                (TcpListener::bind("127.0.0.20:0").is_ok(), "127.0.0.2 to 127.0.0.20 must be local addresses".into())
            }
            Self::NetworkNamespaces => {
                for need in [Self::Root, Self::Program("ip"), Self::Program("unshare")] {
                    need.check()?;
                }
                let is_permitted = succeeds("unshare", &["--net", "--mount", "ip", "link", "add", "type", "veth"]);
                (is_permitted, "network namespaces need CAP_SYS_ADMIN and CAP_NET_ADMIN".into())
            }
            Self::UserNamespaces => {
                Self::Program("ip").check()?;
                Self::Program("unshare").check()?;
                (succeeds("unshare", &["-rn", "true"]), "user namespaces are not permitted; run as root".into())
            }
            Self::OpenFiles(count) => {
                (process::raise_open_file_limit() >= count, format!("`ulimit -Hn` must be at least {count}"))
            }
        };
        if is_met { Ok(()) } else { Err(advice) }
    }
}

/// Returns whether all `needs` are met. If not, reports the test as skipped, and the calling test
/// must return early.
#[must_use]
pub fn require(needs: &[Need]) -> bool {
    let missing: Vec<_> = needs.iter().filter_map(|need| need.check().err()).collect();
    if !missing.is_empty() {
        skip(&missing.join("; "));
    }
    missing.is_empty()
}

/// Finds the server executable `program` in `target/servers`, where `tests/servers.sh` downloads
/// it, or on the PATH. If it is missing, reports the test as skipped and returns `None`. The
/// calling test must then return early.
pub fn require_server(name: &str, program: &str) -> Option<PathBuf> {
    let fetched = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/servers").join(name).join(program);
    let found = if fetched.exists() { Some(fetched) } else { find_on_path(program) };
    if found.is_none() {
        skip(&format!("{program} is missing; run `tests/servers.sh {name}`"));
    }
    found
}

/// Reports that the current test is skipped. In CI, where every test must run, fails the test
/// instead.
pub fn skip(reason: &str) {
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    assert!(std::env::var_os("CI").is_none(), "{test} cannot be skipped in CI: {reason}");
    // Write to standard error directly, because the test harness would capture and hide
    // `eprintln!`.
    let _ = std::io::stderr().write_all(format!("SKIPPED {test}: {reason}\n").as_bytes());
}

fn find_on_path(program: &str) -> Option<PathBuf> {
    let directories = std::env::var_os("PATH")?;
    std::env::split_paths(&directories).map(|directory| directory.join(program)).find(|path| path.is_file())
}

fn succeeds(program: &str, arguments: &[&str]) -> bool {
    clean_command(program).args(arguments).output().is_ok_and(|output| output.status.success())
}

/// Returns whether strace can attach to a process that it did not start. Linux's Yama module may
/// forbid that, even if strace can trace its own children.
fn can_attach_strace() -> bool {
    let target = ChildGuard(clean_command("cat").stdin(Stdio::piped()).spawn().expect("cat should start"));
    let pid = target.0.id().to_string();
    let strace = clean_command("strace").args(["-p", &pid]).stderr(Stdio::null()).spawn();
    let mut strace = ChildGuard(strace.expect("strace should start"));
    until("strace to attach or exit", || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let is_attached = !status.contains("TracerPid:\t0\n");
        (is_attached || strace.0.try_wait().ok()?.is_some()).then_some(is_attached)
    })
}

#[test]
fn test_lacking_required_program_prints_skipped_locally_and_fails_in_ci() {
    let mut test = clean_command(std::env::current_exe().expect("the test binary should have a path"));
    test.args(["--ignored", "processes::unix::pki::certs_adds_nodes"]).env_clear();
    let local = super::command::finish(&mut test);
    assert!(local.code == 0 && local.contains_all(&["SKIPPED", "install the package openssl"]), "{local:?}");
    let ci = super::command::finish(test.env("CI", "true"));
    assert!(ci.code != 0 && ci.contains_all(&["cannot be skipped in CI", "install the package openssl"]), "{ci:?}");
}
