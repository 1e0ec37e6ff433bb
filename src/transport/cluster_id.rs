//! Derives cluster ids, and explains how two ids differ.
//!
//! When a cluster is bootstrapped by hand, there is no coordinator to assign an id, so every member
//! derives the same id from its bootstrap flags. The upper half is a hash of the cluster name, the
//! lower half is a hash of the member ids, and the lowest bit is set if `--chaos` allows fault
//! injection. Addresses are left out, because one node may list a member as `localhost` and another
//! as `127.0.0.1`. A program that starts all members itself uses a random id instead.

use xxhash_rust::xxh3::xxh3_64;

use crate::raft::Configuration;

/// Derives a cluster id from the bootstrap settings that all members share.
pub(crate) fn derive(name: &str, members: &Configuration, chaos: bool) -> u128 {
    let ids: Vec<_> = members.voters().iter().flat_map(|node| node.0.to_le_bytes()).collect();
    let members = xxh3_64(&ids) & !1 | u64::from(chaos);
    u128::from(xxh3_64(name.as_bytes())) << 64 | u128::from(members)
}

/// Derives the id of a cluster that is restored or recovered from cluster `id`. The new id differs
/// from `id`, so nodes of the two clusters refuse each other.
///
/// The bits that encode the cluster name and `--chaos` are kept. The other bits are a hash of `id`
/// and `origin`, so all nodes must pass the same `origin` to get the same id.
pub(crate) fn successor(id: u128, origin: u128) -> u128 {
    let rest = xxh3_64(&[id.to_le_bytes(), origin.to_le_bytes()].concat());
    id >> 64 << 64 | u128::from(rest & !1) | id & 1
}

/// Returns `id` with its name hash replaced by the hash of `name`.
pub(crate) fn with_name(id: u128, name: &str) -> u128 {
    u128::from(xxh3_64(name.as_bytes())) << 64 | id & u128::from(u64::MAX)
}

/// Whether `id` was derived from this cluster name.
pub(crate) fn has_name(id: u128, name: &str) -> bool {
    id >> 64 == u128::from(xxh3_64(name.as_bytes()))
}

/// Whether faults may be injected into the cluster.
pub(crate) const fn allows_faults(id: u128) -> bool {
    id & 1 == 1
}

/// Given two different cluster ids, describes the bootstrap setting that caused the difference.
pub(crate) const fn difference(one: u128, other: u128) -> &'static str {
    let different = one ^ other;
    if different >> 64 != 0 {
        "they were bootstrapped with different --cluster names, or as separate clusters"
    } else if different > 1 {
        "they were bootstrapped with different members in --peers, or one of them was restored from a \
         backup or recovered from a surviving node"
    } else {
        "only one of them was bootstrapped with --chaos"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_id_mismatch_message_names_the_cli_flag_that_differs() {
        let three = Configuration::first(3);
        let id = derive("demo", &three, false);
        assert_eq!(id, derive("demo", &Configuration::first(3), false));
        assert!(has_name(id, "demo") && !has_name(id, "other"));
        assert!(difference(id, derive("demo", &three, true)).contains("--chaos"));
        assert!(difference(id, derive("demo", &Configuration::first(2), true)).contains("--peers"));
        assert!(difference(id, derive("other", &three, false)).contains("--cluster"));
    }

    #[test]
    fn restored_cluster_gets_new_id_but_keeps_name_and_chaos_flag() {
        for chaos in [false, true] {
            let id = derive("demo", &Configuration::first(3), chaos);
            let next = successor(id, 7);
            assert!(next != id && next != successor(id, 8) && next == successor(id, 7));
            assert!(has_name(next, "demo") && allows_faults(next) == chaos);
            assert!(difference(id, next).contains("backup"));
        }
    }
}
