//! Tests of the linearizability search, using valid histories and histories with a single defect.

use bytes::Bytes;

use crate::raft::rng::Rng;
use crate::safety::wing_gong::{KeyEffect, KeyOperation, SearchResult, search};

const STEPS: usize = 100_000;

fn value(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn get(invoked: u64, returned: u64, found: Option<&'static str>) -> KeyOperation {
    KeyOperation { invoked, returned: Some(returned), effect: KeyEffect::Get(found.map(value)) }
}

fn set(invoked: u64, returned: u64, text: &'static str) -> KeyOperation {
    KeyOperation { invoked, returned: Some(returned), effect: KeyEffect::Set(value(text)) }
}

fn is_impossible(operations: &[KeyOperation]) -> bool {
    matches!(search(operations, STEPS), SearchResult::Impossible(_))
}

#[test]
fn sequential_history_is_linearizable() {
    assert_eq!(search(&[], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[get(0, 1, None), set(2, 3, "a"), get(4, 5, Some("a"))], STEPS), SearchResult::Linearizable);
}

#[test]
fn concurrent_operations_may_linearize_in_either_order() {
    for (first, second) in [(None, Some("a")), (Some("a"), Some("a")), (None, None)] {
        let history = [set(0, 10, "a"), get(1, 2, first), get(3, 4, second)];
        assert_eq!(search(&history, STEPS), SearchResult::Linearizable, "{first:?} {second:?}");
    }
    // Once one read has observed the write, every later read must observe it too.
    assert!(is_impossible(&[set(0, 10, "a"), get(1, 2, Some("a")), get(3, 4, None)]));
}

#[test]
fn linearizability_search_detects_stale_read() {
    assert!(is_impossible(&[set(0, 1, "a"), set(2, 3, "b"), get(4, 5, Some("a"))]));
}

#[test]
fn linearizability_search_detects_lost_write() {
    assert!(is_impossible(&[set(0, 1, "a"), get(2, 3, None)]));
}

#[test]
fn linearizability_search_detects_read_of_value_never_written() {
    assert!(is_impossible(&[set(0, 1, "a"), get(2, 3, Some("b"))]));
}

#[test]
fn write_with_unknown_outcome_may_apply_late_or_never() {
    let unknown = KeyOperation { invoked: 0, returned: None, effect: KeyEffect::Set(value("a")) };
    assert_eq!(search(&[unknown.clone(), get(5, 6, None)], STEPS), SearchResult::Linearizable);
    assert_eq!(search(&[unknown.clone(), get(5, 6, None), get(7, 8, Some("a"))], STEPS), SearchResult::Linearizable);
    assert!(is_impossible(&[unknown, get(5, 6, Some("a")), get(7, 8, None)]));
}

#[test]
fn linearizability_search_allows_only_one_competing_cas_to_succeed() {
    let cas = |invoked, new, swapped| KeyOperation {
        invoked,
        returned: Some(10),
        effect: KeyEffect::Cas { expected: None, new: value(new), swapped: Some(swapped) },
    };
    assert_eq!(search(&[cas(0, "a", true), cas(1, "b", false)], STEPS), SearchResult::Linearizable);
    assert!(is_impossible(&[cas(0, "a", true), cas(1, "b", true)]));
}

#[test]
fn linearizability_search_detects_increment_applied_twice() {
    let incr = |invoked, returned, delta, sum| KeyOperation {
        invoked,
        returned: Some(returned),
        effect: KeyEffect::Incr { delta, sum: Some(Some(sum)) },
    };
    assert_eq!(search(&[incr(0, 1, 1, 1), incr(2, 3, 2, 3)], STEPS), SearchResult::Linearizable);
    assert!(is_impossible(&[incr(0, 1, 1, 1), incr(2, 3, 2, 4)]));
}

#[test]
fn linearizability_search_detects_successful_delete_of_missing_key() {
    let delete = |invoked, existed| KeyOperation {
        invoked,
        returned: Some(invoked + 1),
        effect: KeyEffect::Delete(Some(existed)),
    };
    assert_eq!(
        search(&[delete(0, false), set(2, 3, "a"), delete(4, true), delete(6, false)], STEPS),
        SearchResult::Linearizable
    );
    assert!(is_impossible(&[delete(0, true)]));
}

#[test]
fn linearizability_search_gives_up_at_step_limit() {
    let history: Vec<_> = (0..40)
        .map(|at| KeyOperation {
            invoked: at,
            returned: Some(1_000),
            effect: KeyEffect::Incr { delta: 1 << at, sum: None },
        })
        .chain([KeyOperation { invoked: 2_000, returned: Some(2_001), effect: KeyEffect::Get(Some(value("never"))) }])
        .collect();
    assert_eq!(search(&history, 1_000), SearchResult::Undecided);
}

/// Checks linearizability by brute force, trying every order of the operations.
fn is_linearizable_by_brute_force(remaining: &mut Vec<KeyOperation>, value: Option<&Bytes>) -> bool {
    if remaining.iter().all(|operation| operation.returned.is_none()) {
        return true;
    }
    let first_return = remaining.iter().filter_map(|operation| operation.returned).min().unwrap_or(u64::MAX);
    (0..remaining.len()).any(|at| {
        if remaining[at].invoked > first_return {
            return false;
        }
        let operation = remaining.remove(at);
        let number =
            value.map_or(Some(0), |value| str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()));
        let found = value.cloned();
        let after = match &operation.effect {
            KeyEffect::Get(read) => (*read == found).then_some(found),
            KeyEffect::Set(new) => Some(Some(new.clone())),
            KeyEffect::Delete(existed) => existed.is_none_or(|existed| existed == found.is_some()).then_some(None),
            KeyEffect::Cas { expected, new, swapped } => {
                let swaps = *expected == found;
                swapped.is_none_or(|actual| actual == swaps).then(|| if swaps { Some(new.clone()) } else { found })
            }
            KeyEffect::Incr { delta, sum } => {
                let expected_sum = number.map(|number| number + delta);
                let after = expected_sum.map_or(found, |expected_sum| Some(Bytes::from(expected_sum.to_string())));
                sum.is_none_or(|actual| actual == expected_sum).then_some(after)
            }
        };
        let explained = after.is_some_and(|after| is_linearizable_by_brute_force(remaining, after.as_ref()));
        remaining.insert(at, operation);
        explained
    })
}

