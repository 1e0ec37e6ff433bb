//! Helpers for unit tests. Those that the integration tests also use are in `tests/it/support`.
#![allow(dead_code, unused_imports, unused_macros, unreachable_pub, reason = "unit tests use only part of each helper")]

pub(crate) mod archives;
#[path = "../../tests/it/support/authority.rs"]
pub(crate) mod authority;
#[path = "../../tests/it/support/board.rs"]
pub(crate) mod board;
#[path = "../../tests/it/support/consoles.rs"]
pub(crate) mod consoles;
#[path = "../../tests/it/support/fault_pairs.rs"]
pub(crate) mod fault_pairs;
#[path = "../../tests/it/support/golden.rs"]
pub(crate) mod golden;
pub(crate) mod headless;
#[path = "../../tests/it/support/incidents.rs"]
pub(crate) mod incidents;
#[path = "../../tests/it/support/mutants.rs"]
pub(crate) mod mutants;
#[path = "../../tests/it/support/node_dirs.rs"]
pub(crate) mod node_dirs;
pub(crate) mod probes;
#[path = "../../tests/it/support/screen.rs"]
pub(crate) mod screen;
#[path = "../../tests/it/support/scripted.rs"]
pub(crate) mod scripted;
#[path = "../../tests/it/support/second_machine.rs"]
pub(crate) mod second_machine;
#[path = "../../tests/it/support/session.rs"]
pub(crate) mod session;
pub(crate) mod slow_link;
mod snapshot_forms;
#[path = "../../tests/it/support/trace_checker.rs"]
pub(crate) mod trace_checker;
pub(crate) mod turmoil_net;
#[path = "../../tests/it/support/views.rs"]
pub(crate) mod views;
#[path = "../../tests/it/support/wait.rs"]
pub(crate) mod wait;
#[path = "../../tests/it/support/wire.rs"]
pub(crate) mod wire;
