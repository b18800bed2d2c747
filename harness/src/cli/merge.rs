//! `splitbrain merge`: the parts of a suite that several machines ran, as one run with one verdict.
//!
//! Each part says which of how many it is, and what the whole suite plans, so that one that is lost
//! is missed. The folders of the runs are copied; the parts stay as they are.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use anyhow::Context as _;
use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::{PartRecord, Purpose, RunRecord, RunResult, SuiteRecord};

use super::{Ended, Failure, MergeArgs, Output, report};
use crate::results::abandoned::{self, Writer};
use crate::results::directory::SuiteDirectory;
use crate::results::sparse::{Links, copy};
use crate::run::batch::write_summary;

/// The length of a SHA-256 in hexadecimal.
const HASH: usize = 64;

/// How many of the runs that are missing are named: the last line of a report is read at a glance.
const NAMED_MAX: usize = 8;

pub(super) fn main(args: &MergeArgs) -> Ended {
    let parts = args.parts.iter().map(|path| StoredPart::open(path));
    let parts = parts.collect::<Result<Vec<StoredPart>, Failure>>()?;
    fit(&parts).map_err(Failure::usage)?;
    let output = Output { out: args.out.clone(), quiet: true, drawing: args.drawing };
    let directory = output.new_folder(&parts[0].summary.suite)?;
    for part in &parts {
        let from = SuiteDirectory::at(Path::new(&part.path));
        for run in &part.summary.runs {
            let (from, to) = (from.run(&run.directory), directory.run(&run.directory));
            // `explore` and `selftest` remove what passed.
            if from.path().exists() {
                std::fs::create_dir_all(to.path().parent().unwrap_or(directory.path()))
                    .context("cannot make a directory")?;
                copy(from.path(), to.path(), Links::Skip)?;
            }
        }
    }
    let summary = merged(&parts, directory.path());
    write_summary(&directory, &summary)?;
    output.leave_summary(&directory, &summary, false)?;
    Ok(ExitCode::of(summary.result))
}

/// A part of a suite, as its machine left it.
struct StoredPart {
    /// Its folder as the command line names it.
    path: String,
    summary: SuiteRecord,
    part: PartRecord,
}

impl StoredPart {
    fn open(path: &Path) -> Result<StoredPart, Failure> {
        let directory = SuiteDirectory::open(path).ok_or_else(|| report::not_a_run(path))?;
        if let Some(Writer { alive: true, .. }) = abandoned::writer(path) {
            return Err(Failure::usage(format!(
                "{} is still running\n  = help: merge the parts when all have ended",
                path.display()
            )));
        }
        let summary = report::read(&directory)?;
        let part = StoredPart::of(path.display().to_string(), summary).map_err(Failure::usage)?;
        let is_lost = |run: &&RunRecord| {
            run.result != RunResult::Pass && !directory.run(&run.directory).path().exists()
        };
        if let Some(run) = part.summary.runs.iter().find(is_lost) {
            return Err(Failure::usage(format!(
                "{} lacks the directory {} of a run that did not pass\n  = help: copy the part again \
                 from the machine that ran it",
                part.path, run.directory
            )));
        }
        Ok(part)
    }

    fn of(path: String, mut summary: SuiteRecord) -> Result<StoredPart, String> {
        let Some(part) = summary.part.take() else {
            return Err(format!(
                "{path} is not a part of a suite: it was run without --part\n  = help: `splitbrain \
                 run SUITE --part 1/3 --seed 7` runs the first of three parts"
            ));
        };
        // The summary may come from a machine of others, and its words become paths here.
        let is_name = |text: &str| {
            let mut parts = Path::new(text).components();
            !text.is_empty() && parts.all(|part| matches!(part, Component::Normal(_)))
        };
        let names = summary.runs.iter().map(|run| &run.directory).chain([&summary.suite]);
        if let Some(name) = { names }.find(|name| !is_name(name)) {
            return Err(format!(
                "{path}: expected the name of a directory in summary.json, got `{name}`\n  = help: \
                 copy the part again from the machine that ran it"
            ));
        }
        Ok(StoredPart { path, summary, part })
    }

