//! Runs an embedded server on loopback, inside the test process.

use std::path::PathBuf;

use raft_tui::Server;
use raft_tui::machine::StateMachine;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::ports::free_ports;

/// A running single-node cluster with a custom state machine.
pub struct EmbeddedServer {
    /// The node's control address.
    pub control: String,
    stop: oneshot::Sender<()>,
    running: JoinHandle<bool>,
}

impl EmbeddedServer {
    pub async fn start<M: StateMachine>(
        data_dir: PathBuf,
        machine: impl Fn() -> M + Clone + Send + Sync + 'static,
    ) -> Self {
        let server = Server::builder()
            .id(1)
            .peers([(1, format!("127.0.0.1:{}", free_ports(1)[0]))])
            .data_dir(data_dir)
            .machine(machine)
            .bootstrap(true);
        let server = server.start().await.expect("startup should succeed");
        let control = server.control_address().to_string();
        let (stop, stopped) = oneshot::channel::<()>();
        let running = tokio::spawn(async move {
            let stopped = async {
                let _ = stopped.await;
            };
            server.run_until(stopped).await.is_ok()
        });
        Self { control, stop, running }
    }

    /// Stops the server, and waits until its store is closed.
    pub async fn stop(self) {
        self.stop.send(()).expect("the server should be running");
        assert!(self.running.await.expect("the task should not panic"), "the server should stop cleanly");
    }
}
