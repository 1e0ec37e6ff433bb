//! The messages that state a frequent fault, and those that healthy servers log too.
//!
//! A row only orders the quotes, and adds a step to the one that matches it.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, AhoCorasickKind};

use super::entry::{Entry, Level, first_word};
use super::line::{after, word};
use crate::diagnosis::Kind;
use crate::model::steps;

#[derive(Debug)]
pub(super) struct Fault {
    pub kind: Kind,
    /// Lowercase texts, of which a line has one. The parts around a `*` may be anywhere in the line.
    pub patterns: &'static [&'static str],
    /// `{node}` stands for the member that logged the line or, if it could not reach a peer, for that peer.
    pub step: &'static str,
}

/// What a message means. The more telling ones are ordered first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    /// A row of `CAUSES`.
    Cause(usize),
    /// A row of `SYMPTOMS`.
    Symptom(usize),
    Unknown,
    /// It passes on the error of something that the server manages or calls.
    Relayed,
    Routine,
}

/// Rules out most lines in one pass.
static LONGEST_PARTS: LazyLock<AhoCorasick> = LazyLock::new(|| {
    let patterns = CAUSES.iter().chain(SYMPTOMS).flat_map(|fault| fault.patterns).chain(ROUTINE);
    search_in_any_case(patterns.filter_map(|pattern| pattern.split('*').max_by_key(|part| part.len())))
});

pub(super) fn search_in_any_case(texts: impl Iterator<Item = &'static str>) -> AhoCorasick {
    let search = AhoCorasick::builder().ascii_case_insensitive(true).kind(Some(AhoCorasickKind::DFA)).build(texts);
    search.expect("a few short texts should fit in an automaton")
}

fn has_one(text: &str, patterns: &[&str]) -> bool {
    patterns.iter().any(|pattern| pattern.split('*').all(|part| text.contains(part)))
}

/// Whether healthy servers log this while one of them starts or stops, or a leader changes.
pub(super) fn accompanies_restarts(quote: &str) -> bool {
    let text = quote.to_ascii_lowercase();
    RESTART_MESSAGES.split('|').any(|pattern| has_one(&text, &[pattern]))
}

impl Meaning {
    pub(super) fn of(quote: &str) -> Self {
        if !LONGEST_PARTS.is_match(quote) {
            return Self::Unknown;
        }
        let text = quote.to_ascii_lowercase();
        if has_one(&text, ROUTINE) {
            return Self::Routine;
        }
        if let Some(row) = CAUSES.iter().position(|fault| has_one(&text, fault.patterns)) {
            return Self::Cause(row);
        }
        SYMPTOMS.iter().position(|fault| has_one(&text, fault.patterns)).map_or(Self::Unknown, Self::Symptom)
    }

    /// Returns what a line says about the server that wrote it.
    pub(super) fn of_line(entry: &Entry<'_>, quote: &str, peer: Option<&str>) -> Self {
        let meaning = Self::of(quote);
        if entry.level == Some(Level::Fatal) {
            return if meaning == Self::Routine { Self::Unknown } else { meaning };
        }
        let module = module(entry);
        let is_reply = has_one(&quote.to_ascii_lowercase(), REPLIES);
        if meaning != Self::Routine && (is_reply || module.split('.').any(|part| MANAGERS.contains(&part))) {
            return Self::Relayed;
        }
        let is_about_itself = match meaning.fault().map(|fault| fault.kind) {
            // A server also connects to services, agents and clouds, which says nothing about the cluster.
            Some(Kind::Unreachable) => {
                let is_incoming = peer.is_some_and(|peer| peer.parse::<std::net::IpAddr>().is_ok());
                !is_incoming && PEER_WORDS.iter().any(|word| entry.body.contains(word) || entry.prefix.contains(word))
            }
            // The disk in the reply to a call is another server's.
            Some(Kind::DiskFull | Kind::LogError) => !quote.contains("rpc error"),
            _ => true,
        };
        if is_about_itself { meaning } else { Self::Unknown }
    }

    pub(super) fn fault(self) -> Option<&'static Fault> {
        match self {
            Self::Cause(row) => CAUSES.get(row),
            Self::Symptom(row) => SYMPTOMS.get(row),
            Self::Unknown | Self::Relayed | Self::Routine => None,
        }
    }
}

/// Returns the part of Vault, Nomad or Consul that wrote a line, such as `auth.jwt.auth_jwt_1a2b`.
fn module<'a>(entry: &Entry<'a>) -> &'a str {
    let module = match &entry.structure {
        Some(_) => after(entry.body, "\"@module\":\"").and_then(word),
        None if entry.level.is_some() => first_word(entry.message).0.strip_suffix(':'),
        None => None,
    };
    module.unwrap_or_default()
}

