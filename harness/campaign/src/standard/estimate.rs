//! Estimates how long the rest of the standard suite will take, from what its first tests measured.
//!
//! For example, if a failover takes 1 s and a cluster needs 8 s for its start and its audit, a test takes
//! about 26 s. Twenty tests, four at a time, then take about 2 minutes.

use std::fmt;
use std::time::Duration;

use splitbrain_record::units;

use super::list::{BY_VALUE, Test};

/// A test's load lasts this long on average, plus [`FAILOVERS`] times the failover time.
const LOAD: Duration = Duration::from_secs(8);
const FAILOVERS: u32 = 10;

/// The failover time that we assume until it is measured.
const FAILOVER_ASSUMED: Duration = Duration::from_millis(500);

/// The longest test takes about this many times as long as the average one.
const LONGEST: f64 = 2.0;

/// We explain any estimate above this.
const LONG: Duration = Duration::from_secs(180);

/// Where a test stands under a budget.
#[derive(Clone, Copy)]
pub(crate) struct Priority {
    /// Whether it runs under any budget.
    pub is_essential: bool,
    /// The lowest rank starts first.
    pub rank: usize,
    /// About how long its load takes.
    pub load: Duration,
}

impl Priority {
    pub(super) fn new(test: &Test, failover: Option<Duration>) -> Priority {
        let rank = BY_VALUE.iter().position(|cost| cost.test == test.name);
        let cost = rank.map(|rank| &BY_VALUE[rank]);
        let (fixed, failovers) =
            cost.map_or((LOAD, FAILOVERS), |cost| (cost.takes.duration(), cost.failovers));
        let load = fixed + failovers * failover.unwrap_or(FAILOVER_ASSUMED);
        let is_essential = test.measures.is_some() || cost.is_some_and(|cost| cost.always);
        Priority { is_essential, rank: rank.unwrap_or(BY_VALUE.len()), load }
    }
}

/// What decides how long the remaining tests take.
pub(crate) struct Estimate {
    pub tests: usize,
    /// The time that a test needs besides its load, to start the cluster and to audit it.
    pub overhead: Duration,
    pub failover: Option<Duration>,
    /// How many tests run at a time.
    pub clusters: usize,
}

impl Estimate {
    fn failovers(&self) -> Duration {
        FAILOVERS * self.failover.unwrap_or(FAILOVER_ASSUMED)
    }

    fn time(&self) -> Duration {
        let rounds = self.tests as f64 / self.clusters as f64;
        (self.overhead + LOAD + self.failovers()).mul_f64(rounds.max(LONGEST))
    }

    /// Returns whether the user should hear this estimate, having heard an `earlier` one.
    pub(crate) fn is_news(&self, earlier: Option<&Estimate>) -> bool {
        let is_much_longer = |earlier: &Estimate| self.time() > LONG.max(2 * earlier.time());
        self.tests > 0 && earlier.is_none_or(is_much_longer)
    }

    /// Names what makes the suite slow.
    fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::new();
        if self.overhead > LOAD {
            reasons.push(format!(
                "starting and auditing a cluster takes {} s",
                self.overhead.as_secs()
            ));
        }
        if let Some(failover) = self.failover
            && self.failovers() > LOAD
        {
            reasons.push(format!("a failover takes {:.1} s", failover.as_secs_f64()));
        }
        reasons.push(format!(
            "there is room for {} at a time",
            units::counted(self.clusters as u64, "cluster")
        ));
        reasons
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tests = units::counted(self.tests as u64, "more test");
        let minutes = (self.time().as_secs_f64() / 60.0).round().max(1.0) as u64;
        write!(f, "Up to {tests} will take about {}", units::counted(minutes, "minute"))?;
        if self.time() > LONG {
            write!(f, ": {}", splitbrain_judge::wording::row(&self.reasons()))?;
        }
        f.write_str(".")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(failover: u64) -> Estimate {
        let failover = Some(Duration::from_secs(failover));
        Estimate { tests: 20, overhead: Duration::from_secs(8), failover, clusters: 4 }
    }

    #[test]
    fn only_a_long_suite_is_explained() {
        assert_eq!(estimate(1).to_string(), "Up to 20 more tests will take about 2 minutes.");
        assert_eq!(
            estimate(10).to_string(),
            "Up to 20 more tests will take about 10 minutes: a failover takes 10.0 s and there is room for 4 clusters at a time."
        );
    }

    #[test]
    fn a_second_estimate_is_only_shown_if_it_is_much_longer() {
        assert!(estimate(1).is_news(None));
        assert!(!estimate(2).is_news(Some(&estimate(1))));
        assert!(estimate(10).is_news(Some(&estimate(1))));
    }
}
