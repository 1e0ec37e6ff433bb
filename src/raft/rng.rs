//! A small seeded random number generator (xoshiro256++, seeded by splitmix64).
//!
//! It is not cryptographically secure. A seed produces the same sequence in every version of this
//! crate.

/// A stream of random numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rng {
    state: [u64; 4],
}

impl Rng {
    /// Creates a generator from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut mixer = seed;
        Self { state: std::array::from_fn(|_| splitmix64(&mut mixer)) }
    }

    /// Derives an independent generator from this one. Each `label` gives a different sequence.
    #[must_use]
    pub fn fork(&self, label: u64) -> Self {
        let mut mixer = self.state[0] ^ self.state[3].rotate_left(17) ^ label.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self { state: std::array::from_fn(|_| splitmix64(&mut mixer)) }
    }

    /// Returns a random `u64`.
    pub fn next_u64(&mut self) -> u64 {
        let [a, b, c, d] = &mut self.state;
        let result = a.wrapping_add(*d).rotate_left(23).wrapping_add(*a);
        let shifted = *b << 17;
        *c ^= *a;
        *d ^= *b;
        *b ^= *c;
        *a ^= *d;
        *c ^= shifted;
        *d = d.rotate_left(45);
        result
    }

    /// Returns a random number in `0..bound`.
    ///
    /// # Panics
    /// If `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound must be positive");
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns `true` with probability `numerator / denominator`.
    pub fn chance(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }

    /// Returns `true` with probability `per_million / 1_000_000`.
    pub fn chance_per_million(&mut self, per_million: u32) -> bool {
        self.chance(u64::from(per_million), 1_000_000)
    }
}

fn splitmix64(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::Rng;

    #[test]
    fn seeded_rng_matches_reference_xoshiro_output() {
        let mut rng = Rng::new(42);
        let drawn: Vec<_> = (0..4).map(|_| rng.next_u64()).collect();
        // These values come from the reference xoshiro256++, seeded by splitmix64 of 42.
        assert_eq!(
            drawn,
            [
                15_021_278_609_987_233_951,
                5_881_210_131_331_364_753,
                18_149_643_915_985_481_100,
                12_933_668_939_759_105_464
            ]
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
}
