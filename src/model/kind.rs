//! The kinds of findings, and which of them explain others.

/// What is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Process,
    Disk,
    Network,
    Clients,
    Space,
    Configuration,
}

impl Resource {
    /// Returns the name used in JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Disk => "disk",
            Self::Network => "network",
            Self::Clients => "clients",
            Self::Space => "space",
            Self::Configuration => "configuration",
        }
    }
}

/// How a finding relates to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A member or the cluster is impaired now. This explains symptoms.
    Fault,
    /// It is dropped if a fault or an earlier symptom concerns the same member.
    Symptom,
    /// It is dropped if there is a fault or a symptom anywhere in the cluster.
    SideEffect,
    /// Nothing needs to be impaired yet. It explains no symptom, and is always listed.
    Risk,
}

/// How a problem comes and goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Course {
    /// It is either present or absent.
    Clear,
    /// A figure is compared with a limit, at which it may hover.
    Measured,
}

pub(crate) struct Row {
    pub name: &'static str,
    pub meaning: &'static str,
    pub resource: Option<Resource>,
    pub role: Role,
    pub course: Course,
    /// What the event log says when the problem has ended. `{}` stands for the subject.
    pub ended: &'static str,
}

macro_rules! kinds {
    ($(#[doc = $meaning:literal] $kind:ident: $name:literal, $resource:expr, $role:ident, $course:ident, $ended:literal;)*) => {
        /// The kind of a finding. Findings of equal severity are listed in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = $meaning] $kind,)*
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            pub(crate) const fn row(self) -> Row {
                use Resource::*;
                match self {
                    $(Self::$kind => Row {
                        name: $name,
                        meaning: $meaning,
                        resource: $resource,
                        role: Role::$role,
                        course: Course::$course,
                        ended: $ended,
                    },)*
                }
            }
        }
    };
}

