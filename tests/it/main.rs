//! The integration tests, built as one binary. Unit tests are in `src/`, beside their modules.
#![allow(missing_docs, unreachable_pub, clippy::missing_docs_in_private_items, reason = "tests have no public API")]
#![allow(clippy::print_stdout, reason = "the harness shows what a test prints if it fails, or with --nocapture")]

mod compat;
mod docs;
mod engines;
mod processes;
mod support;
mod threads;
mod tidy;
