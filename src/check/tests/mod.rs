//! Tests of the `check` module.

mod history;
mod history_lines;
mod live;
mod model;
mod traces;
mod wing_gong;
