//! Which runs of a suite are run, beside `--only`: a share of them, or each many times.
//!
//! Both change the suite before it is planned, so that a canary keeps its control and fault-free run
//! wherever it goes, and every run is planned from its own name as ever.

use std::fmt;
use std::io;
use std::path::Path;
use std::str::FromStr;

use sha2::{Digest, Sha256};
use splitbrain_reports::record::PartRecord;
use splitbrain_workloads::seed::Seed;

use crate::results::hash::{hash, hexadecimal};
use crate::store::spec::TargetSpec;
use crate::suite::plan::PlannedRun;
use crate::suite::{self, Suite, limits};

/// One of several machines that share a suite, written `2/5`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// Which one, from one.
    pub(super) number: usize,
    /// Of how many.
    pub(super) of: usize,
}

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/');
        let parsed = parts.and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?)));
        match parsed {
            Some((number, of)) if 1 <= number && number <= of => Ok(Part { number, of }),
            _ => Err(format!("expected a part such as `2/5`, the second of five, got `{text}`")),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

impl Part {
    /// What is this machine's of some runs: every so many, so that neighbors, which are often alike,
    /// go to different ones.
    ///
    /// # Errors
    ///
    /// In words, when none is: a machine that runs nothing would look like one that passed.
    pub(super) fn part_of<T: Clone>(self, runs: &[T]) -> Result<Vec<T>, String> {
        let part: Vec<T> = runs.iter().skip(self.number - 1).step_by(self.of).cloned().collect();
        if part.is_empty() {
            return Err(format!(
                "part {self} is empty: expected at least {} runs, got {}\n  = help: use at most as many \
                 parts as there are runs",
                self.number,
                runs.len()
            ));
        }
        Ok(part)
    }

    /// A suite with the runs that are this machine's.
    ///
    /// # Errors
    ///
    /// Those of [`part_of`](Part::part_of).
    pub(super) fn of(self, suite: &Suite) -> Result<Suite, String> {
        Ok(Suite { runs: self.part_of(&suite.runs)?, ..suite.clone() })
    }

    /// Refuses a part without a seed that somebody chose: every machine would choose another one.
    ///
    /// # Errors
    ///
    /// In words, what to add.
    pub(super) fn needs(self, seed: Option<Seed>) -> Result<(), String> {
        seed.map(drop).ok_or_else(|| {
            format!(
                "--part needs a seed, so that all parts are planned together\n  = help: give every \
                 part the same one, such as --part {self} --seed 7"
            )
        })
    }

    /// What `splitbrain merge` has to know of this part; `planned` are the runs of all parts.
    ///
    /// # Errors
    ///
    /// When the program of splitbrain cannot be read.
    pub(super) fn record(self, planned: &[PlannedRun]) -> io::Result<PartRecord> {
        // A description that a suite brings along names files by paths that differ between machines.
        let bare = |target: &TargetSpec| TargetSpec { own: None, ..target.clone() };
        let mut plans = Sha256::new();
        for run in planned {
            let (target, control) = (bare(&run.target), run.control.as_ref().map(bare));
            let run = PlannedRun { target, control, ..run.clone() };
            plans.update(suite::write(&run.to_suite(&run.name), &[]));
        }
        Ok(PartRecord {
            number: self.number as u32,
            of: self.of as u32,
            suite_runs: planned.iter().map(|run| run.name.clone()).collect(),
            plans: hexadecimal(&plans.finalize()),
            build: hash(Path::new("/proc/self/exe"))?,
        })
    }
}

/// A suite with every run so many times, under names with a number behind. Each is planned from
/// its name, so that what chance decides differs; a run with a seed of its own keeps it.
///
/// # Errors
///
/// In words, when these are more runs than a suite may have.
pub(super) fn repeated(suite: &Suite, times: u32) -> Result<Suite, String> {
    if times == 1 {
        return Ok(suite.clone());
    }
    let most = limits::RUNS_MAX / suite.runs.len().max(1);
    if times as usize > most {
        return Err(format!(
            "{times} times {} runs is more than {}, the maximum of a suite\n  = help: use \
             --repeat with at most {most}, or choose fewer runs with --only",
            suite.runs.len(),
            limits::RUNS_MAX
        ));
    }
    let digits = times.to_string().len();
    let mut runs = Vec::new();
    for run in &suite.runs {
        // With its number the name must still be one that a suite may give.
        let base: String = run.name.chars().take(limits::NAME_MAX - digits - 1).collect();
        for number in 1..=times {
            let mut run = run.clone();
            run.name = format!("{base}-{number:0digits$}");
            runs.push(run);
        }
    }
    Ok(Suite { runs, ..suite.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::tests::kinds;
    use crate::suite::{self, plan};

    fn builtin() -> Suite {
        let (name, text) = suite::builtin();
        suite::parse(name, text, &kinds()).unwrap_or_else(|error| panic!("{error}"))
    }

    fn names(suite: &Suite) -> Vec<String> {
        let runs = plan::expand(suite, &kinds(), Seed(1), None).unwrap();
        runs.into_iter().map(|run| run.name).collect()
    }

    #[test]
    fn all_parts_together_are_the_suite_with_the_same_plans() {
        let whole = builtin();
        for of in 1..=whole.runs.len() {
            let mut runs = Vec::new();
            for number in 1..=of {
                let part = Part { number, of }.of(&whole).unwrap();
                assert!(!part.runs.is_empty());
                runs.extend(plan::expand(&part, &kinds(), Seed(1), None).unwrap());
            }
            let planned = plan::expand(&whole, &kinds(), Seed(1), None).unwrap();
            for run in &planned {
                assert!(runs.contains(run), "{} of {of}", run.name);
            }
        }
        assert!(Part { number: 99, of: 99 }.of(&whole).unwrap_err().contains("is empty"));
    }

    #[test]
    fn a_canary_goes_with_its_twins_wherever_it_goes() {
        let whole = builtin();
        let last = Part { number: whole.runs.len(), of: whole.runs.len() };
        let names = names(&last.of(&whole).unwrap());
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names[1].ends_with("-control") && names[2].ends_with("-fault-free"), "{names:?}");
    }

    #[test]
    fn what_is_no_part_is_refused() {
        assert_eq!("2/5".parse(), Ok(Part { number: 2, of: 5 }));
        for text in ["", "2", "0/5", "6/5", "a/b", "1/0", "-1/2", "1/2/3"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }

    #[test]
    fn repetitions_have_names_and_plans_of_their_own() {
        let whole = builtin();
        let twice = repeated(&whole, 12).unwrap();
        assert_eq!(twice.runs.len(), 12 * whole.runs.len());
        assert_eq!(twice.runs[0].name, format!("{}-01", whole.runs[0].name));
        let runs = plan::expand(&twice, &kinds(), Seed(1), None).unwrap();
        let mut seeds: Vec<u64> = runs.iter().map(|run| run.seed.0).collect();
        seeds.sort();
        seeds.dedup();
        assert!(seeds.len() >= twice.runs.len(), "a seed of its own for each");
        assert_eq!(repeated(&whole, 1).unwrap(), whole);
        assert!(repeated(&whole, 10_000).unwrap_err().contains("--repeat with at most"));
    }
}
