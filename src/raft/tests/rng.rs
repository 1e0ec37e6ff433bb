//! Tests of the seeded random number generator.

use crate::raft::rng::Rng;

#[test]
fn seeded_rng_matches_reference_xoshiro_output() {
    let mut rng = Rng::new(42);
    let drawn: Vec<_> = (0..4).map(|_| rng.next_u64()).collect();
    // These values come from the reference xoshiro256++, seeded by splitmix64 of 42.
    assert_eq!(
        drawn,
        [15_021_278_609_987_233_951, 5_881_210_131_331_364_753, 18_149_643_915_985_481_100, 12_933_668_939_759_105_464]
    );
}

#[test]
fn bounded_random_numbers_are_uniform_and_in_range() {
    let mut rng = Rng::new(7);
    let mut seen = [0_u32; 15];
    for _ in 0..15_000 {
        seen[rng.below(15) as usize] += 1;
    }
    assert!(seen.iter().all(|count| (800..1_200).contains(count)), "{seen:?}");
    assert_eq!(rng.below(1), 0);
}

#[test]
fn random_boolean_is_true_with_requested_probability() {
    let mut rng = Rng::new(7);
    let hits = (0..100_000).filter(|_| rng.chance_per_million(200_000)).count();
    assert!((19_000..21_000).contains(&hits), "{hits}");
    assert!((0..1_000).all(|_| !rng.chance_per_million(0)));
    assert!((0..1_000).all(|_| rng.chance_per_million(1_000_000)));
}

#[test]
fn forked_rng_is_independent_of_its_parent() {
    let mut rng = Rng::new(7);
    let mut untouched = Rng::new(7);
    let mut one = rng.fork(1);
    let mut two = rng.fork(2);
    let mut again = rng.fork(1);
    let first = one.next_u64();
    assert_ne!(first, two.next_u64());
    assert_eq!(first, again.next_u64());
    assert_eq!(rng.next_u64(), untouched.next_u64());
}
