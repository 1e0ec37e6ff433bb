//! The problems that a member's replies or a table of signals can show, with their properties.

use serde::{Deserialize, Serialize};

use super::kind::Kind;

#[derive(Clone, Copy)]
enum Nature {
    /// It can stop a member from taking part in Raft, and so explain missing messages or a missing leader.
    Disabling,
    /// One resource of the member makes it slow. On the leader, that delays every write.
    Speed,
    /// It is usually the symptom of a problem that is more useful to report.
    Secondary,
    /// It concerns what clients do, or memory. Neither shows that a member or Raft is impaired.
    Note,
    Other,
}

struct Row {
    /// The name in JSON output, if it is not that of the kind.
    name: Option<&'static str>,
    kind: Kind,
    nature: Nature,
    looks: u8,
    text: &'static str,
}

macro_rules! causes {
    ($($(#[$doc:meta])* $cause:ident: $kind:ident $(as $name:literal)?, $nature:ident, $looks:literal, $text:literal;)*) => {
        /// A problem with a member.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Cause {
            $($(#[$doc])* $cause,)*
        }

        impl Cause {
            #[cfg(test)]
            pub(crate) const ALL: &[Self] = &[$(Self::$cause),*];

            const fn row(self) -> Row {
                match self {
                    $(Self::$cause => Row {
                        name: [$(Some($name),)? None][0],
                        kind: Kind::$kind,
                        nature: Nature::$nature,
                        looks: $looks,
                        text: $text,
                    },)*
                }
            }
        }
    };
}

// Each row has the kind of finding, the nature, the number of looks that must show it, and its
// words. Recordings store the variants, so add new ones only at the end.
causes! {
    /// The certificate on the member's peer port has expired, or does not list the member's
    /// address.
    PeerCertificate: PeerCertificate, Disabling, 1, "the peer certificate of {names} is not valid";
    /// The member runs at a different address from the one in the member list.
    PeerAddress: PeerAddress, Disabling, 1, "the member list has a wrong address for {names}";
    /// The member is running with its replicated storage (JetStream in NATS) turned off.
    StorageOff: StorageOff, Disabling, 1, "{names} {is} running with storage turned off";
    /// The member responds, but does not run its replica of the Raft group.
    ReplicaStopped: ReplicaStopped, Disabling, 1, "the replica on {names} is not running";
    /// The member is near its configured storage limit.
    StorageLimit: StorageLimit, Disabling, 1, "{names} {is} at or near the storage limit";
    /// The member cannot write its Raft log.
    LogError: LogError, Disabling, 1, "{names} cannot write the Raft log";
    Sealed: Sealed, Other, 1, "{names} {is} sealed";
    /// The server has no data, and has not joined a cluster.
    Uninitialized: Uninitialized, Disabling, 1, "{names} {is} not initialized";
    /// The server responds, but the cluster does not list it as a member.
    NotMember: NotMember, Disabling, 1, "{names} {has} been removed from the cluster";
    /// The server does not respond, and the cluster does not list it as a member.
    Dropped: NotMember as "dropped", Other, 1, "{names} {has} been removed from the cluster";
    /// The member's process runs, but does not serve clients.
    NotReady: NotServing as "not-ready", Other, 1, "{names} {is} running but not serving clients";
    Defragmenting: Defragmenting, Other, 1, "{names} {is} defragmenting";
    /// The member aborts TLS handshakes with an internal error.
    HandshakeError: HandshakeError, Other, 1, "{names} cannot accept TLS connections";
    FileDescriptors: FileDescriptors, Other, 1, "{names} {is} running out of file descriptors";
    SlowCommits: SlowDisk as "slow-commits", Speed, 1, "the disk of {names} is slow";
    SlowRequests: SlowRequests, Secondary, 1, "requests are slow on {names}";
    SlowNetwork: SlowNetwork, Speed, 1, "the network of {names} is slow";
    SendFailures: SendFailures, Secondary, 1, "messages from {names} fail to be sent";
    FailedProposals: FailedProposals, Secondary, 1, "proposals fail on {names}";
    CatchingUp: CatchingUp, Other, 1, "{names} {is} catching up";
    /// The member is behind the leader and is not catching up.
    Stuck: Stuck, Secondary, 1, "{names} {is} behind and not advancing";
    /// The member fails the health check of its Raft system, such as etcd.
    Unhealthy: Unhealthy, Secondary, 2, "the health check of {names} fails";
    /// The address belongs to a proxy, so individual members cannot be reached through it.
    Proxy: Proxy, Other, 1, "a proxy responds at the address of {names}";
    /// The server responds, but is not configured to run Raft, or has shut Raft down.
    NoRaft: NoRaft, Disabling, 1, "{names} {is} running without Raft";
    /// The member runs, but has no connection to the other members.
    Disconnected: Disconnected, Disabling, 1, "{names} {is} running but not connected to the cluster";
    /// The member passes its health check, but ordinary requests hang or fail.
    RequestsFail: RequestsFail, Other, 2, "requests to {names} hang or fail";
    /// The member's process gets too little CPU time, or pauses.
    SlowProcess: SlowProcess, Speed, 1, "the process of {names} is starved of CPU, or pauses";
    Restarts: Restarts, Other, 1, "the process of {names} keeps restarting";
    SlowDisk: SlowDisk, Speed, 1, "the disk of {names} is slow";
    DiskStalls: SlowDisk as "disk-stalls", Speed, 1, "the disk of {names} stalls now and then";
    /// The member's network loses packets, or delays them now and then.
    LossyNetwork: SlowNetwork as "lossy-network", Speed, 1, "the network of {names} loses or delays packets";
    /// The member is slow under the load of its clients.
    Overloaded: Overloaded, Speed, 1, "{names} {is} overloaded by clients";
    /// The member's peers often wait for it, for an unknown reason.
    Late: Late, Secondary, 1, "{names} {is} often late or out of touch";
    SlowWrites: SlowWrites, Secondary, 1, "requests take long on {names}";
    FailedRequests: FailedRequests, Secondary, 1, "many requests fail on {names}";
    /// A limit makes the member reject or drop clients.
    Throttled: Throttled, Note, 1, "{names} {is} turning clients away";
    /// Work piles up on the member.
    Backlog: Backlog, Note, 1, "work piles up on {names}";
    Memory: Memory, Note, 1, "{names} {is} using far more memory than the others";
    /// The member's data will soon reach its limit.
    Growth: Growth, Other, 1, "the data of {names} will soon reach its limit";
    Clock: Clock, Other, 1, "the clock of {names} differs from the others";
    Elections: Elections, Other, 1, "{names} {has} seen many elections";
    /// The member's replica lacks data that the others have.
    MissingData: MissingData, Other, 1, "the replica on {names} lacks messages";
    /// Another server responds with the member's ID.
    SharedId: SharedId, Disabling, 2, "another server has the id of {names}";
    /// Requests have failed, which their clients or a past outage may have caused.
    SomeFailures: FailedRequests, Note, 1, "some requests have failed on {names}";
    ConnectionLimit: Throttled, Other, 1, "{names} {is} at or near the limit of connections";
    ReadsFail: ReadsFail, Secondary, 2, "reads that need the leader fail through {names}";
    FallingBehind: FallingBehind, Other, 1, "{names} {is} falling further behind";
    CredentialRejected: Access as "credential-rejected", Other, 1, "{names} {is} rejecting the token or password of this console";
}

impl Cause {
    pub(crate) const fn name(self) -> &'static str {
        match self.row().name {
            Some(name) => name,
            None => self.kind().name(),
        }
    }

    pub(crate) const fn kind(self) -> Kind {
        self.row().kind
    }

    pub(crate) const fn can_disable(self) -> bool {
        matches!(self.row().nature, Nature::Disabling)
    }

    /// Whether the member is out of Raft for certain. At `StorageLimit`, it may only be near its limit.
    pub(crate) const fn disables(self) -> bool {
        self.can_disable() && !matches!(self, Self::StorageLimit)
    }

    pub(crate) const fn is_about_speed(self) -> bool {
        matches!(self.row().nature, Nature::Speed)
    }

    pub(crate) const fn is_secondary(self) -> bool {
        matches!(self.row().nature, Nature::Secondary)
    }

    pub(crate) const fn is_note(self) -> bool {
        matches!(self.row().nature, Nature::Note)
    }

    /// Whether one call can show this problem by chance.
    pub(crate) const fn needs_second_look(self) -> bool {
        self.row().looks > 1
    }

    /// Says that the members in `names` have this problem.
    #[allow(clippy::literal_string_with_formatting_args, reason = "these are the placeholders of the table")]
    pub(crate) fn describe(self, names: &str, is_singular: bool) -> String {
        let (is, has) = if is_singular { ("is", "has") } else { ("are", "have") };
        self.row().text.replace("{is}", is).replace("{has}", has).replace("{names}", names)
    }
}
