//! Explains past elections from the logs of servers built on etcd-io/raft or hashicorp/raft.
//!
//! `input` streams files and keeps the lines that the tables in `etcd` and `hashicorp` recognize.
//! `members` decides who wrote each line, `clocks` aligns their times, `timeline` finds the leaders,
//! and `causes` explains why each one was replaced.

mod causes;
mod clocks;
mod etcd;
mod event;
mod hashicorp;
mod input;
mod line;
mod members;
mod report;
mod store;
#[cfg(test)]
mod tests;
mod text;
mod timeline;
mod timestamp;
mod trace;

use std::io;

pub(crate) use input::{Reader, files};
pub(crate) use report::Report;

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn several_clusters(reason: &str) -> io::Error {
    invalid(format!("these logs seem to come from more than one cluster: {reason}; pass one cluster's logs at a time"))
}
