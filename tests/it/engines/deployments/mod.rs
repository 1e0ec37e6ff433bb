//! The table of deployments and incidents in `tests/deployments`. See
//! `tests/deployment-table.md`.

mod agreement;
mod etcd_3_6;
mod generated;
mod glance;
#[cfg(target_os = "linux")]
mod live;
#[cfg(target_os = "linux")]
mod maintenance;
mod outputs;
mod recorded;
pub mod replies;
#[cfg(target_os = "linux")]
mod sandbox;
mod screens;
mod table;
