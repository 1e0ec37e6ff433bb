//! Tests for drills and scenes.

mod advice;
mod disturbed;
mod fixtures;
mod ledger;
mod probes;
mod proof;
mod real_time;
mod reports;
mod runner;
mod scenes;
mod simulated;
mod spec;
mod watch;
