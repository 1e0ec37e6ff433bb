//! The id of a cluster: what it is made of, and how two differ.
//!
//! A cluster that is bootstrapped by hand has nobody who hands out an id, so all members make it of what they were told
//! at their first start: the upper half of the cluster's name, the lower half of the ids of its members, its lowest bit of
//! whether faults may be injected. Addresses are not in it: one member may know another as `localhost` and a third as
//! `127.0.0.1`. A program that starts all members draws a random id instead.
//!
//! Kept true: the same name, members and `--chaos` make the same id on all nodes.
//! Not here: where it is kept (`storage/fence.rs`), who compares it (`tcp/handshake.rs`).

use xxhash_rust::xxh3::xxh3_64;

use crate::raft::Configuration;

/// The id that members make of what all of them were told.
#[must_use]
pub fn of(name: &str, members: &Configuration, chaos: bool) -> u128 {
    let ids: Vec<_> = members.voters().iter().flat_map(|node| node.0.to_le_bytes()).collect();
    let members = xxh3_64(&ids) & !1 | u64::from(chaos);
    u128::from(xxh3_64(name.as_bytes())) << 64 | u128::from(members)
}

/// The id of a new cluster that goes on with the state of another, so that the nodes of the two refuse each other. Name and
/// the right to inject faults are those of `id`; the same `origin` makes the same id on all nodes.
#[must_use]
pub fn successor(id: u128, origin: u128) -> u128 {
    let rest = xxh3_64(&[id.to_le_bytes(), origin.to_le_bytes()].concat());
    id >> 64 << 64 | u128::from(rest & !1) | id & 1
}

/// The same id, as if it had been made of this name.
#[must_use]
pub fn with_name(id: u128, name: &str) -> u128 {
    u128::from(xxh3_64(name.as_bytes())) << 64 | id & u128::from(u64::MAX)
}

/// Whether an id was made of this name.
#[must_use]
pub fn has_name(id: u128, name: &str) -> bool {
    id >> 64 == u128::from(xxh3_64(name.as_bytes()))
}

/// Whether faults may be injected into the cluster.
#[must_use]
pub const fn allows_faults(id: u128) -> bool {
    id & 1 == 1
}

/// What was different at the first start of two nodes whose clusters have these ids.
#[must_use]
pub const fn difference(one: u128, other: u128) -> &'static str {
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
    use super::{allows_faults, difference, has_name, of, successor};
    use crate::raft::Configuration;

    #[test]
    fn what_differs_between_two_ids_is_named() {
        let three = Configuration::first(3);
        let id = of("demo", &three, false);
        assert_eq!(id, of("demo", &Configuration::first(3), false));
        assert!(has_name(id, "demo") && !has_name(id, "other"));
        assert!(difference(id, of("demo", &three, true)).contains("--chaos"));
        assert!(difference(id, of("demo", &Configuration::first(2), true)).contains("--peers"));
        assert!(difference(id, of("other", &three, false)).contains("--cluster"));
    }

    #[test]
    fn a_successor_keeps_the_name_and_the_right_to_faults_and_nothing_else() {
        for chaos in [false, true] {
            let id = of("demo", &Configuration::first(3), chaos);
            let next = successor(id, 7);
            assert!(next != id && next != successor(id, 8) && next == successor(id, 7));
            assert!(has_name(next, "demo") && allows_faults(next) == chaos);
            assert!(difference(id, next).contains("backup"));
        }
    }
}
