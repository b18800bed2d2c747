//! Merges the parts of a suite or a search that ran on separate machines.
//!
//! We check that all logs belong to the same campaign, copy the kept runs into one directory, and
//! judge them together. For example, merging parts `1/3` and `3/3` can't pass even if all their runs
//! did, because part `2/3` is missing.

use std::path::PathBuf;

use splitbrain_config::usage::usage;
use splitbrain_judge as judge;
use splitbrain_judge::findings::{causes, has_same_cause};
use splitbrain_record::{
    Diagnostic, Finding, Goal, Purpose, Rerun, RunOutcome, RunRecord, RunResult, SuitePlan,
    SuiteRecord, changed_store,
};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::in_use;
use splitbrain_results::nofollow::stays_below;
use splitbrain_results::sparse::{Links, copy};

use super::log::{Kind, Log};
use crate::results;

/// The results from a whole campaign, or from one part.
#[derive(Clone)]
pub struct Results {
    /// The directory with the kept runs.
    pub directory: SuiteDirectory,
    /// The kept runs' records, and the overall result.
    pub summary: SuiteRecord,
    /// Every run, whether or not its files were kept.
    pub log: Log,
}

/// Opens the parts and checks that they belong together.
pub fn open(paths: &[PathBuf]) -> anyhow::Result<Vec<Results>> {
    let mut parts: Vec<Results> = Vec::new();
    for path in paths {
        let (directory, summary) = results::open(path)?;
        let part = Results { log: Log::read(directory.path())?, directory, summary };

        part.check_complete().map_err(usage)?;
        parts.iter().try_for_each(|earlier| check_compatible(earlier, &part)).map_err(usage)?;
        parts.push(part);
    }

    parts.sort_by_key(|part| part.log.header.part);
    Ok(parts)
}

impl Results {
    /// Checks that this is a finished part, with the files of every run that didn't pass.
    fn check_complete(&self) -> Result<(), Diagnostic> {
        let Results { directory, summary, log } = self;
        let path = directory.path().display();

        if summary.part.is_none() && log.header.kind != Kind::Explore {
            return Err(Diagnostic::new(
                format!("{path} is not a part of a suite: it was run without --part"),
                "`splitbrain run SUITE --part 1/3 --seed 7` runs the first of three parts",
            ));
        }
        if in_use::writer(directory.path()).is_some_and(|writer| writer.alive) {
            let help = "merge the parts when all have finished";
            return Err(Diagnostic::new(format!("{path} is still running"), help));
        }

        // The summary is untrusted input, and these names become paths.
        let help = "copy the part again from the machine that ran it";
        let mut names = summary.runs.iter().map(|run| &run.directory).chain([&summary.suite]);
        if let Some(name) = names.find(|name| !stays_below(name.as_ref())) {
            let message =
                format!("{path}: expected a directory name in summary.json, got `{name}`");
            return Err(Diagnostic::new(message, help));
        }

        let mut failed = summary.runs.iter().filter(|run| run.result != RunResult::Pass);
        if let Some(run) = failed.find(|run| !directory.run(&run.directory).path().exists()) {
            let message =
                format!("{path} lacks the directory {} of a run that did not pass", run.directory);
            return Err(Diagnostic::new(message, help));
        }
        Ok(())
    }
}

fn check_compatible(first: &Results, second: &Results) -> Result<(), Diagnostic> {
    let both =
        format!("{} and {}", first.directory.path().display(), second.directory.path().display());

    let difference = first.log.header.identity.difference(&second.log.header.identity);
    let named = || first.log.header.other_store(&second.log.header.stores);
    let loaded = || changed_store(&first.summary.runs, &second.summary.runs);
    if let Some(difference) = difference.or_else(named).or_else(loaded) {
        return Err(Diagnostic::new(
            format!("{both} did not test the same thing: {difference}"),
            "run all parts with the same scripts, programs, suite and options",
        ));
    }

    let (number, of) = first.log.header.part;
    if second.log.header.part == (number, of) {
        return Err(Diagnostic::new(
            format!("{both} are both part {number}/{of}"),
            "give each part once",
        ));
    }
    Ok(())
}

/// Copies all parts' kept runs to `directory`, and writes the merged log and summary there. `parts`
/// must not be empty.
pub fn merge(parts: &[Results], directory: SuiteDirectory) -> anyhow::Result<Results> {
    for (part, run) in worst_runs(parts) {
        let attempts = judge::superseded(&part.summary).filter(|earlier| earlier.name == run.name);
        let attempts = attempts.map(|earlier| earlier.id.superseded_directory());

        // A passing run's directory may have been left out to save space.
        for name in
            attempts.chain([run.directory.clone()]).filter(|name| stays_below(name.as_ref()))
        {
            let source = part.directory.run(&name);
            if source.path().exists() {
                copy(source.path(), directory.run(&name).path(), Links::Skip)?;
            }
        }
        directory.link_title(run);
    }

    for (source, run) in other_failures(parts) {
        copy(source.path(), directory.run(&run.directory).path(), Links::Skip)?;
    }

    let log = merge_logs(parts);
    let summary =
        SuiteRecord { directory: directory.path().display().to_string(), ..conclude(parts) };
    log.write(directory.path())?;
    directory.write_summary(&summary)?;
    Ok(Results { directory, summary, log })
}

