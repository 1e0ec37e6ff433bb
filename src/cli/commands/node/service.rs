//! Support for running a node under systemd or Kubernetes: readiness notifications, settings from
//! the environment, and node IDs from pod names.

use std::io;
use std::os::unix::net::UnixDatagram;

use clap::builder::BoolishValueParser;
use clap::{Arg, Command};

use crate::cli::parse::{list_parts, node_id};
use crate::engine::native::NODE_VARIABLE_PREFIX;
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// Sends a state such as `READY=1` to the service manager, if there is one (`sd_notify(3)`).
pub(super) fn notify(state: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return };
    let send = || -> io::Result<usize> {
        let socket = UnixDatagram::unbound()?;
        #[cfg(target_os = "linux")]
        if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
            use std::os::linux::net::SocketAddrExt as _;
            return socket.send_to_addr(state.as_bytes(), &std::os::unix::net::SocketAddr::from_abstract_name(name)?);
        }
        socket.send_to(state.as_bytes(), &name)
    };
    if let Err(error) = send() {
        tracing::warn!(%error, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}

/// Lets environment variables set the flags of `raft-tui node`. For example,
/// `RAFT_TUI_NODE_DATA_DIR` sets `--data-dir`.
pub(in crate::cli) fn with_variables(node: Command) -> Command {
    node.mut_args(|arg: Arg| {
        let Some(flag) = arg.get_long().filter(|flag| !arg.is_hide_set() && *flag != "check") else { return arg };
        let name = variable_of(flag);
        // clap treats a boolean flag as present whenever its environment variable is set, even to
        // `false`. If the value means "off", do not tell clap about the variable.
        match arg.get_action().takes_values() {
            false if is_turned_off(flag) => arg,
            false => arg.env(name).hide_env(true).value_parser(BoolishValueParser::new()),
            true => arg.env(name).hide_env(true),
        }
    })
}

/// Whether the variable of the switch `flag` says "off".
pub(super) fn is_turned_off(flag: &str) -> bool {
    std::env::var(variable_of(flag)).is_ok_and(|value| ["false", "0", "no", "off"].contains(&&*value.to_lowercase()))
}

/// Parses a mapping from pod names to node IDs, such as `raft-1=4,raft-3=5`.
pub(super) fn id_map(text: &str) -> Result<Vec<(String, NodeId)>, String> {
    let pair = |part: &str| {
        let (name, id) = part
            .split_once('=')
            .ok_or_else(|| format!("`{}` is not valid: write POD=ID, as in raft-1=4", sanitize_str(part)))?;
        Ok((name.to_owned(), node_id(id)?))
    };
    list_parts(text).map(pair).collect()
}

/// Parses a node ID from `2`, `n2` or a pod name. Pods count from 0, so `raft-1` is n2.
pub(super) fn own_id(text: &str, map: &[(String, NodeId)]) -> Result<NodeId, String> {
    let mapped = map.iter().rfind(|(name, _)| name == text).map(|(_, id)| *id);
    let ordinal = text.rsplit_once('-').filter(|(name, _)| !name.is_empty()).and_then(|(_, it)| it.parse::<u32>().ok());
    mapped.or_else(|| Some(NodeId(u64::from(ordinal?) + 1))).map_or_else(|| node_id(text), Ok)
}

/// Warns about each `RAFT_TUI_NODE_*` environment variable that matches no flag.
pub(super) fn warn_of_unknown_variables() {
    let node = <super::NodeArguments as clap::Args>::augment_args(Command::new("node"));
    let known: Vec<_> = node.get_arguments().filter_map(Arg::get_long).map(variable_of).collect();
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if name.starts_with(NODE_VARIABLE_PREFIX) && !known.contains(&name) {
            crate::cli::stdio::warn(&format!("ignoring {}: `raft-tui node` has no such flag", name.escape_debug()));
        }
    }
}

fn variable_of(flag: &str) -> String {
    format!("{NODE_VARIABLE_PREFIX}{}", flag.to_ascii_uppercase().replace('-', "_"))
}
