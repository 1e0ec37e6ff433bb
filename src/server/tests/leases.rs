//! Tests of fault leases.

use crate::model::{ClockRate, InjectedKind, LinkRule, Links, STALLED};
use crate::raft::NodeId;
use crate::server::control::leases::{
    ALL_FAULTS_MAX, FAULTS_MAX, LeaseEnd, LeaseError, Leases, SILENCE_MS_MAX, TTL_MS_MAX,
};
use crate::server::control::protocol::Fault;
use crate::transport::faults::Rules;

use crate::support::mutants;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn leases() -> Leases {
    Leases::new([N1, N2, N3])
}

fn clean() -> Rules {
    Rules::new([N1, N2, N3], 5)
}

fn fault(number: u64, links: Links, rule: LinkRule, ttl_ms: u64) -> Fault {
    Fault {
        kind: InjectedKind::Other,
        number,
        text: "a fault".into(),
        links: vec![(links, rule)],
        disk_delay_us: None,
        disk_full: false,
        clock_rate: None,
        ttl_ms,
    }
}

fn cut(number: u64, ttl_ms: u64) -> Fault {
    fault(number, Links::Of(N3), LinkRule::Cut { kind: None }, ttl_ms)
}

fn loss(number: u64, per_million: u32) -> Fault {
    fault(number, Links::All, LinkRule::Loss { per_million }, 60_000)
}

fn disk(number: u64, us: u64, ttl_ms: u64) -> Fault {
    Fault {
        kind: InjectedKind::Other,
        number,
        text: "slow".into(),
        links: Vec::new(),
        disk_delay_us: Some(us),
        disk_full: false,
        clock_rate: None,
        ttl_ms,
    }
}

#[test]
fn injected_disk_stall_and_disk_full_each_end_at_their_own_ttl() {
    let mut leases = Leases::new([1, 2].map(NodeId));
    let full = Fault { disk_delay_us: None, disk_full: true, ..disk(2, 0, 2_000) };
    for fault in [disk(1, STALLED.as_micros(), 1_000), full] {
        leases.activate(7, "ann", &fault, 0).unwrap();
    }
    assert_eq!((leases.disk_delay_us(), leases.is_disk_full()), (Some(STALLED.as_micros()), true));
    leases.expire(1_000);
    assert_eq!((leases.disk_delay_us(), leases.is_disk_full()), (None, true));
    leases.expire(2_000);
    assert!(leases.is_empty() && !leases.is_disk_full());
}

#[test]
fn newest_clock_fault_determines_the_clock_rate() {
    let mut leases = Leases::new([1, 2].map(NodeId));
    let clock = |number, own, cluster, ttl_ms| {
        let clock_rate = Some(ClockRate { node: own, cluster });
        Fault { disk_delay_us: None, clock_rate, ..disk(number, 0, ttl_ms) }
    };
    leases.activate(7, "ann", &clock(1, 2, 1, 3_000), 0).unwrap();
    leases.activate(7, "ann", &clock(2, 1, 2, 2_000), 0).unwrap();
    assert_eq!(leases.clock_rate(), ClockRate { node: 1, cluster: 2 });
    leases.expire(2_000);
    assert_eq!(leases.clock_rate(), ClockRate { node: 2, cluster: 1 });
    leases.expire(3_000);
    assert_eq!(leases.clock_rate(), ClockRate::NORMAL);
    for (own, cluster) in [(0, 1), (1, 0), (11, 1), (1, 11)] {
        assert_eq!(
            leases.activate(7, "ann", &clock(3, own, cluster, 1), 0),
            Err(LeaseError::OutOfRange),
            "{own}/{cluster}"
        );
    }
}

