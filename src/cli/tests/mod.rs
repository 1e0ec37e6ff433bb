//! Tests for the subcommands that run without the binary.

mod commands;
mod golden;
mod plain;
mod preferences;
mod repeats;
mod status;
mod streams;
mod telemetry;