#[test]
fn linearizability_search_agrees_with_brute_force() {
    let mut rng = Rng::new(11);
    let mut found = [0, 0];
    for _ in 0..30_000 {
        let mut history: Vec<KeyOperation> = Vec::new();
        for _ in 0..=rng.below(6) {
            let invoked = rng.below(12);
            let returned = rng.chance(2, 3).then(|| invoked + rng.below(8));
            let mut text = || ["a", "b", "c", "1", "3"].map(value)[rng.below(5) as usize].clone();
            let first = text();
            let second = text();
            let has_result = returned.is_some();
            let effect = match rng.below(8) {
                0..=1 if has_result => KeyEffect::Get(rng.chance(4, 5).then_some(first)),
                0..=3 => KeyEffect::Set(first),
                4 => KeyEffect::Delete(has_result.then(|| rng.chance(1, 2))),
                5..=6 => {
                    let expected = rng.chance(2, 3).then_some(first);
                    KeyEffect::Cas { expected, new: second, swapped: has_result.then(|| rng.chance(1, 2)) }
                }
                _ => {
                    let sum = has_result.then(|| rng.chance(2, 3).then(|| rng.below(5).cast_signed()));
                    KeyEffect::Incr { delta: 1 + rng.below(2).cast_signed(), sum }
                }
            };
            history.push(KeyOperation { invoked, returned, effect });
        }
        let expected = is_linearizable_by_brute_force(&mut history.clone(), None);
        found[usize::from(expected)] += 1;
        let result = search(&history, STEPS);
        assert_ne!(result, SearchResult::Undecided);
        assert_eq!(result == SearchResult::Linearizable, expected, "{history:?}");
    }
    assert!(found.iter().all(|count| *count > 5_000), "{found:?}");
}
