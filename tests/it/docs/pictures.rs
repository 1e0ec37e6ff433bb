//! Tests that the manual's pictures show what the program draws today.

use super::{files, root};
use crate::support::nodes::PROGRAM;
use crate::support::shell::Shell;

#[test]
fn every_picture_is_generated_and_up_to_date() {
    let script = root().join("tests/pictures.sh");
    let generated = Shell::new().ok(&format!("RAFT_TUI_PROGRAM='{PROGRAM}' bash '{}' --check", script.display()));
    for picture in ["svg", "png", "gif", "jpg"].into_iter().flat_map(|extension| files("docs", extension)) {
        // A test of the dashboard draws `demo.svg`.
        assert!(
            generated.lines().chain(["docs/demo.svg"]).any(|name| picture.ends_with(name)),
            "add {} to the script",
            picture.display()
        );
    }
}
