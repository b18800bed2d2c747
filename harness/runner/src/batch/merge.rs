//! Merges the results from a suite that was split across several machines into one summary.
//!
//! Each part records its own number and the whole suite's plan, so we can tell when a part is
//! missing. For example, merging parts `1/3` and `3/3` can't pass even if all their runs did,
//! because part `2/3` is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use anyhow::Context as _;
use splitbrain_config::usage::usage;
use splitbrain_judge as judge;
use splitbrain_record::{
    Diagnostic, FileHashes, Goal, PartRecord, Purpose, RunRecord, RunResult, SuitePlan,
    SuiteRecord, TargetRecord, units,
};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::sparse::{Links, copy};
use splitbrain_results::{abandoned, summary};

/// The length of a hexadecimal SHA-256.
const HASH_LENGTH: usize = 64;

/// The help text for an incomplete or damaged part.
const COPY_AGAIN: &str = "copy the part again from the machine that ran it";

/// The results of one `run --part`.
pub struct StoredPart {
    /// The directory, as given on the command line.
    path: String,
    /// This part's summary.
    pub summary: SuiteRecord,
    record: PartRecord,
}

/// Opens the given parts and checks that they belong together. `paths` must not be empty.
pub fn open(paths: &[PathBuf]) -> anyhow::Result<Vec<StoredPart>> {
    let parts: Vec<_> =
        paths.iter().map(|path| StoredPart::open(path)).collect::<Result<_, _>>()?;
    check_compatible(&parts).map_err(usage)?;
    Ok(parts)
}

/// Copies every part's runs to `directory`, then writes and returns the merged summary.
pub fn merge(parts: &[StoredPart], directory: &SuiteDirectory) -> anyhow::Result<SuiteRecord> {
    for part in parts {
        let source = SuiteDirectory::at(Path::new(&part.path));
        for run in &part.summary.runs {
            let from = source.run(&run.directory);
            let to = directory.run(&run.directory);
            // A passing run's directory may have been left out to save space.
            if from.path().exists() {
                std::fs::create_dir_all(to.path().parent().unwrap_or(directory.path()))
                    .context("cannot create a directory")?;
                copy(from.path(), to.path(), Links::Skip)?;
            }
        }
    }

    let summary = merge_summaries(parts, directory.path());
    directory.write_summary(&summary)?;
    Ok(summary)
}

/// A property that must be the same in all parts.
struct Property {
    /// The property's name, for messages.
    name: String,
    value: String,
    /// What the user should do if the parts differ.
    help: &'static str,
}

impl Property {
    fn new(name: &str, value: &str, help: &'static str) -> Property {
        Property { name: name.to_string(), value: value.to_string(), help }
    }
}

impl StoredPart {
    /// Reads a part. It must have finished, and must include the directory for every run that
    /// didn't pass.
    fn open(path: &Path) -> anyhow::Result<StoredPart> {
        let (directory, summary) = summary::open(path)?;
        if abandoned::writer(path).is_some_and(|writer| writer.alive) {
            let message = format!("{} is still running", path.display());
            return Err(usage(Diagnostic::new(message, "merge the parts when all have finished")));
        }

        let part = StoredPart::new(path.display().to_string(), summary).map_err(usage)?;
        for run in &part.summary.runs {
            if run.result != RunResult::Pass && !directory.run(&run.directory).path().exists() {
                let message = format!(
                    "{} lacks the directory {} of a run that did not pass",
                    part.path, run.directory
                );
                return Err(usage(Diagnostic::new(message, COPY_AGAIN)));
            }
        }
        Ok(part)
    }

    fn new(path: String, mut summary: SuiteRecord) -> Result<StoredPart, Diagnostic> {
        let Some(record) = summary.part.take() else {
            return Err(Diagnostic::new(
                format!("{path} is not a part of a suite: it was run without --part"),
                "`splitbrain run SUITE --part 1/3 --seed 7` runs the first of three parts",
            ));
        };

        // The summary is untrusted input, and these names become paths.
        for name in summary.runs.iter().map(|run| &run.directory).chain([&summary.suite]) {
            if !stays_inside(name) {
                let message =
                    format!("{path}: expected a directory name in summary.json, got `{name}`");
                return Err(Diagnostic::new(message, COPY_AGAIN));
            }
        }
        Ok(StoredPart { path, summary, record })
    }

