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

/// The part of `check` to which a finding belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Area {
    /// The finding is the verdict on writes.
    Writes,
    Safety,
    Membership,
    Maintenance,
    Link,
    Alarm,
    Cluster,
    /// The subject of the finding decides.
    Subject,
}

/// A property that only a few kinds have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trait {
    /// A pause or a stall can look like this for a moment.
    Passing,
    /// It answers what is wrong, although it is no fault.
    Conclusive,
    /// The member serves none of its data.
    Offline,
    /// A resource was timed and found slow.
    Timed,
    /// A partition shows as this.
    Partition,
    /// The member does not run, or does not answer.
    RunState,
}

pub(crate) struct Row {
    pub name: &'static str,
    pub meaning: &'static str,
    pub resource: Option<Resource>,
    pub role: Role,
    pub course: Course,
    pub area: Area,
    /// What the event log says when the problem has ended. `{}` stands for the subject.
    pub ended: &'static str,
    traits: &'static [Trait],
    /// What it explains beyond its role. The two must share a member, unless one concerns the whole cluster.
    explains: &'static [Kind],
}

macro_rules! kinds {
    ($(
        #[doc = $meaning:literal]
        $kind:ident: $name:literal, $resource:expr, $role:ident, $course:ident, $area:ident, $ended:literal
        $(, is [$($trait:ident),+])? $(, explains [$($symptom:ident),+])?;
    )*) => {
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
                        area: Area::$area,
                        ended: $ended,
                        traits: &[$($(Trait::$trait),+)?],
                        explains: &[$($(Self::$symptom),+)?],
                    },)*
                }
            }
        }
    };
}

