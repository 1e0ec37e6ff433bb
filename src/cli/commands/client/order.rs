//! Decides when each line of `client` may be sent.
//!
//! The results are those of running the lines one after the other, but a line waits only for the
//! earlier lines that share a key with it. A listing shares all keys that start with its prefix,
//! except with other listings.
//!
//! A write whose result is unknown may still be applied, even after the next one. So the lines that
//! wait for its key are given up. The same holds after a timeout, because each of them would
//! otherwise wait for a timeout of its own.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;

/// The number of a line in the input.
pub(super) type LineNumber = u64;

/// The keys that a line reads or writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Key(Bytes),
    Prefix(Bytes),
}

/// How a line that was sent has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// It has succeeded or failed in time.
    Settled,
    /// It has timed out, or its result is unknown.
    Unsettled,
}

/// The requests that no longer wait, because a line has ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Released<T> {
    /// The requests whose turn has come.
    pub(super) ready: Vec<T>,
    /// The requests that must not be sent.
    pub(super) given_up: Vec<T>,
}

/// A line that waits or runs.
struct OpenLine<T> {
    scope: Scope,
    /// The request, until its turn comes.
    request: Option<T>,
    /// How many earlier lines it waits for.
    waits_for: usize,
    /// The later lines that wait for it.
    followers: Vec<LineNumber>,
}

/// The lines that have been read and have not ended, each with a request of type `T`.
pub(super) struct Order<T> {
    open: HashMap<LineNumber, OpenLine<T>>,
    /// The last open line of each key. It waits for the one before it, and so on.
    last_of_key: HashMap<Bytes, LineNumber>,
    /// The prefix of each open listing.
    listings: BTreeMap<LineNumber, Bytes>,
}

impl<T> Order<T> {
    pub(super) fn new() -> Self {
        Self { open: HashMap::new(), last_of_key: HashMap::new(), listings: BTreeMap::new() }
    }

    /// Returns how many lines wait for their turn or run.
    pub(super) fn open_lines(&self) -> usize {
        self.open.len()
    }

    /// Adds the next line of the input. Returns its request if that may be sent at once.
    pub(super) fn add(&mut self, line: LineNumber, scope: Scope, request: T) -> Option<T> {
        let mut earlier = Vec::new();
        match &scope {
            Scope::Key(key) => {
                earlier.extend(self.last_of_key.insert(key.clone(), line));

                // An earlier listing must not see this line.
                for (listing, prefix) in &self.listings {
                    if key.starts_with(prefix) {
                        earlier.push(*listing);
                    }
                }
            }
            Scope::Prefix(prefix) => {
                self.listings.insert(line, prefix.clone());
                for (key, last) in &self.last_of_key {
                    if key.starts_with(prefix) {
                        earlier.push(*last);
                    }
                }
            }
        }

        for number in &earlier {
            if let Some(open) = self.open.get_mut(number) {
                open.followers.push(line);
            }
        }

        let mut added = OpenLine { scope, request: Some(request), waits_for: earlier.len(), followers: Vec::new() };
        let ready = if earlier.is_empty() { added.request.take() } else { None };
        self.open.insert(line, added);
        ready
    }

    /// Ends a line that was sent, and returns the requests that have waited for it.
    pub(super) fn end(&mut self, line: LineNumber, ending: Ending) -> Released<T> {
        let mut released = Released { ready: Vec::new(), given_up: Vec::new() };
        let mut ended = Vec::from_iter(self.remove(line));
        while let Some(OpenLine { scope, followers, .. }) = ended.pop() {
            // A listing changes nothing, so the lines behind it can run however it has ended.
            let stops_followers = ending == Ending::Unsettled && matches!(scope, Scope::Key(_));

            for number in followers {
                // A listing may be gone already, because of another of its keys.
                let Some(follower) = self.open.get_mut(&number) else { continue };
                follower.waits_for -= 1;

                if stops_followers {
                    released.given_up.extend(follower.request.take());
                    ended.extend(self.remove(number));
                } else if follower.waits_for == 0 {
                    released.ready.extend(follower.request.take());
                }
            }
        }
        released
    }

    fn remove(&mut self, line: LineNumber) -> Option<OpenLine<T>> {
        let removed = self.open.remove(&line)?;
        match &removed.scope {
            Scope::Key(key) => {
                if self.last_of_key.get(key) == Some(&line) {
                    self.last_of_key.remove(key);
                }
            }
            Scope::Prefix(_) => {
                self.listings.remove(&line);
            }
        }
        Some(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds lines from number 1, where `a*` lists the prefix `a`. Also checks which start at once.
    fn order_of(lines: &[&'static str], started: &[LineNumber]) -> Order<LineNumber> {
        let mut order = Order::new();
        let mut ready = Vec::new();
        for (line, text) in (1..).zip(lines) {
            let scope = match text.strip_suffix('*') {
                Some(prefix) => Scope::Prefix(prefix.into()),
                None => Scope::Key((*text).into()),
            };
            ready.extend(order.add(line, scope, line));
        }
        assert_eq!(ready, started);
        order
    }

    fn released(ready: &[LineNumber], given_up: &[LineNumber]) -> Released<LineNumber> {
        Released { ready: ready.to_vec(), given_up: given_up.to_vec() }
    }

    #[test]
    fn line_waits_only_for_its_own_key() {
        let mut order = order_of(&["a", "b", "a", "a"], &[1, 2]);
        assert_eq!(order.end(2, Ending::Unsettled), released(&[], &[]));
        assert_eq!(order.end(1, Ending::Settled), released(&[3], &[]));
        assert_eq!(order.end(3, Ending::Settled), released(&[4], &[]));
        assert_eq!(order.end(4, Ending::Settled), released(&[], &[]));
        assert!(order.open.is_empty() && order.last_of_key.is_empty());
    }

    #[test]
    fn line_that_is_read_later_waits_for_the_open_lines_of_its_key() {
        let mut order = order_of(&["a", "a"], &[1]);
        assert_eq!(order.end(1, Ending::Settled), released(&[2], &[]));
        assert_eq!(order.add(3, Scope::Key("a".into()), 3), None);
        assert_eq!(order.end(2, Ending::Settled), released(&[3], &[]));
        assert_eq!(order.add(4, Scope::Prefix("a".into()), 4), None);
        assert_eq!(order.end(3, Ending::Settled), released(&[4], &[]));
    }

    #[test]
    fn listing_runs_between_the_earlier_and_the_later_lines_of_its_prefix() {
        let mut order = order_of(&["a1", "a2", "b", "a*", "a3", "c", "d*"], &[1, 2, 3, 6, 7]);
        assert_eq!(order.end(2, Ending::Settled), released(&[], &[]));
        assert_eq!(order.end(1, Ending::Settled), released(&[4], &[]));
        assert_eq!(order.end(4, Ending::Unsettled), released(&[5], &[]));
    }

    #[test]
    fn unsettled_line_stops_only_the_lines_that_wait_for_its_key() {
        let mut order = order_of(&["a", "b", "a", "*", "a", "c", "b"], &[1, 2]);
        let mut after = order.end(1, Ending::Unsettled);
        after.given_up.sort_unstable();
        assert_eq!(after, released(&[6], &[3, 4, 5]));
        assert_eq!(order.end(2, Ending::Settled), released(&[7], &[]));

        // The program may try again once it has seen the result.
        assert_eq!(order.add(8, Scope::Key("a".into()), 8), Some(8));
    }
}
