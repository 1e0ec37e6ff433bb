//! Keeps one `kubectl port-forward` running for as long as it is needed.
//!
//! `kubectl` exits as soon as the pod refuses a connection. Each port therefore has its own
//! process, so that a closed port does not cut the connections to the others.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::{DialError, KubeCluster, kubectl};
use crate::model::ConnectFailure;
use crate::util::sync::lock;

const SUBCOMMAND: &str = "port-forward";
/// A `kubectl` that does not listen after this long is reported as hung.
const START_TIMEOUT: Duration = Duration::from_secs(4);
/// How much longer a hung `kubectl` may take before it is replaced.
const HUNG_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a test connection must last for a restarted forward to count as working.
const PROBE_TIME: Duration = Duration::from_millis(600);
const ERRORS_BYTES_MAX: usize = 16 << 10;
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// The interval between starts while the route works and the pod is down. Each start makes one
/// connection attempt.
const POD_RETRY_INTERVAL: Duration = Duration::from_millis(1_200);
/// After failing for this long, a forward is restarted only every [`SLOW_RETRY_INTERVAL`]. Each start
/// runs the credential plugin, and appears in the audit log of Kubernetes.
pub(super) const EAGER_TIME: Duration = Duration::from_mins(1);
pub(super) const SLOW_RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// How often to ask for a failed forward. Asking sends nothing.
pub(super) const REDIAL_INTERVAL: Duration = Duration::from_millis(100);
/// A failed forward is not restarted if it has not been asked for in this time.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// The local port or the last failure. It is `None` until a starting `kubectl` has a result.
type State = Option<Result<u16, DialError>>;

pub(super) struct Forward {
    state: watch::Receiver<State>,
    used_at: Arc<Mutex<Instant>>,
    /// Ends `kubectl` when it is dropped.
    _task: JoinSet<()>,
}

impl Forward {
    pub(super) fn start(cluster: KubeCluster, namespace: &str, pod: &str, port: u16) -> Self {
        let (sender, state) = watch::channel(None);
        let used_at = Arc::new(Mutex::new(Instant::now()));
        let supervisor =
            Supervisor { cluster, namespace: namespace.to_owned(), pod: pod.to_owned(), port, state: sender };
        let mut task = JoinSet::new();
        task.spawn(supervisor.run(Arc::clone(&used_at)));
        Self { state, used_at, _task: task }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.has_changed().is_err()
    }

    pub(super) fn is_working(&self) -> bool {
        matches!(*self.state.borrow(), Some(Ok(_)))
    }

    /// Whether `kubectl` has failed to get through to the pod, although it was allowed to.
    pub(super) fn is_cut_off(&self) -> bool {
        match &*self.state.borrow() {
            Some(Err(error)) => error.failure == ConnectFailure::Route && !kubectl::is_denial(error),
            Some(Ok(_)) | None => false,
        }
    }

    /// Returns the local port, and waits for it if `kubectl` is starting.
    pub(super) async fn local_port(&self) -> Result<u16, DialError> {
        *lock(&self.used_at) = Instant::now();
        let mut states = self.state.clone();
        let state = states.wait_for(Option::is_some).await.ok().and_then(|state| state.clone());
        state.unwrap_or_else(|| Err(restarting()))
    }
}

pub(super) fn restarting() -> DialError {
    DialError::route("kubectl port-forward is not ready yet".into())
}

struct Supervisor {
    cluster: KubeCluster,
    namespace: String,
    pod: String,
    port: u16,
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Hung,
    /// A test connection to this local port is open.
    Probing(u16),
    Ready,
}