    /// Returns the suite and harness properties that all parts must share.
    fn shared_properties(&self) -> [Property; 6] {
        let StoredPart { summary, record, .. } = self;
        let parts = record.of.to_string();
        let build = "build splitbrain once, and run all parts with that program";
        let plan = "run all parts with the same suite, and the same --set, --only and --repeat";
        [
            Property::new("suite", &summary.suite, "merge each suite's parts separately"),
            Property::new("seed", &summary.seed, "run all parts with the same --seed"),
            Property::new("number of parts", &parts, "run all parts with the same N in --part"),
            Property::new("version of splitbrain", &summary.version, build),
            Property::new("build of splitbrain", &record.build, build),
            Property::new("overall plan", &record.plans, plan),
        ]
    }
}

/// Returns whether the path `name` stays inside the directory that it's relative to.
fn stays_inside(name: &str) -> bool {
    let mut components = Path::new(name).components();
    !name.is_empty() && components.all(|part| matches!(part, Component::Normal(_)))
}

/// Checks that these results from `run --part I/N` can be merged. Rejects duplicate parts, parts
/// from different suites, and parts that tested different programs.
fn check_compatible(parts: &[StoredPart]) -> Result<(), Diagnostic> {
    let first = &parts[0];
    let mut parts_by_number = BTreeMap::new();
    // For each target and its settings, the first part that tested it, and its record there.
    let mut programs = BTreeMap::new();

    for part in parts {
        for (expected, actual) in first.shared_properties().iter().zip(&part.shared_properties()) {
            check_equal(first, expected, part, actual)?;
        }

        check_files(first, &first.record.inputs, part, &part.record.inputs)?;

        let PartRecord { number, of, .. } = part.record;
        if let Some(duplicate) = parts_by_number.insert(number, part) {
            let message =
                format!("{} and {} are both part {number}/{of}", duplicate.path, part.path);
            return Err(Diagnostic::new(message, "give each part once"));
        }

        for target in part.summary.runs.iter().map(|run| &run.target) {
            let entry = programs.entry((&target.name, &target.settings));
            let (first_part, first_target) = *entry.or_insert((part, target));
            check_equal(first_part, &find_program(first_target), part, &find_program(target))?;
            check_files(first_part, &first_target.inputs, part, &target.inputs)?;
        }
    }
    Ok(())
}

/// Returns the tested program's version and hash.
fn find_program(target: &TargetRecord) -> Property {
    Property {
        name: format!("program of {}", target.name),
        value: format!("{} {}", target.version, target.binary),
        help: "use the same program on all machines",
    }
}

/// Returns an error if a file differs between two parts, or only one of them has it.
fn check_files(
    first: &StoredPart,
    in_first: &FileHashes,
    second: &StoredPart,
    in_second: &FileHashes,
) -> Result<(), Diagnostic> {
    let Some((name, _)) = in_first.symmetric_difference(in_second).next() else { return Ok(()) };

    let message = format!("{} and {} tested different versions of {name}", first.path, second.path);
    Err(Diagnostic::new(message, "use the same scripts and modules on all machines"))
}

/// Says what we compared to make sure that the parts tested the same thing.
pub fn describe_comparison(parts: &[StoredPart]) -> String {
    const NAMED_MAX: usize = 8;

    let targets = parts.iter().flat_map(|part| &part.summary.runs).map(|run| &run.target);
    let files = targets.flat_map(|target| &target.inputs).chain(&parts[0].record.inputs);
    let names: BTreeSet<&str> = files.map(|(name, _)| name.as_str()).collect();

    let mut same = ["plans", "build of Splitbrain", "store program"].map(String::from).to_vec();
    same.extend(names.iter().take(NAMED_MAX).map(ToString::to_string));
    if names.len() > NAMED_MAX {
        same.push(units::counted((names.len() - NAMED_MAX) as u64, "more file"));
    }
    format!("The parts have the same {}. No other file was compared.", judge::wording::row(&same))
}