/// Returns all kept runs in the suite's order, each with its part. Every part of the standard suite
/// runs the tests that measure the store, and the worst of those runs counts.
fn worst_runs(parts: &[Results]) -> Vec<(&Results, &RunRecord)> {
    let mut chosen: Vec<(&Results, &RunRecord)> = Vec::new();
    for part in parts {
        for run in &part.summary.runs {
            match chosen.iter_mut().find(|(_, known)| known.name == run.name) {
                Some(known) if run.result > known.1.result => *known = (part, run),
                Some(_) => {}
                None => chosen.push((part, run)),
            }
        }
    }

    chosen.sort_by_key(|(part, run)| position(run, &part.log.header.tests));
    chosen
}

/// Returns the failed runs with a cause that no other part's run of the same test has shown. Each has its
/// source, and a name of its own.
fn other_failures(parts: &[Results]) -> Vec<(RunDirectory, RunRecord)> {
    let mut kept: Vec<&RunRecord> = worst_runs(parts).into_iter().map(|(_, run)| run).collect();
    let failures = |run: &RunRecord| -> Vec<Finding> {
        causes(run.workloads().flat_map(RunRecord::failures)).into_iter().cloned().collect()
    };

    let mut others = Vec::new();
    for part in parts {
        for run in &part.summary.runs {
            let alike = kept.iter().filter(|other| other.name == run.name);
            let known: Vec<Finding> = alike.flat_map(|other| failures(other)).collect();
            if failures(run).iter().all(|new| known.iter().any(|old| has_same_cause(old, new))) {
                continue;
            }

            let id = run.id.with_replay(Some(Rerun::Again(part.log.header.part.0 as u32)));
            let name = id.to_string();
            let directory = name.clone();
            let renamed = RunRecord { id, name, directory, ..run.clone() };
            others.push((part.directory.run(&run.directory), renamed));
            kept.push(run);
        }
    }
    others
}

/// Returns a run's position among a suite's `tests`.
///
/// Controls and fault-free runs use their canary's position, because their own names may not be in
/// the list. Canaries that would share one fault-free run in the whole suite each get their own if
/// they're in different parts.
fn position(run: &RunRecord, tests: &[String]) -> Option<usize> {
    let key = match &run.purpose {
        Purpose::Control { of } | Purpose::FaultFree { of, .. } => of,
        Purpose::Test | Purpose::Canary => &run.name,
    };
    tests.iter().position(|name| name == key)
}

fn merge_logs(parts: &[Results]) -> Log {
    let mut trials: Vec<_> = parts.iter().flat_map(|part| part.log.trials.clone()).collect();
    trials.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));

    let mut header = parts[0].log.header.clone();
    header.part = (1, 1);
    header.command = None;
    header.duplicate_images = parts.iter().map(|part| part.log.header.duplicate_images).sum();
    Log { header, trials }
}

/// Returns the whole campaign's summary, without writing anything. It never passes if a part or a run is
/// missing.
pub fn conclude(parts: &[Results]) -> SuiteRecord {
    let (_, of) = parts[0].log.header.part;
    let plans = parts.iter().map(|part| (part.log.header.part.0, &part.summary.plan));
    let mut plan = SuitePlan::join(plans, of);
    if plan.is_part {
        // Name the tests that the missing parts had.
        parts[0].log.header.tests.iter().for_each(|name| plan.add_goal(Goal::test(name)));
    }

    // If several parts have a test, only the attempts in the part whose run counts can meet its goal.
    let runs = worst_runs(parts);
    let mut discarded = Vec::new();
    for part in parts {
        let is_elsewhere = |run: &RunOutcome| {
            runs.iter().any(|(chosen, kept)| kept.name == run.name && !std::ptr::eq(*chosen, part))
        };
        let counts = |run: &&RunOutcome| run.result == RunResult::Fail || !is_elsewhere(run);
        discarded.extend(part.summary.discarded.iter().filter(counts).cloned());
    }

    let others = other_failures(parts).into_iter().map(|(_, run)| run);
    judge::conclude(SuiteRecord {
        // The parts are meant to run in parallel, so the longest one counts.
        took: parts.iter().map(|part| part.summary.took).max().unwrap_or_default(),
        command: without_part_option(&parts[0].summary.command),
        part: None,
        plan,
        discarded,
        runs: runs.into_iter().map(|(_, run)| run.clone()).chain(others).collect(),
        ..parts[0].summary.clone()
    })
}

