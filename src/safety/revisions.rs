//! Compares the data of cluster members by their revisions. A revision is a counter that each
//! applied entry either increments or leaves unchanged.
//!
//! All correct members have the same revision at the same log index. However, a member does not
//! read its revision and its index atomically, so each sample has a range of possible indexes. On
//! an idle member, that range is a single index.

use std::collections::BTreeSet;

/// A member's revision, observed at some unknown log index in `earliest..=latest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionSample {
    pub revision: u64,
    earliest: u64,
    latest: u64,
}

impl RevisionSample {
    /// Creates a sample of `revision`, whose log index lies between `applied_before` and `commit`.
    /// For that to hold, the applied index must come from an earlier reply on the same connection,
    /// and the commit index must be read after `revision`.
    pub(crate) fn new(applied_before: u64, revision: u64, commit: u64) -> Option<Self> {
        (revision > 0 && (1..=commit).contains(&applied_before)).then_some(Self {
            revision,
            earliest: applied_before,
            latest: commit,
        })
    }

    /// Returns whether the two samples cannot both be right. Each log entry raises the revision by
    /// at most one, so the revision cannot grow by more than the number of entries between the
    /// samples.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        let outruns = |a: Self, b: Self| a.revision.saturating_sub(b.revision) > a.latest.saturating_sub(b.earliest);
        outruns(self, other) || outruns(other, self)
    }

    /// Returns whether both samples show the same revision at exactly the same index.
    pub(crate) fn confirms(self, other: Self) -> bool {
        self == other && self.earliest == self.latest
    }
}

impl std::fmt::Display for RevisionSample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "revision {} at index {}", self.revision, self.earliest)?;
        if self.earliest == self.latest { Ok(()) } else { write!(f, " to {}", self.latest) }
    }
}

/// Given the pairs of members whose data differs, returns the members that differ from a majority
/// of the voters.
///
/// Returns `None` if the remaining members also differ among themselves, or are too few to form
/// that majority. The correct data cannot be identified in that case.
pub(crate) fn outliers<Id: Copy + Ord>(differences: &BTreeSet<(Id, Id)>, voters: &[Id]) -> Option<BTreeSet<Id>> {
    let is_outvoted = |member: Id, ignored: &BTreeSet<Id>| {
        let differs =
            |voter: &&Id| differences.contains(&(member, **voter)) || differences.contains(&(**voter, member));
        voters.iter().filter(|voter| !ignored.contains(voter)).filter(differs).count() > voters.len() / 2
    };
    let involved = differences.iter().flat_map(|(one, other)| [*one, *other]);
    let found: BTreeSet<_> = involved.filter(|member| is_outvoted(*member, &BTreeSet::new())).collect();
    let explains_all = differences.iter().all(|(one, other)| found.contains(one) || found.contains(other));
    (explains_all && found.iter().all(|member| is_outvoted(*member, &found))).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::rng::Rng;

    fn sample(applied_before: u64, revision: u64, commit: u64) -> RevisionSample {
        RevisionSample::new(applied_before, revision, commit).unwrap()
    }

    #[test]
    fn revision_check_reports_no_divergence_for_members_with_same_history() {
        let mut rng = Rng::new(1);
        let revisions: Vec<u64> = std::iter::successors(Some(1), |last| Some(last + rng.below(2))).take(60).collect();
        let mut draw = || {
            let index = 10 + rng.below(40);
            sample(index - rng.below(4), revisions[index as usize], index + rng.below(4))
        };
        assert!((0..10_000).all(|_| !draw().contradicts(draw())));
    }

    #[test]
    fn revision_check_flags_missing_write_but_tolerates_snapshot_install() {
        assert!(sample(9, 23, 9).contradicts(sample(9, 22, 9)));
        assert!(sample(100, 90, 102).contradicts(sample(101, 70, 103)));
        assert!(!sample(10, 4_990, 5_000).contradicts(sample(10, 5, 10)));
        assert_eq!(RevisionSample::new(0, 4_990, 5_000), None);
    }

    #[test]
    fn members_with_wrong_data_are_named_only_if_majority_has_same_data() {
        let find =
            |pairs: &[(u8, u8)], voters: &[u8]| outliers(&pairs.iter().copied().collect(), voters).map(Vec::from_iter);
        assert_eq!(find(&[], &[1, 2, 3]), Some(vec![]));
        assert_eq!(find(&[(1, 3), (3, 2)], &[1, 2, 3]), Some(vec![3]));
        assert_eq!(find(&[(1, 3)], &[1, 2, 3]), None);
        assert_eq!(find(&[(1, 2), (1, 3), (2, 3)], &[1, 2, 3]), None);
        assert_eq!(find(&[(1, 3), (2, 3)], &[1, 2, 3, 4, 5]), None);
        assert_eq!(find(&[(1, 3), (4, 3)], &[1, 2, 3]), None, "a learner does not count");
    }
}