    /// What all parts must have in common, each with what to do where they differ.
    fn common(&self) -> [(&'static str, String, &'static str); 6] {
        let (summary, part) = (&self.summary, &self.part);
        let build = "build splitbrain once, and run all parts with that program";
        [
            ("suite", summary.suite.clone(), "merge the parts of each suite by themselves"),
            ("seed", summary.seed.clone(), "run all parts with the same --seed"),
            ("number of parts", part.of.to_string(), "run all parts with the same N of --part"),
            ("version of splitbrain", summary.version.clone(), build),
            ("build of splitbrain", part.build.clone(), build),
            (
                "plan of the whole",
                part.plans.clone(),
                "run all parts with the same files, and the same --set, --only and --repeat",
            ),
        ]
    }
}

/// Refuses parts that are not of one suite, or that were tested on different programs.
fn fit(parts: &[StoredPart]) -> Result<(), String> {
    let first = &parts[0];
    let mut numbers = BTreeMap::new();
    let mut programs = BTreeMap::new();
    let differ = |what: &str,
                  (one, its): (&StoredPart, &str),
                  (other, others): (&StoredPart, &str),
                  help| {
        // Two hashes say no more than that they differ.
        let seen = match [its, others].iter().all(|text| text.len() >= HASH) {
            true => "differs".to_string(),
            false => format!("is {its} in the first, and {others} in the second"),
        };
        let (one, other) = (&one.path, &other.path);
        format!("{one} and {other} are not of one suite run: the {what} {seen}\n  = help: {help}")
    };
    for part in parts {
        for ((what, its, help), (_, others, _)) in first.common().into_iter().zip(part.common()) {
            if its != others {
                return Err(differ(what, (first, &its), (part, &others), help));
            }
        }
        let PartRecord { number, of, .. } = part.part;
        if let Some(twin) = numbers.insert(number, part) {
            return Err(format!(
                "{} and {} are both part {number}/{of}\n  = help: give each part once",
                twin.path, part.path
            ));
        }
        for target in part.summary.runs.iter().map(|run| &run.target) {
            let program = format!("{} {}", target.version, target.binary);
            let known = programs.entry((&target.name, &target.settings));
            let (one, its) = known.or_insert_with(|| (part, program.clone()));
            if *its != program {
                let what = format!("program of {}", target.name);
                let help = "install the same program on all machines";
                return Err(differ(&what, (one, its), (part, &program), help));
            }
        }
    }
    Ok(())
}

