//! Tests the support for other Raft implementations. The tests cover the reply parsers, the
//! interface that all engines share, and real servers.

mod addresses;
mod conformance;
#[cfg(target_os = "linux")]
mod connecting;
mod deployments;
#[cfg(target_os = "linux")]
mod etcd_access;
#[cfg(target_os = "linux")]
mod etcd_data;
#[cfg(target_os = "linux")]
mod etcd_faults;
#[cfg(target_os = "linux")]
mod etcd_local;
#[cfg(target_os = "linux")]
mod etcd_operations;
mod etcd_replies;
#[cfg(target_os = "linux")]
mod etcd_safeguards;
#[cfg(target_os = "linux")]
mod hooks;
mod hostile;
#[cfg(target_os = "linux")]
mod leaks;
#[cfg(target_os = "linux")]
mod mock_cluster;
#[cfg(target_os = "linux")]
mod nats;
#[cfg(target_os = "linux")]
mod nightly;
mod recorded_replies;
#[cfg(target_os = "linux")]
mod reply_limits;
#[cfg(target_os = "linux")]
mod secrets;
mod settings;
