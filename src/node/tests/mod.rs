//! Tests of the `node` module.

mod backlog;
mod cluster;
mod full_disks;
mod full_memory;
mod installing;
mod large_replies;
mod slow_machine;
mod trace_format;
