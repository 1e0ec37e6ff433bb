//! Tests that run the real binary.

mod addresses;
mod attach;
mod backup;
mod certificates;
mod checks;
mod child_processes;
mod damaged_directories;
mod dashboard;
mod defaults;
#[cfg(target_os = "linux")]
mod deployments;
mod drill;
mod drill_safety;
mod environment;
mod exactly_once;
mod exports;
#[cfg(target_os = "linux")]
mod figures_and_keys;
mod flush_errors;
mod formats;
mod founders_and_successors;
mod four_uses;
#[cfg(target_os = "linux")]
mod full_memory;
mod headless;
mod histories;
#[cfg(target_os = "linux")]
mod hostile_clients;
mod hosting_modes;
mod identity;
mod idle;
mod injectors;
mod inspection;
mod kill;
mod leadership_transfer;
mod lifecycle;
mod lock_service;
mod many_clients;
mod members;
mod membership_under_load;
#[cfg(target_os = "linux")]
mod memory;
mod monitoring;
mod nemesis;
#[cfg(target_os = "linux")]
mod netns;
#[cfg(target_os = "linux")]
mod nightly;
mod node;
mod on_call;
mod outages;
mod pods;
#[cfg(target_os = "linux")]
mod power_failure;
mod printed_steps;
mod recorder;
mod repeated_commands;
mod replays;
mod resource_faults;
mod restored_disks;
mod round_trips;
mod routes;
mod scripts;
mod second_cluster;
mod service_user;
mod sim;
mod staying_connected;
#[cfg(feature = "mutants")]
mod sweeps;
mod terminal;
mod three_processes;
mod timed_crash;
mod token_file;
mod unblock;
mod unix;
mod verdicts;
mod walkthroughs;
mod watching;