/// Returns an error if two parts disagree on a property.
fn check_equal(
    first: &StoredPart,
    in_first: &Property,
    second: &StoredPart,
    in_second: &Property,
) -> Result<(), Diagnostic> {
    if in_first.value == in_second.value {
        return Ok(());
    }

    // Printing two hashes would not help the reader.
    let are_hashes = in_first.value.len().min(in_second.value.len()) >= HASH_LENGTH;
    let difference = if are_hashes {
        "differs".to_string()
    } else {
        format!("is {} in the first, and {} in the second", in_first.value, in_second.value)
    };
    let message = format!(
        "{} and {} are not from the same suite run: the {} {difference}",
        first.path, second.path, in_first.name
    );
    Err(Diagnostic::new(message, in_first.help))
}

/// Returns the whole suite's summary. It never passes if a part or run is missing.
fn merge_summaries(parts: &[StoredPart], directory: &Path) -> SuiteRecord {
    let suite_runs = &parts[0].record.suite_runs;
    let mut runs: Vec<RunRecord> =
        parts.iter().flat_map(|part| part.summary.runs.clone()).collect();
    runs.sort_by_key(|run| position_in_suite(run, suite_runs));

    let plans = parts.iter().map(|part| (part.record.number.into(), &part.summary.plan));
    let mut plan = SuitePlan::join(plans, parts[0].record.of.into());
    suite_runs.iter().for_each(|name| plan.add_goal(Goal::test(name)));

    let first = parts.iter().min_by_key(|part| part.record.number).unwrap_or(&parts[0]);
    judge::conclude(SuiteRecord {
        // The parts are meant to run in parallel, so the longest one counts.
        took: parts.iter().map(|part| part.summary.took).max().unwrap_or_default(),
        command: without_part_option(&first.summary.command),
        directory: directory.display().to_string(),
        plan,
        runs,
        repeated: parts.iter().flat_map(|part| part.summary.repeated.clone()).collect(),
        ..first.summary.clone()
    })
}

