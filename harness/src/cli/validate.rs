//! `splitbrain validate`: prints all errors in suite and target files without running them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use splitbrain_history::seed::Seed;
use splitbrain_record::{ExitCode, Purpose, units};
use splitbrain_reports::text;
use splitbrain_runner::batch::machine;
use splitbrain_runner::run::not_applicable;
use splitbrain_runner::suite::Suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{TargetSpec, standalone};

use super::failure::{CommandResult, Failure};
use super::screen::print;
use super::sources::{self, HashedSuite};
use super::{style, subject};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite or target files, or `-` for a suite on stdin; by default the built-in release suite
    suite: Vec<PathBuf>,
}

/// What the command prints when it finishes.
#[derive(Default)]
struct ValidationReport {
    /// The lines about valid files, for stdout.
    lines: String,
    /// The messages about invalid files, for stderr.
    errors: Vec<String>,
}

/// Validates each suite or target file, and reports the errors in all of them.
pub(super) fn main(args: &Args) -> CommandResult {
    let kinds = splitbrain_targets::kinds()?;
    let mut report = ValidationReport::default();

    let mut suite_paths = Vec::new();
    for path in &args.suite {
        match standalone::text_of(path) {
            Some(text) => report.add_description(path, &text, &kinds),
            None => suite_paths.push(path.clone()),
        }
    }

    // Without any path, `load_valid` loads the built-in suite.
    let has_only_descriptions = suite_paths.is_empty() && !args.suite.is_empty();
    if !has_only_descriptions {
        let loaded = sources::load_valid(&suite_paths)?;
        report.errors.extend(loaded.errors);
        for HashedSuite { suite, .. } in loaded.valid {
            report.add_suite(&subject::with_standard_tests(suite, &kinds)?, &kinds)?;
        }
    }

    print(&text::fitted(&report.lines));
    if !report.errors.is_empty() {
        return Err(Failure::new(ExitCode::Usage, report.errors.join("\n")));
    }
    Ok(ExitCode::Pass)
}

impl ValidationReport {
    fn add_description(&mut self, path: &Path, text: &str, kinds: &KnownTargets) {
        match standalone::parse(path, text, kinds) {
            Ok(target) => match check_exploration(path, &target, kinds) {
                Ok(()) => self.lines.push_str(&format!("ok: {}, a target\n", path.display())),
                Err(failure) => self.errors.push(failure.text),
            },
            Err(error) => self.errors.push(error.render(style::stderr_color())),
        }
    }

    /// Plans a suite that parsed successfully, and notes whether this machine can run it.
    fn add_suite(&mut self, suite: &Suite, kinds: &KnownTargets) -> Result<(), Failure> {
        // The number of runs does not depend on the seed.
        let planned = plan::expand(suite, kinds, Seed(0), None).map_err(Failure::usage)?;

        let has_controls = planned.len() > suite.tests.len();
        let controls = if has_controls { ", controls and fault-free runs included" } else { "" };
        let runs = units::counted(planned.len() as u64, "run");
        self.lines.push_str(&format!("ok: {}, {runs}{controls}\n", suite.suite));

        let mut ruled_out: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for run in &planned {
            for check in not_checked(run, kinds) {
                ruled_out.entry(check).or_default().push(run.name());
            }
        }
        for (check, tests) in ruled_out {
            let is_everywhere = tests.len() == suite.tests.len();
            let place =
                if is_everywhere { String::new() } else { format!(" in {}", tests.join(", ")) };
            self.lines.push_str(&format!("  not checked{place}: {check}\n"));
        }

        let mut targets = planned.iter().filter_map(|run| run.target.kind_in(kinds));
        if let Some(target) = targets.find(|target| target.has_pods()) {
            let faults = splitbrain_faults::unsupported_kinds(target).join(", ");
            let faults = format!("{faults}; between pods, any network fault but partition");
            let lines = text::wrapped("  not available: ", &faults);
            self.lines.push_str(&(lines.join("\n") + "\n"));
        }

        let obstacle =
            planned.iter().find_map(|run| machine::obstacle(run, run.target.kind_in(kinds)?));
        if let Some(obstacle) = obstacle {
            self.lines.push_str(&format!("but it cannot run on this machine: {obstacle}\n"));
        }
        Ok(())
    }
}

/// Plans a target's standard suite, if the target says anything about it.
fn check_exploration(
    path: &Path,
    target: &TargetSpec,
    kinds: &KnownTargets,
) -> Result<(), Failure> {
    let has_tests = |it: &Description| it.has_client() && it.general.explore != Default::default();
    if target.kind_in(kinds).is_some_and(has_tests) {
        subject::with_standard_tests(sources::load_store(path, kinds)?.suite, kinds)?;
    }
    Ok(())
}

/// Names the checks that do not apply to a test, each with the reason.
fn not_checked(run: &PlannedRun, kinds: &KnownTargets) -> Vec<String> {
    let description =
        run.target.kind_in(kinds).and_then(|kind| kind.with(&run.target.all_settings()).ok());
    let (Some(description), Purpose::Test | Purpose::Canary) = (description, &run.purpose) else {
        return Vec::new();
    };

    let checks = not_applicable(run, &description).into_iter();
    checks.map(|check| format!("{} ({})", check.name, check.outcome.text())).collect()
}
