//! Tests of the `node` module.

mod backlog;
mod cluster;
mod full_disks;
mod installing;
mod large_replies;
mod slow_machine;
mod trace_format;
