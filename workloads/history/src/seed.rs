//! Named random streams, derived from one seed.
//!
//! Each consumer has its own stream. For example, `client-3` and `nemesis` draw independently, so
//! adding a client doesn't change the faults. The generator, xoshiro256++, is fixed, but a new
//! `rand` release may change the sampling algorithms. A run therefore saves its concrete plan, and
//! a replay follows the plan instead of the seed.

use std::fmt;
use std::str::FromStr;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;
use serde::{Deserialize, Serialize};

use crate::InvalidValue;

/// A random number generator.
pub type Stream = Xoshiro256PlusPlus;

/// The source of all randomness in a run, written in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "full", schemars(extend("type" = ["string", "number"], "examples" = ["42"])))]
pub struct Seed(pub u64);

impl Seed {
    /// Returns the stream with a name such as `nemesis` or `client-3`.
    pub fn stream(self, name: &str) -> Stream {
        Stream::seed_from_u64(self.child(name).0)
    }

    /// Derives the seed for a component with its own streams, such as one run in a suite.
    pub fn child(self, name: &str) -> Seed {
        // 64-bit FNV-1a: stable across releases, and good enough to separate names, because
        // xoshiro's seeding mixes the result.
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in self.0.to_le_bytes().iter().chain(name.as_bytes()) {
            hash ^= u64::from(*byte);
            hash = hash.wrapping_mul(0x0000_0100_0000_01b3);
        }
        Seed(hash)
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl FromStr for Seed {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let parsed = match text.strip_prefix("0x") {
            Some(digits) => u64::from_str_radix(digits, 16),
            None => text.parse(),
        };
        parsed
            .map(Seed)
            .map_err(|_| InvalidValue::new("a seed such as \"42\" or \"0x5eed\", below 2^64", text))
    }
}

impl TryFrom<String> for Seed {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Self, InvalidValue> {
        text.parse()
    }
}

impl From<Seed> for String {
    fn from(seed: Seed) -> String {
        seed.to_string()
    }
}

#[cfg(test)]
mod tests {
    use rand_xoshiro::rand_core::Rng;

    use super::*;

    #[test]
    fn streams_of_one_seed_differ_by_name_and_repeat_by_name() {
        let seed = Seed(7);
        assert_eq!(seed.stream("nemesis").next_u64(), seed.stream("nemesis").next_u64());
        assert_ne!(seed.stream("nemesis").next_u64(), seed.stream("client-1").next_u64());
        assert_ne!(seed.stream("nemesis").next_u64(), Seed(8).stream("nemesis").next_u64());
    }

    #[test]
    fn a_seed_round_trips_through_its_string() {
        for seed in [Seed(0), Seed(42), Seed(u64::MAX)] {
            assert_eq!(seed.to_string().parse(), Ok(seed));
        }
        assert_eq!("42".parse(), Ok(Seed(42)));
        assert!("0xzz".parse::<Seed>().is_err());
    }
}