#[test]
fn fault_lease_expires_exactly_at_its_ttl() {
    let mut leases = leases();
    assert_eq!(leases.activate(7, "cora", &cut(1, 3_000), 1_000), Ok(false));
    assert_eq!(leases.next_end_ms(), Some(4_000));
    leases.keep_alive(7, 3_999);
    assert!(leases.expire(3_999).is_empty() && leases.rules(&clean()).is_cut(N1, N3));
    let ended = leases.expire(4_000);
    assert_eq!(ended.iter().map(|(id, _, reason)| (*id, *reason)).collect::<Vec<_>>(), [((7, 1), LeaseEnd::Expired)]);
    assert_eq!((leases.rules(&clean()), leases.next_end_ms()), (clean(), None));
}

#[test]
fn fault_lease_expires_when_its_session_goes_silent() {
    mutants::activate_from_env();
    let mut leases = leases();
    leases.activate(7, "cora", &cut(1, TTL_MS_MAX), 0).unwrap();
    leases.activate(8, "carl", &disk(1, 9, TTL_MS_MAX), 0).unwrap();
    for now_ms in (0..60_000).step_by(1_000) {
        leases.keep_alive(8, now_ms);
        let ended = leases.expire(now_ms);
        assert_eq!(ended.len(), usize::from(now_ms == SILENCE_MS_MAX), "at {now_ms}");
    }
    assert_eq!(leases.views(60_000).len(), 1);
    assert_eq!(leases.disk_delay_us(), Some(9));
}

#[test]
fn reinjecting_fault_with_same_id_extends_ttl_and_replaces_its_rules() {
    let mut leases = leases();
    leases.activate(7, "cora", &cut(1, 1_000), 0).unwrap();
    assert_eq!(leases.activate(7, "cora", &cut(1, 1_000), 900), Ok(true));
    assert!(leases.expire(1_500).is_empty());
    let other = fault(1, Links::One { from: N1, to: N2 }, LinkRule::Loss { per_million: 5 }, 1_000);
    assert_eq!(leases.activate(7, "cora", &other, 1_500), Ok(true));
    let rules: Vec<_> = leases.rules(&clean()).list().collect();
    assert_eq!(rules, [(Links::One { from: N1, to: N2 }, LinkRule::Loss { per_million: 5 })]);
}

#[test]
fn newer_injected_fault_overrides_older_one_until_it_ends() {
    let mut leases = leases();
    leases.activate(7, "cora", &loss(1, 100), 0).unwrap();
    leases.activate(8, "carl", &loss(1, 900), 0).unwrap();
    leases.activate(7, "cora", &cut(2, 60_000), 0).unwrap();
    leases.activate(7, "cora", &loss(1, 100), 5).unwrap();
    let rule = LinkRule::Loss { per_million: 900 };
    let rules = leases.rules(&clean());
    assert!(
        rules.list().any(|one| one == (Links::One { from: N1, to: N2 }, rule)),
        "a renewed lease should not override a later one"
    );
    assert!(rules.is_cut(N3, N1) && !rules.is_cut(N1, N2) && rules.base_delay_us() == 5);
    leases.heal((8, 1)).unwrap();
    let rule = LinkRule::Loss { per_million: 100 };
    assert!(
        leases.rules(&clean()).list().any(|one| one == (Links::One { from: N1, to: N2 }, rule)),
        "the earlier lease should apply again"
    );
    leases.activate(7, "cora", &disk(3, 40, 1_000), 0).unwrap();
    leases.activate(8, "carl", &disk(3, 70, 500), 0).unwrap();
    assert_eq!(leases.disk_delay_us(), Some(70));
    leases.expire(600);
    assert_eq!(leases.disk_delay_us(), Some(40));
}

#[test]
fn healing_links_removes_faults_injected_by_any_session() {
    let mut leases = leases();
    leases.activate(7, "cora", &cut(1, 60_000), 0).unwrap();
    leases.activate(8, "carl", &loss(1, 100), 0).unwrap();
    assert!(leases.heal((8, 9)).is_none() && leases.heal((9, 1)).is_none());
    let ended = leases.heal_links(Links::Of(N3));
    assert_eq!(ended.len(), 1, "the cut should be healed completely");
    assert_eq!(leases.rules(&clean()).list().count(), 2, "loss between n1 and n2 stays");
    assert_eq!(leases.heal_all().len(), 1);
    assert!(leases.is_empty() && leases.rules(&clean()).is_clean());
}