// Each row has the name in JSON output, which never changes; the resource at fault, if the kind
// alone shows it; the role; the course; and the words for the end of the problem. A finding can
// only explain those below it, so the symptoms come after the faults.
kinds! {
    /// The members hold different data.
    Diverged: "diverged", Some(Disk), Fault, Clear, "the members no longer hold different data";
    /// One of Raft's safety properties is violated.
    Safety: "safety", None, Fault, Clear, "safety is no longer violated";
    /// A member's log ends before an entry that it knows to be committed.
    LostEntries: "lost-entries", None, Fault, Clear, "the log of {} reaches its commit index again";
    /// Another cluster responds at a member's address, or the member has formed one.
    OtherCluster: "other-cluster", Some(Configuration), Fault, Clear, "{} no longer serves another cluster";
    /// The endpoints belong to different clusters.
    Split: "split", Some(Configuration), Risk, Clear, "the endpoints belong to one cluster again";
    /// A full database, disk or memory makes the cluster refuse writes.
    NoSpace: "no-space", Some(Space), Fault, Clear, "the cluster accepts writes again";
    /// Writes cannot be committed.
    WritesStalled: "writes-stalled", None, Fault, Clear, "writes work again";
    /// The proxy or port forward to a member is down.
    RouteDown: "route-down", Some(Network), Fault, Clear, "the route works again";
    /// It is unknown whether writes work.
    WritesUnknown: "writes-unknown", None, Fault, Clear, "writes are known to work again";
    /// The other Raft groups of the cluster cannot be read.
    GroupsUnknown: "groups-unknown", None, Risk, Clear, "the groups can be read again";
    /// Writes are delayed, or wait for a new leader.
    WritesSlow: "writes-slow", None, Fault, Clear, "writes are no longer slow";

    /// A node has stopped itself to protect its data.
    Halted: "halted", None, Fault, Clear, "{} runs again";
    /// A member's process has exited.
    Down: "down", Some(Process), Fault, Clear, "{} runs again";
    /// A member's process is paused.
    Paused: "paused", Some(Process), Fault, Clear, "{} runs again";
    /// A member's replica lacks data that the others have.
    MissingData: "missing-data", Some(Disk), Fault, Clear, "the replica on {} is complete again";
    /// Two servers respond with the same id.
    SharedId: "shared-id", Some(Configuration), Fault, Clear, "{} no longer shares its id";
    /// A member is sealed.
    Sealed: "sealed", Some(Process), Fault, Clear, "{} is unsealed";
    /// The certificate on a member's peer port is not valid.
    PeerCertificate: "peer-certificate", Some(Configuration), Fault, Clear, "the peer certificate of {} is valid again";
    /// The certificate that a member shows to its clients has expired.
    ServerCertificate: "server-certificate", Some(Configuration), Fault, Clear, "the server certificate of {} is valid again";
    /// The member list has a wrong address for a member.
    PeerAddress: "peer-address", Some(Configuration), Fault, Clear, "the address of {} is right again";
    /// A member's peers reject it, for its data directory, certificate, identity or address; or it waits for other founders, or has found a successor.
    Excluded: "excluded", Some(Configuration), Fault, Clear, "the peers of {} accept it again";
    /// A member runs with its replicated storage turned off.
    StorageOff: "storage-off", Some(Disk), Fault, Clear, "the storage of {} is on again";
    /// A member cannot write its Raft log.
    LogError: "log-error", Some(Disk), Fault, Clear, "{} can write its log again";
    /// A server runs without Raft.
    NoRaft: "no-raft", Some(Configuration), Fault, Clear, "{} runs Raft again";
    /// A server has no data, and has joined no cluster.
    Uninitialized: "uninitialized", Some(Configuration), Fault, Clear, "{} is initialized";
    /// A listed server is not a member.
    NotMember: "not-member", Some(Configuration), Fault, Clear, "{} is a member again";
    /// A member runs, but is not connected to the cluster.
    Disconnected: "disconnected", None, Fault, Clear, "{} is connected to the cluster again";
    /// A member was added, but has never joined.
    NotJoined: "not-joined", None, Fault, Clear, "{} has joined";
    /// A proxy responds at a member's address.
    Proxy: "proxy", Some(Configuration), Fault, Clear, "{} is no longer behind a proxy";
    /// A member cannot accept TLS connections.
    HandshakeError: "handshake-error", None, Fault, Clear, "{} accepts TLS connections again";
    /// A member responds neither to this console nor to its peers.
    Unreachable: "unreachable", None, Fault, Clear, "{} responds again";
    /// A member is defragmenting, and serves no clients meanwhile.
    Defragmenting: "defragmenting", Some(Disk), Fault, Clear, "{} has finished defragmenting";
    /// A member restarts again and again.
    Restarts: "restarts", Some(Process), Fault, Measured, "{} has stopped restarting";
    /// A member is slow under the load of its clients.
    Overloaded: "overloaded", Some(Clients), Fault, Measured, "{} is no longer overloaded";
    /// A member copies entries more slowly than its leader commits them.
    FallingBehind: "falling-behind", None, Fault, Measured, "{} no longer falls behind";
    /// A member's process gets too little CPU time, or pauses.
    SlowProcess: "slow-process", Some(Process), Fault, Measured, "the process of {} is no longer slow";
    /// A member's disk completes no sync.
    DiskStuck: "disk-stuck", Some(Disk), Fault, Measured, "the disk of {} works again";
    /// A member's disk is slow, or stalls now and then.
    SlowDisk: "slow-disk", Some(Disk), Fault, Measured, "the disk of {} is no longer slow";
    /// A link between two members delivers nothing.
    LinkDown: "link-down", Some(Network), Fault, Clear, "the link {} works again";
    /// A member is cut off from the leader in both directions.
    Isolated: "isolated", Some(Network), Fault, Clear, "{} is no longer cut off";
    /// An injected fault cuts or degrades a link.
    LinkFault: "link-fault", Some(Network), Fault, Clear, "the fault on the link {} is over";
    /// A member's messages are slow, or often late.
    SlowNetwork: "slow-network", Some(Network), Fault, Measured, "the network of {} is no longer slow";
    /// A member passes its health check, but other requests hang or fail.
    RequestsFail: "requests-fail", None, Fault, Clear, "requests to {} work again";
    /// A member is running out of file descriptors.
    FileDescriptors: "file-descriptors", Some(Process), Fault, Measured, "{} has enough file descriptors again";
    /// A member or a NATS account is at or near its storage limit.
    StorageLimit: "storage-limit", Some(Space), Fault, Measured, "{} is below its storage limit again";
    /// A node may have lost entries, and counts for no majority until it is repaired.
    Quarantined: "quarantined", Some(Disk), Fault, Clear, "{} has left quarantine";
    /// A member is starting.
    Starting: "starting", Some(Process), Fault, Clear, "{} has started";

    /// A member does not run its replica of a Raft group.
    ReplicaStopped: "replica-stopped", None, Symptom, Clear, "the replica on {} runs again";
    /// A member does not respond to its leader.
    Silent: "silent", None, Symptom, Clear, "{} responds to its leader again";
    /// Nothing is known about a member.
    NoData: "no-data", None, Symptom, Clear, "the state of {} is known again";
    /// A member works, but this console cannot reach it.
    OnlyHere: "only-here", None, Symptom, Clear, "this console reaches {} again";
    /// A member still acts as the leader of an old term.
    StaleLeader: "stale-leader", None, Symptom, Clear, "{} no longer acts as a leader";
    /// A member does not follow the leader.
    NoLeader: "no-leader", None, Symptom, Clear, "{} follows the leader again";
    /// A member is catching up with the leader.
    CatchingUp: "catching-up", None, Symptom, Measured, "{} has caught up";
    /// A member is behind and does not advance.
    Stuck: "stuck", None, Symptom, Clear, "{} advances again";
    /// A member's peers often wait for it, because of its process or its network.
    Late: "late", None, Symptom, Measured, "{} is no longer late";
    /// A member does not serve clients.
    NotServing: "not-serving", None, Symptom, Measured, "{} serves clients again";
    /// A member lags by more than the given threshold, or its lag is unknown.
    Lag: "lag", None, Risk, Measured, "{} no longer lags";
    /// A member was last seen longer ago than the given threshold.
    LastSeen: "last-seen", None, Risk, Measured, "{} is seen regularly again";

    /// A member has a leader, but reads that it must pass on keep failing.
    ReadsFail: "reads-fail", None, SideEffect, Measured, "reads through {} work again";
    /// Requests are slow on a member.
    SlowRequests: "slow-requests", Some(Clients), SideEffect, Measured, "requests are no longer slow on {}";
    /// A member takes long for writes, although no resource is seen to be slow.
    SlowWrites: "slow-writes", None, SideEffect, Measured, "writes are no longer slow on {}";
    /// Requests fail on a member. It is a note unless most do.
    FailedRequests: "failed-requests", None, SideEffect, Measured, "requests no longer fail on {}";
    /// A member fails to send messages.
    SendFailures: "send-failures", Some(Network), SideEffect, Measured, "messages from {} are sent again";
    /// Proposals fail on a member.
    FailedProposals: "failed-proposals", None, SideEffect, Measured, "proposals no longer fail on {}";
    /// A member fails its own health check.
    Unhealthy: "unhealthy", None, SideEffect, Measured, "{} passes its health check again";

    /// The leader changes often.
    Elections: "elections", None, Risk, Measured, "the leadership is stable again";
    /// A node's alarm about a data directory, TLS, an identity or an address.
    PeerAlarm: "peer-alarm", Some(Configuration), Risk, Clear, "the connections of {} work again";
    /// A node's alarm about a failing disk or a damaged file.
    DiskAlarm: "disk-alarm", Some(Disk), Risk, Measured, "{} no longer reports a problem with its disk";
    /// A node's alarm about its tokens or an unprotected port, or a server rejects the credential that was given.
    Access: "access", Some(Configuration), Risk, Clear, "{} no longer reports a problem with access";
    /// A node's alarm about different settings or versions, or a wrong address in `--endpoints`.
    Settings: "settings", Some(Configuration), Risk, Clear, "{} no longer reports a problem with its settings";
    /// Any other alarm of a member.
    Alarm: "alarm", None, Risk, Clear, "the alarm of {} is over";
    /// A certificate expires soon, has expired, or cannot be used.
    Certificate: "certificate", Some(Configuration), Risk, Clear, "the certificates of {} are in order again";
    /// A disk is nearly full.
    DiskFull: "disk-full", Some(Space), Risk, Measured, "the disk of {} has enough space again";
    /// A database is near its quota, or will be soon.
    DatabaseFull: "database-full", Some(Space), Risk, Measured, "the database of {} has enough room again";
    /// A member's data will reach its limit within an hour.
    Growth: "growth", Some(Space), Risk, Measured, "the data of {} no longer grows fast";
    /// A member uses far more memory than its peers, or is near its limit.
    Memory: "memory", Some(Process), Risk, Measured, "{} uses less memory again";
    /// A limit makes a member reject or drop clients.
    Throttled: "throttled", Some(Clients), Risk, Measured, "{} no longer turns clients away";
    /// Work piles up on a member.
    Backlog: "backlog", Some(Clients), Risk, Measured, "work no longer piles up on {}";
    /// Less than half of a large database is in use.
    Fragmented: "fragmented", Some(Space), Risk, Measured, "the database of {} is no longer fragmented";
    /// A node's clock differs from the others.
    Clock: "clock", Some(Configuration), Risk, Measured, "the clock of {} is right again";
    /// There are enough members to tolerate a failure, but too few of them vote.
    TooFewVoters: "too-few-voters", Some(Configuration), Risk, Clear, "enough members vote again";
    /// The members run different versions.
    Versions: "versions", Some(Configuration), Risk, Clear, "the members run the same version again";
    /// It is unknown which members vote.
    MembersUnknown: "members-unknown", None, Risk, Clear, "the membership is known again";
    /// The number of members is not the expected one, or is two.
    MemberCount: "member-count", Some(Configuration), Risk, Clear, "the number of members is right again";
    /// Data that only a lost server holds is offline, if there is any.
    Unreplicated: "unreplicated", None, Risk, Clear, "{} serves its unreplicated data again";
}

