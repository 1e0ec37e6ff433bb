//! Checks whether a drill may run a context's hooks, and implements `drill undo`.

use std::io::Write;
use std::path::PathBuf;

use super::RunArguments;
use crate::cli::connect::ClusterTarget;
use crate::cli::connect::contexts::{AccessArg, ClusterContext, ContextsFile, check_name};
use crate::cli::errors::NotAllowed;
use crate::drill::hooks::lease::HookLease;
use crate::drill::hooks::{self, HookCall, Hooks};
use crate::drill::{Drill, uses_hooks};
use crate::util::text::{sanitize_str, shell_word};

fn journal(context: &str) -> anyhow::Result<PathBuf> {
    check_name(context)?;
    Ok(ContextsFile::path()?.with_file_name("faults").join(format!("{context}.toml")))
}

/// Returns how a printed command starts the program, so that it finds the same contexts.
pub(super) fn program() -> String {
    let file = ContextsFile::path().ok().and_then(|path| std::path::absolute(path).ok());
    match file {
        Some(file) if std::env::var_os("RAFT_TUI_CONFIG").is_some() => {
            format!("RAFT_TUI_CONFIG={} raft-tui", shell_word(&file.display().to_string()))
        }
        _ => "raft-tui".to_owned(),
    }
}

pub(super) fn of_context(cluster: &ClusterContext) -> Hooks {
    Hooks { commands: cluster.hooks.clone(), members: cluster.members.clone(), ..Hooks::default() }
}

/// Returns the hooks of a target's context, with the file that records their faults.
pub(super) fn of_target(target: &ClusterTarget) -> anyhow::Result<Hooks> {
    let Some(context) = target.context.as_ref().filter(|_| !target.cluster.hooks.is_empty()) else {
        return Ok(Hooks::default());
    };
    let undo_command = format!("{} drill undo --context {context}", program());
    Ok(Hooks { journal: journal(context)?, undo_command, ..of_context(&target.cluster) })
}

/// Returns the context's hooks. Fails if the drill needs them and the user has not allowed them.
pub(super) fn allowed(target: &ClusterTarget, drill: &Drill, arguments: &RunArguments) -> anyhow::Result<Hooks> {
    let is_armed = target.cluster.access == Some(AccessArg::Chaos) && arguments.arm != super::DEFAULT_REASON;
    let hooks = Hooks { is_armed, ..of_target(target)? };
    hooks.check_no_leftover().map_err(NotAllowed)?;
    if !uses_hooks(drill, &hooks) {
        return Ok(hooks);
    }
    // Hooks act on the context's cluster. If `--endpoints` were allowed, the drill could watch
    // one cluster while its hooks break another.
    if !arguments.endpoints.endpoints.is_empty() {
        return Err(NotAllowed("hooks apply only to their context's endpoints: omit --endpoints".to_owned()).into());
    }
    if !is_armed && !arguments.dry_run {
        let context = target.context.as_deref().unwrap_or_default();
        let message = format!("running the hooks of context {context} requires --access chaos and --arm REASON");
        return Err(NotAllowed(message).into());
    }
    Ok(hooks)
}

/// Returns the commands that the context has now for a recorded fault, if its `undo` has changed.
fn corrected(context: &str, recorded: &HookCall) -> Option<HookCall> {
    let path = ContextsFile::path().ok()?;
    let cluster = ContextsFile::load(&path).ok()?.get(context, &path).ok()?.resolved(&path);
    let call = of_context(&cluster).call_on(recorded.fault.clone(), recorded.target.as_ref()?).ok()?;
    call.filter(|call| call.undo != recorded.undo)
}

pub(super) fn undo(context: &str, out: &mut dyn Write) -> anyhow::Result<()> {
    let Some(mut lease) = HookLease::from_journal(&journal(context)?).map_err(NotAllowed)? else {
        let path = ContextsFile::path()?;
        ContextsFile::load(&path)?.get(context, &path)?;
        return Ok(writeln!(out, "no fault to undo in context {context}")?);
    };
    let fault = sanitize_str(&lease.call.fault);
    writeln!(out, "running {}", hooks::print(&lease.call.undo))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut undone = runtime.block_on(lease.undo());
    if let Err(message) = &undone
        && let Some(call) = corrected(context, &lease.call)
    {
        writeln!(out, "{message}\nthe context has changed since: running {}", hooks::print(&call.undo))?;
        lease.call = call;
        undone = runtime.block_on(lease.undo());
    }
    let file = journal(context)?;
    undone.map_err(|message| anyhow::anyhow!("{message}. Fix the cause, or correct the hook in the context, and try again. If you undo `{fault}` by hand, remove {}", file.display()))?;
    Ok(writeln!(
        out,
        "`{fault}` is undone, according to its hook; `{} status --context {context}` shows the members",
        program()
    )?)
}