/// Returns a run's position in the suite's list of run names.
///
/// Controls and fault-free runs use their canary's position, because their own names may not be in
/// the list. Canaries that would share one fault-free run in the whole suite each get their own if
/// they're in different parts.
fn position_in_suite(run: &RunRecord, suite_runs: &[String]) -> Option<usize> {
    let key = match &run.purpose {
        Purpose::Control { of } | Purpose::FaultFree { of, .. } => of,
        Purpose::Test | Purpose::Canary => &run.name,
    };
    suite_runs.iter().position(|name| name == key)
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
    use indoc::indoc;

    use splitbrain_history::Micros;
    use splitbrain_targets::KnownTargets;

    use super::*;
    use crate::batch::selection::Part;
    use crate::batch::selection::tests::{builtin, plans};
    use crate::run::setup;
    use crate::suite::plan::PlannedRun;

    fn passed(plan: &PlannedRun) -> RunRecord {
        let target = TargetRecord {
            network: None,
            name: plan.target.kind.clone(),
            nodes: 3,
            settings: plan.target.settings.clone(),
            defaults: [].into(),
            sidecars: BTreeMap::new(),
            version: "1".to_string(),
            binary: "abc".to_string(),
            inputs: FileHashes::new(),
        };
        // Opening the built-in store would execute the test program, so use a stand-in.
        let yaml = indoc! {"
            suite: s
            target: { name: kv, run: sleep 1, driver: cat, can: [atomic-list] }
            tests: [{ name: a, workload: set }]
        "};
        let suite = crate::suite::parse("s.yaml", yaml, &KnownTargets::default()).unwrap();
        let stand_in = plans(&suite).remove(0).target;
        let setup = setup(plan, &splitbrain_targets::open(&stand_in).unwrap(), target);
        RunRecord { result: RunResult::Pass, ..RunRecord::new(&setup) }
    }

    /// Returns the built-in suite split into `of` parts, with every run passing.
    fn parts(of: u32) -> Vec<StoredPart> {
        let whole = builtin();
        let part = |number: u32| format!("{number}/{of}").parse::<Part>().unwrap();
        let record = part(1).record(&plans(&whole)).unwrap();
        let stored = |number: u32| {
            let own = plans(&part(number).select(&whole));
            let summary = SuiteRecord {
                plan: SuitePlan::for_tests(own.iter().map(|plan| &plan.name)),
                suite: whole.suite.clone(),
                seed: "0x7".to_string(),
                took: Micros(number.into()),
                version: "0.1.0".to_string(),
                command: format!("splitbrain run --part {number}/{of} --seed 7"),
                runs: own.iter().map(passed).collect(),
                part: Some(PartRecord { number, ..record.clone() }),
                ..summary::empty(RunResult::Pass)
            };
            StoredPart::new(format!("part-{number}"), summary).unwrap()
        };
        (1..=of).map(stored).collect()
    }

    fn merged(parts: &[StoredPart]) -> SuiteRecord {
        check_compatible(parts).unwrap();
        merge_summaries(parts, Path::new("runs/merged"))
    }

    #[test]
    fn merged_runs_are_in_the_order_of_the_suite() {
        let mut parts = parts(3);
        parts.reverse();
        let whole = merged(&parts);
        assert_eq!((whole.result, whole.exit_code), (RunResult::Pass, 0));
        assert_eq!(whole.command, "splitbrain run --seed 7");
        assert_eq!(whole.took, Micros(3), "the parts run in parallel");
        let mut names: Vec<&String> = whole.runs.iter().map(|run| &run.name).collect();
        let planned = &parts[0].record.suite_runs;
        // Canaries in different parts cannot share a fault-free run, so there are extra ones.
        names.retain(|name| planned.contains(name));
        assert_eq!(names, planned.iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_missing_part_is_named_and_prevents_a_pass() {
        for index in 0..3 {
            let mut parts = parts(3);
            let missing = parts.remove(index);
            let whole = merged(&parts);
            assert_eq!((whole.result, whole.exit_code), (RunResult::Undecided, 3));
            let reason = &whole.exit_reason;
            assert!(reason.starts_with(&format!("missing: part {}/3", index + 1)), "{reason}");
            assert!(reason.contains(&missing.summary.runs[0].name), "{reason}");
            parts[0].summary.runs[0].result = RunResult::Fail;
            assert_eq!(merged(&parts).exit_code, 1, "a missing part does not mask a failure");
        }
    }

    #[test]
    fn a_part_that_ended_early_leaves_the_suite_undecided() {
        let mut parts = parts(2);
        let summary = &mut parts[1].summary;
        // This fault-free run only exists in the part, so none of the whole suite's runs are
        // missing.
        let extra = summary.runs.pop().unwrap();
        assert!(!parts[1].record.suite_runs.contains(&extra.name));
        let whole = merged(&parts);
        assert_eq!((whole.result, whole.exit_code), (RunResult::Undecided, 3));
        assert!(whole.exit_reason.ends_with(&extra.name), "{}", whole.exit_reason);
    }

    #[test]
    fn incompatible_parts_are_refused_with_the_difference() {
        type Change = fn(&mut StoredPart);
        let changes: [(&str, Change); 8] = [
            ("the suite is", |part| part.summary.suite = "other".to_string()),
            ("the seed is 0x7 in the first, and 0x8", |part| part.summary.seed = "0x8".to_string()),
            ("the number of parts is 2", |part| part.record.of = 3),
            ("the version of splitbrain", |part| part.summary.version = "0.2.0".to_string()),
            ("the build of splitbrain", |part| part.record.build = "0".to_string()),
            ("the overall plan differs", |part| part.record.plans = "0".repeat(HASH_LENGTH)),
            ("the program of store is 1 abc in the first, and 1 abd", |part| {
                part.summary.runs[0].target.binary = "abd".to_string();
            }),
            ("part-1 and part-2 are both part 1/2", |part| part.record.number = 1),
        ];
        for (expected, change) in changes {
            let mut parts = parts(2);
            change(&mut parts[1]);
            let refusal = check_compatible(&parts).unwrap_err().to_string();
            assert!(refusal.contains(expected) && refusal.contains("= help: "), "{refusal}");
        }
    }

    #[test]
    fn a_whole_suite_and_a_path_outside_of_the_part_are_refused() {
        let StoredPart { path, summary, record } = parts(2).remove(0);
        let refusal = StoredPart::new(path.clone(), summary.clone()).err().unwrap().to_string();
        assert!(refusal.contains("run without --part"), "{refusal}");
        for outside in ["../runs", "/tmp", "", ".."] {
            let mut summary = SuiteRecord { part: Some(record.clone()), ..summary.clone() };
            summary.runs[0].directory = outside.to_string();
            assert!(StoredPart::new(path.clone(), summary).is_err(), "{outside}");
        }
    }
}
