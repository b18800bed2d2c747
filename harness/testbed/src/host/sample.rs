//! Chooses a random subset of a node's processes, without having to list them first.

use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Percent;
use splitbrain_history::seed::Seed;

/// A random set of processes. Each process is included independently, with the same probability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessSample {
    /// The chance that a process is included.
    pub probability: Percent,
    /// The same seed always chooses the same PIDs.
    pub seed: Seed,
}

impl ProcessSample {
    /// Returns whether the process with this PID on its host is in the sample.
    pub fn contains(self, pid: u32) -> bool {
        self.seed.stream(&pid.to_string()).random_bool(self.probability.fraction())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_seed_chooses_its_own_share_of_the_processes() {
        let chosen = |seed| {
            let sample = ProcessSample { probability: "20%".parse().unwrap(), seed: Seed(seed) };
            (1..=1_000).filter(|pid| sample.contains(*pid)).collect::<Vec<_>>()
        };

        assert!((150..250).contains(&chosen(1).len()));
        assert_ne!(chosen(1), chosen(2));
    }
}
