//! Tests that call the subcommands directly, without spawning the binary.

mod agreement;
mod commands;
mod forecast;
mod golden;
mod logs;
mod plain;
mod preferences;
mod repeats;
mod replay;
mod status;
mod streams;
mod telemetry;
