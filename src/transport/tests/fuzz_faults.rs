//! Property tests of fault injection, over random rule changes and messages.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::raft::{MessageKind, NodeId};
use crate::transport::faults::{DropReason, Fate, Faults, LinkRule, Links, Rules};

const NODES: u64 = 4;

#[derive(Clone, Debug)]
enum Change {
    Set(Links, LinkRule),
    Heal(Links),
    Partition(Vec<Vec<NodeId>>),
}

fn node() -> impl Strategy<Value = NodeId> {
    (1..=NODES).prop_map(NodeId)
}

fn links() -> impl Strategy<Value = Links> {
    prop_oneof![
        (node(), node()).prop_map(|(from, to)| Links::One { from, to }),
        (node(), node()).prop_map(|(one, other)| Links::Between(one, other)),
        node().prop_map(Links::Of),
        Just(Links::All),
    ]
}

fn kind() -> impl Strategy<Value = MessageKind> {
    prop::sample::select(&MessageKind::ALL[..])
}

fn rule() -> impl Strategy<Value = LinkRule> {
    let chance = prop_oneof![Just(0), Just(1_000_000), 0..1_000_001_u32];
    let time = prop_oneof![3 => 0..50_000_u64, 1 => Just(u64::MAX)];
    prop_oneof![
        prop::option::of(kind()).prop_map(|kind| LinkRule::Cut { kind }),
        (time.clone(), time).prop_map(|(delay_us, jitter_us)| LinkRule::Delay { delay_us, jitter_us }),
        chance.clone().prop_map(|per_million| LinkRule::Loss { per_million }),
        chance.clone().prop_map(|per_million| LinkRule::Duplicate { per_million }),
        chance.clone().prop_map(|per_million| LinkRule::Corrupt { per_million }),
        chance.prop_map(|per_million| LinkRule::Reorder { per_million }),
    ]
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        6 => (links(), rule()).prop_map(|(links, rule)| Change::Set(links, rule)),
        1 => links().prop_map(Change::Heal),
        1 => prop::collection::vec(prop::collection::vec(node(), 0..3), 0..3).prop_map(Change::Partition),
    ]
}

fn changed(mut rules: Rules, changes: &[Change]) -> Rules {
    for change in changes {
        match change {
            Change::Set(links, rule) => rules.set(*links, *rule),
            Change::Heal(links) => rules.heal(*links),
            Change::Partition(groups) => rules.partition(groups),
        }
    }
    rules
}

fn clean() -> Rules {
    Rules::new((1..=NODES).map(NodeId), 1_000)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(256) })]

    #[test]
    fn reapplying_listed_fault_rules_reproduces_the_rule_set(changes in prop::collection::vec(change(), 0..12)) {
        let rules = changed(clean(), &changes);
        let listed: Vec<_> = rules.list().collect();
        let mut again = clean();
        for (links, rule) in &listed {
            prop_assert!(matches!(links, Links::One { from, to } if from != to), "{links}");
            again.set(*links, *rule);
        }
        prop_assert_eq!(&again, &rules);
        prop_assert_eq!(rules.is_clean(), listed.is_empty());
        let mut healed = rules;
        healed.heal(Links::All);
        prop_assert_eq!(healed, clean());
    }

    #[test]
    fn message_delivery_obeys_the_fault_rules_of_its_link(
        seed in any::<u64>(),
        changes in prop::collection::vec(change(), 0..8),
        messages in prop::collection::vec((node(), node(), kind(), 0..5_000_u64), 1..60),
    ) {
        let rules = changed(clean(), &changes);
        let mut faults = Faults::new(seed, rules.clone());
        let mut same = faults.clone();
        let mut now_us = 0;
        let mut last_due = BTreeMap::new();
        for (from, to, kind, later_us) in messages {
            now_us += later_us;
            let fate = faults.decide(from, to, kind, now_us);
            prop_assert_eq!(fate, same.decide(from, to, kind, now_us), "the same seed gave a different fate");
            let link_rules: Vec<_> =
                rules.list().filter(|(links, _)| *links == Links::One { from, to }).map(|(_, rule)| rule).collect();
            let cut = link_rules.contains(&LinkRule::Cut { kind: None });
            let cut_kind = link_rules.contains(&LinkRule::Cut { kind: Some(kind) });
            let find = |pick: fn(&LinkRule) -> Option<u32>| link_rules.iter().find_map(pick).unwrap_or(0);
            let loss = find(|rule| if let LinkRule::Loss { per_million } = rule { Some(*per_million) } else { None });
            let duplicate = find(|rule| if let LinkRule::Duplicate { per_million } = rule { Some(*per_million) } else { None });
            let reorder = find(|rule| if let LinkRule::Reorder { per_million } = rule { Some(*per_million) } else { None });
            let delay = link_rules.iter().find_map(|rule| match rule {
                LinkRule::Delay { delay_us, jitter_us } => Some((*delay_us, *jitter_us)),
                _ => None,
            });
            let (delay_us, jitter_us) = delay.unwrap_or((0, 0));
            match fate {
                Fate::Drop { reason: DropReason::Cut } => prop_assert!(cut),
                Fate::Drop { reason: DropReason::CutKind } => prop_assert!(!cut && cut_kind),
                Fate::Drop { reason: DropReason::Damage } => {
                    let has_corrupt_rule = link_rules.iter().any(|rule| matches!(rule, LinkRule::Corrupt { .. }));
                    prop_assert!(has_corrupt_rule);
                }
                Fate::Drop { reason: DropReason::Loss } => prop_assert!(!cut && !cut_kind && loss > 0),
                Fate::Deliver { due_us, again_us } => {
                    prop_assert!(!cut && !cut_kind && loss < 1_000_000);
                    let earliest_us = now_us.saturating_add(1_000).saturating_add(delay_us);
                    prop_assert!(due_us >= earliest_us, "{due_us} is before {earliest_us}");
                    prop_assert!(again_us.is_none_or(|again_us| again_us >= due_us && duplicate > 0));
                    prop_assert!(again_us.is_some() || duplicate < 1_000_000);
                    if reorder == 0 {
                        let last = last_due.insert((from, to), due_us).unwrap_or(0);
                        prop_assert!(due_us >= last, "a message was reordered without a reorder rule");
                        prop_assert!(due_us <= earliest_us.saturating_add(jitter_us).max(last), "the delay exceeds its bound");
                    }
                }
            }
        }
    }
}
