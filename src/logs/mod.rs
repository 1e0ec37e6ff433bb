//! Says what servers complained about in their logs, and explains the elections of those that are
//! built on etcd-io/raft or hashicorp/raft.
//!
//! `input` collects files, and `scan` reads each: `records` splits it, `seams` finds where another log begins in it, and `entry`
//! decodes its lines. It keeps those that `messages` recognizes, and `groups` counts all lines by their message. `programs`,
//! `labels` and `members` decide who wrote each line, and `clocks` aligns their times. `timeline` finds the leaders, `causes`
//! explains why each one was replaced, and `downtime` lists starts and stops. `findings` chooses the lines to quote.

mod addresses;
mod bursts;
mod causes;
mod clocks;
mod complaints;
mod downtime;
mod entry;
mod etcd;
mod event;
mod faults;
mod fields;
mod findings;
mod groups;
mod hashicorp;
mod histories;
mod input;
mod labels;
mod line;
mod live;
mod members;
mod messages;
mod omissions;
mod overview;
mod position;
mod programs;
mod quote;
mod ranking;
mod records;
mod report;
mod scan;
mod seams;
mod store;
mod summary;
mod template;
#[cfg(test)]
mod tests;
mod text;
mod timeline;
mod timestamp;
mod trace;
mod window;

use std::io;

pub(crate) use input::Reader;
pub(crate) use live::main_complaints;
pub(crate) use report::Report;
pub(crate) use window::{Bound, Window};

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn several_clusters(reason: &str) -> io::Error {
    invalid(format!("these logs seem to come from more than one cluster: {reason}; pass one cluster's logs at a time"))
}
