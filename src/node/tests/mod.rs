//! Tests of the `node` module.

mod slow_machine;
mod trace_format;
