//! Tests of the `harness` module.

mod json;
