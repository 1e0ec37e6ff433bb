//! Table-driven tests of the behavior that all commands share: pipes, inputs, outputs and settings.

mod directories;
mod inputs;
mod keys;
mod outputs;
mod pipes;
mod pki;
mod settings;

use crate::support::shell::Shell;

/// The flags of a single node, without its data directory.
const NODE: &str = "node --id 1 --listen 127.0.0.1:0 --control 127.0.0.1:0 --peers 1=127.0.0.1:1 --bootstrap";
const NODE_TOML: &str = "id = 1\nlisten = \"127.0.0.1:0\"\ncontrol = \"127.0.0.1:0\"\npeers = \"1=127.0.0.1:1\"\n";

/// Returns a shell whose directory contains the trace `trace` and the recording `run.rtd`.
fn with_recording() -> Shell {
    let shell = Shell::new();
    shell.ok("raft-tui sim --nodes 3 --events 100 --profile quiet --trace trace; head -60 trace | raft-tui replay --trace - --save run.rtd");
    shell
}
