//! Tests that take minutes unless their own code is optimized.

mod mutants;
