//! A deterministic simulated cluster that can be replayed, rewound and branched.
//!
//! A [`RunScript`] records the seed and the timing of every operation. No other input reaches the
//! cluster, so the same script always produces the same events. Rewinding replays the script up to
//! the chosen time.
//!
//! The simulation has its own thread, in which tokio's clock is paused. The thread sleeps after
//! each step, so that the cluster appears to run in real time.

mod branches;
mod checkpoints;
mod run;
mod script;

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};

pub use branches::BranchScripts;
use branches::{Branches, Console};
use run::Run;
pub(crate) use script::SeedPlan;
pub use script::{RunScript, RunScriptError};

use crate::engine::native::Spec;
use crate::node::driver::HaltReason;
use crate::session::{Channels, ClusterError, Guard, NODES_MAX, Session};

/// The capacity of the queue of console operations.
const OPERATIONS_MAX: usize = 256;
const OBSERVATIONS_MAX: usize = 8_192;

fn spawn_error(source: std::io::Error) -> ClusterError {
    ClusterError::Io { doing: "starting a thread for", path: "the simulation".into(), source }
}

/// Replays `script` at full speed, and then continues in real time. Also returns the scripts of all
/// branches, which are kept up to date. Must be called within a tokio runtime.
pub fn start_replayable(
    spec: Spec,
    script: RunScript,
) -> Result<(Session, Guard, Arc<Mutex<BranchScripts>>), ClusterError> {
    if script.nodes == 0 || script.nodes > NODES_MAX {
        return Err(ClusterError::InvalidNodeCount { nodes: script.nodes, max: NODES_MAX });
    }
    let spec = Spec { seed: script.seed, nodes: script.nodes, pace: script.pace(), ..spec };
    let (operations, requests) = mpsc::channel(OPERATIONS_MAX);
    let (observer, observations) = mpsc::channel(OBSERVATIONS_MAX);
    let (view, view_receiver) = watch::channel(Arc::default());
    let view_sender = view.clone();
    let scripts = Arc::new(Mutex::new(Vec::new()));
    let console = Console { requests, observer, view, scripts: Arc::clone(&scripts) };
    let (ready, started) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("simulation".into()).spawn(move || {
        match Run::start(&spec, script.seed_plan.as_ref()) {
            Ok(run) => {
                let first = run.view.borrow().clone();
                // The console may have exited already.
                let _ = ready.send(Ok((first, run.capabilities(), run.commands)));
                Branches::new(spec, script, run, console).serve()
            }
            Err(error) => {
                let _ = ready.send(Err(error));
                None
            }
        }
    });
    let thread = thread.map_err(spawn_error)?;
    let (first, capabilities, commands) =
        started.recv().unwrap_or_else(|_| Err(spawn_error(std::io::Error::other("it exited immediately"))))?;
    view_sender.send_replace(first);
    let session = Session::new(Channels { requests: operations, observations }, view_receiver, capabilities, commands);
    // A panic in the simulation indicates a bug, so report it as a violation.
    let ended = tokio::task::spawn_blocking(move || thread.join().unwrap_or(Some(HaltReason::Violation)));
    Ok((session, Guard::new(ended), scripts))
}