/// Findings that explain others beyond what their roles say. The two must concern the same member,
/// unless one of them concerns the whole cluster.
const EXPLAINS: &[(Kind, &[Kind])] = &[
    (Kind::NoSpace, &[Kind::DatabaseFull, Kind::Growth, Kind::Fragmented]),
    (Kind::DatabaseFull, &[Kind::Growth]),
    (Kind::DiskFull, &[Kind::Growth]),
    (Kind::StorageLimit, &[Kind::Growth]),
    // What delays a process also delays its syncs and its messages.
    (Kind::Down, &[Kind::SlowProcess, Kind::SlowNetwork]),
    (Kind::Paused, &[Kind::SlowProcess, Kind::SlowNetwork]),
    (Kind::Restarts, &[Kind::SlowProcess, Kind::SlowNetwork]),
    (Kind::Overloaded, &[Kind::SlowProcess, Kind::SlowNetwork, Kind::Memory]),
    (Kind::SlowProcess, &[Kind::DiskStuck, Kind::SlowDisk, Kind::LinkDown, Kind::Isolated, Kind::SlowNetwork]),
    // A saturated link also delays the call by which a process is timed.
    (Kind::FallingBehind, &[Kind::SlowProcess]),
    (Kind::SlowDisk, &[Kind::LinkDown, Kind::Isolated]),
    (Kind::LinkFault, &[Kind::SlowNetwork]),
    (Kind::WritesStalled, &[Kind::MembersUnknown, Kind::MemberCount]),
    (Kind::RouteDown, &[Kind::WritesUnknown, Kind::NoData]),
    (Kind::WritesUnknown, &[Kind::MembersUnknown, Kind::Unreachable, Kind::NoData, Kind::Starting]),
    (Kind::OtherCluster, &[Kind::Excluded, Kind::PeerAlarm]),
    (Kind::Excluded, &[Kind::PeerAlarm]),
    (Kind::PeerCertificate, &[Kind::Certificate]),
    (Kind::ServerCertificate, &[Kind::Unreachable]),
];