/// The summary of all parts that there are. Without one of them it is never a pass.
fn merged(parts: &[StoredPart], directory: &Path) -> SuiteRecord {
    let part = &parts[0].part;
    let all = &part.suite_runs;
    let runs = parts.iter().flat_map(|part| part.summary.runs.iter().cloned());
    let mut runs: Vec<RunRecord> = runs.collect();
    runs.sort_by_key(|run| {
        // Twins stay behind their canary. A part has a fault-free run that the whole suite has not,
        // if its canary shares one with a canary of another part there.
        let place = match &run.purpose {
            Purpose::Control { of } | Purpose::FaultFree { of } => of,
            Purpose::Test | Purpose::Canary => &run.name,
        };
        all.iter().position(|name| name == place)
    });
    let missing = |name: &&String| !runs.iter().any(|run| run.name == **name);
    let missing: Vec<&str> = all.iter().filter(missing).map(String::as_str).collect();
    let is_lost = |number: &u32| !parts.iter().any(|part| part.part.number == *number);
    let lost = (1..=part.of).filter(is_lost);
    let early = parts.iter().filter(|part| part.summary.planned.is_some());
    let early = early.map(|part| part.part.number);
    let gaps: [(&str, Vec<u32>); 2] =
        [("missing", lost.collect()), ("ended early", early.collect())];
    let gaps = gaps.iter().filter(|(_, numbers)| !numbers.is_empty()).map(|(what, numbers)| {
        let numbers = numbers.iter().map(|number| format!("part {number}/{}", part.of));
        format!("; {what}: {}", numbers.collect::<Vec<_>>().join(", "))
    });
    let gaps: String = gaps.collect();
    let parts_results = parts.iter().map(|part| part.summary.result);
    let mut result = judge::worst(runs.iter().map(|run| run.result).chain(parts_results));
    if !missing.is_empty() || !gaps.is_empty() {
        result = result.max(RunResult::Undecided);
    }
    let (code, planned) = (ExitCode::of(result), runs.len() + missing.len());
    let mut exit_reason = judge::exit_reason(code, &runs, planned);
    if !missing.is_empty() {
        let (named, more) = missing.split_at(missing.len().min(NAMED_MAX));
        exit_reason.push_str(&format!(": {}", named.join(", ")));
        if !more.is_empty() {
            exit_reason.push_str(&format!(" and {} more", more.len()));
        }
    }
    exit_reason.push_str(&gaps);
    let first = parts.iter().min_by_key(|part| part.part.number).unwrap_or(&parts[0]);
    SuiteRecord {
        took: parts.iter().map(|part| part.summary.took).max().unwrap_or_default(),
        command: of_the_whole(&first.summary.command),
        directory: directory.display().to_string(),
        planned: u32::try_from(planned).ok().filter(|_| !missing.is_empty()),
        runs,
        part: None,
        result,
        exit_code: code as u8,
        exit_reason,
        ..first.summary.clone()
    }
}

