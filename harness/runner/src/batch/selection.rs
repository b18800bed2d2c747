//! Selects a suite's runs, for `--only` and `--part`.
//!
//! For example, with five tests, `--part 2/3` keeps the second and the fifth. Both options
//! change the suite before it's planned, so a canary always keeps its control and its fault-free
//! run, and each run's plan still derives from its name.

use std::fmt;
use std::str::FromStr;

use glob::Pattern;
use splitbrain_config::usage::usage;
use splitbrain_history::InvalidValue;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, PartRecord};
use splitbrain_targets::KnownTargets;

use crate::suite::plan::{self};
use crate::suite::{Suite, limits};

/// The slice of a suite that one machine runs. `2/5` is the second of five parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// The part's number, starting at 1.
    pub number: usize,
    /// The number of parts.
    pub of: usize,
}

impl FromStr for Part {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let numbers = text.split_once('/');
        match numbers.and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?))) {
            Some((number, of)) if 1 <= number && number <= of => Ok(Part { number, of }),
            _ => Err(InvalidValue::new("a part such as `2/5`, the second of five", text)),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

impl Part {
    /// Returns this part's share of a list. We deal the items out round-robin, because neighboring
    /// tests often take about as long. A part is empty if its number exceeds the number of items.
    pub fn share<T>(self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.number - 1).step_by(self.of)
    }

    /// Returns the suite with only this part's tests.
    pub fn select(self, suite: &Suite) -> Suite {
        Suite { tests: self.share(suite.tests.iter().cloned()).collect(), ..suite.clone() }
    }

    /// Returns the record for a summary.
    pub fn record(self) -> PartRecord {
        PartRecord { number: self.number as u32, of: self.of as u32 }
    }
}

/// Removes the runs that `--only` does not select.
pub fn retain_matching(
    suite: &mut Suite,
    kinds: &KnownTargets,
    globs: &[String],
) -> anyhow::Result<()> {
    // The planner explains why a pattern matches nothing. We don't run its plans, so the seed doesn't matter.
    for glob in globs {
        plan::expand(suite, kinds, Seed(0), Some(glob)).map_err(usage)?;
    }

    let globs = Globs::new(globs);
    suite.tests.retain(|run| globs.matches(&run.name));
    Ok(())
}

/// The patterns that `--only` gave.
#[derive(Clone, Debug)]
pub struct Globs(Vec<Pattern>);

impl Globs {
    /// Compiles the patterns. A malformed one matches nothing.
    pub fn new(globs: &[String]) -> Globs {
        Globs(globs.iter().map(|glob| Pattern::new(glob).unwrap_or_default()).collect())
    }

    /// Returns whether a test is selected. Without any pattern, every test is.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|glob| glob.matches(name))
    }
}

/// Checks that a suite stays within its limit on runs if each test is repeated this many `times`.
pub fn check_repeat(suite: &Suite, times: u32) -> anyhow::Result<()> {
    let most = limits::RUNS_MAX / suite.tests.len().max(1);
    if times > 1 && times as usize > most {
        let message = format!(
            "{times} times {} runs is more than a suite's maximum of {}",
            suite.tests.len(),
            limits::RUNS_MAX
        );
        let help = format!("use --repeat with at most {most}, or choose fewer tests with --only");
        return Err(usage(Diagnostic::new(message, help)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Purpose;

    use super::*;
    use crate::suite;
    use crate::suite::plan::PlannedRun;
    use crate::suite::testing::kinds;

    fn builtin() -> Suite {
        let (name, text) = suite::builtin();
        suite::parse(name, text, &kinds()).unwrap_or_else(|error| panic!("{error}"))
    }

    fn plans(suite: &Suite) -> Vec<PlannedRun> {
        plan::expand(suite, &kinds(), Seed(1), None).unwrap()
    }

    /// Clears which canaries share a fault-free run, since they can only share one within a part.
    fn without_sharing(mut run: PlannedRun) -> PlannedRun {
        if let Purpose::FaultFree { shared_with, .. } = &mut run.purpose {
            shared_with.clear();
        }
        run
    }

    #[test]
    fn the_parts_together_have_the_plans_of_the_whole_suite() {
        let whole = builtin();
        for of in 1..=whole.tests.len() {
            let parts = (1..=of).map(|number| Part { number, of }.select(&whole));
            let runs: Vec<_> = parts.flat_map(|part| plans(&part)).map(without_sharing).collect();
            for run in plans(&whole).into_iter().map(without_sharing) {
                assert!(runs.contains(&run), "{} of {of}", run.id);
            }
        }
        assert!(Part { number: 99, of: 99 }.select(&whole).tests.is_empty());
    }

    #[test]
    fn a_canary_keeps_its_control_and_fault_free_run() {
        let whole = builtin();
        let last = Part { number: whole.tests.len(), of: whole.tests.len() };
        let runs = plans(&last.select(&whole));
        let names: Vec<String> = runs.iter().map(PlannedRun::name).collect();
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names[1].ends_with("-control") && names[2].ends_with("-fault-free"), "{names:?}");
    }

    #[test]
    fn a_malformed_part_is_refused() {
        assert_eq!("2/5".parse(), Ok(Part { number: 2, of: 5 }));
        for text in ["", "2", "0/5", "6/5", "a/b", "1/0", "-1/2", "1/2/3"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }

    #[test]
    fn repetitions_have_their_own_names_and_seeds() {
        let whole = builtin();
        let repeated = plan::expand_repeated(&whole, &kinds(), Seed(1), None, 12).unwrap();
        assert_eq!(repeated[0].name(), format!("{}-01", whole.tests[0].name));

        let seeds: std::collections::BTreeSet<u64> =
            repeated.iter().map(|run| run.seed.0).collect();
        assert_eq!(seeds.len(), 12 * whole.tests.len());
        let refusal = check_repeat(&whole, 10_000).unwrap_err();
        assert!(refusal.to_string().contains("--repeat with at most"));
    }
}
