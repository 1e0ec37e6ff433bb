//! All tests in one binary. A folder says how pure its tests are, a file which room and aspect, a test the fact.
#![allow(missing_docs, unreachable_pub, clippy::missing_docs_in_private_items, reason = "tests are read, not linked")]
#![allow(clippy::print_stdout, reason = "the harness shows what a test prints if it fails, or with --nocapture")]

mod compat;
mod docs;
mod engines;
mod processes;
mod pure;
mod simulated;
mod support;
mod threads;
