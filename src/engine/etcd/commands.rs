//! The `etcdctl` commands that plans and next steps show.

use std::path::Path;

use super::VARIABLES;
use crate::engine::kind::EngineOptions;
use crate::model::{Procedure, Repair};
use crate::util::text::{absolute_shell_path, shell_word};

/// For commands whose time grows with the database. `etcdctl` gives up after five seconds by default.
pub(super) const LONG_TIMEOUT: &str = "--command-timeout 15m";

/// A command with this console's certificates and user. `address` and `arguments` must already be quoted.
pub(super) fn etcdctl(options: &EngineOptions, address: &str, arguments: &str) -> String {
    let scheme = if options.tls.is_some() { "https" } else { "http" };
    let mut settings = vec![("--endpoints", VARIABLES.endpoints, format!("{scheme}://{address}"))];
    let names = [("--cacert", VARIABLES.ca), ("--cert", VARIABLES.cert), ("--key", VARIABLES.key)];
    let files = options.tls.iter().flat_map(|tls| &tls.files);
    settings.extend(
        names.into_iter().zip(files).map(|((flag, variable), file)| (flag, variable, absolute_shell_path(file))),
    );
    let (mut variables, mut words) = (Vec::new(), vec!["etcdctl".to_owned()]);
    if let Some(login) = &options.credentials {
        // The password itself is never shown, and the variable keeps it out of the process list.
        let from_file = |file: &Path| format!("{}=\"$(head -n 1 {})\"", VARIABLES.password, absolute_shell_path(file));
        variables.extend(login.password_file.as_deref().map(from_file));
        if std::env::var(VARIABLES.user) != Ok(format!("{}:{}", login.user, login.password)) || !variables.is_empty() {
            settings.push(("--user", VARIABLES.user, shell_word(&login.user)));
        }
    }
    for (flag, variable, value) in settings {
        // `etcdctl` refuses a flag whose variable is also set.
        if std::env::var_os(variable).is_some() {
            variables.push(format!("{variable}={value}"));
        } else {
            words.push(format!("{flag} {value}"));
        }
    }
    format!("{} {arguments}", [variables, words].concat().join(" "))
}

pub(super) fn procedures(options: &EngineOptions) -> Vec<Procedure> {
    let on_leader = |arguments: &str| etcdctl(options, "{leader_address}", arguments);
    let on_member = |arguments: &str| etcdctl(options, "{address}", arguments);
    // `--cluster` lists the members without logging in, which fails with passwords.
    let on_voters = |arguments: &str| etcdctl(options, "{voter_addresses}", arguments);
    vec![
        Procedure::new(Repair::MoveLeader, "make {node} the leader", Some(&on_leader("move-leader {id}"))),
        Procedure::new(
            Repair::Replace,
            "remove {node}, then add a new member with an empty data directory (`etcdctl member add`)",
            Some(&on_leader("member remove {id}")),
        ),
        Procedure::new(
            Repair::Recover,
            "back up {node}, which has the highest commit index of the reachable members, with `raft-tui snapshot save`. \
             If that fails, stop {node}, copy its member/snap/db, and add --skip-hash-check below. Then stop all members \
             and Kubernetes API servers, and restore every member from that one file with `etcdutl snapshot restore \
             --bump-revision 1000000000 --mark-compacted`, so that watchers drop their caches. Writes that had not \
             reached {node} are lost",
            None,
        ),
        Procedure::new(
            Repair::Reclaim,
            "reclaim space with `raft-tui ctl reclaim`, which deletes old revisions, defragments, and clears the alarm. \
             This shows the sizes",
            Some(&on_voters("endpoint status -w json")),
        ),
        Procedure::new(
            Repair::ClearAlarm,
            "all databases are below their quota again, so clear the alarm",
            Some(&on_member("alarm disarm")),
        ),
        Procedure::new(
            Repair::Defragment,
            "defragment one member at a time, the leader last; a member serves no clients meanwhile",
            Some(&on_member(&format!("defrag {LONG_TIMEOUT}"))),
        ),
        Procedure::new(
            Repair::CompareData,
            "run `raft-tui ctl defrag --dry-run`, which names a member whose hash differs, or compare the hashes while no \
             client writes",
            Some(&on_voters(&format!("endpoint hashkv {LONG_TIMEOUT}"))),
        ),
        Procedure::new(
            Repair::EnablePreVote,
            "start all members with --pre-vote: without it, a member that returns after a partition deposes the leader",
            None,
        ),
    ]
}
