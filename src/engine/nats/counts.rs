//! Finds the replicas of a stream that have lost messages. NATS calls them current, because their
//! Raft logs are.
//!
//! All replicas remove the same messages, although not at the same moment. A replica has therefore
//! lost some only if it lacks more than the others do, even after they have had time to catch up.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::util::units::grouped;

/// What one server holds of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct Counts {
    pub messages: u64,
    pub last_seq: u64,
}

impl Counts {
    /// The number of messages that were stored once, and are gone.
    const fn removed(self) -> u64 {
        self.last_seq.saturating_sub(self.messages)
    }
}

/// The replicas that lacked messages at the last poll, with their counts when that was first seen.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    before: BTreeMap<(String, String), Counts>,
    now: BTreeMap<(String, String), Counts>,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.now.is_empty()
    }

    pub(super) fn look_again(&mut self) {
        self.before = std::mem::take(&mut self.now);
    }

    /// Compares the replica on `server` with the others. Returns the evidence if it lacks messages.
    pub(super) fn check(&mut self, group: &str, server: &str, own: Counts, others: &[Counts]) -> Option<String> {
        let key = (group.to_owned(), server.to_owned());
        let earlier = self.before.get(&key).copied();
        let first = earlier.unwrap_or(own);
        // A replica that is behind has not seen all removals either, so it proves nothing.
        let is_current = |other: &&Counts| earlier.is_none() || other.last_seq >= first.last_seq;
        let fullest = others.iter().filter(is_current).max_by_key(|other| other.removed())?;
        if fullest.removed() >= first.removed().min(own.removed()) {
            return None;
        }
        self.now.insert(key, first);
        Some(format!(
            "its replica holds {} of the messages up to sequence {}; the others hold {} up to {}",
            grouped(own.messages),
            grouped(own.last_seq),
            grouped(fullest.messages),
            grouped(fullest.last_seq)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each sample has the messages and the last sequence of one replica, and of both others.
    fn is_suspect_after(looks: &[[(u64, u64); 2]]) -> bool {
        let mut suspects = Suspects::default();
        for look in looks {
            let [own, other] = look.map(|(messages, last_seq)| Counts { messages, last_seq });
            suspects.look_again();
            suspects.check("S", "n1", own, &[other, other]);
        }
        !suspects.is_empty()
    }

    #[test]
    fn replica_lacks_messages_only_if_the_others_do_not_catch_up_with_its_removals() {
        assert!(is_suspect_after(&[[(346, 429), (429, 429)], [(346, 429), (429, 429)]]));
        assert!(is_suspect_after(&[[(346, 429), (430, 430)], [(400, 483), (482, 482)]]), "while clients publish");
        assert!(!is_suspect_after(&[[(5, 100), (9, 100)], [(5, 200), (9, 200)]]), "a work queue that is read last");
        assert!(!is_suspect_after(&[[(50, 50), (100, 100)]]), "a replica that is behind");
        assert!(!is_suspect_after(&[[(5, 100), (50, 50)], [(5, 100), (50, 50)]]), "the others are behind");
    }
}
