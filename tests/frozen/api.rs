//! Uses the whole documented API of every release. `freeze_api.py` appends to it; never edit it.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]

const _: () = { use raft_tui::Applied as _; };
const _: () = { fn f(value: &raft_tui::Applied) { match value {
    raft_tui::Applied { reply: a0, index: a1, term: a2 } => { let _: &bytes::Bytes = a0; let _: &u64 = a1; let _: &u64 = a2; }
} } };
const _: () = { fn f() where raft_tui::Applied: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::Client as _; };
const _: () = { fn f(value: &raft_tui::Client) { match value {
    raft_tui::Client { .. } => { }
} } };
const _: () = { async fn f<A: std::convert::Into<std::string::String>>(a0: impl std::iter::IntoIterator<Item = A>) -> std::result::Result<raft_tui::Client, raft_tui::ConnectError> { <raft_tui::Client>::connect(a0).await } };
const _: () = { fn f<A: std::convert::Into<std::string::String>>(a0: impl std::iter::IntoIterator<Item = A>) -> raft_tui::ClientBuilder { <raft_tui::Client>::builder(a0) } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Client, a1: impl std::convert::Into<bytes::Bytes>) -> std::result::Result<raft_tui::Applied, raft_tui::SubmitError> { <raft_tui::Client>::submit(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Client, a1: impl std::convert::Into<bytes::Bytes>) -> std::result::Result<bytes::Bytes, raft_tui::ReadError> { <raft_tui::Client>::read(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Client, a1: impl std::convert::Into<bytes::Bytes>) -> std::result::Result<bytes::Bytes, raft_tui::ReadError> { <raft_tui::Client>::read_by_lease(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Client, a1: impl std::convert::Into<bytes::Bytes>) -> std::result::Result<bytes::Bytes, raft_tui::ReadError> { <raft_tui::Client>::read_stale(a0, a1).await } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Client) -> raft_tui::ClusterAdmin { <raft_tui::Client>::admin(a0) } };
const _: () = { fn f() where raft_tui::Client: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::ClientBuilder as _; };
const _: () = { fn f(value: &raft_tui::ClientBuilder) { match value {
    raft_tui::ClientBuilder { .. } => { }
} } };
const _: () = { fn f<>(a0: raft_tui::ClientBuilder, a1: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ClientBuilder { <raft_tui::ClientBuilder>::token_file(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClientBuilder, a1: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ClientBuilder { <raft_tui::ClientBuilder>::tls_ca(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClientBuilder, a1: std::time::Duration) -> raft_tui::ClientBuilder { <raft_tui::ClientBuilder>::client_timeout(a0, a1) } };
const _: () = { async fn f<>(a0: raft_tui::ClientBuilder) -> std::result::Result<raft_tui::Client, raft_tui::ConnectError> { <raft_tui::ClientBuilder>::connect(a0).await } };
const _: () = { fn f() where raft_tui::ClientBuilder: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::Cluster as _; };
const _: () = { fn f(value: &raft_tui::Cluster) { match value {
    raft_tui::Cluster { .. } => { }
} } };
const _: () = { fn f<>() -> raft_tui::ClusterBuilder { <raft_tui::Cluster>::builder() } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Cluster) -> raft_tui::Client { <raft_tui::Cluster>::client(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Cluster) -> raft_tui::Notifications { <raft_tui::Cluster>::events(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Cluster) -> std::option::Option<u64> { <raft_tui::Cluster>::leader(a0) } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: std::time::Duration) -> std::result::Result<u64, raft_tui::OperationError> { <raft_tui::Cluster>::wait_for_leader(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: std::time::Duration) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::wait_for_convergence(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: std::time::Duration) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::wait_for_equal_nodes(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::crash(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::restart(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster, a1: &[&[u64]]) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::partition(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::heal(a0).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::Cluster) -> std::result::Result<u64, raft_tui::OperationError> { <raft_tui::Cluster>::add_node(a0).await } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Cluster) -> raft_tui::ClusterAdmin { <raft_tui::Cluster>::admin(a0) } };
const _: () = { async fn f<>(a0: raft_tui::Cluster) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::Cluster>::shut_down(a0).await } };
const _: () = { fn f() where raft_tui::Cluster: Send + Sync + Unpin {} };

const _: () = { use raft_tui::ClusterAdmin as _; };
const _: () = { fn f(value: &raft_tui::ClusterAdmin) { match value {
    raft_tui::ClusterAdmin { .. } => { }
} } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64, a2: impl std::convert::Into<std::string::String>) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::add_voter(a0, a1, a2).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64, a2: impl std::convert::Into<std::string::String>) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::add_learner(a0, a1, a2).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::promote(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::demote(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::remove(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64, a2: u64, a3: impl std::convert::Into<std::string::String>) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::replace(a0, a1, a2, a3).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: u64) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::transfer_leadership(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ClusterAdmin, a1: impl std::convert::AsRef<std::path::Path>) -> std::result::Result<(), raft_tui::OperationError> { <raft_tui::ClusterAdmin>::backup(a0, a1).await } };
const _: () = { fn f() where raft_tui::ClusterAdmin: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::ClusterBuilder as _; };
const _: () = { fn f(value: &raft_tui::ClusterBuilder) { match value {
    raft_tui::ClusterBuilder { .. } => { }
} } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: u64) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::nodes(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::in_memory(a0) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::data_dir(a0, a1) } };
const _: () = { fn f<M: raft_tui::machine::StateMachine>(a0: raft_tui::ClusterBuilder, a1: impl std::ops::Fn() -> M + std::marker::Send + std::marker::Sync + 'static) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::machine(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: std::time::Duration) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::client_timeout(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: std::time::Duration) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::link_delay(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: bool) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::lease_reads(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ClusterBuilder, a1: u64) -> raft_tui::ClusterBuilder { <raft_tui::ClusterBuilder>::seed(a0, a1) } };
const _: () = { async fn f<>(a0: raft_tui::ClusterBuilder) -> std::result::Result<raft_tui::Cluster, raft_tui::NodeError> { <raft_tui::ClusterBuilder>::start(a0).await } };
const _: () = { fn f() where raft_tui::ClusterBuilder: Send + Sync + Unpin + std::clone::Clone {} };

const _: () = { use raft_tui::ConnectError as _; };
const _: () = { fn f(value: &raft_tui::ConnectError) { match value {
    raft_tui::ConnectError { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ConnectError) -> raft_tui::ErrorKind { <raft_tui::ConnectError>::kind(a0) } };
const _: () = { fn f() where raft_tui::ConnectError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::ErrorKind as _; };
const _: () = { fn f(value: &raft_tui::ErrorKind) { match value {
    raft_tui::ErrorKind::TimedOut {  } => { }
    raft_tui::ErrorKind::NoLeader {  } => { }
    raft_tui::ErrorKind::NotLeader {  } => { }
    raft_tui::ErrorKind::Unreachable {  } => { }
    raft_tui::ErrorKind::NotReady {  } => { }
    raft_tui::ErrorKind::AccessDenied {  } => { }
    raft_tui::ErrorKind::NotMember {  } => { }
    raft_tui::ErrorKind::Removed {  } => { }
    raft_tui::ErrorKind::Halted {  } => { }
    raft_tui::ErrorKind::Stopped {  } => { }
    raft_tui::ErrorKind::InvalidInput {  } => { }
    raft_tui::ErrorKind::Storage {  } => { }
    raft_tui::ErrorKind::AddressUnavailable {  } => { }
    raft_tui::ErrorKind::Other {  } => { }
    _ => { }
} } };
const _: () = { fn f<>(a0: &(dyn std::error::Error + 'static)) -> std::option::Option<raft_tui::ErrorKind> { <raft_tui::ErrorKind>::of(a0) } };
const _: () = { fn f() where raft_tui::ErrorKind: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::NodeError as _; };
const _: () = { fn f(value: &raft_tui::NodeError) { match value {
    raft_tui::NodeError::Settings { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::NodeError::Folder { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::NodeError::Address { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::NodeError::Halted { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::NodeError::NoLeader { 0: a0 } => { let _: &std::string::String = a0; }
    _ => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::NodeError) -> raft_tui::ErrorKind { <raft_tui::NodeError>::kind(a0) } };
const _: () = { fn f() where raft_tui::NodeError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::Notification as _; };
const _: () = { fn f(value: &raft_tui::Notification) { match value {
    raft_tui::Notification { at: a0, kind: a1, .. } => { let _: &std::time::Duration = a0; let _: &raft_tui::NotificationKind = a1; }
} } };
const _: () = { fn f() where raft_tui::Notification: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::NotificationKind as _; };
const _: () = { fn f(value: &raft_tui::NotificationKind) { match value {
    raft_tui::NotificationKind::Elected { node: a0, term: a1 } => { let _: &u64 = a0; let _: &u64 = a1; }
    raft_tui::NotificationKind::Applied { index: a0 } => { let _: &u64 = a0; }
    raft_tui::NotificationKind::Stopped { node: a0 } => { let _: &u64 = a0; }
    raft_tui::NotificationKind::Other {  } => { }
    _ => { }
} } };
const _: () = { fn f() where raft_tui::NotificationKind: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::Notifications as _; };
const _: () = { fn f(value: &raft_tui::Notifications) { match value {
    raft_tui::Notifications { .. } => { }
} } };
const _: () = { async fn f<'s>(a0: &'s mut raft_tui::Notifications) -> std::option::Option<raft_tui::Notification> { <raft_tui::Notifications>::next(a0).await } };
const _: () = { fn f() where raft_tui::Notifications: Send + Sync + Unpin + futures_util::Stream + std::fmt::Debug {} };

const _: () = { use raft_tui::OperationError as _; };
const _: () = { fn f(value: &raft_tui::OperationError) { match value {
    raft_tui::OperationError::Refused { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::OperationError::TimedOut { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::OperationError::Halted { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::OperationError::Ended {  } => { }
    _ => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::OperationError) -> raft_tui::ErrorKind { <raft_tui::OperationError>::kind(a0) } };
const _: () = { fn f() where raft_tui::OperationError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::ReadError as _; };
const _: () = { fn f(value: &raft_tui::ReadError) { match value {
    raft_tui::ReadError { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ReadError) -> raft_tui::ErrorKind { <raft_tui::ReadError>::kind(a0) } };
const _: () = { fn f() where raft_tui::ReadError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::Server as _; };
const _: () = { fn f(value: &raft_tui::Server) { match value {
    raft_tui::Server { .. } => { }
} } };
const _: () = { fn f<>() -> raft_tui::ServerBuilder { <raft_tui::Server>::builder() } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Server) -> std::net::SocketAddr { <raft_tui::Server>::peer_address(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Server) -> std::net::SocketAddr { <raft_tui::Server>::control_address(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Server) -> std::option::Option<std::net::SocketAddr> { <raft_tui::Server>::metrics_address(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::Server) -> raft_tui::ServerHandle { <raft_tui::Server>::handle(a0) } };
const _: () = { async fn f<>(a0: raft_tui::Server) -> std::result::Result<(), raft_tui::NodeError> { <raft_tui::Server>::run(a0).await } };
const _: () = { async fn f<>(a0: raft_tui::Server, a1: impl std::future::Future<Output = ()>) -> std::result::Result<(), raft_tui::NodeError> { <raft_tui::Server>::run_until(a0, a1).await } };
const _: () = { fn f() where raft_tui::Server: Send + Sync + Unpin {} };

const _: () = { use raft_tui::ServerBuilder as _; };
const _: () = { fn f(value: &raft_tui::ServerBuilder) { match value {
    raft_tui::ServerBuilder { .. } => { }
} } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: u64) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::id(a0, a1) } };
const _: () = { fn f<A: std::convert::Into<std::string::String>>(a0: raft_tui::ServerBuilder, a1: impl std::iter::IntoIterator<Item = (u64, A, )>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::peers(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::data_dir(a0, a1) } };
const _: () = { fn f<M: raft_tui::machine::StateMachine>(a0: raft_tui::ServerBuilder, a1: impl std::ops::Fn() -> M + std::marker::Send + std::marker::Sync + 'static) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::machine(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: bool) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::bootstrap(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::string::String>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::listen(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::string::String>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::control(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::string::String>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::cluster(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::path::PathBuf>, a2: impl std::convert::Into<std::path::PathBuf>, a3: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::tls(a0, a1, a2, a3) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::path::PathBuf>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::token_file(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: bool) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::insecure(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: bool) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::chaos(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: u64) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::snapshot_entries(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: bool) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::lease_reads(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: std::time::Duration) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::client_timeout(a0, a1) } };
const _: () = { fn f<A: std::convert::Into<std::string::String>>(a0: raft_tui::ServerBuilder, a1: impl std::iter::IntoIterator<Item = A>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::join(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: bool) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::bootstrap_once(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::string::String>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::advertise_control(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: std::time::Duration) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::election_timeout(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: std::time::Duration) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::heartbeat(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: u16) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::wire_version(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::ServerBuilder, a1: impl std::convert::Into<std::string::String>) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::metrics(a0, a1) } };
const _: () = { fn f<S: raft_tui::storage::Storage + 'static>(a0: raft_tui::ServerBuilder, a1: impl std::ops::Fn(&raft_tui::storage::Identity) -> std::result::Result<S, raft_tui::storage::StorageError> + std::marker::Send + std::marker::Sync + 'static) -> raft_tui::ServerBuilder { <raft_tui::ServerBuilder>::storage(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerBuilder, a1: impl std::convert::AsRef<std::path::Path>) -> std::result::Result<(), raft_tui::NodeError> { <raft_tui::ServerBuilder>::restore(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerBuilder, a1: &raft_tui::ServerBuilder) -> std::result::Result<std::vec::Vec<std::string::String>, raft_tui::NodeError> { <raft_tui::ServerBuilder>::recover(a0, a1) } };
const _: () = { async fn f<>(a0: raft_tui::ServerBuilder) -> std::result::Result<raft_tui::Server, raft_tui::NodeError> { <raft_tui::ServerBuilder>::start(a0).await } };
const _: () = { async fn f<>(a0: raft_tui::ServerBuilder) -> std::result::Result<(), raft_tui::NodeError> { <raft_tui::ServerBuilder>::serve(a0).await } };
const _: () = { fn f() where raft_tui::ServerBuilder: Send + Sync + Unpin + std::clone::Clone {} };

const _: () = { use raft_tui::ServerHandle as _; };
const _: () = { fn f(value: &raft_tui::ServerHandle) { match value {
    raft_tui::ServerHandle { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerHandle) -> std::option::Option<raft_tui::ServerStatus> { <raft_tui::ServerHandle>::status(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerHandle) -> bool { <raft_tui::ServerHandle>::is_leader(a0) } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle, a1: impl std::ops::FnMut(&raft_tui::ServerStatus) -> bool) -> std::option::Option<raft_tui::ServerStatus> { <raft_tui::ServerHandle>::wait_for(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle, a1: &raft_tui::ServerStatus) -> std::option::Option<raft_tui::ServerStatus> { <raft_tui::ServerHandle>::leadership_changed(a0, a1).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle) -> std::result::Result<raft_tui::ServerStatus, raft_tui::ReadError> { <raft_tui::ServerHandle>::barrier(a0).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle, a1: impl std::convert::Into<bytes::Bytes>) -> std::result::Result<bytes::Bytes, raft_tui::ReadError> { <raft_tui::ServerHandle>::read_local(a0, a1).await } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerHandle) -> raft_tui::Notifications { <raft_tui::ServerHandle>::events(a0) } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle) -> std::result::Result<raft_tui::Client, raft_tui::ConnectError> { <raft_tui::ServerHandle>::client(a0).await } };
const _: () = { async fn f<'s>(a0: &'s raft_tui::ServerHandle) -> std::result::Result<raft_tui::ClusterAdmin, raft_tui::ConnectError> { <raft_tui::ServerHandle>::admin(a0).await } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerHandle) { <raft_tui::ServerHandle>::stop(a0) } };
const _: () = { fn f() where raft_tui::ServerHandle: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::ServerStatus as _; };
const _: () = { fn f(value: &raft_tui::ServerStatus) { match value {
    raft_tui::ServerStatus { id: a0, role: a1, term: a2, leader: a3, last_index: a4, commit_index: a5, applied_index: a6, messages_sent: a7, messages_received: a8, voters: a9, learners: a10, .. } => { let _: &u64 = a0; let _: &raft_tui::raft::Role = a1; let _: &u64 = a2; let _: &std::option::Option<u64> = a3; let _: &u64 = a4; let _: &u64 = a5; let _: &u64 = a6; let _: &u64 = a7; let _: &u64 = a8; let _: &std::vec::Vec<u64> = a9; let _: &std::vec::Vec<u64> = a10; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::ServerStatus) -> bool { <raft_tui::ServerStatus>::is_leader(a0) } };
const _: () = { fn f() where raft_tui::ServerStatus: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::SubmitError as _; };
const _: () = { fn f(value: &raft_tui::SubmitError) { match value {
    raft_tui::SubmitError::NotApplied { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::SubmitError::Unknown { 0: a0 } => { let _: &std::string::String = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::SubmitError) -> raft_tui::ErrorKind { <raft_tui::SubmitError>::kind(a0) } };
const _: () = { fn f() where raft_tui::SubmitError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::cores::Activity as _; };
const _: () = { fn f(value: &raft_tui::cores::Activity<'static>) { match value {
    raft_tui::cores::Activity::Input { 0: a0 } => { let _: &&'static raft_tui::raft::Input = a0; }
    raft_tui::cores::Activity::Settled {  } => { }
    raft_tui::cores::Activity::Event { 0: a0 } => { let _: &&'static raft_tui::raft::Event = a0; }
    raft_tui::cores::Activity::Answer { 0: a0, 1: a1 } => { let _: &raft_tui::raft::Ticket = a0; let _: &&'static raft_tui::raft::Outcome = a1; }
    raft_tui::cores::Activity::Write { 0: a0 } => { let _: &&'static raft_tui::raft::Persist = a0; }
    raft_tui::cores::Activity::Synced { 0: a0 } => { let _: &&'static raft_tui::raft::Persist = a0; }
    raft_tui::cores::Activity::Sent { 0: a0 } => { let _: &&'static raft_tui::raft::Send = a0; }
    raft_tui::cores::Activity::Lost { 0: a0, 1: a1 } => { let _: &&'static raft_tui::raft::Envelope = a0; let _: &raft_tui::cores::LossReason = a1; }
} } };
const _: () = { fn f() where raft_tui::cores::Activity<'static>: Copy + Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::Core as _; };
const _: () = { fn f(value: &raft_tui::cores::Core) { match value {
    raft_tui::cores::Core { options: a0, raft: a1, clock_us: a2, disk: a3, machine: a4, outbox: a5, answers: a6, events: a7, snapshots_held: a8, installs_held: a9, .. } => { let _: &raft_tui::raft::Options = a0; let _: &std::option::Option<raft_tui::raft::Raft> = a1; let _: &u64 = a2; let _: &raft_tui::cores::Disk = a3; let _: &raft_tui::cores::Machine = a4; let _: &std::vec::Vec<raft_tui::raft::Send> = a5; let _: &std::vec::Vec<(raft_tui::raft::Ticket, raft_tui::raft::Outcome, )> = a6; let _: &std::vec::Vec<raft_tui::raft::EventKind> = a7; let _: &bool = a8; let _: &bool = a9; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Core) -> std::vec::Vec<raft_tui::raft::LogPosition> { <raft_tui::cores::Core>::log(a0) } };
const _: () = { fn f() where raft_tui::cores::Core: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::Cores as _; };
const _: () = { fn f(value: &raft_tui::cores::Cores<()>) { match value {
    raft_tui::cores::Cores { nodes: a0, wire: a1, cuts: a2, observer: a3, .. } => { let _: &std::collections::BTreeMap<raft_tui::raft::NodeId, raft_tui::cores::Core> = a0; let _: &std::vec::Vec<raft_tui::raft::Envelope> = a1; let _: &std::collections::BTreeSet<(raft_tui::raft::NodeId, raft_tui::raft::NodeId, )> = a2; let _: &() = a3; }
} } };
const _: () = { fn f<>(a0: u64) -> raft_tui::cores::Cores<()> { <raft_tui::cores::Cores<()>>::new(a0) } };
const _: () = { fn f<>(a0: impl std::iter::IntoIterator<Item = raft_tui::raft::Options>, a1: u64, a2: ()) -> raft_tui::cores::Cores<()> { <raft_tui::cores::Cores<()>>::observed(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>) -> std::vec::Vec<raft_tui::raft::NodeId> { <raft_tui::cores::Cores<()>>::ids(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> &'s raft_tui::cores::Core { <raft_tui::cores::Cores<()>>::node(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> &'s mut raft_tui::cores::Core { <raft_tui::cores::Cores<()>>::node_mut(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> &'s raft_tui::raft::Raft { <raft_tui::cores::Cores<()>>::raft(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> raft_tui::raft::Status { <raft_tui::cores::Cores<()>>::status(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> bool { <raft_tui::cores::Cores<()>>::is_up(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>) -> std::option::Option<raft_tui::raft::NodeId> { <raft_tui::cores::Cores<()>>::leader(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: raft_tui::raft::Ticket) -> std::option::Option<&'s raft_tui::raft::Outcome> { <raft_tui::cores::Cores<()>>::answer(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: raft_tui::raft::Input) { <raft_tui::cores::Cores<()>>::step(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: raft_tui::raft::Ticks) { <raft_tui::cores::Cores<()>>::tick(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::Ticks) { <raft_tui::cores::Cores<()>>::tick_all(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::Ticks) { <raft_tui::cores::Cores<()>>::run(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> std::option::Option<raft_tui::raft::Ticks> { <raft_tui::cores::Cores<()>>::campaign(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: impl std::convert::AsRef<[u8]>) -> raft_tui::raft::Ticket { <raft_tui::cores::Cores<()>>::propose(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: impl std::iter::IntoIterator<Item = raft_tui::raft::MemberChange>) -> raft_tui::raft::Ticket { <raft_tui::cores::Cores<()>>::change_members(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: &raft_tui::raft::Options) { <raft_tui::cores::Cores<()>>::join(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) -> raft_tui::raft::Ticket { <raft_tui::cores::Cores<()>>::read(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: std::option::Option<raft_tui::raft::NodeId>) -> raft_tui::raft::Ticket { <raft_tui::cores::Cores<()>>::transfer(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::crash(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::restart(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: raft_tui::cores::Stored) { <raft_tui::cores::Cores<()>>::start_from(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::hold_disk(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::release_disk(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: usize) { <raft_tui::cores::Cores<()>>::sync(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::hold_machine(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::release_machine(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::release_install(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId, a2: raft_tui::raft::Index) { <raft_tui::cores::Cores<()>>::snapshot(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: usize) { <raft_tui::cores::Cores<()>>::deliver_at(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::Envelope) { <raft_tui::cores::Cores<()>>::deliver_message(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: usize) { <raft_tui::cores::Cores<()>>::drop_at(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: impl std::ops::Fn(&raft_tui::raft::Envelope) -> bool) -> std::vec::Vec<raft_tui::raft::Envelope> { <raft_tui::cores::Cores<()>>::take_where(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: impl std::ops::Fn(&raft_tui::raft::Envelope) -> bool) -> usize { <raft_tui::cores::Cores<()>>::deliver_where(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: impl std::ops::Fn(&raft_tui::raft::Envelope) -> bool) -> usize { <raft_tui::cores::Cores<()>>::drop_where(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>) { <raft_tui::cores::Cores<()>>::stabilize(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: &[raft_tui::raft::NodeId]) -> bool { <raft_tui::cores::Cores<()>>::stabilize_among(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: &[std::vec::Vec<raft_tui::raft::NodeId>]) { <raft_tui::cores::Cores<()>>::partition(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>, a1: raft_tui::raft::NodeId) { <raft_tui::cores::Cores<()>>::isolate(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Cores<()>) { <raft_tui::cores::Cores<()>>::heal(a0) } };
const _: () = { fn f() where raft_tui::cores::Cores<()>: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::Disk as _; };
const _: () = { fn f(value: &raft_tui::cores::Disk) { match value {
    raft_tui::cores::Disk { synced: a0, queue: a1, held: a2, lost: a3, promised: a4, files: a5, incoming: a6 } => { let _: &raft_tui::cores::Stored = a0; let _: &std::collections::VecDeque<raft_tui::raft::Persist> = a1; let _: &bool = a2; let _: &bool = a3; let _: &std::option::Option<raft_tui::raft::LogPosition> = a4; let _: &std::collections::BTreeMap<raft_tui::raft::LogPosition, bytes::Bytes> = a5; let _: &std::option::Option<(raft_tui::raft::LogPosition, std::vec::Vec<u8>, )> = a6; }
} } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Disk) -> std::option::Option<raft_tui::raft::Persist> { <raft_tui::cores::Disk>::sync_one(a0) } };
const _: () = { fn f() where raft_tui::cores::Disk: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::LossReason as _; };
const _: () = { fn f(value: &raft_tui::cores::LossReason) { match value {
    raft_tui::cores::LossReason::Dropped {  } => { }
    raft_tui::cores::LossReason::Cut {  } => { }
    raft_tui::cores::LossReason::ReceiverCrashed {  } => { }
} } };
const _: () = { fn f() where raft_tui::cores::LossReason: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::Machine as _; };
const _: () = { fn f(value: &raft_tui::cores::Machine) { match value {
    raft_tui::cores::Machine { commands: a0, digest: a1, applied: a2, held: a3, queue: a4 } => { let _: &std::vec::Vec<(raft_tui::raft::Index, bytes::Bytes, )> = a0; let _: &raft_tui::raft::Digest = a1; let _: &raft_tui::raft::Index = a2; let _: &bool = a3; let _: &std::vec::Vec<raft_tui::raft::Entry> = a4; }
} } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::Machine, a1: &raft_tui::raft::Entry) { <raft_tui::cores::Machine>::apply(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Machine, a1: raft_tui::raft::Index) -> raft_tui::cores::Machine { <raft_tui::cores::Machine>::at(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Machine, a1: raft_tui::raft::SnapshotRequest) -> (raft_tui::raft::SnapshotMeta, bytes::Bytes, ) { <raft_tui::cores::Machine>::snapshot(a0, a1) } };
const _: () = { fn f<>(a0: &raft_tui::raft::SnapshotMeta, a1: &[u8]) -> raft_tui::cores::Machine { <raft_tui::cores::Machine>::restore(a0, a1) } };
const _: () = { fn f() where raft_tui::cores::Machine: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::Observer as _; };
const _: () = { #[derive(Debug)] struct Own; impl raft_tui::cores::Observer for Own {
    fn observe(self: &mut Self, node: raft_tui::raft::NodeId, activity: raft_tui::cores::Activity<'_>, nodes: &std::collections::BTreeMap<raft_tui::raft::NodeId, raft_tui::cores::Core>) { loop {} }
} };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::cores::Observer, a1: raft_tui::raft::NodeId, a2: raft_tui::cores::Activity<'_>, a3: &std::collections::BTreeMap<raft_tui::raft::NodeId, raft_tui::cores::Core>) { <dyn raft_tui::cores::Observer as raft_tui::cores::Observer>::observe(a0, a1, a2, a3) } };

const _: () = { use raft_tui::cores::Stored as _; };
const _: () = { fn f(value: &raft_tui::cores::Stored) { match value {
    raft_tui::cores::Stored { epoch: a0, hard_state: a1, snapshot: a2, base: a3, entries: a4 } => { let _: &raft_tui::raft::Epoch = a0; let _: &raft_tui::raft::HardState = a1; let _: &std::option::Option<(raft_tui::raft::SnapshotMeta, bytes::Bytes, )> = a2; let _: &raft_tui::raft::Base = a3; let _: &std::vec::Vec<raft_tui::raft::Entry> = a4; }
} } };
const _: () = { fn f<>(a0: &[u64], a1: &[bytes::Bytes]) -> raft_tui::cores::Stored { <raft_tui::cores::Stored>::from_terms(a0, a1) } };
const _: () = { fn f<>(a0: raft_tui::cores::Stored, a1: usize, a2: raft_tui::raft::Configuration) -> raft_tui::cores::Stored { <raft_tui::cores::Stored>::with_snapshot(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Stored) -> raft_tui::raft::LogPosition { <raft_tui::cores::Stored>::last(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Stored, a1: raft_tui::raft::Index, a2: raft_tui::raft::Digest) -> bool { <raft_tui::cores::Stored>::holds(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::cores::Stored, a1: std::option::Option<std::string::String>) -> raft_tui::raft::Recovered { <raft_tui::cores::Stored>::recovered(a0, a1) } };
const _: () = { fn f() where raft_tui::cores::Stored: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::json::Interpreter as _; };
const _: () = { fn f(value: &raft_tui::cores::json::Interpreter) { match value {
    raft_tui::cores::json::Interpreter { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::json::Interpreter, a1: &str) -> std::option::Option<raft_tui::cores::json::Response> { <raft_tui::cores::json::Interpreter>::run_line(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::cores::json::Interpreter, a1: &str) -> raft_tui::cores::json::Response { <raft_tui::cores::json::Interpreter>::reject_line(a0, a1) } };
const _: () = { fn f() where raft_tui::cores::json::Interpreter: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::json::Response as _; };
const _: () = { fn f(value: &raft_tui::cores::json::Response) { match value {
    raft_tui::cores::json::Response { json: a0, ok: a1 } => { let _: &bool = a1; }
} } };
const _: () = { fn f() where raft_tui::cores::json::Response: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::cores::json::VERSION as _; };
const _: () = { const C: u64 = raft_tui::cores::json::VERSION; };

const _: () = { use raft_tui::harness::Activity as _; };

const _: () = { use raft_tui::harness::Core as _; };

const _: () = { use raft_tui::harness::Cores as _; };

const _: () = { use raft_tui::harness::Disk as _; };

const _: () = { use raft_tui::harness::LossReason as _; };

const _: () = { use raft_tui::harness::Machine as _; };

const _: () = { use raft_tui::harness::Observer as _; };

const _: () = { use raft_tui::harness::Stored as _; };

const _: () = { use raft_tui::harness::json::Interpreter as _; };

const _: () = { use raft_tui::harness::json::Response as _; };

const _: () = { use raft_tui::harness::json::VERSION as _; };

const _: () = { use raft_tui::machine::ApplyContext as _; };
const _: () = { fn f(value: &raft_tui::machine::ApplyContext) { match value {
    raft_tui::machine::ApplyContext { index: a0, term: a1, time: a2, .. } => { let _: &u64 = a0; let _: &u64 = a1; let _: &std::time::Duration = a2; }
} } };
const _: () = { const fn f<>(a0: u64, a1: u64, a2: std::time::Duration) -> raft_tui::machine::ApplyContext { <raft_tui::machine::ApplyContext>::new(a0, a1, a2) } };
const _: () = { fn f() where raft_tui::machine::ApplyContext: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::Bytes as _; };

const _: () = { use raft_tui::machine::CommandSet as _; };
const _: () = { #[derive(Debug)] struct Own; impl raft_tui::machine::CommandSet for Own {
    fn name(self: &Self) -> &'static str { loop {} }
} };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet) -> &'static str { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::name(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &str) -> std::result::Result<bytes::Bytes, std::string::String> { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::parse_command(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &str) -> std::result::Result<bytes::Bytes, std::string::String> { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::parse_query(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[std::string::String]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::join_words(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::describe_command(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::label_command(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::describe_query(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::describe_reply(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::print_reply(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> raft_tui::machine::ReplyValue { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::reply_value(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> std::option::Option<bool> { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::swapped(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &str) -> std::string::String { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::mask_values(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: u64) -> bytes::Bytes { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::generate(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet) -> &'static [&'static str] { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::command_examples(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet) -> &'static [&'static str] { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::query_examples(a0) } };

const _: () = { use raft_tui::machine::DefaultMachine as _; };
const _: () = { fn f(value: raft_tui::machine::DefaultMachine) -> raft_tui::machine::kv::KvStore { value } };

const _: () = { use raft_tui::machine::Frozen as _; };
const _: () = { fn f(value: raft_tui::machine::Frozen) -> std::boxed::Box<dyn std::ops::FnOnce(&mut dyn std::io::Write) -> std::io::Result<()> + std::marker::Send> { value } };

const _: () = { use raft_tui::machine::InSession as _; };
const _: () = { fn f(value: &raft_tui::machine::InSession) { match value {
    raft_tui::machine::InSession::Opened {  } => { }
    raft_tui::machine::InSession::Applied { command: a0, reply: a1 } => { let _: &bytes::Bytes = a0; let _: &bytes::Bytes = a1; }
    raft_tui::machine::InSession::Repeated { 0: a0 } => { let _: &raft_tui::machine::sessions::KeptReply = a0; }
    raft_tui::machine::InSession::Expired {  } => { }
    raft_tui::machine::InSession::Forgotten {  } => { }
    raft_tui::machine::InSession::TooMany {  } => { }
} } };
const _: () = { fn f() where raft_tui::machine::InSession: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::PlainText as _; };
const _: () = { fn f(value: &raft_tui::machine::PlainText) { match value {
    raft_tui::machine::PlainText {  } => { }
} } };
const _: () = { fn f() where raft_tui::machine::PlainText: Copy + Send + Sync + Unpin + raft_tui::machine::CommandSet + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::ReplicatedState as _; };
const _: () = { fn f(value: &raft_tui::machine::ReplicatedState) { match value {
    raft_tui::machine::ReplicatedState { .. } => { }
} } };
const _: () = { fn f<>(a0: std::boxed::Box<dyn raft_tui::machine::StateMachine>) -> raft_tui::machine::ReplicatedState { <raft_tui::machine::ReplicatedState>::new(a0) } };
const _: () = { fn f<>(a0: std::boxed::Box<dyn raft_tui::machine::StateMachine>, a1: raft_tui::machine::sessions::SessionLimits) -> raft_tui::machine::ReplicatedState { <raft_tui::machine::ReplicatedState>::with_limits(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::ReplicatedState) -> &'s dyn raft_tui::machine::StateMachine { <raft_tui::machine::ReplicatedState>::machine(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::ReplicatedState) -> &'s raft_tui::machine::sessions::Sessions { <raft_tui::machine::ReplicatedState>::sessions(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::ReplicatedState, a1: &[u8], a2: raft_tui::machine::ApplyContext) -> bytes::Bytes { <raft_tui::machine::ReplicatedState>::apply(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::ReplicatedState, a1: &bytes::Bytes, a2: raft_tui::machine::ApplyContext) -> raft_tui::machine::InSession { <raft_tui::machine::ReplicatedState>::apply_in_session(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::ReplicatedState) -> raft_tui::machine::Frozen { <raft_tui::machine::ReplicatedState>::snapshot(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::ReplicatedState, a1: &mut dyn std::io::Read) -> std::io::Result<()> { <raft_tui::machine::ReplicatedState>::restore(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::ReplicatedState) -> u128 { <raft_tui::machine::ReplicatedState>::digest(a0) } };
const _: () = { fn f() where raft_tui::machine::ReplicatedState: Send + Unpin {} };

const _: () = { use raft_tui::machine::ReplyValue as _; };
const _: () = { fn f(value: &raft_tui::machine::ReplyValue) { match value {
    raft_tui::machine::ReplyValue::Done {  } => { }
    raft_tui::machine::ReplyValue::Missing {  } => { }
    raft_tui::machine::ReplyValue::Bool { 0: a0 } => { let _: &bool = a0; }
    raft_tui::machine::ReplyValue::Number { 0: a0 } => { let _: &i64 = a0; }
    raft_tui::machine::ReplyValue::Bytes { 0: a0 } => { let _: &bytes::Bytes = a0; }
    raft_tui::machine::ReplyValue::Entries { entries: a0, more: a1 } => { let _: &std::vec::Vec<(bytes::Bytes, bytes::Bytes, )> = a0; let _: &bool = a1; }
    raft_tui::machine::ReplyValue::Refused { 0: a0 } => { let _: &std::string::String = a0; }
} } };
const _: () = { fn f() where raft_tui::machine::ReplyValue: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::StateDigest as _; };
const _: () = { fn f(value: &raft_tui::machine::StateDigest) { match value {
    raft_tui::machine::StateDigest { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::StateDigest, a1: impl std::convert::AsRef<[u8]>, a2: impl std::convert::AsRef<[u8]>) { <raft_tui::machine::StateDigest>::insert(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::StateDigest, a1: impl std::convert::AsRef<[u8]>, a2: impl std::convert::AsRef<[u8]>) { <raft_tui::machine::StateDigest>::remove(a0, a1, a2) } };
const _: () = { const fn f<'s>(a0: &'s raft_tui::machine::StateDigest) -> u128 { <raft_tui::machine::StateDigest>::value(a0) } };
const _: () = { fn f() where raft_tui::machine::StateDigest: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::StateMachine as _; };
const _: () = { #[derive(Debug)] struct Own; impl raft_tui::machine::StateMachine for Own {
    fn apply(self: &mut Self, command: &[u8], context: raft_tui::machine::ApplyContext) -> bytes::Bytes { loop {} }
    fn query(self: &Self, query: &[u8]) -> bytes::Bytes { loop {} }
    fn snapshot(self: &Self) -> raft_tui::machine::Frozen { loop {} }
    fn restore(self: &mut Self, body: &mut dyn std::io::Read) -> std::io::Result<()> { loop {} }
    fn digest(self: &Self) -> u128 { loop {} }
} };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::machine::StateMachine, a1: &[u8], a2: raft_tui::machine::ApplyContext) -> bytes::Bytes { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::apply(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine, a1: &[u8]) -> bytes::Bytes { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::query(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> raft_tui::machine::Frozen { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::snapshot(a0) } };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::machine::StateMachine, a1: &mut dyn std::io::Read) -> std::io::Result<()> { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::restore(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> u128 { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::digest(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> bool { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::is_quick(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> std::string::String { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::summary(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> &'static dyn raft_tui::machine::CommandSet { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::commands(a0) } };

const _: () = { use raft_tui::machine::by_name as _; };
const _: () = { fn f<>(a0: &str) -> &'static dyn raft_tui::machine::CommandSet { raft_tui::machine::by_name(a0) } };

const _: () = { use raft_tui::machine::default_commands as _; };
const _: () = { fn f<>() -> &'static dyn raft_tui::machine::CommandSet { raft_tui::machine::default_commands() } };

const _: () = { use raft_tui::machine::is_default as _; };
const _: () = { fn f<>(a0: &dyn raft_tui::machine::CommandSet) -> bool { raft_tui::machine::is_default(a0) } };

const _: () = { use raft_tui::machine::kv::FORMAT_VERSION as _; };
const _: () = { const C: u8 = raft_tui::machine::kv::FORMAT_VERSION; };

const _: () = { use raft_tui::machine::kv::KEY_MAX as _; };
const _: () = { const C: usize = raft_tui::machine::kv::KEY_MAX; };

const _: () = { use raft_tui::machine::kv::KvCommand as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvCommand) { match value {
    raft_tui::machine::kv::KvCommand::Set { key: a0, value: a1 } => { let _: &bytes::Bytes = a0; let _: &bytes::Bytes = a1; }
    raft_tui::machine::kv::KvCommand::Delete { key: a0 } => { let _: &bytes::Bytes = a0; }
    raft_tui::machine::kv::KvCommand::Cas { key: a0, expected: a1, new: a2 } => { let _: &bytes::Bytes = a0; let _: &std::option::Option<bytes::Bytes> = a1; let _: &bytes::Bytes = a2; }
    raft_tui::machine::kv::KvCommand::Incr { key: a0, delta: a1 } => { let _: &bytes::Bytes = a0; let _: &i64 = a1; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvCommand) -> bytes::Bytes { <raft_tui::machine::kv::KvCommand>::encode(a0) } };
const _: () = { fn f<>(a0: &[u8]) -> std::result::Result<raft_tui::machine::kv::KvCommand, raft_tui::machine::kv::KvError> { <raft_tui::machine::kv::KvCommand>::decode(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::KvCommand: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::str::FromStr {} };

const _: () = { use raft_tui::machine::kv::KvCommands as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvCommands) { match value {
    raft_tui::machine::kv::KvCommands {  } => { }
} } };
const _: () = { fn f() where raft_tui::machine::kv::KvCommands: Copy + Send + Sync + Unpin + raft_tui::machine::CommandSet + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::kv::KvError as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvError) { match value {
    raft_tui::machine::kv::KvError::Empty {  } => { }
    raft_tui::machine::kv::KvError::Version { 0: a0 } => { let _: &u8 = a0; }
    raft_tui::machine::kv::KvError::Malformed {  } => { }
    raft_tui::machine::kv::KvError::LongKey { 0: a0 } => { let _: &usize = a0; }
    raft_tui::machine::kv::KvError::LongValue { 0: a0 } => { let _: &usize = a0; }
    raft_tui::machine::kv::KvError::Limit { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvError) -> raft_tui::ErrorKind { <raft_tui::machine::kv::KvError>::kind(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::KvError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::machine::kv::KvQuery as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvQuery) { match value {
    raft_tui::machine::kv::KvQuery::Get { key: a0 } => { let _: &bytes::Bytes = a0; }
    raft_tui::machine::kv::KvQuery::List { prefix: a0, limit: a1 } => { let _: &bytes::Bytes = a0; let _: &u64 = a1; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvQuery) -> bytes::Bytes { <raft_tui::machine::kv::KvQuery>::encode(a0) } };
const _: () = { fn f<>(a0: &[u8]) -> std::result::Result<raft_tui::machine::kv::KvQuery, raft_tui::machine::kv::KvError> { <raft_tui::machine::kv::KvQuery>::decode(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::KvQuery: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::str::FromStr {} };

const _: () = { use raft_tui::machine::kv::KvReply as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvReply) { match value {
    raft_tui::machine::kv::KvReply::Stored {  } => { }
    raft_tui::machine::kv::KvReply::Deleted { 0: a0 } => { let _: &bool = a0; }
    raft_tui::machine::kv::KvReply::Swapped { swapped: a0, current: a1 } => { let _: &bool = a0; let _: &std::option::Option<bytes::Bytes> = a1; }
    raft_tui::machine::kv::KvReply::Number { 0: a0 } => { let _: &i64 = a0; }
    raft_tui::machine::kv::KvReply::Value { 0: a0 } => { let _: &std::option::Option<bytes::Bytes> = a0; }
    raft_tui::machine::kv::KvReply::Entries { 0: a0, 1: a1 } => { let _: &std::vec::Vec<(bytes::Bytes, bytes::Bytes, )> = a0; let _: &bool = a1; }
    raft_tui::machine::kv::KvReply::Error { 0: a0 } => { let _: &std::string::String = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvReply) -> bytes::Bytes { <raft_tui::machine::kv::KvReply>::encode(a0) } };
const _: () = { fn f<>(a0: &[u8]) -> std::result::Result<raft_tui::machine::kv::KvReply, raft_tui::machine::kv::KvError> { <raft_tui::machine::kv::KvReply>::decode(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::KvReply: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::machine::kv::KvStore as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvStore) { match value {
    raft_tui::machine::kv::KvStore { .. } => { }
} } };
const _: () = { fn f<>() -> raft_tui::machine::kv::KvStore { <raft_tui::machine::kv::KvStore>::new() } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvStore) -> usize { <raft_tui::machine::kv::KvStore>::len(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvStore) -> bool { <raft_tui::machine::kv::KvStore>::is_empty(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvStore, a1: &[u8]) -> std::option::Option<&'s [u8]> { <raft_tui::machine::kv::KvStore>::get(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::kv::KvStore, a1: raft_tui::machine::kv::KvCommand) -> raft_tui::machine::kv::KvReply { <raft_tui::machine::kv::KvStore>::execute(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvStore, a1: &raft_tui::machine::kv::KvQuery) -> raft_tui::machine::kv::KvReply { <raft_tui::machine::kv::KvStore>::ask(a0, a1) } };
const _: () = { fn f() where raft_tui::machine::kv::KvStore: Send + Sync + Unpin + raft_tui::machine::StateMachine + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::kv::LIST_BYTES_MAX as _; };
const _: () = { const C: usize = raft_tui::machine::kv::LIST_BYTES_MAX; };

const _: () = { use raft_tui::machine::kv::LIST_DEFAULT as _; };
const _: () = { const C: u64 = raft_tui::machine::kv::LIST_DEFAULT; };

const _: () = { use raft_tui::machine::kv::LIST_MAX as _; };
const _: () = { const C: u64 = raft_tui::machine::kv::LIST_MAX; };

const _: () = { use raft_tui::machine::kv::ParseError as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::ParseError) { match value {
    raft_tui::machine::kv::ParseError { word: a0, message: a1 } => { let _: &usize = a0; let _: &std::string::String = a1; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::ParseError) -> raft_tui::ErrorKind { <raft_tui::machine::kv::ParseError>::kind(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::ParseError: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::machine::kv::VALUE_MAX as _; };
const _: () = { const C: usize = raft_tui::machine::kv::VALUE_MAX; };

const _: () = { use raft_tui::machine::kv::describe_command as _; };
const _: () = { fn f<>(a0: &[u8]) -> std::string::String { raft_tui::machine::kv::describe_command(a0) } };

const _: () = { use raft_tui::machine::kv::describe_query as _; };
const _: () = { fn f<>(a0: &[u8]) -> std::string::String { raft_tui::machine::kv::describe_query(a0) } };

const _: () = { use raft_tui::machine::kv::describe_reply as _; };
const _: () = { fn f<>(a0: &[u8]) -> std::string::String { raft_tui::machine::kv::describe_reply(a0) } };

const _: () = { use raft_tui::machine::kv::mask_values as _; };
const _: () = { fn f<>(a0: &str) -> std::string::String { raft_tui::machine::kv::mask_values(a0) } };

const _: () = { use raft_tui::machine::kv::parse_command as _; };
const _: () = { fn f<>(a0: &str) -> std::result::Result<bytes::Bytes, raft_tui::machine::kv::ParseError> { raft_tui::machine::kv::parse_command(a0) } };

const _: () = { use raft_tui::machine::kv::parse_query as _; };
const _: () = { fn f<>(a0: &str) -> std::result::Result<bytes::Bytes, raft_tui::machine::kv::ParseError> { raft_tui::machine::kv::parse_query(a0) } };

const _: () = { use raft_tui::machine::kv::print_word as _; };
const _: () = { fn f<>(a0: &[u8], a1: usize) -> std::string::String { raft_tui::machine::kv::print_word(a0, a1) } };

const _: () = { use raft_tui::machine::sessions::Decision as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::Decision) { match value {
    raft_tui::machine::sessions::Decision::Act {  } => { }
    raft_tui::machine::sessions::Decision::Repeated { 0: a0 } => { let _: &raft_tui::machine::sessions::KeptReply = a0; }
    raft_tui::machine::sessions::Decision::Expired {  } => { }
    raft_tui::machine::sessions::Decision::Forgotten {  } => { }
    raft_tui::machine::sessions::Decision::TooMany {  } => { }
} } };
const _: () = { fn f() where raft_tui::machine::sessions::Decision: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::sessions::KeptReply as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::KeptReply) { match value {
    raft_tui::machine::sessions::KeptReply { index: a0, term: a1, reply: a2 } => { let _: &u64 = a0; let _: &u64 = a1; let _: &bytes::Bytes = a2; }
} } };
const _: () = { fn f() where raft_tui::machine::sessions::KeptReply: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::sessions::SessionLimits as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::SessionLimits) { match value {
    raft_tui::machine::sessions::SessionLimits { sessions: a0, in_flight: a1, kept_bytes: a2, idle: a3 } => { let _: &usize = a0; let _: &usize = a1; let _: &u64 = a2; let _: &std::time::Duration = a3; }
} } };
const _: () = { const C: raft_tui::machine::sessions::SessionLimits = <raft_tui::machine::sessions::SessionLimits>::DEFAULT; };
const _: () = { fn f() where raft_tui::machine::sessions::SessionLimits: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::sessions::SessionRequest as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::SessionRequest) { match value {
    raft_tui::machine::sessions::SessionRequest::Open {  } => { }
    raft_tui::machine::sessions::SessionRequest::Submit { stamp: a0, command: a1 } => { let _: &raft_tui::machine::sessions::Stamp = a0; let _: &bytes::Bytes = a1; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::sessions::SessionRequest) -> bytes::Bytes { <raft_tui::machine::sessions::SessionRequest>::encode(a0) } };
const _: () = { fn f<>(a0: &bytes::Bytes) -> std::option::Option<raft_tui::machine::sessions::SessionRequest> { <raft_tui::machine::sessions::SessionRequest>::decode(a0) } };
const _: () = { fn f() where raft_tui::machine::sessions::SessionRequest: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::sessions::Sessions as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::Sessions) { match value {
    raft_tui::machine::sessions::Sessions { .. } => { }
} } };
const _: () = { fn f<>(a0: raft_tui::machine::sessions::SessionLimits) -> raft_tui::machine::sessions::Sessions { <raft_tui::machine::sessions::Sessions>::new(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::sessions::Sessions) -> usize { <raft_tui::machine::sessions::Sessions>::len(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::sessions::Sessions) -> bool { <raft_tui::machine::sessions::Sessions>::is_empty(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::sessions::Sessions) -> u128 { <raft_tui::machine::sessions::Sessions>::digest(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::sessions::Sessions, a1: raft_tui::machine::ApplyContext) { <raft_tui::machine::sessions::Sessions>::open(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::sessions::Sessions, a1: raft_tui::machine::sessions::Stamp, a2: raft_tui::machine::ApplyContext) -> raft_tui::machine::sessions::Decision { <raft_tui::machine::sessions::Sessions>::decide(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::machine::sessions::Sessions, a1: raft_tui::machine::sessions::Stamp, a2: raft_tui::machine::ApplyContext, a3: &bytes::Bytes) { <raft_tui::machine::sessions::Sessions>::keep(a0, a1, a2, a3) } };
const _: () = { fn f() where raft_tui::machine::sessions::Sessions: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::machine::sessions::Stamp as _; };
const _: () = { fn f(value: &raft_tui::machine::sessions::Stamp) { match value {
    raft_tui::machine::sessions::Stamp { session: a0, number: a1, unanswered: a2 } => { let _: &u64 = a0; let _: &u64 = a1; let _: &u64 = a2; }
} } };
const _: () = { fn f() where raft_tui::machine::sessions::Stamp: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Base as _; };
const _: () = { fn f(value: &raft_tui::raft::Base) { match value {
    raft_tui::raft::Base { position: a0, chain: a1 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &raft_tui::raft::Digest = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::Base: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Batch as _; };
const _: () = { fn f(value: &raft_tui::raft::Batch) { match value {
    raft_tui::raft::Batch { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Batch, a1: std::ops::Range<usize>) -> raft_tui::raft::Batch { <raft_tui::raft::Batch>::slice(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::Batch, a1: usize) { <raft_tui::raft::Batch>::advance(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::Batch: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::convert::From<std::vec::Vec<raft_tui::raft::Entry>> + std::default::Default + std::fmt::Debug + std::iter::FromIterator<raft_tui::raft::Entry> + std::ops::Deref {} };

const _: () = { use raft_tui::raft::Cause as _; };
const _: () = { fn f(value: &raft_tui::raft::Cause) { match value {
    raft_tui::raft::Cause::Boot {  } => { }
    raft_tui::raft::Cause::Tick {  } => { }
    raft_tui::raft::Cause::Message { from: a0, number: a1, kind: a2 } => { let _: &raft_tui::raft::NodeId = a0; let _: &u64 = a1; let _: &raft_tui::raft::MessageKind = a2; }
    raft_tui::raft::Cause::Client { 0: a0 } => { let _: &raft_tui::raft::Ticket = a0; }
    raft_tui::raft::Cause::Disk { number: a0 } => { let _: &u64 = a0; }
    raft_tui::raft::Cause::Machine {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::Cause: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::ChangeMembers as _; };
const _: () = { fn f(value: &raft_tui::raft::ChangeMembers) { match value {
    raft_tui::raft::ChangeMembers { ticket: a0, changes: a1, decided_on: a2 } => { let _: &raft_tui::raft::Ticket = a0; let _: &std::vec::Vec<raft_tui::raft::MemberChange> = a1; let _: &std::option::Option<raft_tui::raft::Index> = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::ChangeMembers: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::ChangeRefusal as _; };
const _: () = { fn f(value: &raft_tui::raft::ChangeRefusal) { match value {
    raft_tui::raft::ChangeRefusal::Nothing {  } => { }
    raft_tui::raft::ChangeRefusal::UsedId { next: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::NotAMember { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::IsVoter { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::IsLearner { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::NoVoters {  } => { }
    raft_tui::raft::ChangeRefusal::Address {  } => { }
    raft_tui::raft::ChangeRefusal::UnderWay {  } => { }
    raft_tui::raft::ChangeRefusal::Transfer {  } => { }
    raft_tui::raft::ChangeRefusal::NotReady {  } => { }
    raft_tui::raft::ChangeRefusal::Changed { now: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::ChangeRefusal::Silent { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::Unread { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::ChangeRefusal::Behind { node: a0, rounds: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &u32 = a1; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::ChangeRefusal) -> raft_tui::ErrorKind { <raft_tui::raft::ChangeRefusal>::kind(a0) } };
const _: () = { fn f() where raft_tui::raft::ChangeRefusal: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::ChunkRequest as _; };
const _: () = { fn f(value: &raft_tui::raft::ChunkRequest) { match value {
    raft_tui::raft::ChunkRequest { meta: a0, to: a1, offset: a2, length: a3 } => { let _: &raft_tui::raft::SnapshotMeta = a0; let _: &raft_tui::raft::NodeId = a1; let _: &u64 = a2; let _: &usize = a3; }
} } };
const _: () = { fn f() where raft_tui::raft::ChunkRequest: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Configuration as _; };
const _: () = { fn f(value: &raft_tui::raft::Configuration) { match value {
    raft_tui::raft::Configuration { .. } => { }
} } };
const _: () = { fn f<>(a0: impl std::iter::IntoIterator<Item = raft_tui::raft::NodeId>) -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::new(a0) } };
const _: () = { fn f<>(a0: u64) -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::first(a0) } };
const _: () = { fn f<>() -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::unknown() } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> &'s [raft_tui::raft::NodeId] { <raft_tui::raft::Configuration>::voters(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> &'s [raft_tui::raft::NodeId] { <raft_tui::raft::Configuration>::outgoing(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> &'s [raft_tui::raft::NodeId] { <raft_tui::raft::Configuration>::learners(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> raft_tui::raft::Index { <raft_tui::raft::Configuration>::index(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> raft_tui::raft::Index { <raft_tui::raft::Configuration>::members_since(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> u16 { <raft_tui::raft::Configuration>::log_version(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> raft_tui::raft::NodeId { <raft_tui::raft::Configuration>::next_id(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> &'s std::collections::BTreeMap<raft_tui::raft::NodeId, std::string::String> { <raft_tui::raft::Configuration>::addresses(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> bool { <raft_tui::raft::Configuration>::is_joint(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> std::vec::Vec<raft_tui::raft::NodeId> { <raft_tui::raft::Configuration>::members(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: raft_tui::raft::NodeId) -> bool { <raft_tui::raft::Configuration>::is_voter(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: raft_tui::raft::NodeId) -> bool { <raft_tui::raft::Configuration>::is_member(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: raft_tui::raft::NodeId) -> bool { <raft_tui::raft::Configuration>::has_removed(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> usize { <raft_tui::raft::Configuration>::majority(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: impl std::ops::Fn(raft_tui::raft::NodeId) -> bool) -> bool { <raft_tui::raft::Configuration>::is_majority(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: impl std::ops::Fn(raft_tui::raft::NodeId) -> bool) -> &'s [raft_tui::raft::NodeId] { <raft_tui::raft::Configuration>::weakest(a0, a1) } };
const _: () = { fn f<'s, T: std::marker::Copy + std::default::Default + std::cmp::Ord>(a0: &'s raft_tui::raft::Configuration, a1: impl std::ops::Fn(raft_tui::raft::NodeId) -> T) -> T { <raft_tui::raft::Configuration>::reached_by_majority(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: &[raft_tui::raft::MemberChange]) -> std::result::Result<raft_tui::raft::Configuration, raft_tui::raft::ChangeRefusal> { <raft_tui::raft::Configuration>::changed(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::after_joint(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: raft_tui::raft::NodeId) -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::only(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration, a1: raft_tui::raft::Index) -> raft_tui::raft::Configuration { <raft_tui::raft::Configuration>::at(a0, a1) } };
const _: () = { fn f<>(a0: &raft_tui::raft::Entry) -> std::option::Option<raft_tui::raft::Configuration> { <raft_tui::raft::Configuration>::of(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> bool { <raft_tui::raft::Configuration>::is_first(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Configuration) -> u16 { <raft_tui::raft::Configuration>::version(a0) } };
const _: () = { fn f() where raft_tui::raft::Configuration: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::Digest as _; };
const _: () = { fn f(value: &raft_tui::raft::Digest) { match value {
    raft_tui::raft::Digest { 0: a0 } => { let _: &u128 = a0; }
} } };
const _: () = { fn f() where raft_tui::raft::Digest: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::Effects as _; };
const _: () = { fn f(value: &raft_tui::raft::Effects) { match value {
    raft_tui::raft::Effects { sends: a0, persist: a1, apply: a2, replies: a3, events: a4, take_snapshot: a5, read_chunks: a6 } => { let _: &std::vec::Vec<raft_tui::raft::Send> = a0; let _: &std::option::Option<raft_tui::raft::Persist> = a1; let _: &raft_tui::raft::Batch = a2; let _: &std::vec::Vec<(raft_tui::raft::Ticket, raft_tui::raft::Outcome, )> = a3; let _: &std::vec::Vec<raft_tui::raft::Event> = a4; let _: &std::option::Option<raft_tui::raft::SnapshotRequest> = a5; let _: &std::vec::Vec<raft_tui::raft::ChunkRequest> = a6; }
} } };
const _: () = { fn f() where raft_tui::raft::Effects: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Entry as _; };
const _: () = { fn f(value: &raft_tui::raft::Entry) { match value {
    raft_tui::raft::Entry { term: a0, index: a1, kind: a2, proposed_at_us: a3, command: a4, chain: a5 } => { let _: &raft_tui::raft::Term = a0; let _: &raft_tui::raft::Index = a1; let _: &raft_tui::raft::EntryKind = a2; let _: &u64 = a3; let _: &bytes::Bytes = a4; let _: &raft_tui::raft::Digest = a5; }
} } };
const _: () = { fn f<>(a0: raft_tui::raft::Digest, a1: raft_tui::raft::LogPosition, a2: raft_tui::raft::EntryKind, a3: u64, a4: bytes::Bytes) -> raft_tui::raft::Entry { <raft_tui::raft::Entry>::chained(a0, a1, a2, a3, a4) } };
const _: () = { const fn f<'s>(a0: &'s raft_tui::raft::Entry) -> raft_tui::raft::LogPosition { <raft_tui::raft::Entry>::position(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Entry, a1: raft_tui::raft::Digest) -> bool { <raft_tui::raft::Entry>::continues(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Entry) -> u64 { <raft_tui::raft::Entry>::cost_bytes(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Entry) -> u16 { <raft_tui::raft::Entry>::version(a0) } };
const _: () = { fn f() where raft_tui::raft::Batch: std::iter::FromIterator<raft_tui::raft::Entry> {} };
const _: () = { fn f() where raft_tui::raft::Entry: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::EntryKind as _; };
const _: () = { fn f(value: &raft_tui::raft::EntryKind) { match value {
    raft_tui::raft::EntryKind::NoOp {  } => { }
    raft_tui::raft::EntryKind::Command {  } => { }
    raft_tui::raft::EntryKind::Configuration {  } => { }
    raft_tui::raft::EntryKind::Session {  } => { }
} } };
const _: () = { const fn f<>(a0: raft_tui::raft::EntryKind) -> bool { <raft_tui::raft::EntryKind>::is_from_client(a0) } };
const _: () = { fn f() where raft_tui::raft::EntryKind: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Envelope as _; };
const _: () = { fn f(value: &raft_tui::raft::Envelope) { match value {
    raft_tui::raft::Envelope { from: a0, to: a1, epoch: a2, number: a3, term: a4, message: a5 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::NodeId = a1; let _: &raft_tui::raft::Epoch = a2; let _: &u64 = a3; let _: &raft_tui::raft::Term = a4; let _: &raft_tui::raft::Message = a5; }
} } };
const _: () = { fn f() where raft_tui::raft::Envelope: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::Epoch as _; };
const _: () = { fn f(value: &raft_tui::raft::Epoch) { match value {
    raft_tui::raft::Epoch { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { const C: raft_tui::raft::Epoch = <raft_tui::raft::Epoch>::ZERO; };
const _: () = { const fn f<>(a0: raft_tui::raft::Epoch) -> raft_tui::raft::Epoch { <raft_tui::raft::Epoch>::next(a0) } };
const _: () = { const fn f<>(a0: raft_tui::raft::Epoch) -> raft_tui::raft::Epoch { <raft_tui::raft::Epoch>::previous(a0) } };
const _: () = { fn f() where raft_tui::raft::Epoch: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::default::Default + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::Event as _; };
const _: () = { fn f(value: &raft_tui::raft::Event) { match value {
    raft_tui::raft::Event { term: a0, cause: a1, kind: a2 } => { let _: &raft_tui::raft::Term = a0; let _: &raft_tui::raft::Cause = a1; let _: &raft_tui::raft::EventKind = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::Event: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::EventKind as _; };
const _: () = { fn f(value: &raft_tui::raft::EventKind) { match value {
    raft_tui::raft::EventKind::Started { epoch: a0, last: a1, snapshot: a2, quarantined: a3 } => { let _: &raft_tui::raft::Epoch = a0; let _: &raft_tui::raft::LogPosition = a1; let _: &raft_tui::raft::Index = a2; let _: &bool = a3; }
    raft_tui::raft::EventKind::ElectionTimeout { waited_ticks: a0 } => { let _: &u64 = a0; }
    raft_tui::raft::EventKind::BecamePreCandidate { campaign_term: a0 } => { let _: &raft_tui::raft::Term = a0; }
    raft_tui::raft::EventKind::BecameCandidate {  } => { }
    raft_tui::raft::EventKind::VoteCounted { from: a0, granted: a1, pre: a2, have: a3, need: a4 } => { let _: &raft_tui::raft::NodeId = a0; let _: &bool = a1; let _: &bool = a2; let _: &usize = a3; let _: &usize = a4; }
    raft_tui::raft::EventKind::BecameLeader {  } => { }
    raft_tui::raft::EventKind::BecameFollower { leader: a0 } => { let _: &std::option::Option<raft_tui::raft::NodeId> = a0; }
    raft_tui::raft::EventKind::SteppedDown { why: a0 } => { let _: &raft_tui::raft::event::StepDownReason = a0; }
    raft_tui::raft::EventKind::Voted { candidate: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::EventKind::VoteRefused { candidate: a0, pre: a1, why: a2 } => { let _: &raft_tui::raft::NodeId = a0; let _: &bool = a1; let _: &raft_tui::raft::event::VoteRefusal = a2; }
    raft_tui::raft::EventKind::PreVoteGranted { candidate: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::EventKind::Appended { first: a0, last: a1 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &raft_tui::raft::LogPosition = a1; }
    raft_tui::raft::EventKind::Truncated { from: a0, to: a1 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::Index = a1; }
    raft_tui::raft::EventKind::Durable { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::Committed { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::Applied { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::PeerRejected { peer: a0, next: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Index = a1; }
    raft_tui::raft::EventKind::PeerMode { peer: a0, mode: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::event::ProgressMode = a1; }
    raft_tui::raft::EventKind::PeerRestarted { peer: a0, epoch: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Epoch = a1; }
    raft_tui::raft::EventKind::PeerLostData { peer: a0, had: a1, has: a2 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Index = a1; let _: &raft_tui::raft::Index = a2; }
    raft_tui::raft::EventKind::SnapshotTaken { last: a0, size_bytes: a1 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &u64 = a1; }
    raft_tui::raft::EventKind::SnapshotReceived { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::EventKind::SnapshotInstalled { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::EventKind::Compacted { first: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::Quarantined {  } => { }
    raft_tui::raft::EventKind::QuarantineLeft {  } => { }
    raft_tui::raft::EventKind::Ignored { from: a0, message: a1, why: a2 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::MessageKind = a1; let _: &raft_tui::raft::event::IgnoreReason = a2; }
    raft_tui::raft::EventKind::Violated { evidence: a0 } => { let _: &std::string::String = a0; }
    raft_tui::raft::EventKind::SnapshotDamaged { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::EventKind::MembersChanged { configuration: a0 } => { let _: &raft_tui::raft::Configuration = a0; }
    raft_tui::raft::EventKind::Removed { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::StateDisputed { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::EventKind::TransferStarted { to: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::EventKind::TransferFailed { to: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
} } };
const _: () = { const fn f<'s>(a0: &'s raft_tui::raft::EventKind) -> bool { <raft_tui::raft::EventKind>::is_about_leadership(a0) } };
const _: () = { fn f() where raft_tui::raft::EventKind: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::HardState as _; };
const _: () = { fn f(value: &raft_tui::raft::HardState) { match value {
    raft_tui::raft::HardState { current_term: a0, voted_for: a1 } => { let _: &raft_tui::raft::Term = a0; let _: &std::option::Option<raft_tui::raft::NodeId> = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::HardState: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Incarnation as _; };
const _: () = { fn f(value: &raft_tui::raft::Incarnation) { match value {
    raft_tui::raft::Incarnation { epoch: a0, boot: a1 } => { let _: &raft_tui::raft::Epoch = a0; let _: &u128 = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::Incarnation: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Index as _; };
const _: () = { fn f(value: &raft_tui::raft::Index) { match value {
    raft_tui::raft::Index { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { const C: raft_tui::raft::Index = <raft_tui::raft::Index>::ZERO; };
const _: () = { const fn f<>(a0: raft_tui::raft::Index) -> raft_tui::raft::Index { <raft_tui::raft::Index>::next(a0) } };
const _: () = { const fn f<>(a0: raft_tui::raft::Index) -> raft_tui::raft::Index { <raft_tui::raft::Index>::previous(a0) } };
const _: () = { fn f() where raft_tui::raft::Index: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::default::Default + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::Input as _; };
const _: () = { fn f(value: &raft_tui::raft::Input) { match value {
    raft_tui::raft::Input::Tick {  } => { }
    raft_tui::raft::Input::Receive { 0: a0 } => { let _: &raft_tui::raft::Envelope = a0; }
    raft_tui::raft::Input::Propose { 0: a0 } => { let _: &raft_tui::raft::Proposal = a0; }
    raft_tui::raft::Input::ChangeMembers { 0: a0 } => { let _: &raft_tui::raft::ChangeMembers = a0; }
    raft_tui::raft::Input::Read { 0: a0 } => { let _: &raft_tui::raft::Ticket = a0; }
    raft_tui::raft::Input::LeaseRead { 0: a0 } => { let _: &raft_tui::raft::Ticket = a0; }
    raft_tui::raft::Input::Transfer { ticket: a0, to: a1 } => { let _: &raft_tui::raft::Ticket = a0; let _: &std::option::Option<raft_tui::raft::NodeId> = a1; }
    raft_tui::raft::Input::Versions { 0: a0 } => { let _: &std::collections::BTreeMap<raft_tui::raft::NodeId, u16> = a0; }
    raft_tui::raft::Input::Persisted { 0: a0 } => { let _: &raft_tui::raft::SyncPoint = a0; }
    raft_tui::raft::Input::Applied { 0: a0 } => { let _: &std::vec::Vec<(raft_tui::raft::Index, raft_tui::raft::Digest, )> = a0; }
    raft_tui::raft::Input::SnapshotTaken { 0: a0 } => { let _: &raft_tui::raft::SnapshotMeta = a0; }
    raft_tui::raft::Input::SnapshotInstalled { 0: a0 } => { let _: &raft_tui::raft::SnapshotMeta = a0; }
    raft_tui::raft::Input::ChunkRead { last: a0, to: a1, offset: a2, chunk: a3 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &raft_tui::raft::NodeId = a1; let _: &u64 = a2; let _: &bytes::Bytes = a3; }
    raft_tui::raft::Input::SnapshotDamaged { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
} } };
const _: () = { fn f() where raft_tui::raft::Input: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::LOG_VERSION_SINCE as _; };
const _: () = { const C: u16 = raft_tui::raft::LOG_VERSION_SINCE; };

const _: () = { use raft_tui::raft::LogPosition as _; };
const _: () = { fn f(value: &raft_tui::raft::LogPosition) { match value {
    raft_tui::raft::LogPosition { index: a0, term: a1 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::Term = a1; }
} } };
const _: () = { const C: raft_tui::raft::LogPosition = <raft_tui::raft::LogPosition>::ZERO; };
const _: () = { const fn f<>(a0: u64, a1: u64) -> raft_tui::raft::LogPosition { <raft_tui::raft::LogPosition>::new(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::LogPosition: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::default::Default + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::LogVersion as _; };
const _: () = { fn f(value: &raft_tui::raft::LogVersion) { match value {
    raft_tui::raft::LogVersion { version: a0, waits_for: a1 } => { let _: &u16 = a0; let _: &std::option::Option<raft_tui::raft::NodeId> = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::LogVersion: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::MEMBERS_SINCE as _; };
const _: () = { const C: u16 = raft_tui::raft::MEMBERS_SINCE; };

const _: () = { use raft_tui::raft::MemberChange as _; };
const _: () = { fn f(value: &raft_tui::raft::MemberChange) { match value {
    raft_tui::raft::MemberChange::Add { node: a0, address: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &std::string::String = a1; }
    raft_tui::raft::MemberChange::Promote { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::MemberChange::Demote { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::MemberChange::Remove { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::MemberChange::Move { node: a0, address: a1 } => { let _: &raft_tui::raft::NodeId = a0; let _: &std::string::String = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::MemberChange: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::Message as _; };
const _: () = { fn f(value: &raft_tui::raft::Message) { match value {
    raft_tui::raft::Message::PreVote { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::Message::PreVoteReply { campaign_term: a0, granted: a1 } => { let _: &raft_tui::raft::Term = a0; let _: &bool = a1; }
    raft_tui::raft::Message::RequestVote { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::Message::RequestVoteReply { granted: a0 } => { let _: &bool = a0; }
    raft_tui::raft::Message::AppendEntries { 0: a0 } => { let _: &raft_tui::raft::message::AppendEntries = a0; }
    raft_tui::raft::Message::AppendEntriesReply { 0: a0 } => { let _: &raft_tui::raft::message::AppendEntriesReply = a0; }
    raft_tui::raft::Message::InstallSnapshot { 0: a0 } => { let _: &raft_tui::raft::message::InstallSnapshot = a0; }
    raft_tui::raft::Message::InstallSnapshotReply { 0: a0 } => { let _: &raft_tui::raft::message::InstallSnapshotReply = a0; }
    raft_tui::raft::Message::ReadIndex { ticket: a0 } => { let _: &raft_tui::raft::Ticket = a0; }
    raft_tui::raft::Message::ReadIndexReply { ticket: a0, your_epoch: a1, index: a2 } => { let _: &raft_tui::raft::Ticket = a0; let _: &raft_tui::raft::Epoch = a1; let _: &raft_tui::raft::Index = a2; }
    raft_tui::raft::Message::LostEntries { had: a0, your_epoch: a1 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::Epoch = a1; }
    raft_tui::raft::Message::TimeoutNow { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::Message::TransferVote { last: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::Message::Removed { index: a0 } => { let _: &raft_tui::raft::Index = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Message) -> raft_tui::raft::MessageKind { <raft_tui::raft::Message>::kind(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Message) -> u64 { <raft_tui::raft::Message>::cost_bytes(a0) } };
const _: () = { fn f<>(a0: raft_tui::raft::Message, a1: u16) -> std::option::Option<raft_tui::raft::Message> { <raft_tui::raft::Message>::for_version(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::Message: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::MessageKind as _; };
const _: () = { fn f(value: &raft_tui::raft::MessageKind) { match value {
    raft_tui::raft::MessageKind::PreVote {  } => { }
    raft_tui::raft::MessageKind::PreVoteReply {  } => { }
    raft_tui::raft::MessageKind::RequestVote {  } => { }
    raft_tui::raft::MessageKind::RequestVoteReply {  } => { }
    raft_tui::raft::MessageKind::Heartbeat {  } => { }
    raft_tui::raft::MessageKind::AppendEntries {  } => { }
    raft_tui::raft::MessageKind::AppendEntriesReply {  } => { }
    raft_tui::raft::MessageKind::InstallSnapshot {  } => { }
    raft_tui::raft::MessageKind::InstallSnapshotReply {  } => { }
    raft_tui::raft::MessageKind::ReadIndex {  } => { }
    raft_tui::raft::MessageKind::ReadIndexReply {  } => { }
    raft_tui::raft::MessageKind::LostEntries {  } => { }
    raft_tui::raft::MessageKind::TimeoutNow {  } => { }
    raft_tui::raft::MessageKind::TransferVote {  } => { }
    raft_tui::raft::MessageKind::Removed {  } => { }
} } };
const _: () = { const C: [raft_tui::raft::MessageKind; 15] = <raft_tui::raft::MessageKind>::ALL; };
const _: () = { const fn f<>(a0: raft_tui::raft::MessageKind) -> &'static str { <raft_tui::raft::MessageKind>::name(a0) } };
const _: () = { fn f() where raft_tui::raft::MessageKind: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::NodeId as _; };
const _: () = { fn f(value: &raft_tui::raft::NodeId) { match value {
    raft_tui::raft::NodeId { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { fn f() where raft_tui::raft::NodeId: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::str::FromStr {} };

const _: () = { use raft_tui::raft::Options as _; };
const _: () = { fn f(value: &raft_tui::raft::Options) { match value {
    raft_tui::raft::Options { id: a0, configuration: a1, election_timeout_ticks: a2, election_timeout_max_ticks: a3, heartbeat_ticks: a4, disk_stall_ticks: a5, pre_vote: a6, check_quorum: a7, leases: a8, reads: a9, log_version: a10, clock_drift_permille: a11, append_entries_max: a12, append_bytes_max: a13, window_messages: a14, window_bytes: a15, chunk_bytes: a16, uncommitted_bytes_max: a17, unapplied_entries_max: a18, snapshot_entries: a19, snapshot_bytes: a20, keep_entries: a21, keep_in_memory_bytes: a22, apply_bytes_max: a23 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Configuration = a1; let _: &raft_tui::raft::Ticks = a2; let _: &std::option::Option<raft_tui::raft::Ticks> = a3; let _: &raft_tui::raft::Ticks = a4; let _: &raft_tui::raft::Ticks = a5; let _: &bool = a6; let _: &bool = a7; let _: &bool = a8; let _: &u16 = a9; let _: &u16 = a10; let _: &u32 = a11; let _: &usize = a12; let _: &u64 = a13; let _: &usize = a14; let _: &u64 = a15; let _: &usize = a16; let _: &u64 = a17; let _: &u64 = a18; let _: &u64 = a19; let _: &u64 = a20; let _: &u64 = a21; let _: &u64 = a22; let _: &u64 = a23; }
} } };
const _: () = { fn f<>(a0: raft_tui::raft::NodeId, a1: raft_tui::raft::Configuration) -> raft_tui::raft::Options { <raft_tui::raft::Options>::new(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Options) -> raft_tui::raft::Ticks { <raft_tui::raft::Options>::longest_election_timeout_ticks(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Options, a1: u32) -> raft_tui::raft::Ticks { <raft_tui::raft::Options>::longest_election_timeout_after(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::Options: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Outcome as _; };
const _: () = { fn f(value: &raft_tui::raft::Outcome) { match value {
    raft_tui::raft::Outcome::Appended { 0: a0 } => { let _: &raft_tui::raft::LogPosition = a0; }
    raft_tui::raft::Outcome::NotLeader { leader: a0 } => { let _: &std::option::Option<raft_tui::raft::NodeId> = a0; }
    raft_tui::raft::Outcome::ChangeRefused { 0: a0 } => { let _: &raft_tui::raft::ChangeRefusal = a0; }
    raft_tui::raft::Outcome::Unread {  } => { }
    raft_tui::raft::Outcome::TooLong { bytes: a0 } => { let _: &usize = a0; }
    raft_tui::raft::Outcome::Busy { uncommitted_bytes: a0 } => { let _: &u64 = a0; }
    raft_tui::raft::Outcome::ReadReady { 0: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::Outcome::ReadAborted { leader: a0 } => { let _: &std::option::Option<raft_tui::raft::NodeId> = a0; }
    raft_tui::raft::Outcome::Transferred { 0: a0 } => { let _: &std::result::Result<raft_tui::raft::NodeId, raft_tui::raft::TransferError> = a0; }
} } };
const _: () = { fn f() where raft_tui::raft::Outcome: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::OutgoingMessage as _; };

const _: () = { use raft_tui::raft::PeerStatus as _; };
const _: () = { fn f(value: &raft_tui::raft::PeerStatus) { match value {
    raft_tui::raft::PeerStatus { id: a0, match_index: a1, next_index: a2, mode: a3, in_flight_messages: a4, in_flight_bytes: a5, silent_ticks: a6, snapshot: a7, counted: a8 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Index = a1; let _: &raft_tui::raft::Index = a2; let _: &raft_tui::raft::event::ProgressMode = a3; let _: &usize = a4; let _: &u64 = a5; let _: &raft_tui::raft::Ticks = a6; let _: &std::option::Option<(u64, u64, )> = a7; let _: &bool = a8; }
} } };
const _: () = { fn f() where raft_tui::raft::PeerStatus: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Persist as _; };
const _: () = { fn f(value: &raft_tui::raft::Persist) { match value {
    raft_tui::raft::Persist { point: a0, hard_state: a1, truncate_from: a2, entries: a3, snapshot: a4, compact_to: a5, pieces: a6 } => { let _: &raft_tui::raft::SyncPoint = a0; let _: &std::option::Option<raft_tui::raft::HardState> = a1; let _: &std::option::Option<raft_tui::raft::Index> = a2; let _: &raft_tui::raft::Batch = a3; let _: &std::option::Option<raft_tui::raft::PersistSnapshot> = a4; let _: &std::option::Option<raft_tui::raft::Base> = a5; let _: &std::vec::Vec<raft_tui::raft::SnapshotPiece> = a6; }
} } };
const _: () = { fn f() where raft_tui::raft::Persist: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::PersistSnapshot as _; };
const _: () = { fn f(value: &raft_tui::raft::PersistSnapshot) { match value {
    raft_tui::raft::PersistSnapshot { meta: a0, discard_log: a1 } => { let _: &raft_tui::raft::SnapshotMeta = a0; let _: &bool = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::PersistSnapshot: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Proposal as _; };
const _: () = { fn f(value: &raft_tui::raft::Proposal) { match value {
    raft_tui::raft::Proposal { ticket: a0, kind: a1, command: a2, proposed_at_us: a3 } => { let _: &raft_tui::raft::Ticket = a0; let _: &raft_tui::raft::EntryKind = a1; let _: &bytes::Bytes = a2; let _: &u64 = a3; }
} } };
const _: () = { fn f() where raft_tui::raft::Proposal: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::READS_WAITING_MAX as _; };
const _: () = { const C: usize = raft_tui::raft::READS_WAITING_MAX; };

const _: () = { use raft_tui::raft::Raft as _; };
const _: () = { fn f(value: &raft_tui::raft::Raft) { match value {
    raft_tui::raft::Raft { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::Ticks { <raft_tui::raft::Raft>::idle_ticks(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> std::option::Option<u64> { <raft_tui::raft::Raft>::lease_until_us(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> std::option::Option<raft_tui::raft::SnapshotRequest> { <raft_tui::raft::Raft>::snapshot_request(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::NodeId { <raft_tui::raft::Raft>::id(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> bool { <raft_tui::raft::Raft>::is_leader(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> bool { <raft_tui::raft::Raft>::is_candidate(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::Term { <raft_tui::raft::Raft>::current_term(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::Index { <raft_tui::raft::Raft>::durable(a0) } };
const _: () = { const fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::Index { <raft_tui::raft::Raft>::applied(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> std::option::Option<&'s str> { <raft_tui::raft::Raft>::halted(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft, a1: raft_tui::raft::Index) -> &'s raft_tui::raft::Configuration { <raft_tui::raft::Raft>::configuration_at(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft, a1: raft_tui::raft::Index) -> std::option::Option<&'s raft_tui::raft::Entry> { <raft_tui::raft::Raft>::entry(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> raft_tui::raft::Status { <raft_tui::raft::Raft>::status(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> u16 { <raft_tui::raft::Raft>::log_version(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> u16 { <raft_tui::raft::Raft>::present_version(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::Raft, a1: u16) { <raft_tui::raft::Raft>::has_version(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Raft) -> bool { <raft_tui::raft::Raft>::wants_versions(a0) } };
const _: () = { fn f<>(a0: raft_tui::raft::Options, a1: raft_tui::raft::Recovered, a2: u64) -> raft_tui::raft::Raft { <raft_tui::raft::Raft>::new(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::Raft, a1: u64, a2: raft_tui::raft::Input) { <raft_tui::raft::Raft>::step(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::Raft) -> raft_tui::raft::Effects { <raft_tui::raft::Raft>::take_effects(a0) } };
const _: () = { fn f() where raft_tui::raft::Raft: Send + Sync + Unpin + std::clone::Clone + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Recovered as _; };
const _: () = { fn f(value: &raft_tui::raft::Recovered) { match value {
    raft_tui::raft::Recovered { epoch: a0, hard_state: a1, snapshot: a2, base: a3, entries: a4, quarantine: a5, promised: a6 } => { let _: &raft_tui::raft::Epoch = a0; let _: &raft_tui::raft::HardState = a1; let _: &std::option::Option<raft_tui::raft::SnapshotMeta> = a2; let _: &raft_tui::raft::Base = a3; let _: &std::vec::Vec<raft_tui::raft::Entry> = a4; let _: &std::option::Option<std::string::String> = a5; let _: &std::option::Option<raft_tui::raft::LogPosition> = a6; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::Recovered, a1: &raft_tui::raft::Configuration) -> raft_tui::raft::Configuration { <raft_tui::raft::Recovered>::configuration(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::Recovered: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Role as _; };
const _: () = { fn f(value: &raft_tui::raft::Role) { match value {
    raft_tui::raft::Role::Follower {  } => { }
    raft_tui::raft::Role::PreCandidate {  } => { }
    raft_tui::raft::Role::Candidate {  } => { }
    raft_tui::raft::Role::Leader {  } => { }
} } };
const _: () = { const fn f<>(a0: raft_tui::raft::Role) -> &'static str { <raft_tui::raft::Role>::name(a0) } };
const _: () = { fn f() where raft_tui::raft::Role: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::SESSIONS_SINCE as _; };
const _: () = { const C: u16 = raft_tui::raft::SESSIONS_SINCE; };

const _: () = { use raft_tui::raft::Send as _; };
const _: () = { fn f(value: &raft_tui::raft::Send) { match value {
    raft_tui::raft::Send { after: a0, envelope: a1, cause: a2 } => { let _: &std::option::Option<u64> = a0; let _: &raft_tui::raft::Envelope = a1; let _: &raft_tui::raft::Cause = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::Send: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::SnapshotMeta as _; };
const _: () = { fn f(value: &raft_tui::raft::SnapshotMeta) { match value {
    raft_tui::raft::SnapshotMeta { last: a0, chain: a1, configuration: a2, proposed_at_us: a3, digest: a4, size_bytes: a5, checksum: a6 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &raft_tui::raft::Digest = a1; let _: &raft_tui::raft::Configuration = a2; let _: &u64 = a3; let _: &raft_tui::raft::Digest = a4; let _: &u64 = a5; let _: &raft_tui::raft::Digest = a6; }
} } };
const _: () = { fn f() where raft_tui::raft::SnapshotMeta: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::SnapshotPiece as _; };
const _: () = { fn f(value: &raft_tui::raft::SnapshotPiece) { match value {
    raft_tui::raft::SnapshotPiece { last: a0, offset: a1, bytes: a2 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &u64 = a1; let _: &bytes::Bytes = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::SnapshotPiece: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::SnapshotRequest as _; };
const _: () = { fn f(value: &raft_tui::raft::SnapshotRequest) { match value {
    raft_tui::raft::SnapshotRequest { last: a0, chain: a1, configuration: a2, proposed_at_us: a3 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &raft_tui::raft::Digest = a1; let _: &raft_tui::raft::Configuration = a2; let _: &u64 = a3; }
} } };
const _: () = { fn f() where raft_tui::raft::SnapshotRequest: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Status as _; };
const _: () = { fn f(value: &raft_tui::raft::Status) { match value {
    raft_tui::raft::Status { id: a0, epoch: a1, role: a2, hard_state: a3, configuration: a4, leader: a5, votes: a6, refusals: a7, first_index: a8, last: a9, durable: a10, commit: a11, applied: a12, snapshot: a13, log_bytes: a14, uncommitted_bytes: a15, election_elapsed: a16, election_timeout: a17, heartbeat_in: a18, digest: a19, terms: a20, quarantined: a21, receiving: a22, halted: a23, peers: a24, pending_reads: a25, log_version: a26 } => { let _: &raft_tui::raft::NodeId = a0; let _: &raft_tui::raft::Epoch = a1; let _: &raft_tui::raft::Role = a2; let _: &raft_tui::raft::HardState = a3; let _: &raft_tui::raft::Configuration = a4; let _: &std::option::Option<raft_tui::raft::NodeId> = a5; let _: &std::vec::Vec<raft_tui::raft::NodeId> = a6; let _: &std::vec::Vec<raft_tui::raft::NodeId> = a7; let _: &raft_tui::raft::Index = a8; let _: &raft_tui::raft::LogPosition = a9; let _: &raft_tui::raft::Index = a10; let _: &raft_tui::raft::Index = a11; let _: &raft_tui::raft::Index = a12; let _: &raft_tui::raft::Index = a13; let _: &u64 = a14; let _: &u64 = a15; let _: &raft_tui::raft::Ticks = a16; let _: &raft_tui::raft::Ticks = a17; let _: &raft_tui::raft::Ticks = a18; let _: &raft_tui::raft::Digest = a19; let _: &std::vec::Vec<raft_tui::raft::TermRun> = a20; let _: &bool = a21; let _: &std::option::Option<(u64, u64, )> = a22; let _: &std::option::Option<std::string::String> = a23; let _: &std::vec::Vec<raft_tui::raft::PeerStatus> = a24; let _: &usize = a25; let _: &raft_tui::raft::LogVersion = a26; }
} } };
const _: () = { fn f() where raft_tui::raft::Status: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::SyncPoint as _; };
const _: () = { fn f(value: &raft_tui::raft::SyncPoint) { match value {
    raft_tui::raft::SyncPoint { number: a0, term: a1, index: a2 } => { let _: &u64 = a0; let _: &raft_tui::raft::Term = a1; let _: &raft_tui::raft::Index = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::SyncPoint: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::TICK_US as _; };
const _: () = { const C: u64 = raft_tui::raft::TICK_US; };

const _: () = { use raft_tui::raft::Term as _; };
const _: () = { fn f(value: &raft_tui::raft::Term) { match value {
    raft_tui::raft::Term { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { const C: raft_tui::raft::Term = <raft_tui::raft::Term>::ZERO; };
const _: () = { const fn f<>(a0: raft_tui::raft::Term) -> raft_tui::raft::Term { <raft_tui::raft::Term>::next(a0) } };
const _: () = { const fn f<>(a0: raft_tui::raft::Term) -> raft_tui::raft::Term { <raft_tui::raft::Term>::previous(a0) } };
const _: () = { fn f() where raft_tui::raft::Term: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::default::Default + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::TermRun as _; };
const _: () = { fn f(value: &raft_tui::raft::TermRun) { match value {
    raft_tui::raft::TermRun { first: a0, term: a1 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::Term = a1; }
} } };
const _: () = { fn f() where raft_tui::raft::TermRun: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::Ticket as _; };
const _: () = { fn f(value: &raft_tui::raft::Ticket) { match value {
    raft_tui::raft::Ticket { 0: a0 } => { let _: &u64 = a0; }
} } };
const _: () = { fn f() where raft_tui::raft::Ticket: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash {} };

const _: () = { use raft_tui::raft::Ticks as _; };
const _: () = { fn f(value: raft_tui::raft::Ticks) -> u64 { value } };

const _: () = { use raft_tui::raft::TransferError as _; };
const _: () = { fn f(value: &raft_tui::raft::TransferError) { match value {
    raft_tui::raft::TransferError::NotLeader { leader: a0 } => { let _: &std::option::Option<raft_tui::raft::NodeId> = a0; }
    raft_tui::raft::TransferError::LeadsAlready { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::UnderWay { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::NotAVoter { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::NotInContact { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::Quarantined { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::NeedsSnapshot { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::Behind { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::TransferError::Nobody {  } => { }
    raft_tui::raft::TransferError::TookTooLong { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::TransferError) -> raft_tui::ErrorKind { <raft_tui::raft::TransferError>::kind(a0) } };
const _: () = { fn f() where raft_tui::raft::TransferError: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::VERSION as _; };
const _: () = { const C: u16 = raft_tui::raft::VERSION; };

const _: () = { use raft_tui::raft::configuration::ChangeRefusal as _; };

const _: () = { use raft_tui::raft::configuration::Configuration as _; };

const _: () = { use raft_tui::raft::configuration::MemberChange as _; };

const _: () = { use raft_tui::raft::entry::Entry as _; };

const _: () = { use raft_tui::raft::entry::EntryKind as _; };

const _: () = { use raft_tui::raft::event::Cause as _; };

const _: () = { use raft_tui::raft::event::Event as _; };

const _: () = { use raft_tui::raft::event::EventKind as _; };

const _: () = { use raft_tui::raft::event::IgnoreReason as _; };
const _: () = { fn f(value: &raft_tui::raft::event::IgnoreReason) { match value {
    raft_tui::raft::event::IgnoreReason::OldTerm {  } => { }
    raft_tui::raft::event::IgnoreReason::OldEpoch {  } => { }
    raft_tui::raft::event::IgnoreReason::LateAnswer {  } => { }
    raft_tui::raft::event::IgnoreReason::NotAMember {  } => { }
    raft_tui::raft::event::IgnoreReason::WrongSender {  } => { }
    raft_tui::raft::event::IgnoreReason::WrongReceiver {  } => { }
    raft_tui::raft::event::IgnoreReason::Malformed {  } => { }
    raft_tui::raft::event::IgnoreReason::Corrupt {  } => { }
    raft_tui::raft::event::IgnoreReason::NotReady {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::event::IgnoreReason: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::event::ProgressMode as _; };
const _: () = { fn f(value: &raft_tui::raft::event::ProgressMode) { match value {
    raft_tui::raft::event::ProgressMode::Probe {  } => { }
    raft_tui::raft::event::ProgressMode::Replicate {  } => { }
    raft_tui::raft::event::ProgressMode::Snapshot {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::event::ProgressMode: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::event::StepDownReason as _; };
const _: () = { fn f(value: &raft_tui::raft::event::StepDownReason) { match value {
    raft_tui::raft::event::StepDownReason::HigherTerm {  } => { }
    raft_tui::raft::event::StepDownReason::LostQuorum {  } => { }
    raft_tui::raft::event::StepDownReason::DiskStalled {  } => { }
    raft_tui::raft::event::StepDownReason::LeaderExists {  } => { }
    raft_tui::raft::event::StepDownReason::HandedOver {  } => { }
    raft_tui::raft::event::StepDownReason::NotAVoter {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::event::StepDownReason: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::event::VoteRefusal as _; };
const _: () = { fn f(value: &raft_tui::raft::event::VoteRefusal) { match value {
    raft_tui::raft::event::VoteRefusal::OldTerm {  } => { }
    raft_tui::raft::event::VoteRefusal::AlreadyVoted { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::event::VoteRefusal::LogBehind {  } => { }
    raft_tui::raft::event::VoteRefusal::HearsLeader { 0: a0 } => { let _: &raft_tui::raft::NodeId = a0; }
    raft_tui::raft::event::VoteRefusal::Quarantined {  } => { }
    raft_tui::raft::event::VoteRefusal::JustStarted {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::event::VoteRefusal: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::interface::Base as _; };

const _: () = { use raft_tui::raft::interface::ChangeMembers as _; };

const _: () = { use raft_tui::raft::interface::ChunkRequest as _; };

const _: () = { use raft_tui::raft::interface::Effects as _; };

const _: () = { use raft_tui::raft::interface::Input as _; };

const _: () = { use raft_tui::raft::interface::Options as _; };

const _: () = { use raft_tui::raft::interface::Outcome as _; };

const _: () = { use raft_tui::raft::interface::Persist as _; };

const _: () = { use raft_tui::raft::interface::PersistSnapshot as _; };

const _: () = { use raft_tui::raft::interface::Proposal as _; };

const _: () = { use raft_tui::raft::interface::Recovered as _; };

const _: () = { use raft_tui::raft::interface::Send as _; };

const _: () = { use raft_tui::raft::interface::SnapshotPiece as _; };

const _: () = { use raft_tui::raft::interface::SnapshotRequest as _; };

const _: () = { use raft_tui::raft::message::AppendEntries as _; };
const _: () = { fn f(value: &raft_tui::raft::message::AppendEntries) { match value {
    raft_tui::raft::message::AppendEntries { prev: a0, prev_chain: a1, entries: a2, commit: a3, stream: a4, round: a5, your_epoch: a6, applied: a7 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &std::option::Option<raft_tui::raft::Digest> = a1; let _: &raft_tui::raft::Batch = a2; let _: &raft_tui::raft::Index = a3; let _: &u64 = a4; let _: &u64 = a5; let _: &raft_tui::raft::Epoch = a6; let _: &std::option::Option<(raft_tui::raft::Index, raft_tui::raft::Digest, )> = a7; }
} } };
const _: () = { fn f() where raft_tui::raft::message::AppendEntries: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::message::AppendEntriesReply as _; };
const _: () = { fn f(value: &raft_tui::raft::message::AppendEntriesReply) { match value {
    raft_tui::raft::message::AppendEntriesReply { stream: a0, round: a1, counted: a2, outcome: a3 } => { let _: &u64 = a0; let _: &u64 = a1; let _: &bool = a2; let _: &raft_tui::raft::message::AppendOutcome = a3; }
} } };
const _: () = { fn f() where raft_tui::raft::message::AppendEntriesReply: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::message::AppendOutcome as _; };
const _: () = { fn f(value: &raft_tui::raft::message::AppendOutcome) { match value {
    raft_tui::raft::message::AppendOutcome::Accepted { match_index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::message::AppendOutcome::Rejected { prev: a0, hint: a1 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::LogPosition = a1; }
    raft_tui::raft::message::AppendOutcome::NotChecked {  } => { }
    raft_tui::raft::message::AppendOutcome::Disputed { match_index: a0, index: a1, digest: a2 } => { let _: &raft_tui::raft::Index = a0; let _: &raft_tui::raft::Index = a1; let _: &raft_tui::raft::Digest = a2; }
} } };
const _: () = { fn f() where raft_tui::raft::message::AppendOutcome: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::message::Envelope as _; };

const _: () = { use raft_tui::raft::message::InstallSnapshot as _; };
const _: () = { fn f(value: &raft_tui::raft::message::InstallSnapshot) { match value {
    raft_tui::raft::message::InstallSnapshot { meta: a0, offset: a1, chunk: a2, stream: a3, round: a4, your_epoch: a5 } => { let _: &raft_tui::raft::SnapshotMeta = a0; let _: &u64 = a1; let _: &bytes::Bytes = a2; let _: &u64 = a3; let _: &u64 = a4; let _: &raft_tui::raft::Epoch = a5; }
} } };
const _: () = { fn f() where raft_tui::raft::message::InstallSnapshot: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::message::InstallSnapshotReply as _; };
const _: () = { fn f(value: &raft_tui::raft::message::InstallSnapshotReply) { match value {
    raft_tui::raft::message::InstallSnapshotReply { last: a0, stream: a1, round: a2, counted: a3, outcome: a4 } => { let _: &raft_tui::raft::LogPosition = a0; let _: &u64 = a1; let _: &u64 = a2; let _: &bool = a3; let _: &raft_tui::raft::message::SnapshotOutcome = a4; }
} } };
const _: () = { fn f() where raft_tui::raft::message::InstallSnapshotReply: Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::message::Message as _; };

const _: () = { use raft_tui::raft::message::MessageKind as _; };

const _: () = { use raft_tui::raft::message::SnapshotMeta as _; };

const _: () = { use raft_tui::raft::message::SnapshotOutcome as _; };
const _: () = { fn f(value: &raft_tui::raft::message::SnapshotOutcome) { match value {
    raft_tui::raft::message::SnapshotOutcome::Continue { next_offset: a0 } => { let _: &u64 = a0; }
    raft_tui::raft::message::SnapshotOutcome::Installing {  } => { }
    raft_tui::raft::message::SnapshotOutcome::Installed { match_index: a0 } => { let _: &raft_tui::raft::Index = a0; }
    raft_tui::raft::message::SnapshotOutcome::Corrupt {  } => { }
} } };
const _: () = { fn f() where raft_tui::raft::message::SnapshotOutcome: Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::rng::Rng as _; };
const _: () = { fn f(value: &raft_tui::raft::rng::Rng) { match value {
    raft_tui::raft::rng::Rng { .. } => { }
} } };
const _: () = { fn f<>(a0: u64) -> raft_tui::raft::rng::Rng { <raft_tui::raft::rng::Rng>::new(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::rng::Rng, a1: u64) -> raft_tui::raft::rng::Rng { <raft_tui::raft::rng::Rng>::fork(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::rng::Rng) -> u64 { <raft_tui::raft::rng::Rng>::next_u64(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::rng::Rng, a1: u64) -> u64 { <raft_tui::raft::rng::Rng>::below(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::rng::Rng, a1: u64, a2: u64) -> bool { <raft_tui::raft::rng::Rng>::chance(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::raft::rng::Rng, a1: u32) -> bool { <raft_tui::raft::rng::Rng>::chance_per_million(a0, a1) } };
const _: () = { fn f() where raft_tui::raft::rng::Rng: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::raft::status::PeerStatus as _; };

const _: () = { use raft_tui::raft::status::Role as _; };

const _: () = { use raft_tui::raft::status::Status as _; };

const _: () = { use raft_tui::raft::status::TermRun as _; };

const _: () = { use raft_tui::raft::types::Digest as _; };

const _: () = { use raft_tui::raft::types::Epoch as _; };

const _: () = { use raft_tui::raft::types::HardState as _; };

const _: () = { use raft_tui::raft::types::Incarnation as _; };

const _: () = { use raft_tui::raft::types::Index as _; };

const _: () = { use raft_tui::raft::types::InvalidNodeId as _; };
const _: () = { fn f(value: &raft_tui::raft::types::InvalidNodeId) { match value {
    raft_tui::raft::types::InvalidNodeId { 0: a0 } => { let _: &std::string::String = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::raft::types::InvalidNodeId) -> raft_tui::ErrorKind { <raft_tui::raft::types::InvalidNodeId>::kind(a0) } };
const _: () = { fn f() where raft_tui::raft::types::InvalidNodeId: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::raft::types::LogPosition as _; };

const _: () = { use raft_tui::raft::types::NodeId as _; };

const _: () = { use raft_tui::raft::types::SyncPoint as _; };

const _: () = { use raft_tui::raft::types::TICK_US as _; };

const _: () = { use raft_tui::raft::types::Term as _; };

const _: () = { use raft_tui::raft::types::Ticket as _; };

const _: () = { use raft_tui::raft::types::Ticks as _; };

const _: () = { use raft_tui::storage::Checksum as _; };
const _: () = { fn f(value: &raft_tui::storage::Checksum) { match value {
    raft_tui::storage::Checksum { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::storage::Checksum, a1: &[u8]) { <raft_tui::storage::Checksum>::update(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::Checksum) -> raft_tui::raft::Digest { <raft_tui::storage::Checksum>::finish(a0) } };
const _: () = { fn f() where raft_tui::storage::Checksum: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug + std::io::Write {} };

const _: () = { use raft_tui::storage::Identity as _; };
const _: () = { fn f(value: &raft_tui::storage::Identity) { match value {
    raft_tui::storage::Identity { cluster: a0, node: a1, configuration: a2 } => { let _: &u128 = a0; let _: &raft_tui::raft::NodeId = a1; let _: &raft_tui::raft::Configuration = a2; }
} } };
const _: () = { fn f() where raft_tui::storage::Identity: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::Loaded as _; };
const _: () = { fn f(value: &raft_tui::storage::Loaded) { match value {
    raft_tui::storage::Loaded { recovered: a0, notes: a1, store: a2 } => { let _: &raft_tui::raft::Recovered = a0; let _: &std::vec::Vec<std::string::String> = a1; let _: &u128 = a2; }
} } };
const _: () = { fn f() where raft_tui::storage::Loaded: Send + Sync + Unpin + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::Snapshots as _; };
const _: () = { #[derive(Debug)] struct Own; impl raft_tui::storage::Snapshots for Own {
    fn write(self: &Self, last: raft_tui::raft::LogPosition, body: raft_tui::machine::Frozen) -> std::result::Result<(u64, raft_tui::raft::Digest, ), raft_tui::storage::StorageError> { loop {} }
    fn read(self: &Self, meta: &raft_tui::raft::SnapshotMeta, offset: u64, length: usize) -> std::result::Result<bytes::Bytes, raft_tui::storage::StorageError> { loop {} }
    fn open(self: &Self, meta: &raft_tui::raft::SnapshotMeta) -> std::result::Result<std::boxed::Box<dyn std::io::Read + std::marker::Send>, raft_tui::storage::StorageError> { loop {} }
} };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::storage::Snapshots, a1: raft_tui::raft::LogPosition, a2: raft_tui::machine::Frozen) -> std::result::Result<(u64, raft_tui::raft::Digest, ), raft_tui::storage::StorageError> { <dyn raft_tui::storage::Snapshots as raft_tui::storage::Snapshots>::write(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::storage::Snapshots, a1: &raft_tui::raft::SnapshotMeta, a2: u64, a3: usize) -> std::result::Result<bytes::Bytes, raft_tui::storage::StorageError> { <dyn raft_tui::storage::Snapshots as raft_tui::storage::Snapshots>::read(a0, a1, a2, a3) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::storage::Snapshots, a1: &raft_tui::raft::SnapshotMeta) -> std::result::Result<std::boxed::Box<dyn std::io::Read + std::marker::Send>, raft_tui::storage::StorageError> { <dyn raft_tui::storage::Snapshots as raft_tui::storage::Snapshots>::open(a0, a1) } };

const _: () = { use raft_tui::storage::Storage as _; };
const _: () = { #[derive(Debug)] struct Own; impl raft_tui::storage::Storage for Own {
    fn load(self: &mut Self) -> std::result::Result<raft_tui::storage::Loaded, raft_tui::storage::StorageError> { loop {} }
    fn persist(self: &mut Self, writes: &[raft_tui::raft::Persist]) -> std::result::Result<(), raft_tui::storage::StorageError> { loop {} }
    fn end_quarantine(self: &mut Self) -> std::result::Result<(), raft_tui::storage::StorageError> { loop {} }
    fn snapshots(self: &Self) -> std::sync::Arc<dyn raft_tui::storage::Snapshots> { loop {} }
} };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::storage::Storage) -> std::result::Result<raft_tui::storage::Loaded, raft_tui::storage::StorageError> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::load(a0) } };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::storage::Storage, a1: &[raft_tui::raft::Persist]) -> std::result::Result<(), raft_tui::storage::StorageError> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::persist(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::storage::Storage) -> std::result::Result<(), raft_tui::storage::StorageError> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::settle(a0) } };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::storage::Storage) -> std::result::Result<(), raft_tui::storage::StorageError> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::idle(a0) } };
const _: () = { fn f<'s>(a0: &'s mut dyn raft_tui::storage::Storage) -> std::result::Result<(), raft_tui::storage::StorageError> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::end_quarantine(a0) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::storage::Storage) -> std::sync::Arc<dyn raft_tui::storage::Snapshots> { <dyn raft_tui::storage::Storage as raft_tui::storage::Storage>::snapshots(a0) } };

const _: () = { use raft_tui::storage::StorageError as _; };
const _: () = { fn f(value: &raft_tui::storage::StorageError) { match value {
    raft_tui::storage::StorageError::Io { doing: a0, path: a1, source: a2 } => { let _: &&'static str = a0; let _: &std::path::PathBuf = a1; let _: &std::io::Error = a2; }
    raft_tui::storage::StorageError::Database { doing: a0, why: a1 } => { let _: &&'static str = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::NoSpace { path: a0, free_bytes: a1, needed_bytes: a2 } => { let _: &std::path::PathBuf = a0; let _: &u64 = a1; let _: &u64 = a2; }
    raft_tui::storage::StorageError::Locked { path: a0 } => { let _: &std::path::PathBuf = a0; }
    raft_tui::storage::StorageError::Foreign { path: a0, why: a1 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::WrongIdentity { path: a0, found: a1, wanted: a2 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; let _: &std::string::String = a2; }
    raft_tui::storage::StorageError::OtherMembers { path: a0, found: a1, wanted: a2 } => { let _: &std::path::PathBuf = a0; let _: &raft_tui::raft::Configuration = a1; let _: &raft_tui::raft::Configuration = a2; }
    raft_tui::storage::StorageError::Outdated { path: a0, why: a1 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::NewerFormat { path: a0, found: a1, supported: a2 } => { let _: &std::path::PathBuf = a0; let _: &u32 = a1; let _: &u32 = a2; }
    raft_tui::storage::StorageError::NewerData { path: a0, why: a1 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::Amnesia { path: a0, why: a1 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::Corrupt { path: a0, why: a1 } => { let _: &std::path::PathBuf = a0; let _: &std::string::String = a1; }
    raft_tui::storage::StorageError::Injected { 0: a0 } => { let _: &std::string::String = a0; }
    raft_tui::storage::StorageError::Poisoned { 0: a0 } => { let _: &std::string::String = a0; }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::StorageError) -> bool { <raft_tui::storage::StorageError>::is_no_space(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::StorageError) -> raft_tui::ErrorKind { <raft_tui::storage::StorageError>::kind(a0) } };
const _: () = { fn f() where raft_tui::storage::StorageError: Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display {} };

const _: () = { use raft_tui::storage::checksum as _; };
const _: () = { fn f<>(a0: &[u8]) -> raft_tui::raft::Digest { raft_tui::storage::checksum(a0) } };

const _: () = { use raft_tui::storage::contract::check as _; };
const _: () = { fn f<L: , S: raft_tui::storage::Storage + 'static>(a0: impl std::ops::Fn() -> L, a1: impl std::ops::Fn(&L, &raft_tui::storage::Identity) -> std::result::Result<S, raft_tui::storage::StorageError>) { raft_tui::storage::contract::check(a0, a1) } };

const _: () = { use raft_tui::storage::damage::flip_log_byte as _; };
const _: () = { fn f<>(a0: &std::path::Path) -> std::result::Result<std::string::String, std::string::String> { raft_tui::storage::damage::flip_log_byte(a0) } };

const _: () = { use raft_tui::storage::damage::flip_snapshot_byte as _; };
const _: () = { fn f<>(a0: &std::path::Path) -> std::result::Result<std::string::String, std::string::String> { raft_tui::storage::damage::flip_snapshot_byte(a0) } };

const _: () = { use raft_tui::storage::fjall::FjallOptions as _; };
const _: () = { fn f(value: &raft_tui::storage::fjall::FjallOptions) { match value {
    raft_tui::storage::fjall::FjallOptions { min_free_bytes: a0, files: a1, former: a2, .. } => { let _: &u64 = a0; let _: &std::option::Option<raft_tui::storage::fjall::Former> = a2; }
} } };
const _: () = { fn f() where raft_tui::storage::fjall::FjallOptions: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::fjall::FjallStorage as _; };
const _: () = { fn f(value: &raft_tui::storage::fjall::FjallStorage) { match value {
    raft_tui::storage::fjall::FjallStorage { .. } => { }
} } };
const _: () = { fn f<>(a0: &std::path::Path, a1: &raft_tui::storage::Identity, a2: raft_tui::storage::fjall::FjallOptions) -> std::result::Result<raft_tui::storage::fjall::FjallStorage, raft_tui::storage::StorageError> { <raft_tui::storage::fjall::FjallStorage>::open(a0, a1, a2) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::fjall::FjallStorage) -> (u128, raft_tui::raft::Epoch, ) { <raft_tui::storage::fjall::FjallStorage>::store(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::fjall::FjallStorage, a1: &raft_tui::raft::Configuration) -> raft_tui::raft::Configuration { <raft_tui::storage::fjall::FjallStorage>::configuration(a0, a1) } };
const _: () = { fn f() where raft_tui::storage::fjall::FjallStorage: Send + Unpin + raft_tui::storage::Storage + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::fjall::Former as _; };
const _: () = { fn f(value: &raft_tui::storage::fjall::Former) { match value {
    raft_tui::storage::fjall::Former { store: a0, epoch: a1 } => { let _: &std::option::Option<u128> = a0; let _: &raft_tui::raft::Epoch = a1; }
} } };
const _: () = { fn f() where raft_tui::storage::fjall::Former: Copy + Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::fjall::MIN_FREE_BYTES as _; };
const _: () = { const C: u64 = raft_tui::storage::fjall::MIN_FREE_BYTES; };

const _: () = { use raft_tui::storage::fjall::node_dir as _; };
const _: () = { fn f<>(a0: &std::path::Path, a1: raft_tui::raft::NodeId) -> std::path::PathBuf { raft_tui::storage::fjall::node_dir(a0, a1) } };

const _: () = { use raft_tui::storage::holds_nothing as _; };
const _: () = { fn f<>(a0: &std::path::Path) -> bool { raft_tui::storage::holds_nothing(a0) } };

const _: () = { use raft_tui::storage::is_empty_data_dir as _; };

const _: () = { use raft_tui::storage::memory::MemoryDisk as _; };
const _: () = { fn f(value: &raft_tui::storage::memory::MemoryDisk) { match value {
    raft_tui::storage::memory::MemoryDisk { .. } => { }
} } };
const _: () = { fn f<>() -> raft_tui::storage::memory::MemoryDisk { <raft_tui::storage::memory::MemoryDisk>::new() } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk, a1: &raft_tui::storage::Identity) -> std::result::Result<raft_tui::storage::memory::MemoryStorage, raft_tui::storage::StorageError> { <raft_tui::storage::memory::MemoryDisk>::open(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) -> raft_tui::storage::memory::MemoryDisk { <raft_tui::storage::memory::MemoryDisk>::copy(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) -> usize { <raft_tui::storage::memory::MemoryDisk>::unsynced(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk, a1: raft_tui::raft::Index) { <raft_tui::storage::memory::MemoryDisk>::lose_synced_from(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk, a1: raft_tui::raft::Index) { <raft_tui::storage::memory::MemoryDisk>::rot_entry(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) { <raft_tui::storage::memory::MemoryDisk>::doubt_mark(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) -> std::result::Result<std::string::String, std::string::String> { <raft_tui::storage::memory::MemoryDisk>::flip_log_byte(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) -> std::result::Result<std::string::String, std::string::String> { <raft_tui::storage::memory::MemoryDisk>::flip_snapshot_byte(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) { <raft_tui::storage::memory::MemoryDisk>::rot_snapshots(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) { <raft_tui::storage::memory::MemoryDisk>::lose_fence(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryDisk) -> (raft_tui::raft::HardState, raft_tui::raft::LogPosition, raft_tui::raft::Digest, ) { <raft_tui::storage::memory::MemoryDisk>::durable(a0) } };
const _: () = { fn f() where raft_tui::storage::memory::MemoryDisk: Send + Sync + Unpin + std::clone::Clone + std::default::Default + std::fmt::Debug {} };

const _: () = { use raft_tui::storage::memory::MemoryStorage as _; };
const _: () = { fn f(value: &raft_tui::storage::memory::MemoryStorage) { match value {
    raft_tui::storage::memory::MemoryStorage { .. } => { }
} } };
const _: () = { fn f<'s>(a0: &'s raft_tui::storage::memory::MemoryStorage) -> raft_tui::storage::memory::MemoryDisk { <raft_tui::storage::memory::MemoryStorage>::disk(a0) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::storage::memory::MemoryStorage, a1: &[raft_tui::raft::Persist]) -> std::result::Result<(), raft_tui::storage::StorageError> { <raft_tui::storage::memory::MemoryStorage>::write(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s mut raft_tui::storage::memory::MemoryStorage) -> std::result::Result<(), raft_tui::storage::StorageError> { <raft_tui::storage::memory::MemoryStorage>::sync(a0) } };
const _: () = { fn f() where raft_tui::storage::memory::MemoryStorage: Send + Sync + Unpin + raft_tui::storage::Storage + std::fmt::Debug {} };

// Since 0.5.0.
const _: () = { fn f(value: &raft_tui::ErrorKind) { match value {
    raft_tui::ErrorKind::TimedOut {  } => { }
    raft_tui::ErrorKind::NoLeader {  } => { }
    raft_tui::ErrorKind::NotLeader {  } => { }
    raft_tui::ErrorKind::Unreachable {  } => { }
    raft_tui::ErrorKind::NotReady {  } => { }
    raft_tui::ErrorKind::AccessDenied {  } => { }
    raft_tui::ErrorKind::NotMember {  } => { }
    raft_tui::ErrorKind::Removed {  } => { }
    raft_tui::ErrorKind::Halted {  } => { }
    raft_tui::ErrorKind::Stopped {  } => { }
    raft_tui::ErrorKind::InvalidInput {  } => { }
    raft_tui::ErrorKind::Storage {  } => { }
    raft_tui::ErrorKind::AddressUnavailable {  } => { }
    raft_tui::ErrorKind::Other {  } => { }
    raft_tui::ErrorKind::NoSpace {  } => { }
    _ => { }
} } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::CommandSet, a1: &[u8]) -> bool { <dyn raft_tui::machine::CommandSet as raft_tui::machine::CommandSet>::adds_data(a0, a1) } };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::machine::StateMachine) -> std::option::Option<u64> { <dyn raft_tui::machine::StateMachine as raft_tui::machine::StateMachine>::size_bytes(a0) } };
const _: () = { use raft_tui::machine::kv::KvPage as _; };
const _: () = { fn f(value: &raft_tui::machine::kv::KvPage) { match value {
    raft_tui::machine::kv::KvPage { prefix: a0, limit: a1, after: a2, .. } => { let _: &bytes::Bytes = a0; let _: &u64 = a1; let _: &std::option::Option<bytes::Bytes> = a2; }
} } };
const _: () = { fn f<>(a0: impl std::convert::Into<bytes::Bytes>) -> raft_tui::machine::kv::KvPage { <raft_tui::machine::kv::KvPage>::first(a0) } };
const _: () = { fn f<'s>(a0: &'s raft_tui::machine::kv::KvPage) -> bytes::Bytes { <raft_tui::machine::kv::KvPage>::encode(a0) } };
const _: () = { fn f() where raft_tui::machine::kv::KvPage: Send + Sync + Unpin + std::clone::Clone + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug {} };
const _: () = { fn f<'s>(a0: &'s dyn raft_tui::storage::Snapshots) -> std::option::Option<u64> { <dyn raft_tui::storage::Snapshots as raft_tui::storage::Snapshots>::free_bytes(a0) } };

// Since 0.6.0.
const _: () = { fn f(value: &raft_tui::ErrorKind) { match value {
    raft_tui::ErrorKind::TimedOut {  } => { }
    raft_tui::ErrorKind::NoLeader {  } => { }
    raft_tui::ErrorKind::NotLeader {  } => { }
    raft_tui::ErrorKind::Unreachable {  } => { }
    raft_tui::ErrorKind::NotReady {  } => { }
    raft_tui::ErrorKind::AccessDenied {  } => { }
    raft_tui::ErrorKind::NotMember {  } => { }
    raft_tui::ErrorKind::Removed {  } => { }
    raft_tui::ErrorKind::Halted {  } => { }
    raft_tui::ErrorKind::Stopped {  } => { }
    raft_tui::ErrorKind::InvalidInput {  } => { }
    raft_tui::ErrorKind::Storage {  } => { }
    raft_tui::ErrorKind::AddressUnavailable {  } => { }
    raft_tui::ErrorKind::Other {  } => { }
    raft_tui::ErrorKind::NoSpace {  } => { }
    raft_tui::ErrorKind::OtherCluster {  } => { }
    _ => { }
} } };
