//! Tests of the `cores` module.

mod json;