/// The modules that run plugins, tasks and proxies, or call other services, and so log their errors.
const MANAGERS: [&str; 17] = [
    "expiration",
    "rollback",
    "secrets",
    "auth",
    "identity",
    "client",
    "vault",
    "sync",
    "csi_volume",
    "volumes_watcher",
    "plugin",
    "connect",
    "proxycfg",
    "envoy",
    "dns",
    "watch",
    "template",
];
/// These show that an error is another program's reply, or the result of a health check.
const REPLIES: &[&str] =
    &["response code", "status code", "error making api request", "sqlstate", " pq: ", " check=", "plugin"];

const PEER_WORDS: [&str; 9] =
    ["raft", "Raft", "peer", "member", "etcd", "connect to route", "rpc error", "leader_addr", "server health"];

const OTHER_CLUSTER_STEP: &str = "find out which member was restored or set up again, and which side has the data \
    that you want. Back up both sides before you replace a member";

const NO_LEADER_STEP: &str = "check that a majority of the members is running, and that {node} can reach them";

const REPLACE: &str = "check the disk of {node}, and that it has its own data directory. If the data is lost and the others \
    still have a leader, keep its files and replace {node} with a new member. If a majority has lost its data, recover from an \
    intact member, or else from a backup; for etcd, see \"Restore a backup\" in docs/guide/etcd.md";

pub(super) const CAUSES: &[Fault] = &[
    Fault {
        kind: Kind::Memory,
        patterns: &["result 'oom-kill'", "out of memory: kill", "killed by the oom killer", "runtime: out of memory"],
        step: "raise the memory limit of {node}, or find out what used the memory on its host, and start {node}",
    },
    Fault {
        kind: Kind::DiskFull,
        patterns: &["no space left on device", "not enough space on the disk", "disk quota exceeded"],
        step: steps::FAILING_DISK,
    },
    Fault {
        kind: Kind::LogError,
        patterns: &["input/output error", "read-only file system"],
        step: "check the mounts and the kernel log on the host of {node}",
    },
    Fault {
        kind: Kind::NoSpace,
        patterns: &[
            "nospace",
            "etcdserver: no space",
            "database space exceeded",
            "exceeded backend quota",
            "exceeds backend quota",
        ],
        step: steps::RECLAIM_UNNAMED,
    },
    Fault {
        kind: Kind::Diverged,
        patterns: &["alarm*corrupt", "corrupt cluster", "found data inconsistency", "found different hash"],
        step: steps::COMPARE_DATA,
    },
    Fault { kind: Kind::MissingData, patterns: &["tocommit(*out of range"], step: REPLACE },
    Fault {
        kind: Kind::MissingData,
        patterns: &["has already been bootstrapped", "shows that this cluster was founded before"],
        step: REPLACE,
    },
    Fault {
        kind: Kind::MissingData,
        patterns: &["contains no node data*must not rejoin"],
        step: "check that the volume of {node} is mounted. If it was a member and its data is lost, see \"A lost disk\" in \
            docs/operating/backup.md. Bootstrap only a new cluster",
    },
    Fault {
        kind: Kind::DiskAlarm,
        patterns: &[
            "crc mismatch",
            "invalid page type",
            "page expected to be",
            "invalid freelist page",
            "failed to get all reachable pages",
            "page*already freed",
            "failed to find database snapshot file",
            "wal: max entry size limit exceeded",
            "snapshot file doesn't exist",
            "irreparable wal",
            "read wal error",
        ],
        step: REPLACE,
    },
    Fault { kind: Kind::OtherCluster, patterns: &["cluster id mismatch"], step: OTHER_CLUSTER_STEP },
    Fault {
        kind: Kind::OtherCluster,
        patterns: &["forcing restart", "found peers.json", "raft recovery initiated"],
        step: "if members were left out, make sure that they do not run with their old data",
    },
    Fault {
        kind: Kind::NotMember,
        patterns: &["permanently removed from the cluster"],
        step: "if that was not planned, find out who removed {node}. It can only return as a new member",
    },
    Fault { kind: Kind::FileDescriptors, patterns: &["too many open files"], step: steps::FILE_DESCRIPTORS },
    Fault {
        kind: Kind::Settings,
        patterns: &[
            "error loading configuration",
            "==> error parsing",
            "failed to verify flags",
            "flag provided but not",
        ],
        step: "correct the setting that this error names, and start {node}",
    },
    Fault {
        kind: Kind::Settings,
        patterns: &["bind: address already in use", "bind: cannot assign requested address"],
        step: "check that the host of {node} has that address, and that no other process uses the port",
    },
    Fault {
        kind: Kind::Certificate,
        patterns: &["certificate has expired or is not yet valid", "tls: expired certificate"],
        step: "check the dates of the certificates and the clocks at both ends of that connection",
    },
    Fault {
        kind: Kind::Certificate,
        patterns: &["x509: ", "tls: bad certificate", "tls: unknown certificate", "does not match any of dnsnames"],
        step: "check the CA, names, usages and dates of the certificates at both ends of that connection",
    },
    Fault {
        kind: Kind::Excluded,
        patterns: &["no installed keys could decrypt", "encryption is not configured", "remote state is not encrypted"],
        step: "compare the gossip key in the settings and keyring files of all servers, starting with the one that restarted last",
    },
    Fault {
        kind: Kind::Excluded,
        patterns: &[" rid:*authorization violation", " rid:*authentication error"],
        step: "compare the routes' TLS settings, user and password on all servers, starting with the one that restarted last",
    },
    Fault { kind: Kind::StorageLimit, patterns: &["resource limits exceeded for server"], step: steps::STORAGE_LIMIT },
    Fault {
        kind: Kind::LogError,
        patterns: &[
            "critical write error",
            "failed to append to logs",
            "failed to commit logs",
            "write *file too large",
        ],
        step: "check the disk of {node} for errors, free space, permissions and limits",
    },
];

