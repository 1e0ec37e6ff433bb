//! Tests that repeated SIGKILLs under load lose no acknowledged write.

use crate::support::program::{Acknowledged, Program};
use crate::support::sweep::sweep;

/// The minimum number of acknowledged writes between two kills.
const WRITES_PER_KILL: u64 = 250;
/// The number of keys, which are written in rotation.
const KEYS: u64 = 50;

#[test]
#[ignore = "real time"]
fn acknowledged_writes_survive_repeated_kills() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data");
    let data = data.to_str().expect("the path should be UTF-8");
    let log = dir.path().join("kill.log");
    let log = log.to_str().expect("the path should be UTF-8");
    let arguments = ["--pace", "real", "--nodes", "3", "--data-dir", data, "--log-file", log];
    let mut acknowledged = Acknowledged::default();
    let mut next = 0_u64;
    for kills in 0..sweep(2, 20) {
        let mut program = Program::start(&arguments);
        program.request_ok("wait leader");
        acknowledged.assert_none_lost(&mut program, &format!("kill {kills}"));
        // Vary the number of acknowledged writes before each kill. Keep further writes in flight,
        // so that the kill interrupts some of them.
        let target = WRITES_PER_KILL + 20 * kills % 97;
        let before = acknowledged.writes;
        let first = next;
        let in_flight = 64;
        while acknowledged.writes - before < target {
            while next - first < (acknowledged.writes - before) + in_flight {
                assert!(program.write(&format!("submit SET k{} {next}", next % KEYS)));
                next += 1;
            }
            let answer = program.answer().expect("the program should answer");
            acknowledged.record(&answer);
        }
        let lines_before = program.output.len();
        for line in &program.kill()[lines_before..] {
            // The kill may have truncated the last line.
            if let Ok(answer) = serde_json::from_str(line) {
                acknowledged.record(&answer);
            }
        }
    }
    let mut program = Program::start(&arguments);
    program.request_ok("wait leader");
    program.request_ok("wait converged");
    acknowledged.assert_none_lost(&mut program, "the last kill");
    assert!(program.finish().success());
}
