//! A linearizability search that uses only what clients observed (Wing and Gong 1993, with Lowe's
//! memoization).
//!
//! For a single key, the search looks for an order of operations that respects real time and
//! explains every result. A write with an unknown outcome may take effect at any time after its
//! invocation, or never. The search tries operations that returned early first and those with
//! unknown outcomes last. It prunes choices that cannot help, memoizes visited states, and gives up
//! after a step limit.
//!
//! The search does not rely on any index, term or node reported by the cluster. It cannot handle
//! multi-key operations, so LIST is only checked in simulations, by
//! `Checker`.

use std::collections::BTreeSet;

use bytes::Bytes;

/// The effect of an operation on its key, as seen by the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeyEffect {
    /// A read that returned this value.
    Get(Option<Bytes>),
    Set(Bytes),
    /// A deletion, and whether the key existed, if known.
    Delete(Option<bool>),
    Cas {
        /// The value that the key must have for the swap, or `None` if the key must not exist.
        expected: Option<Bytes>,
        /// The key's value after a successful swap.
        new: Bytes,
        /// Whether the swap succeeded, if known.
        swapped: Option<bool>,
    },
    /// An increment. A missing key counts as zero.
    Incr {
        /// The amount to add.
        delta: i64,
        /// The sum, if the result is known. An inner `None` means that the value was not a number.
        #[allow(clippy::option_option, reason = "the outer option means the same in every variant")]
        sum: Option<Option<i64>>,
    },
}

/// An operation on one key, with its invocation and return times on a common clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyOperation {
    /// The time at which the operation was invoked.
    pub invoked: u64,
    /// The time at which the operation returned, or `None` if its outcome is unknown and it may
    /// take effect at any later time.
    pub returned: Option<u64>,
    /// The operation's arguments and result.
    pub effect: KeyEffect,
}

/// The result of a linearizability search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// Some order of the operations explains all results.
    Linearizable,
    /// The operations are not linearizable. Holds those that could not be placed next, at the
    /// furthest point that the search reached.
    Impossible(Vec<KeyOperation>),
    /// The search reached its step limit.
    Undecided,
}

/// The value of a key, or `None` if the key does not exist.
type Value = Option<Bytes>;

/// Returns the key's value after the operation, or `None` if the operation's result is impossible
/// for `value`.
fn apply_effect(value: Option<&Bytes>, effect: &KeyEffect) -> Option<Value> {
    match effect {
        KeyEffect::Get(found) => (found.as_ref() == value).then(|| value.cloned()),
        KeyEffect::Set(new) => Some(Some(new.clone())),
        KeyEffect::Delete(existed) => existed.is_none_or(|existed| existed == value.is_some()).then_some(None),
        KeyEffect::Cas { expected, new, swapped } => {
            let swaps = expected.as_ref() == value;
            let after = if swaps { Some(new.clone()) } else { value.cloned() };
            swapped.is_none_or(|swapped| swapped == swaps).then_some(after)
        }
        KeyEffect::Incr { delta, sum } => {
            let number =
                value.map_or(Some(0), |value| str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()));
            let added = number.and_then(|number| number.checked_add(*delta));
            let after = added.map_or_else(|| value.cloned(), |sum| Some(Bytes::from(sum.to_string())));
            sum.is_none_or(|sum| sum == added).then_some(after)
        }
    }
}

/// Returns whether the operation's result shows that it changed nothing.
fn is_read_only(effect: &KeyEffect) -> bool {
    match effect {
        KeyEffect::Get(_) => true,
        KeyEffect::Set(_) => false,
        KeyEffect::Delete(existed) => *existed == Some(false),
        KeyEffect::Cas { swapped, .. } => *swapped == Some(false),
        KeyEffect::Incr { sum, .. } => *sum == Some(None),
    }
}

/// Returns whether INCR would accept the value.
fn is_number(value: &Bytes) -> bool {
    str::from_utf8(value).is_ok_and(|text| text.parse::<i64>().is_ok())
}

/// A bit set of the operations that the search has linearized so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct OperationSet(Vec<u64>);

impl OperationSet {
    fn new(operations: usize) -> Self {
        Self(vec![0; operations.div_ceil(64)])
    }

