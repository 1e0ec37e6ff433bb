//! Tests upgrading and downgrading the peer protocol version of one node.

use raft_tui::raft::VERSION;
use serde_json::{Value, json};

use crate::support::nodes::Nodes;
use crate::support::program::Program;
use crate::support::wait::retry;

/// Waits until `status` reports the log version `version`, and names `waits_for` as the node that
/// prevents a higher version.
fn wait_for_log_version(console: &mut Program, version: u16, waits_for: &Value) {
    retry(|| {
        let cluster = console.request_ok("status")["status"]["cluster"].clone();
        if cluster["log_version"] == version && cluster["log_version_waits_for"] == *waits_for {
            return Ok(());
        }
        Err(format!("{version}, {waits_for}: {cluster}"))
    });
}

#[test]
#[ignore = "real time"]
fn log_version_rises_only_after_oldest_member_is_upgraded() {
    let settings = tempfile::tempdir().expect("the temp dir should be created");
    let set = |id: u64, text: &str| {
        std::fs::write(settings.path().join(format!("{id}.toml")), text).expect("the file should be writable");
    };
    let config = settings.path().join("{id}.toml").display().to_string();
    for id in 1..=3 {
        set(id, if id == 3 { "wire-version = 4" } else { "" });
    }
    let mut nodes = Nodes::start(3, &["--config", &config]);
    let mut console = nodes.console();
    wait_for_log_version(&mut console, 1, &json!("n3"));
    // Writes still work, without the features that the older node lacks.
    console.request_ok("submit SET a 1");
    assert!(nodes.terminate(3).success());
    set(3, "");
    nodes.restart(3);
    wait_for_log_version(&mut console, VERSION, &Value::Null);
    console.request_ok("submit SET a 2");
    console.request_ok("member demote n3");
    // After the log version is raised, a downgraded node refuses to start.
    assert!(nodes.terminate(3).success());
    set(3, "wire-version = 4");
    nodes.restart(3);
    assert_eq!(nodes.wait_for_exit(3), Some(78), "{}", nodes.stderr_tail(3));
    assert!(nodes.stderr_tail(3).contains("its log requires peer protocol version 5"), "{}", nodes.stderr_tail(3));
    assert_eq!(console.value("read a"), "2");
}