#[test]
fn fault_may_name_a_member_that_is_unknown_to_the_node() {
    let mut leases = leases();
    let fault = fault(1, Links::Between(N3, NodeId(4)), LinkRule::Cut { kind: None }, 1_000);
    assert_eq!(leases.activate(7, "cora", &fault, 0), Ok(false));
    assert_eq!(leases.rules(&clean()).list().count(), 2, "both directions should be cut");
}

#[test]
fn invalid_fault_is_refused_without_effect() {
    let mut leases = leases();
    let rule = LinkRule::Cut { kind: None };
    let strangers = (4..40).map(|id| (Links::Of(NodeId(id)), rule));
    let refused = [
        (cut(1, 0), LeaseError::InvalidTtl),
        (cut(1, TTL_MS_MAX + 1), LeaseError::InvalidTtl),
        (Fault { links: Vec::new(), ..cut(1, 1) }, LeaseError::InvalidSize),
        (Fault { text: "x".repeat(257), ..cut(1, 1) }, LeaseError::InvalidSize),
        (Fault { links: vec![(Links::All, rule); 1_025], ..cut(1, 1) }, LeaseError::InvalidSize),
        (Fault { links: strangers.collect(), ..cut(1, 1) }, LeaseError::TooManyUnknownNodes),
        (fault(1, Links::All, LinkRule::Loss { per_million: 1_000_001 }, 1), LeaseError::OutOfRange),
        (fault(1, Links::All, LinkRule::Delay { delay_us: u64::MAX, jitter_us: 0 }, 1), LeaseError::OutOfRange),
        (disk(1, u64::MAX - 1, 1), LeaseError::OutOfRange),
    ];
    for (fault, reason) in refused {
        assert_eq!(leases.activate(7, "cora", &fault, 0), Err(reason));
        assert!(leases.is_empty());
    }
    for number in 0..FAULTS_MAX as u64 {
        assert_eq!(leases.activate(7, "cora", &cut(number, 1_000), 0), Ok(false));
    }
    assert_eq!(leases.activate(7, "cora", &cut(99, 1_000), 0), Err(LeaseError::TooMany));
    assert_eq!(leases.activate(7, "cora", &cut(0, 1_000), 0), Ok(true), "a renewal should not count toward the limit");
    for number in FAULTS_MAX..ALL_FAULTS_MAX {
        assert_eq!(leases.activate(100 + number as u128, "carl", &cut(1, 1_000), 0), Ok(false));
    }
    assert_eq!(leases.activate(8, "carl", &cut(1, 1_000), 0), Err(LeaseError::TooManyOnNode));
}

#[test]
fn leases_keep_their_deadlines_through_a_crash() {
    let mut before = leases();
    before.activate(1, "a", &cut(1, 5_000), 0).unwrap();
    before.activate(1, "a", &disk(2, 10, 2_100), 0).unwrap();
    before.hold_down((2, 1), "b", "crash n1 for 1m", InjectedKind::TimedCrash, 60_000, 1_000).unwrap();

    // The new run begins 2.5 s after the old one, and counts its own time from zero.
    let mut after = leases();
    after.restore(before.save(2_000, 70_000), 0, 70_500);
    assert_eq!(after.views(0).iter().map(|fault| fault.remaining_ms).collect::<Vec<_>>(), [2_500, 58_500]);
    assert!(after.rules(&clean()).is_cut(N1, N3));

    let mut restarted = after.clone();
    assert!(restarted.release());
    assert_eq!((restarted.holds_down(), restarted.views(0).len()), (false, 1));

    after.heal_links(Links::All);
    assert!(after.holds_down());
    assert_eq!(after.next_end_ms(), Some(SILENCE_MS_MAX - 1_500));
}