    fn toggle(&mut self, operation: usize) {
        self.0[operation / 64] ^= 1 << (operation % 64);
    }

    fn contains(&self, operation: usize) -> bool {
        self.0[operation / 64] & (1 << (operation % 64)) != 0
    }

    /// Returns the bit set without the leading words that are all ones and the trailing words that
    /// are all zeros. This keeps the memoized states of long histories small.
    fn trimmed(&self, first_unplaced: usize) -> Self {
        let rest = self.0.get(first_unplaced / 64..).unwrap_or_default();
        let used = rest.iter().rposition(|word| *word != 0).map_or(0, |last| last + 1);
        Self(rest.get(..used).unwrap_or_default().to_vec())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OperationRef {
    Completed(usize),
    Unknown(usize),
}

/// An operation that the search could linearize next, and the key's value after that operation.
#[derive(Clone, Debug)]
struct Choice {
    operation: OperationRef,
    after: Value,
}

/// A frame of the search stack: the operation that led here, the key's previous value, and the
/// remaining choices.
struct Frame {
    entered_by: Option<(OperationRef, Value)>,
    choices: std::vec::IntoIter<Choice>,
}

/// A search state, remembered so that it is explored only once. The fields are:
///
/// - How many of the completed operations are linearized, counting from the first without gaps.
/// - The later completed operations that are also linearized.
/// - The operations with unknown outcomes that are linearized.
/// - The key's value.
type State = (usize, OperationSet, OperationSet, Value);

struct Search {
    /// The operations with a known result, in invocation order.
    completed: Vec<KeyOperation>,
    /// The operations with an unknown outcome, in invocation order.
    unknown: Vec<KeyOperation>,
    /// For each operation in `unknown`, whether it writes a value that is never read or compared
    /// against. Such writes are interchangeable.
    unobserved: Vec<bool>,
    placed: OperationSet,
    placed_unknown: OperationSet,
    /// The index, in the list of completed operations, of the first one that is not linearized yet.
    first_unplaced: usize,
    remaining: usize,
    value: Value,
    visited: BTreeSet<State>,
}

impl Search {
    fn new(operations: &[KeyOperation]) -> Self {
        let mut operations: Vec<_> = operations.to_vec();
        operations.sort_by_key(|operation| (operation.invoked, operation.returned));
        let observed: BTreeSet<Bytes> = operations
            .iter()
            .filter_map(|operation| match &operation.effect {
                KeyEffect::Get(found) => found.clone(),
                KeyEffect::Cas { expected, .. } => expected.clone(),
                KeyEffect::Set(_) | KeyEffect::Delete(_) | KeyEffect::Incr { .. } => None,
            })
            .collect();
        let (completed, unknown): (Vec<_>, Vec<_>) =
            operations.into_iter().partition(|operation| operation.returned.is_some());
        let unobserved = unknown.iter().map(|operation| match &operation.effect {
            KeyEffect::Set(value) => !observed.contains(value) && !is_number(value),
            KeyEffect::Get(_) | KeyEffect::Delete(_) | KeyEffect::Cas { .. } | KeyEffect::Incr { .. } => false,
        });
        Self {
            unobserved: unobserved.collect(),
            placed: OperationSet::new(completed.len()),
            placed_unknown: OperationSet::new(unknown.len()),
            first_unplaced: 0,
            remaining: completed.len(),
            value: None,
            visited: BTreeSet::new(),
            completed,
            unknown,
        }
    }

    /// Returns the completed operations that may be linearized next, and a cutoff time. The cutoff
    /// is the earliest time at which a remaining operation returned. An operation invoked after it
    /// cannot come next.
    fn candidates(&self) -> (Vec<usize>, u64) {
        let mut first_return = u64::MAX;
        let mut open = Vec::new();
        for (position, operation) in self.completed.iter().enumerate().skip(self.first_unplaced) {
            if operation.invoked > first_return {
                break;
            }
            if !self.placed.contains(position) {
                first_return = first_return.min(operation.returned.unwrap_or(u64::MAX));
                open.push(position);
            }
        }
        open.retain(|position| self.completed[*position].invoked <= first_return);
        open.sort_by_key(|position| self.completed[*position].returned);
        (open, first_return)
    }

    /// Returns the operations that are worth trying next in the linearization. If a read matches
    /// the current value, that read is the only choice. An operation with an unknown outcome is
    /// deferred if it would change nothing, or if its effect would be overwritten before any read.
    fn choices(&self, entered_by: Option<OperationRef>) -> Vec<Choice> {
        let (candidates, first_return) = self.candidates();
        let follows_unknown = matches!(entered_by, Some(OperationRef::Unknown(_)));
        let mut choices = Vec::new();
        for position in candidates {
            let effect = &self.completed[position].effect;
            let Some(after) = apply_effect(self.value.as_ref(), effect) else { continue };
            let choice = Choice { operation: OperationRef::Completed(position), after };
            if is_read_only(effect) {
                return vec![choice];
            }
            if !(follows_unknown && matches!(effect, KeyEffect::Set(_))) {
                choices.push(choice);
            }
        }
        let mut tried_unobserved = false;
        for (position, operation) in self.unknown.iter().enumerate() {
            if operation.invoked > first_return {
                break;
            }
            let is_blind_write = matches!(operation.effect, KeyEffect::Set(_) | KeyEffect::Delete(_));
            if self.placed_unknown.contains(position)
                || (follows_unknown && is_blind_write)
                || (self.unobserved[position] && tried_unobserved)
            {
                continue;
            }
            let after = apply_effect(self.value.as_ref(), &operation.effect);
            if let Some(after) = after.filter(|after| *after != self.value) {
                tried_unobserved |= self.unobserved[position];
                choices.push(Choice { operation: OperationRef::Unknown(position), after });
            }
        }
        choices
    }

    /// Appends an operation to the linearization, and returns the key's previous value. Returns
    /// `None` and undoes the step if the resulting state was already visited.
    fn place(&mut self, choice: Choice) -> Option<Value> {
        self.toggle(choice.operation);
        let before = std::mem::replace(&mut self.value, choice.after);
        let state = (
            self.first_unplaced,
            self.placed.trimmed(self.first_unplaced),
            self.placed_unknown.clone(),
            self.value.clone(),
        );
        if self.visited.insert(state) {
            return Some(before);
        }
        self.undo(choice.operation, before);
        None
    }

    fn undo(&mut self, operation: OperationRef, before: Value) {
        self.toggle(operation);
        self.value = before;
    }

    fn toggle(&mut self, operation: OperationRef) {
        match operation {
            OperationRef::Unknown(position) => self.placed_unknown.toggle(position),
            OperationRef::Completed(position) => {
                self.placed.toggle(position);
                if self.placed.contains(position) {
                    self.remaining -= 1;
                    while self.first_unplaced < self.completed.len() && self.placed.contains(self.first_unplaced) {
                        self.first_unplaced += 1;
                    }
                } else {
                    self.remaining += 1;
                    self.first_unplaced = self.first_unplaced.min(position);
                }
            }
        }
    }
}

/// Searches for a linearization of `operations` in at most `steps_max` steps. All operations must
/// be on the same key, which must not exist initially.
pub(crate) fn search(operations: &[KeyOperation], steps_max: usize) -> SearchResult {
    let mut search = Search::new(operations);
    let mut path = vec![Frame { entered_by: None, choices: search.choices(None).into_iter() }];
    let mut farthest: (usize, Vec<KeyOperation>) = (usize::MAX, Vec::new());
    for _ in 0..steps_max {
        if search.remaining == 0 {
            return SearchResult::Linearizable;
        }
        let Some(frame) = path.last_mut() else { return SearchResult::Impossible(farthest.1) };
        if let Some(choice) = frame.choices.next() {
            let operation = choice.operation;
            if let Some(before) = search.place(choice) {
                let choices = search.choices(Some(operation)).into_iter();
                path.push(Frame { entered_by: Some((operation, before)), choices });
            }
            continue;
        }
        if search.remaining < farthest.0 {
            let stuck = search.candidates().0.into_iter().map(|position| search.completed[position].clone());
            farthest = (search.remaining, stuck.collect());
        }
        if let Some((operation, before)) = path.pop().and_then(|frame| frame.entered_by) {
            search.undo(operation, before);
        }
    }
    SearchResult::Undecided
}
