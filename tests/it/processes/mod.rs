//! The real binary.

mod addresses;
mod attach;
mod backup;
mod certificates;
mod changes;
mod children;
#[cfg(target_os = "linux")]
mod deployments;
mod doors;
mod drill;
mod drill_safety;
mod everyday;
mod exactly_once;
mod exports;
#[cfg(target_os = "linux")]
mod flush_errors;
mod formats;
mod hand_over;
mod hardship;
mod headless;
#[cfg(target_os = "linux")]
mod hostile;
mod identity;
mod idle;
#[cfg(target_os = "linux")]
mod incidents;
mod injectors;
mod kill;
mod lock_service;
mod members;
#[cfg(target_os = "linux")]
mod memory;
mod monitoring;
#[cfg(feature = "mutants")]
mod mutants;
mod nemesis;
#[cfg(target_os = "linux")]
mod netns;
mod node;
mod outages;
#[cfg(target_os = "linux")]
mod power;
mod repeated_commands;
mod restored_disks;
mod screens;
mod scripts;
mod second_cluster;
mod service_user;
mod sim;
mod surroundings;
mod terminal;
mod three_processes;
mod token_file;
mod unix;
mod upgrade;
mod verdicts;
mod walkthroughs;
mod watching;
mod worlds;
