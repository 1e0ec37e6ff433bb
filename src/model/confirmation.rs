//! The rule that keeps a race between two readings from being reported as a problem.
//!
//! The members of a cluster are read at slightly different moments, and one call can fail by
//! chance. What this could produce is only a doubt at first. It is confirmed once every look has
//! shown it for long enough. Nobody looks again unless there is a doubt.
//!
//! | suspicion | it must last |
//! | --- | --- |
//! | anything in a NATS group, a failed health check, a failed request to Vault, two leaders, a missing report, a member that is not connected, a log that ends too early | 2 s |
//! | a member follows no leader, although there is one, and reports no cause | 3 election timeouts |
//! | a NATS group has no leader, but could elect one | 4 election timeouts |

use std::collections::BTreeMap;

use crate::util::time::{ClusterDuration, ClusterTime};

/// Remembers since when each suspicion has been present in every look.
#[derive(Debug)]
pub(crate) struct Confirmation<K> {
    now: ClusterTime,
    /// When the suspicions of the present look were first seen.
    present: BTreeMap<K, ClusterTime>,
    /// The same for the previous look.
    previous: BTreeMap<K, ClusterTime>,
    doubts: BTreeMap<K, ClusterTime>,
}

impl<K> Default for Confirmation<K> {
    fn default() -> Self {
        Self { now: ClusterTime::ZERO, present: BTreeMap::new(), previous: BTreeMap::new(), doubts: BTreeMap::new() }
    }
}

impl<K: Clone + Ord> Confirmation<K> {
    /// Starts a new look. A suspicion that this look does not repeat is forgotten.
    pub(crate) fn look(&mut self, now: ClusterTime) {
        self.now = now;
        self.previous = std::mem::take(&mut self.present);
        self.doubts.clear();
    }

    /// Records a suspicion of the present look. Returns whether it has lasted for `needed`.
    pub(crate) fn confirms(&mut self, key: K, needed: ClusterDuration) -> bool {
        let since = self.previous.get(&key).copied().unwrap_or(self.now);
        self.present.insert(key.clone(), since);
        let is_confirmed = self.now.since(since) >= needed;
        if !is_confirmed {
            self.doubts.insert(key, since);
        }
        is_confirmed
    }

    /// Returns the suspicions that are not confirmed yet, each with the time of its first look.
    pub(crate) const fn doubts(&self) -> &BTreeMap<K, ClusterTime> {
        &self.doubts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspicion_is_confirmed_only_if_every_look_shows_it_for_long_enough() {
        let mut rule = Confirmation::default();
        let looks = [(0, "ab", ""), (1, "a", ""), (2, "ab", "a"), (3, "b", ""), (4, "ab", "b")];
        for (now, seen, expected) in looks {
            rule.look(ClusterTime::from_micros(now));
            let confirmed: String =
                seen.chars().filter(|key| rule.confirms(*key, ClusterDuration::from_micros(2))).collect();
            assert_eq!(confirmed, expected, "at {now}");
            assert_eq!(rule.doubts().len(), seen.len() - expected.len());
        }
        rule.look(ClusterTime::from_micros(5));
        assert!(rule.doubts().is_empty());
    }
}
