//! Tests of the `storage` module.

mod bodies;
mod contract;
mod crash_points;
mod data_dir;
mod faults;
mod fence;
mod fjall;
mod interrupted;
mod kept_data;
mod peer_stores;
mod recorded_files;
mod remains;
mod simulator;
mod torture;
