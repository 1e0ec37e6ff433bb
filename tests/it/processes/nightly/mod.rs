//! Tests that take minutes and need root, or that need an idle machine.

mod incidents;
mod pairs;
mod records;
mod short_pauses;