/// These also follow from other faults, and from any restart.
const SYMPTOMS: &[Fault] = &[
    Fault { kind: Kind::SlowDisk, patterns: &["slow fdatasync", "sync duration of"], step: steps::SLOW_DISK },
    Fault {
        kind: Kind::Unreachable,
        patterns: &["lookup *no such host", "lookup *server misbehaving", "lookup *i/o timeout", "lookup *:53: "],
        step: "check the name in that line, that its server is running, and DNS",
    },
    Fault { kind: Kind::Unreachable, patterns: &["connection refused", "actively refused"], step: steps::UNREACHABLE },
    Fault {
        kind: Kind::Unreachable,
        patterns: &[
            "no route to host",
            "network is unreachable",
            "tcp*i/o timeout",
            "connection timed out",
            "peer: lost contact",
            "peer: cannot reach",
        ],
        step: steps::UNREACHABLE,
    },
    Fault {
        kind: Kind::Silent,
        patterns: &["router connection closed: stale connection"],
        step: "check whether {node} is frozen or overloaded, and the network to it",
    },
    Fault {
        kind: Kind::Clock,
        patterns: &["clock difference against peer", "high clock drift"],
        step: "check time synchronization on all members",
    },
    Fault {
        kind: Kind::Late,
        patterns: &["out heartbeat on time"],
        step: "check the disk latency and the CPU of {node}; this message appears with either cause",
    },
    Fault {
        kind: Kind::SlowRequests,
        patterns: &["apply request took too long", "took too long*to execute", "apply entries took too long"],
        step: "check the disk, the CPU and the load of {node}, and whether it had a leader then",
    },
    Fault {
        kind: Kind::NoLeader,
        patterns: &[
            "no cluster leader",
            "etcdserver: no leader",
            "no quorum",
            "no metadata leader",
            "contact with a meta leader",
            "contact quorum",
        ],
        step: NO_LEADER_STEP,
    },
];

const ROUTINE: &[&str] = &[
    "simple token is not cryptographically signed",
    "http and grpc server on single port",
    "the recommended permission is",
    "flag is set; use",
    "failed to detect default host",
    "mtls is not configured",
    "plaintext passwords detected",
    "bootstrap_expect > 0: expecting",
    "appendentries rejected, sending older logs",
    "cluster listener is already started",
    "closed*tcp streaming connection",
    "grpc server due to error*use of closed network connection",
    // A client has left before the end of the TLS handshake, as health checks do, and our look at a
    // certificate. One that objects to the certificate sends an alert instead.
    "rejected connection*: eof",
    "rejected connection from *(error \"eof\"",
    "tls handshake error from *: eof",
    // etcd hashes a password slowly on purpose, also for each of our own logins.
    "request stats*/etcdserverpb.auth/authenticate",
    "alarm*disarmed",
    "logs*database not open",
    "rejected msg*vote",
    "failed to check for updates",
    "==> *agent started!",
    "==> *agent running!",
    "==> log data will",
    "==> loaded configuration",
    "==> caught signal",
    "==> gracefully",
];

/// Patterns, separated by bars.
const RESTART_MESSAGES: &str = "connection refused|connection reset by peer|error=eof|rpc error: eof|stream closed|\
    lost tcp streaming connection|peer became inactive|failed to find remote peer|healthcheck failed: \"jetstream*not current|\
    still recovering meta layer|metalayer blocking snapshot|waiting for routing|snapshot*store is closed|forward*rpc request|\
    raft rpc layer closed|transport shutdown|peer has newer term|no tls config found for alpn|heartbeat*tls: internal error|\
    failed to contact|failed to get previous log|timeout reached*election|no known peers|rejecting*vote request|\
    unable to get address*fallback|failed to dequeue evaluation|server health*deadline exceeded|next state*deadline exceeded|\
    context canceled|memberlist: suspect|memberlist: refuting|shutdown without a leave|eventmemberfailed";
