//! Builds the `etcdctl` commands that appear in plans and advice.

use std::path::Path;

use super::VARIABLES;
use super::signals::{DEFRAGMENTING, FILE_DESCRIPTORS};
use crate::engine::polled::tls::ClientTls;
use crate::engine::secret::Secret;
use crate::engine::{Credentials, EngineOptions};
use crate::model::steps;
use crate::model::{Cause, Procedure, Repair};
use crate::util::text::{absolute_shell_path, shell_word};

/// The timeout flag for commands that are slow on large databases. The default is five seconds.
pub(super) const LONG_TIMEOUT: &str = "--command-timeout 15m";

const RENEW: &str = "renew the certificate of {node}, and check both its server and its peer certificate; etcd reads new files without a restart, except those of a CA";

const FIXES: [(Cause, &str); 5] = [
    (
        Cause::Disconnected,
        "{logs}. After a cluster ID mismatch, stop it, move its data directory and any --wal-dir aside, and start it with --initial-cluster-state existing",
    ),
    (
        Cause::PeerCertificate,
        "issue a new peer certificate for {node}, from the CA that the others trust and valid for its peer URL; etcd reads the new files without a restart. Check its server certificate too, which often has the same fault",
    ),
    (Cause::HandshakeError, "etcd opens its certificate and key for each connection, so {logs}"),
    (DEFRAGMENTING.cause, DEFRAGMENTING.step),
    (FILE_DESCRIPTORS.cause, FILE_DESCRIPTORS.step),
];

/// Whether `etcdctl` finds both the user and the password in its variable for the user.
fn is_in_user_variable(login: &Credentials) -> bool {
    let both = std::env::var(VARIABLES.user).unwrap_or_default();
    both.split_once(':')
        .is_some_and(|(user, password)| user == login.user && Secret::new(password.to_owned()) == login.password)
}

/// Builds an `etcdctl` command with this console's certificates and user. `address` and `arguments`
/// must already be quoted.
pub(super) fn etcdctl(options: &EngineOptions, address: &str, arguments: &str) -> String {
    let scheme = if options.tls.is_some() { "https" } else { "http" };
    let mut settings = vec![("--endpoints", VARIABLES.endpoints, format!("{scheme}://{address}"))];
    let names = [("--cacert", VARIABLES.ca), ("--cert", VARIABLES.cert), ("--key", VARIABLES.key)];
    let files = options.tls.iter().flat_map(|tls| &tls.files);
    let mut variables = Vec::new();
    for ((flag, variable), file) in names.into_iter().zip(files) {
        match file {
            Some(path) if path.is_dir() => variables.push(format!("SSL_CERT_DIR={}", absolute_shell_path(path))),
            Some(path) => settings.push((flag, variable, absolute_shell_path(path))),
            None => {}
        }
    }
    if options.tls.as_ref().is_some_and(ClientTls::is_unverified) {
        variables.push(format!("{}=true", VARIABLES.skip_verify.0));
    }
    let mut words = vec!["etcdctl".to_owned()];
    if let Some(login) = &options.credentials {
        // Have the shell read the password file into an environment variable. The password then
        // appears neither in the printed command nor in the process list.
        let from_file = |file: &Path| format!("{}=\"$(head -n 1 {})\"", VARIABLES.password, absolute_shell_path(file));
        variables.extend(login.password_file.as_deref().map(from_file));
        if login.password_file.is_some() || !is_in_user_variable(login) {
            settings.push(("--user", VARIABLES.user, shell_word(&login.user)));
        }
    }
    for (flag, variable, value) in settings {
        // `etcdctl` refuses a flag if the equivalent environment variable is set. In that case,
        // override the variable instead.
        if std::env::var_os(variable).is_some() {
            variables.push(format!("{variable}={value}"));
        } else {
            words.push(format!("{flag} {value}"));
        }
    }
    let command = format!("{} {arguments}", [variables, words].concat().join(" "));
    options.on_route(super::PROXY, &command)
}

pub(super) fn procedures(options: &EngineOptions) -> Vec<Procedure> {
    let on_leader = |arguments: &str| etcdctl(options, "{leader_address}", arguments);
    let on_member = |arguments: &str| etcdctl(options, "{address}", arguments);
    // List the voters' addresses instead of using `etcdctl --cluster`. That flag fetches the member
    // list without logging in, which fails if the cluster requires a password.
    let on_voters = |arguments: &str| etcdctl(options, "{voter_addresses}", arguments);
    let add = format!(
        "move its old data directory and any --wal-dir aside, run `{}` with its name and peer URL, and start it with the settings that this prints",
        on_leader("member add NAME --peer-urls PEER_URL")
    );
    [
        Procedure::new(Repair::MoveLeader, "make {node} the leader", Some(&on_leader("move-leader {id}"))),
        Procedure::new(Repair::Replace, steps::REPLACE, Some(&on_leader("member remove {id}"))),
        Procedure::new(Repair::Add, &add, None),
        Procedure::fix(Cause::Dropped, &format!("if {{node}} was retired, take it out of --endpoints. A removed member cannot start again with its data: {add}")),
        Procedure::fix(
            Cause::MissingData,
            &format!(
                "clear any alarm with `{}`, and replace it with `raft-tui ctl member replace {{node}} {{node}} PEER_URL --access operator --arm repair --yes`",
                on_voters("alarm disarm")
            ),
        ),
        Procedure::new(
            Repair::Recover,
            "back up {node}, which has the highest commit index of the reachable members, with \
             `raft-tui snapshot save FILE --access operator --arm recovery`, and follow \"Restore a backup\" in docs/guide/etcd.md",
            None,
        ),
        Procedure::new(
            Repair::Reclaim,
            &format!("{}. This shows the sizes", steps::RECLAIM),
            Some(&on_voters("endpoint status -w json")),
        ),
        Procedure::new(
            Repair::DeleteData,
            "live keys fill the database, and it has no history to delete. Raise --quota-backend-bytes on each member in \
             turn, or delete keys: `raft-tui snapshot save FILE --access operator --arm inspect` and `raft-tui snapshot inspect FILE` \
             show which ones fill it. Then ask again, to free the space and clear any alarm",
            None,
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
            steps::COMPARE_DATA,
            Some(&on_voters(&format!("endpoint hashkv {LONG_TIMEOUT}"))),
        ),
        Procedure::new(
            Repair::EnablePreVote,
            "start all members with --pre-vote: without it, a member that returns after a partition deposes the leader",
            None,
        ),
        Procedure::new(Repair::Fix(Cause::PeerAddress), "before any member restarts, set the peer URL of {node} to the one at which it listens", Some(&on_leader("member update {id} --peer-urls PEER_URL"))),
        Procedure::new(Repair::ContinueAlone, "stop {node}, copy its data directory, and start it once with --force-new-cluster, which keeps its data and drops the other member", None),
        Procedure::new(Repair::Promote, "make {node} a voter", Some(&on_leader("member promote {id}"))),
        Procedure::new(Repair::Renew, RENEW, None),
    ].into_iter().chain(FIXES.map(|(cause, steps)| Procedure::fix(cause, steps))).collect()
}
