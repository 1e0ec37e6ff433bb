//! Nodes that are upgraded one by one, and back.

use raft_tui::raft::VERSION;
use serde_json::{Value, json};

use crate::support::nodes::Nodes;
use crate::support::program::Program;
use crate::support::wait::retry;

/// Waits until a status says this of the log.
fn wait_log(console: &mut Program, version: u16, waits_for: &Value) {
    retry(|| {
        let cluster = console.good("status")["status"]["cluster"].clone();
        if cluster["log_version"] == version && cluster["log_version_waits_for"] == *waits_for {
            return Ok(());
        }
        Err(format!("{version}, {waits_for}: {cluster}"))
    });
}

#[test]
fn a_member_with_an_older_version_holds_the_log_back_until_it_is_upgraded() {
    let settings = tempfile::tempdir().expect("a folder");
    let set = |id: u64, text: &str| std::fs::write(settings.path().join(format!("{id}.toml")), text).expect("a file");
    let config = settings.path().join("{id}.toml").display().to_string();
    for id in 1..=3 {
        set(id, if id == 3 { "wire-version = 4" } else { "" });
    }
    let mut nodes = Nodes::start(3, &["--config", &config]);
    let mut console = nodes.console();
    wait_log(&mut console, 1, &json!("n3"));
    // Clients do without what it does not know.
    console.good("submit SET a 1");
    assert!(nodes.terminate(3).success());
    set(3, "");
    nodes.restart(3);
    wait_log(&mut console, VERSION, &Value::Null);
    console.good("submit SET a 2");
    console.good("member demote n3");
    // There is no way back now, and the older version says so.
    assert!(nodes.terminate(3).success());
    set(3, "wire-version = 4");
    nodes.restart(3);
    assert_eq!(nodes.wait_end(3), Some(78), "{}", nodes.said(3));
    assert!(nodes.said(3).contains("its log requires peer protocol version 5"), "{}", nodes.said(3));
    assert_eq!(console.value("read a"), "2");
}
