//! Tests of the `safety` module.

mod history;
mod history_lines;
mod live;
mod model;
mod traces;
mod wing_gong;
