//! Tests of the `machine` module.

mod contract;
mod kv_commands;
mod kv_listing;
mod kv_store;
mod sessions;
