//! Tests of the `storage` module.

mod contract;
mod crash_points;
mod data_dir;
mod faults;
mod fence;
mod fjall;
mod freeing;
mod gated_files;
mod interrupted;
mod journals;
mod known;
mod recorded_files;
mod simulator;
mod torture;