impl Supervisor {
    async fn run(self, used_at: Arc<Mutex<Instant>>) {
        let mut backoff = BACKOFF_MIN;
        let mut is_restart = false;
        let mut worked_at = Instant::now();
        loop {
            let began = Instant::now();
            let failure = self.forward(is_restart).await.err();
            let is_pod_down = failure.as_ref().is_some_and(|error| error.failure == ConnectFailure::Refused);
            if let Some(Ok(_)) = self.state.send_replace(failure.map(Err)) {
                backoff = BACKOFF_MIN;
                worked_at = Instant::now();
            }
            if is_pod_down {
                // Rest for at least half of the interval, however slowly `kubectl` starts.
                backoff = POD_RETRY_INTERVAL.saturating_sub(began.elapsed()).max(POD_RETRY_INTERVAL / 2);
            }
            sleep(if worked_at.elapsed() < EAGER_TIME { backoff } else { SLOW_RETRY_INTERVAL }).await;
            if lock(&used_at).elapsed() > IDLE_TIME {
                return;
            }
            backoff = BACKOFF_MAX.min(backoff * 2);
            is_restart = true;
        }
    }

    /// Runs `kubectl` once. Returns `Ok` if a working forward ended, and only the next attempt can
    /// tell whether the pod or the route has failed.
    async fn forward(&self, is_restart: bool) -> Result<(), DialError> {
        let pod = format!("pod/{}", self.pod);
        let ports = format!(":{}", self.port);
        let (mut child, _pipe) =
            self.cluster.spawn(&[SUBCOMMAND, "-n", &self.namespace, "--address", "127.0.0.1", &pod, &ports]).await?;
        let (stdout, stderr) = child.stdout.take().zip(child.stderr.take()).ok_or_else(restarting)?;
        let mut stdout = BufReader::new(stdout).lines();
        let mut stderr = BufReader::new(stderr).lines();
        let mut phase = Phase::Starting;
        // The command must have time left to report a hung `kubectl`.
        let limit = START_TIMEOUT.max(self.cluster.limit * 4 / 5);
        let mut deadline = Instant::now() + limit;
        let mut probe = None;
        let mut errors = String::new();
        loop {
            tokio::select! {
                Ok(Some(line)) = stdout.next_line() => {
                    let Some(port) = listening_port(&line) else { continue };
                    phase = Phase::Probing(port);
                    deadline = Instant::now();
                    if is_restart {
                        probe = TcpStream::connect(("127.0.0.1", port)).await.ok();
                        deadline += PROBE_TIME;
                    }
                }
                line = stderr.next_line() => {
                    let Ok(Some(line)) = line else { break };
                    if let Some(failure) = self.pod_failure(&line) {
                        return Err(failure);
                    }
                    if errors.is_empty() || (errors.len() < ERRORS_BYTES_MAX && !line.contains("lost connection to pod")) {
                        errors.extend([&line, "\n"]);
                    }
                }
                () = sleep_until(deadline), if phase != Phase::Ready => match phase {
                    Phase::Probing(port) => {
                        drop(probe.take());
                        phase = Phase::Ready;
                        self.state.send_replace(Some(Ok(port)));
                    }
                    Phase::Starting => {
                        phase = Phase::Hung;
                        deadline += HUNG_TIMEOUT;
                        self.state.send_replace(Some(Err(kubectl::timed_out(SUBCOMMAND, limit))));
                    }
                    Phase::Hung | Phase::Ready => return Err(kubectl::timed_out(SUBCOMMAND, limit)),
                },
            }
        }
        if phase == Phase::Ready { Ok(()) } else { Err(kubectl::failed(SUBCOMMAND, &errors)) }
    }

    /// Recognizes the messages that are about the pod instead of the route. `kubectl` has the same
    /// exit code for both.
    fn pod_failure(&self, line: &str) -> Option<DialError> {
        let line = line.to_lowercase();
        if line.contains("forwarding") && line.contains("connection refused") {
            return Some(DialError::refused("connection refused"));
        }
        let is_gone = line.contains("pod is not running") || line.contains(&format!("pods \"{}\" not found", self.pod));
        is_gone.then(|| DialError::refused(format!("the pod {} is not running", self.pod)))
    }
}

fn listening_port(line: &str) -> Option<u16> {
    line.strip_prefix("Forwarding from 127.0.0.1:")?.split(' ').next()?.parse().ok()
}