/// Strips `--part` from a command line, so that we can show the command for the whole suite.
fn without_part_option(command: &str) -> String {
    let mut arguments = command.split(' ');
    let mut remaining = Vec::new();
    while let Some(argument) = arguments.next() {
        match argument {
            "--part" => drop(arguments.next()),
            _ if argument.starts_with("--part=") => {}
            _ => remaining.push(argument),
        }
    }
    remaining.join(" ")
}

#[cfg(test)]
mod tests {
    use splitbrain_history::seed::Seed;
    use splitbrain_record::{CheckName, PartRecord, RunId, Symptom};
    use splitbrain_results::summary;

    use super::*;
    use crate::campaign::log::Header;
    use crate::testing::passed_run;

    /// Returns one of two parts. Both run `baseline`, and then part 1 runs `b` and part 2 runs `a`.
    fn part(number: u64) -> Results {
        let names = ["baseline", if number == 1 { "b" } else { "a" }].map(String::from);
        let run = |name: &String| passed_run(RunId::own(name));
        let summary = SuiteRecord {
            suite: "s".to_string(),
            command: format!("splitbrain run --part {number}/2 --seed 7"),
            plan: SuitePlan::for_tests(&names),
            runs: names.iter().map(run).collect(),
            part: Some(PartRecord { number: number as u32, of: 2 }),
            ..summary::empty(RunResult::Pass)
        };

        let mut header = Header::new(Kind::Run, String::new(), String::new(), Seed(7));
        header.part = (number, 2);
        header.tests = ["baseline", "a", "b"].map(String::from).into();
        let directory = SuiteDirectory::at(format!("part-{number}").as_ref());
        Results { directory, summary, log: Log { header, trials: Vec::new() } }
    }

    fn merged(parts: &[Results]) -> SuiteRecord {
        let directory = tempfile::tempdir().unwrap();
        merge(parts, SuiteDirectory::at(directory.path())).unwrap().summary
    }

    #[test]
    fn merged_runs_are_in_the_order_of_the_suite() {
        let whole = merged(&[part(1), part(2)]);

        let names: Vec<&str> = whole.runs.iter().map(|run| run.name.as_str()).collect();
        assert_eq!(names, ["baseline", "a", "b"]);
        assert_eq!(whole.result, RunResult::Pass);
        assert_eq!(whole.command, "splitbrain run --seed 7");
    }

    #[test]
    fn a_test_that_every_part_runs_must_pass_in_all_of_them() {
        for index in 0..2 {
            for result in [RunResult::Undecided, RunResult::Fail] {
                let mut parts = [part(1), part(2)];
                parts[index].summary.runs[0].result = result;
                assert_eq!(merged(&parts).result, result);
            }
        }
    }

    #[test]
    fn a_test_that_fails_in_two_parts_is_kept_once_for_each_cause() {
        let names = |checks: [CheckName; 2]| {
            let mut parts = [part(1), part(2)];
            for (part, check) in parts.iter_mut().zip(checks) {
                part.summary.runs[0].result = RunResult::Fail;
                part.summary.runs[0].findings.push(Finding::new(Symptom::Check(check), ""));
            }
            conclude(&parts).runs.into_iter().map(|run| run.name).collect::<Vec<_>>()
        };

        assert_eq!(names([CheckName::NoCrash, CheckName::NoCrash]), ["baseline", "a", "b"]);
        assert_eq!(names([CheckName::NoCrash, CheckName::Membership])[3], "baseline-again-2");
    }

    #[test]
    fn a_missing_part_or_run_prevents_a_pass_but_masks_no_failure() {
        let mut first = part(1);
        let reason = merged(std::slice::from_ref(&first)).exit_reason;
        assert!(reason.starts_with("missing: part 2/2") && reason.ends_with(": a"), "{reason}");

        first.summary.runs.pop();
        assert_eq!(merged(&[first.clone(), part(2)]).result, RunResult::Undecided);

        first.summary.runs[0].result = RunResult::Fail;
        assert_eq!(merged(&[first]).result, RunResult::Fail);
    }

    #[test]
    fn a_duplicate_a_whole_suite_and_a_path_outside_the_part_are_refused() {
        assert!(part(1).check_complete().is_ok() && check_compatible(&part(1), &part(2)).is_ok());
        assert!(check_compatible(&part(1), &part(1)).is_err());

        let mut whole = part(1);
        whole.summary.part = None;
        assert!(whole.check_complete().is_err());

        for outside in ["../runs", "/tmp", "", ".."] {
            let mut part = part(1);
            part.summary.runs[0].directory = outside.to_string();
            assert!(part.check_complete().is_err(), "{outside}");
        }
    }
}
