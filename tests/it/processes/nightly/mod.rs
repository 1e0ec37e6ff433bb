//! Tests that take minutes and need root.

mod incidents;
