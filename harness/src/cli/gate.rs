//! `splitbrain gate`: may this be released? The results of a suite, and whether it got worse than
//! earlier runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::measure::regression::{self, Comparison};
use splitbrain_reports::record::{RunResult, SuiteRecord};
use splitbrain_reports::text::{self, Gated};

use super::{Ended, Failure, GateArgs, print, report, style};
use crate::results::directory::SuiteDirectory;

pub(super) fn main(args: &GateArgs) -> Ended {
    let read = |path: &Path| -> Result<SuiteRecord, Failure> {
        let directory = SuiteDirectory::open(path).ok_or_else(|| report::not_a_run(path))?;
        report::read(&directory)
    };
    let now = read(&args.run)?;
    let baseline = others(&args.run, &args.baseline);
    if baseline.is_empty() {
        return Err(Failure::usage(format!(
            "the baseline has only the run itself, {}\n  = help: add earlier runs of the same suite",
            args.run.display()
        )));
    }
    let baseline: Vec<SuiteRecord> =
        baseline.into_iter().map(read).collect::<Result<_, Failure>>()?;
    let comparison = regression::compare(&now, &baseline, f64::from(args.least) / 100.0);
    let (code, reason) = decide(&now, &comparison);
    let gated = Gated {
        now: &now,
        baseline: &baseline,
        comparison: &comparison,
        exit_code: code as u8,
        exit_reason: reason,
    };
    print(&text::gated(&gated, &style::stdout(args.drawing)));
    Ok(code)
}

/// Each run of the baseline once, without the run that is compared: a pattern such as `runs/*` also
/// matches that, and `latest`, which is a link.
fn others<'a>(run: &Path, baseline: &'a [PathBuf]) -> Vec<&'a Path> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
    let mut seen = BTreeSet::from([real(run)]);
    baseline.iter().map(PathBuf::as_path).filter(|path| seen.insert(real(path))).collect()
}

/// The suite's own result first: what it proved is not masked by a comparison.
fn decide(now: &SuiteRecord, comparison: &Comparison) -> (ExitCode, &'static str) {
    let own = ExitCode::of(now.result);
    let worse = comparison.worse().count() > 0;
    match (now.result, worse) {
        (RunResult::Fail, _) => (own, own.meaning()),
        (_, true) => (ExitCode::Fail, "a result or a measurement got worse than in the baseline"),
        (RunResult::Pass, false) if comparison.is_blind() => {
            (ExitCode::Undecided, "undecided: nothing could be compared with the baseline")
        }
        (RunResult::Pass, false) if !comparison.uncompared.is_empty() => {
            (ExitCode::Undecided, "undecided: some runs of the baseline could not be compared")
        }
        (RunResult::Pass, false) if now.exit_code != 0 => {
            (ExitCode::Undecided, "undecided: the suite was stopped before its end")
        }
        (RunResult::Pass, false) => (own, "every run ended as expected, and none got worse"),
        (_, false) => (own, own.meaning()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use splitbrain_reports::measure::regression::{Compared, Standing};
    use splitbrain_reports::record::{HostRecord, SCHEMA_VERSION};
    use splitbrain_workloads::history::Micros;

    use super::*;

    pub(in crate::cli) fn suite(result: RunResult) -> SuiteRecord {
        SuiteRecord {
            schema_version: SCHEMA_VERSION,
            suite: "s".to_string(),
            suite_sha256: None,
            seed: "0x1".to_string(),
            started: String::new(),
            took: Micros(1),
            version: String::new(),
            command: String::new(),
            directory: String::new(),
            host: HostRecord { processors: 2, kernel: String::new() },
            runs: Vec::new(),
            planned: None,
            part: None,
            repeat: None,
            result,
            exit_code: ExitCode::of(result) as u8,
            exit_reason: String::new(),
        }
    }

    fn comparison(standing: Standing) -> Comparison {
        let compared = Compared {
            test: None,
            measure: "p99",
            before: String::new(),
            now: String::new(),
            change: 1.0,
            seen_from: 1.5,
            standing,
        };
        Comparison { compared: vec![compared], ..Comparison::default() }
    }

    #[test]
    fn a_baseline_has_each_run_once_and_not_the_one_that_is_compared() {
        let runs = tempfile::tempdir().unwrap();
        let path = |name: &str| runs.path().join(name);
        for name in ["1", "2", "3"] {
            std::fs::create_dir(path(name)).unwrap();
        }
        std::os::unix::fs::symlink("3", path("latest")).unwrap();
        let all = ["1", "2", "2", "3", "latest"].map(path);
        assert_eq!(others(&path("latest"), &all), [path("1"), path("2")]);
        assert_eq!(others(&path("1"), &all), [path("2"), path("3")]);
    }

    #[test]
    fn a_gate_is_green_only_when_everything_was_met_compared_and_not_worse() {
        let code = |result, comparison: &Comparison| decide(&suite(result), comparison).0;
        let held = comparison(Standing::Held);
        assert_eq!(code(RunResult::Pass, &held), ExitCode::Pass);
        assert_eq!(code(RunResult::Pass, &comparison(Standing::Worse)), ExitCode::Fail);
        assert_eq!(code(RunResult::Undecided, &comparison(Standing::Worse)), ExitCode::Fail);
        assert_eq!(code(RunResult::Fail, &held), ExitCode::Fail);
        assert_eq!(code(RunResult::Undecided, &held), ExitCode::Undecided);
        assert_eq!(code(RunResult::Environment, &held), ExitCode::Environment);
        assert_eq!(code(RunResult::Pass, &Comparison::default()), ExitCode::Undecided);
        let blind = comparison(Standing::NotMeasured);
        assert_eq!(code(RunResult::Pass, &blind), ExitCode::Undecided);
        let missing = vec![("b".to_string(), "it was not run now".to_string())];
        let partly = Comparison { uncompared: missing, ..held.clone() };
        assert_eq!(code(RunResult::Pass, &partly), ExitCode::Undecided);
        let stopped = SuiteRecord { exit_code: 130, ..suite(RunResult::Pass) };
        assert_eq!(decide(&stopped, &held).0, ExitCode::Undecided);
    }
}
