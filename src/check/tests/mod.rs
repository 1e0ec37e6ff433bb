//! Tests of the `check` module.

mod histories;
mod history;
mod history_lines;
mod live;
mod traces;
mod verdicts;
