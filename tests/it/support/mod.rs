//! Helpers that several tests share.

pub mod allow_list;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod authority;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod board;
pub mod capture;
pub mod command;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod consoles;
#[cfg(target_os = "linux")]
pub mod etcd;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod fault_pairs;
pub mod golden;
#[cfg(target_os = "linux")]
pub mod hooked;
pub mod http;
#[cfg(target_os = "linux")]
pub mod incidents;
#[cfg(target_os = "linux")]
pub mod lan;
pub mod load;
pub mod members;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod mutants;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod node_dirs;
pub mod nodes;
pub mod operator;
pub mod own_process;
pub mod ports;
pub mod processes;
pub mod program;
pub mod proxy;
pub mod recorded_nats;
#[cfg(target_os = "linux")]
pub mod relay;
pub mod replayed;
pub mod require;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod screen;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod scripted;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod second_machine;
#[cfg(target_os = "linux")]
pub mod secured_etcd;
pub mod served;
#[cfg(target_os = "linux")]
pub mod servers;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod session;
pub mod shell;
pub use raft_tui::util::sweep;
#[cfg(target_os = "linux")]
pub mod syncs;
pub mod terminal;
pub mod three_nodes;
pub mod trace_checker;
pub mod unplugged;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod views;
pub mod volume;
pub mod wait;
#[allow(dead_code, reason = "the unit tests use the rest")]
pub mod wire;