impl Kind {
    /// Returns the stable name used in JSON output and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns one sentence that says what the kind means.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        self.row().meaning.trim_ascii()
    }

    /// Whether [`EXPLAINS`] lists `symptom` for this kind.
    pub(crate) fn explains(self, symptom: Self) -> bool {
        EXPLAINS.iter().any(|(kind, symptoms)| *kind == self && symptoms.contains(&symptom))
    }

    /// Whether the finding is the verdict on writes.
    pub(crate) const fn is_about_writes(self) -> bool {
        matches!(self, Self::NoSpace | Self::WritesStalled | Self::WritesUnknown | Self::WritesSlow)
    }

    /// Whether a pause or a stall can look like this for a moment.
    pub(crate) const fn may_be_passing(self) -> bool {
        self.is_about_writes() || matches!(self, Self::LinkDown | Self::Isolated | Self::DiskStuck)
    }

    /// Whether the finding answers what is wrong, even if it does not say why.
    pub(crate) const fn is_conclusive(self) -> bool {
        matches!(self, Self::ReadsFail) || (matches!(self.row().role, Role::Fault) && !self.is_about_writes())
    }

    /// Whether something is impaired now, and not merely at risk.
    pub(crate) const fn impairs(self) -> bool {
        !matches!(self.row().role, Role::Risk)
    }
}