// Each row has the name in JSON output, which never changes; the resource at fault, if the kind
// alone shows it; the role; the course; the area; and the words for the end of the problem. A finding
// can only explain those below it, so the symptoms come after the faults. What delays a process also
// delays its syncs and its messages, and a saturated link delays the call by which a process is timed.
kinds! {
    /// The members hold different data.
    Diverged: "diverged", Some(Disk), Fault, Clear, Safety, "the members no longer hold different data";
    /// One of Raft's safety properties is violated.
    Safety: "safety", None, Fault, Clear, Safety, "safety is no longer violated";
    /// A member's log ends before an entry that it knows to be committed.
    LostEntries: "lost-entries", None, Fault, Clear, Safety, "the log of {} reaches its commit index again";
    /// Another cluster responds at a member's address, or the member has formed one.
    OtherCluster: "other-cluster", Some(Configuration), Fault, Clear, Membership, "{} no longer serves another cluster",
        explains [Excluded, PeerAlarm];
    /// The endpoints belong to different clusters.
    Split: "split", Some(Configuration), Risk, Clear, Alarm, "the endpoints belong to one cluster again";
    /// A full database, disk or memory makes the cluster refuse writes.
    NoSpace: "no-space", Some(Space), Fault, Clear, Writes, "the cluster accepts writes again",
        is [Passing], explains [DatabaseFull, Growth, Fragmented];
    /// Writes cannot be committed.
    WritesStalled: "writes-stalled", None, Fault, Clear, Writes, "writes work again",
        is [Passing], explains [MembersUnknown, MemberCount];
    /// The proxy or port forward to a member is down.
    RouteDown: "route-down", Some(Network), Fault, Clear, Subject, "the route works again",
        explains [WritesUnknown, NoData];
    /// It is unknown whether writes work.
    WritesUnknown: "writes-unknown", None, Fault, Clear, Writes, "the state of writes is known again",
        is [Passing], explains [MembersUnknown, Unreachable, NoData, Starting];
    /// The other Raft groups of the cluster cannot be read.
    GroupsUnknown: "groups-unknown", None, Risk, Clear, Subject, "the groups can be read again";
    /// Writes are delayed, or wait for a new leader.
    WritesSlow: "writes-slow", None, Fault, Clear, Writes, "writes are no longer slow", is [Passing];

    /// A node has stopped itself to protect its data.
    Halted: "halted", None, Fault, Clear, Subject, "{} runs again", is [RunState];
    /// A member's process has exited.
    Down: "down", Some(Process), Fault, Clear, Subject, "{} runs again",
        is [RunState, Offline], explains [SlowProcess, SlowNetwork];
    /// A member's process is paused.
    Paused: "paused", Some(Process), Fault, Clear, Subject, "{} continues where it was frozen", is [RunState], explains [SlowProcess, SlowNetwork];
    /// A member's replica lacks data that the others have.
    MissingData: "missing-data", Some(Disk), Fault, Clear, Subject, "the replica on {} is complete again";
    /// Two servers respond with the same id.
    SharedId: "shared-id", Some(Configuration), Fault, Clear, Subject, "{} no longer shares its id";
    /// A member is sealed.
    Sealed: "sealed", Some(Process), Fault, Clear, Subject, "{} is unsealed", is [RunState];
    /// The certificate on a member's peer port is not valid.
    PeerCertificate: "peer-certificate", Some(Configuration), Fault, Clear, Subject, "the peer certificate of {} is valid again",
        explains [Certificate];
    /// The certificate that a member shows to its clients has expired.
    ServerCertificate: "server-certificate", Some(Configuration), Fault, Clear, Subject, "the server certificate of {} is valid again",
        explains [Unreachable];
    /// The member list has a wrong address for a member.
    PeerAddress: "peer-address", Some(Configuration), Fault, Clear, Subject, "the address of {} is right again";
    /// A member's peers reject it, for its data directory, certificate, identity or address; or it waits for other founders, or has found a successor.
    Excluded: "excluded", Some(Configuration), Fault, Clear, Subject, "the peers of {} accept it again",
        explains [PeerAlarm];
    /// A member runs with its replicated storage turned off.
    StorageOff: "storage-off", Some(Disk), Fault, Clear, Subject, "the storage of {} is on again", is [Offline];
    /// A member cannot write its Raft log.
    LogError: "log-error", Some(Disk), Fault, Clear, Subject, "{} can write its log again";
    /// A server runs without Raft.
    NoRaft: "no-raft", Some(Configuration), Fault, Clear, Subject, "{} runs Raft again", is [Offline];
    /// A server has no data, and has joined no cluster.
    Uninitialized: "uninitialized", Some(Configuration), Fault, Clear, Subject, "{} is initialized";
    /// A listed server is not a member.
    NotMember: "not-member", Some(Configuration), Fault, Clear, Subject, "{} is a member again";
    /// A member runs, but is not connected to the cluster.
    Disconnected: "disconnected", None, Fault, Clear, Subject, "{} is connected to the cluster again", is [Offline];
    /// A member was added, but has never joined.
    NotJoined: "not-joined", None, Fault, Clear, Subject, "{} has joined";
    /// A proxy responds at a member's address.
    Proxy: "proxy", Some(Configuration), Fault, Clear, Subject, "{} is no longer behind a proxy";
    /// A member cannot accept TLS connections.
    HandshakeError: "handshake-error", None, Fault, Clear, Subject, "{} accepts TLS connections again";
    /// A member responds neither to this console nor to its peers.
    Unreachable: "unreachable", None, Fault, Clear, Subject, "{} is reachable again", is [RunState, Offline];
    /// A member is defragmenting, and serves no clients meanwhile.
    Defragmenting: "defragmenting", Some(Disk), Fault, Clear, Subject, "{} has finished defragmenting";
    /// A member restarts again and again.
    Restarts: "restarts", Some(Process), Fault, Measured, Subject, "the warning about the restarts of {} is over",
        explains [SlowProcess, SlowNetwork];
    /// A member is slow under the load of its clients.
    Overloaded: "overloaded", Some(Clients), Fault, Measured, Subject, "{} is no longer overloaded",
        explains [SlowProcess, SlowNetwork, Memory];
    /// A member copies entries more slowly than its leader commits them.
    FallingBehind: "falling-behind", None, Fault, Measured, Subject, "{} no longer falls behind",
        explains [SlowProcess];
    /// A member's process gets too little CPU time, or pauses.
    SlowProcess: "slow-process", Some(Process), Fault, Measured, Subject, "the process of {} is no longer slow",
        is [Timed], explains [DiskStuck, SlowDisk, LinkDown, Isolated, SlowNetwork];
    /// A member's disk completes no sync.
    DiskStuck: "disk-stuck", Some(Disk), Fault, Measured, Subject, "the disk of {} works again", is [Passing];
    /// A member's disk is slow, or stalls now and then.
    SlowDisk: "slow-disk", Some(Disk), Fault, Measured, Maintenance, "the disk of {} is no longer slow",
        is [Timed], explains [LinkDown, Isolated];
    /// A link between two members delivers nothing.
    LinkDown: "link-down", Some(Network), Fault, Clear, Link, "the link {} works again", is [Passing, Partition];
    /// A member is cut off from the leader in both directions.
    Isolated: "isolated", Some(Network), Fault, Clear, Link, "{} is no longer cut off", is [Passing, Partition];
    /// An injected fault cuts or degrades a link.
    LinkFault: "link-fault", Some(Network), Fault, Clear, Subject, "the fault on the link {} is over",
        is [Partition], explains [SlowNetwork];
    /// A member's messages are slow, or often late.
    SlowNetwork: "slow-network", Some(Network), Fault, Measured, Subject, "the network of {} is no longer slow",
        is [Timed];
    /// A member passes its health check, but other requests hang or fail.
    RequestsFail: "requests-fail", None, Fault, Clear, Subject, "requests to {} work again";
    /// A member is running out of file descriptors.
    FileDescriptors: "file-descriptors", Some(Process), Fault, Measured, Subject, "{} has enough file descriptors again";
    /// A member or a NATS account is at or near its storage limit.
    StorageLimit: "storage-limit", Some(Space), Fault, Measured, Subject, "{} is below its storage limit again",
        explains [Growth];
    /// A node may have lost entries, and counts for no majority until it is repaired.
    Quarantined: "quarantined", Some(Disk), Fault, Clear, Subject, "{} has left quarantine";
    /// A member is starting.
    Starting: "starting", Some(Process), Fault, Clear, Subject, "{} has started", is [RunState];

    /// A member does not run its replica of a Raft group.
    ReplicaStopped: "replica-stopped", None, Symptom, Clear, Subject, "the replica on {} runs again";
    /// A member does not respond to its leader.
    Silent: "silent", None, Symptom, Clear, Subject, "{} is in contact with the leader again", is [Partition];
    /// Nothing is known about a member.
    NoData: "no-data", None, Symptom, Clear, Subject, "the state of {} is known again", is [RunState];
    /// A member works, but this console cannot reach it.
    OnlyHere: "only-here", None, Symptom, Clear, Subject, "this console reaches {} again";
    /// A member still acts as the leader of an old term.
    StaleLeader: "stale-leader", None, Symptom, Clear, Cluster, "{} no longer acts as a leader";
    /// A member does not follow the leader.
    NoLeader: "no-leader", None, Symptom, Clear, Subject, "{} follows the leader again", is [Partition];
    /// A member is catching up with the leader.
    CatchingUp: "catching-up", None, Symptom, Measured, Subject, "{} has caught up";
    /// A member is behind and does not advance.
    Stuck: "stuck", None, Symptom, Clear, Subject, "{} advances again";
    /// A member's peers often wait for it, because of its process or its network.
    Late: "late", None, Symptom, Measured, Subject, "{} is no longer late";
    /// A member does not serve clients.
    NotServing: "not-serving", None, Symptom, Measured, Subject, "{} serves clients again";
    /// A member lags by more than the given threshold, or its lag is unknown.
    Lag: "lag", None, Risk, Measured, Subject, "{} no longer lags";
    /// A member was last seen longer ago than the given threshold.
    LastSeen: "last-seen", None, Risk, Measured, Subject, "{} is seen regularly again";

    /// A member has a leader, but reads that it must pass on keep failing.
    ReadsFail: "reads-fail", None, SideEffect, Measured, Subject, "reads through {} work again", is [Conclusive];
    /// Requests are slow on a member.
    SlowRequests: "slow-requests", Some(Clients), SideEffect, Measured, Subject, "requests are no longer slow on {}";
    /// A member takes long for writes, although no resource is seen to be slow.
    SlowWrites: "slow-writes", None, SideEffect, Measured, Subject, "writes are no longer slow on {}";
    /// Requests fail on a member. It is a note unless most do.
    FailedRequests: "failed-requests", None, SideEffect, Measured, Subject, "requests no longer fail on {}";
    /// A member fails to send messages.
    SendFailures: "send-failures", Some(Network), SideEffect, Measured, Subject, "messages from {} are sent again";
    /// Proposals fail on a member.
    FailedProposals: "failed-proposals", None, SideEffect, Measured, Subject, "proposals no longer fail on {}";
    /// A member fails its own health check.
    Unhealthy: "unhealthy", None, SideEffect, Measured, Subject, "{} passes its health check again";

    /// Since the last `check`, the data was replaced, or the endpoints lead elsewhere.
    Replaced: "replaced", None, Risk, Clear, Cluster, "the replacement of the data is no longer recent";
    /// The leader changes often.
    Elections: "elections", None, Risk, Measured, Subject, "the leadership is stable again";
    /// A node's alarm about a data directory, TLS, an identity or an address.
    PeerAlarm: "peer-alarm", Some(Configuration), Risk, Clear, Alarm, "the connections of {} work again";
    /// A node's alarm about a failing disk or a damaged file.
    DiskAlarm: "disk-alarm", Some(Disk), Risk, Measured, Alarm, "{} no longer reports a problem with its disk";
    /// A node's alarm about its tokens or an unprotected port, or a server rejects the credential that was given.
    Access: "access", Some(Configuration), Risk, Clear, Alarm, "{} no longer reports a problem with access";
    /// A node's alarm about different settings or versions, or a wrong address in `--endpoints`.
    Settings: "settings", Some(Configuration), Risk, Clear, Alarm, "{} no longer reports a problem with its settings";
    /// Any other alarm of a member.
    Alarm: "alarm", None, Risk, Clear, Alarm, "the alarm of {} is over";
    /// A certificate expires soon, has expired, or cannot be used.
    Certificate: "certificate", Some(Configuration), Risk, Clear, Maintenance, "the certificates of {} are in order again";
    /// A disk is nearly full.
    DiskFull: "disk-full", Some(Space), Risk, Measured, Maintenance, "the disk of {} has enough space again",
        explains [Growth];
    /// A database is near its quota, or will be soon.
    DatabaseFull: "database-full", Some(Space), Risk, Measured, Maintenance, "the database of {} has enough room again",
        explains [Growth];
    /// A member's data will reach its limit within an hour.
    Growth: "growth", Some(Space), Risk, Measured, Maintenance, "the data of {} no longer grows fast";
    /// A member uses far more memory than its peers, or is near its limit.
    Memory: "memory", Some(Process), Risk, Measured, Subject, "{} uses less memory again";
    /// A limit makes a member reject or drop clients.
    Throttled: "throttled", Some(Clients), Risk, Measured, Subject, "{} no longer turns clients away";
    /// Work piles up on a member.
    Backlog: "backlog", Some(Clients), Risk, Measured, Subject, "work no longer piles up on {}";
    /// Less than half of a large database is in use.
    Fragmented: "fragmented", Some(Space), Risk, Measured, Maintenance, "the database of {} is no longer fragmented";
    /// A node's clock differs from the others.
    Clock: "clock", Some(Configuration), Risk, Measured, Maintenance, "the clock of {} is right again";
    /// There are enough members to tolerate a failure, but too few of them vote.
    TooFewVoters: "too-few-voters", Some(Configuration), Risk, Clear, Subject, "enough members vote again";
    /// The members run different versions.
    Versions: "versions", Some(Configuration), Risk, Clear, Subject, "the members run the same version again";
    /// It is unknown which members vote.
    MembersUnknown: "members-unknown", None, Risk, Clear, Membership, "the membership is known again";
    /// The number of members is not the expected one, or is two.
    MemberCount: "member-count", Some(Configuration), Risk, Clear, Membership, "the number of members is right again";
    /// Data that only a lost server holds is offline, if there is any.
    Unreplicated: "unreplicated", None, Risk, Clear, Subject, "{} serves its unreplicated data again";
}

impl Kind {
    /// Returns the stable name used in JSON output and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Returns one sentence that says what the kind means.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        self.row().meaning.trim_ascii()
    }

    /// Whether this kind explains `symptom` beyond what their roles say.
    pub(crate) fn explains(self, symptom: Self) -> bool {
        self.row().explains.contains(&symptom)
    }

    pub(crate) fn is(self, wanted: Trait) -> bool {
        self.row().traits.contains(&wanted)
    }

    /// Whether the finding is the verdict on writes.
    pub(crate) fn is_about_writes(self) -> bool {
        self.row().area == Area::Writes
    }

    /// Whether the finding answers what is wrong, even if it does not say why.
    pub(crate) fn is_conclusive(self) -> bool {
        self.is(Trait::Conclusive) || (self.row().role == Role::Fault && !self.is_about_writes())
    }

    /// Whether something is impaired now, and not merely at risk.
    pub(crate) const fn impairs(self) -> bool {
        !matches!(self.row().role, Role::Risk)
    }
}