/// The command line that runs the whole suite at once, from that of a part.
fn of_the_whole(command: &str) -> String {
    let mut words = command.split(' ');
    let mut whole = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "--part" => drop(words.next()),
            word if word.starts_with("--part=") => {}
            word => whole.push(word),
        }
    }
    whole.join(" ")
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::TargetRecord;
    use splitbrain_workloads::history::Micros;
    use splitbrain_workloads::seed::Seed;

    use super::*;
    use crate::cli::gate;
    use crate::cli::selection::Part;
    use crate::run::evaluate::blank;
    use crate::suite::tests::kinds;
    use crate::suite::{self, Suite, plan};

    fn run(plan: &plan::PlannedRun) -> RunRecord {
        let target = TargetRecord {
            name: plan.target.kind.clone(),
            nodes: 3,
            settings: plan.target.settings.clone(),
            defaults: [].into(),
            beside: BTreeMap::new(),
            version: "1".to_string(),
            binary: "abc".to_string(),
        };
        RunRecord { result: RunResult::Pass, ..blank(plan, target) }
    }

    /// The built-in suite in so many parts, of which every run has passed.
    fn parts(of: u32) -> Vec<StoredPart> {
        let (name, text) = suite::builtin();
        let whole = suite::parse(name, text, &kinds()).unwrap_or_else(|error| panic!("{error}"));
        let planned = |suite: &Suite| plan::expand(suite, &kinds(), Seed(7), None).unwrap();
        let nth = |number: u32| format!("{number}/{of}").parse::<Part>().unwrap();
        let record = nth(1).record(&planned(&whole)).unwrap();
        let part = |number: u32| {
            let summary = SuiteRecord {
                suite: whole.suite.clone(),
                seed: "0x7".to_string(),
                took: Micros(number.into()),
                version: "0.1.0".to_string(),
                command: format!("splitbrain run --part {number}/{of} --seed 7"),
                runs: planned(&nth(number).of(&whole).unwrap()).iter().map(run).collect(),
                part: Some(PartRecord { number, ..record.clone() }),
                ..gate::tests::suite(RunResult::Pass)
            };
            StoredPart::of(format!("part-{number}"), summary).unwrap()
        };
        (1..=of).map(part).collect()
    }

    fn joined(parts: &[StoredPart]) -> SuiteRecord {
        fit(parts).unwrap();
        merged(parts, Path::new("runs/merged"))
    }

    #[test]
    fn all_parts_are_the_suite_in_its_order() {
        let mut parts = parts(3);
        parts.reverse();
        let whole = joined(&parts);
        assert_eq!((whole.result, whole.exit_code, whole.planned), (RunResult::Pass, 0, None));
        assert_eq!(whole.command, "splitbrain run --seed 7");
        assert_eq!(whole.took, Micros(3), "side by side, the longest");
        let mut names: Vec<&String> = whole.runs.iter().map(|run| &run.name).collect();
        let planned = &parts[0].part.suite_runs;
        // Canaries of different parts cannot share their fault-free run.
        names.retain(|name| planned.contains(name));
        assert_eq!(names, planned.iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_part_that_is_lost_is_named_and_never_green() {
        for lost in 0..3 {
            let mut parts = parts(3);
            let gone = parts.remove(lost);
            let whole = joined(&parts);
            assert_eq!((whole.result, whole.exit_code), (RunResult::Undecided, 3));
            let named = format!("; missing: part {}/3", lost + 1);
            assert!(whole.exit_reason.ends_with(&named), "{}", whole.exit_reason);
            let run = &gone.summary.runs[0].name;
            assert!(whole.exit_reason.contains(run), "{}", whole.exit_reason);
            parts[0].summary.runs[0].result = RunResult::Fail;
            assert_eq!(joined(&parts).exit_code, 1, "what was proven stays proven");
        }
    }

    #[test]
    fn a_part_that_ended_early_leaves_the_whole_undecided() {
        let mut parts = parts(2);
        let summary = &mut parts[1].summary;
        // The whole suite has no such run: the canary shares that of another one there.
        let twin = summary.runs.pop().unwrap();
        summary.planned = Some(summary.runs.len() as u32 + 1);
        assert!(!parts[1].part.suite_runs.contains(&twin.name));
        let whole = joined(&parts);
        assert_eq!((whole.result, whole.exit_code), (RunResult::Undecided, 3));
        assert!(whole.exit_reason.ends_with("; ended early: part 2/2"), "{}", whole.exit_reason);

        let missing = parts[1].summary.runs.remove(0).name;
        let reason = joined(&parts).exit_reason;
        assert!(reason.ends_with(&format!(": {missing}; ended early: part 2/2")), "{reason}");
    }

    #[test]
    fn what_is_not_of_one_suite_run_is_refused_with_what_differs() {
        type Change = fn(&mut StoredPart);
        let changes: [(&str, Change); 8] = [
            ("the suite is", |part| part.summary.suite = "other".to_string()),
            ("the seed is 0x7 in the first, and 0x8", |part| part.summary.seed = "0x8".to_string()),
            ("the number of parts is 2", |part| part.part.of = 3),
            ("the version of splitbrain", |part| part.summary.version = "0.2.0".to_string()),
            ("the build of splitbrain", |part| part.part.build = "0".to_string()),
            ("the plan of the whole differs", |part| part.part.plans = "0".repeat(HASH)),
            ("the program of store is 1 abc in the first, and 1 abd", |part| {
                part.summary.runs[0].target.binary = "abd".to_string();
            }),
            ("part-1 and part-2 are both part 1/2", |part| part.part.number = 1),
        ];
        for (expected, change) in changes {
            let mut parts = parts(2);
            change(&mut parts[1]);
            let refusal = fit(&parts).unwrap_err();
            assert!(refusal.contains(expected) && refusal.contains("= help: "), "{refusal}");
        }
    }

    #[test]
    fn a_whole_suite_is_no_part_and_a_part_names_no_path_outside_of_it() {
        let StoredPart { path, summary, part } = parts(2).remove(0);
        let refusal = StoredPart::of(path.clone(), summary.clone()).err().unwrap();
        assert!(refusal.contains("run without --part"), "{refusal}");
        for outside in ["../runs", "/tmp", "", ".."] {
            let mut summary = SuiteRecord { part: Some(part.clone()), ..summary.clone() };
            summary.runs[0].directory = outside.to_string();
            assert!(StoredPart::of(path.clone(), summary).is_err(), "{outside}");
        }
    }
}
