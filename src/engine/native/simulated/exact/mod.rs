//! A simulated cluster whose whole run can be had again, whose time goes back, and which then goes on differently.
//!
//! ```text
//!   console ◄─► Branches ─► Run (seen)      what is asked, and when ─► RunScript ─► a line of text
//!                   └─────► Run (left) …
//! ```
//!
//! It has a thread of its own, in which tokio's clock is paused. After each step that thread waits for real time, so a person
//! sees the cluster as any other. To go back, the run is done again up to that moment.
//!
//! | file | what |
//! | --- | --- |
//! | `script.rs` | what makes a run, as text |
//! | `run.rs` | one run |
//! | `checkpoints.rs` | runs that wait at earlier moments |
//! | `branches.rs` | the runs of a simulation, and the way from one to another |
//!
//! Kept true: equal scripts give equal runs, event by event; nothing else that happens outside reaches the cluster.
//! Not here: the cluster (`simulated/mod.rs`), who asks (`cli/exact.rs`).

mod branches;
mod checkpoints;
mod run;
mod script;

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};

pub use branches::BranchScripts;
use branches::{Branches, Console};
use run::Run;
pub use script::{RunScript, RunScriptError, SeedPlan};

use crate::engine::native::Spec;
use crate::node::driver::HaltReason;
use crate::session::hub::backups::Backups;
use crate::session::hub::clients::SessionClients;
use crate::session::{ClusterError, Guard, NODES_MAX, Session};

/// Operations, and observations, that wait.
const OPERATIONS_MAX: usize = 256;
const OBSERVATIONS_MAX: usize = 8_192;

fn no_thread(source: std::io::Error) -> ClusterError {
    ClusterError::Io { doing: "starting a thread for", path: "the simulation".into(), source }
}

/// Starts a run again, or a new one: what the script has was asked at once, and time passes as usual from there on. Gives all
/// runs as they grow, too. Must be called within a tokio runtime.
pub fn start_exact(spec: Spec, script: RunScript) -> Result<(Session, Guard, Arc<Mutex<BranchScripts>>), ClusterError> {
    if script.nodes == 0 || script.nodes > NODES_MAX {
        return Err(ClusterError::Nodes { nodes: script.nodes, max: NODES_MAX });
    }
    let spec = Spec { seed: script.seed, nodes: script.nodes, pace: script.pace(), ..spec };
    let (operations, asked) = mpsc::channel(OPERATIONS_MAX);
    let (told, observations) = mpsc::channel(OBSERVATIONS_MAX);
    let (view, seen) = watch::channel(Arc::default());
    let shown = view.clone();
    let scripts = Arc::new(Mutex::new(Vec::new()));
    let console = Console { asked, told, view, scripts: Arc::clone(&scripts) };
    let (ready, started) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("simulation".into()).spawn(move || {
        match Run::start(&spec, script.drawn.as_ref()) {
            Ok(run) => {
                let first = run.session.view.borrow().clone();
                // The console may have gone already.
                let _ = ready.send(Ok((first, run.capabilities(), run.session.commands)));
                Branches::new(spec, script, run, console).serve()
            }
            Err(error) => {
                let _ = ready.send(Err(error));
                None
            }
        }
    });
    let thread = thread.map_err(no_thread)?;
    let (first, capabilities, commands) =
        started.recv().unwrap_or_else(|_| Err(no_thread(std::io::Error::other("it exited immediately"))))?;
    shown.send_replace(first);
    let (clients, backups) = (SessionClients::default(), Backups::default());
    let session = Session { operations, observations, view: seen, capabilities, commands, clients, backups };
    // A thread that panicked has found a defect.
    let ended = tokio::task::spawn_blocking(move || thread.join().unwrap_or(Some(HaltReason::Violation)));
    Ok((session, Guard::new(ended), scripts))
}
