//! The output for `splitbrain replay --prove`: whether a fix works, and the runs that say so.

use splitbrain_history::Micros;
use splitbrain_judge::measure::rate::HitRate;
use splitbrain_record::{RunRecord, RunResult, SuiteRecord, Symptom, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::{theme, words};
use crate::text::sections::verdict;

/// Whether a fix works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The new build's clean runs are significant.
    Fixed,
    /// The new build showed the original failure.
    NotFixed,
    /// The new build showed another failure.
    FailsDifferently,
    /// The failure did not recur even without the fix.
    OldDidNotFail,
    /// There is too little evidence.
    Undecided,
}

impl Answer {
    /// Returns the answer in words.
    pub fn name(self) -> &'static str {
        match self {
            Answer::Fixed => "fixed",
            Answer::NotFixed => "not fixed",
            Answer::FailsDifferently => "fails differently",
            Answer::OldDidNotFail => "the old build did not fail",
            Answer::Undecided => "too little evidence for a fix",
        }
    }

    /// Returns the result that determines the exit code.
    pub fn result(self) -> RunResult {
        match self {
            Answer::Fixed => RunResult::Pass,
            Answer::NotFixed | Answer::FailsDifferently => RunResult::Fail,
            Answer::OldDidNotFail | Answer::Undecided => RunResult::Undecided,
        }
    }
}

/// What one replay says about the original failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayOutcome {
    /// It recurred.
    Failed,
    /// It did not recur, but the run failed.
    FailedDifferently,
    /// The run neither passed nor failed.
    Undecided,
    /// The run passed.
    Clean,
}

impl ReplayOutcome {
    const ALL: [Self; 4] = [Self::Failed, Self::FailedDifferently, Self::Undecided, Self::Clean];

    fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::FailedDifferently => "failed differently",
            Self::Undecided => "undecided",
            Self::Clean => "clean",
        }
    }
}

/// One finished run of a proof.
#[derive(Clone, Debug)]
pub struct ProofRun {
    /// Whether it tested the old build.
    pub is_old: bool,
    /// What it showed.
    pub outcome: ReplayOutcome,
    /// The judged run.
    pub record: RunRecord,
    /// How long it took.
    pub took: Micros,
}

impl ProofRun {
    fn finding(&self) -> String {
        match self.outcome {
            ReplayOutcome::Undecided => self.record.why.clone(),
            _ => match self.record.workloads().flat_map(RunRecord::failures).next() {
                // "A node crashed" would not tell one crash or gate from another.
                Some(first) if first.symptom.anomaly().is_none() => {
                    first.message.clone().unwrap_or_else(|| first.what.clone())
                }
                _ => words::finding(&self.record),
            },
        }
    }
}

/// Renders a progress line: `old build  failed              [   6.2 s]  2 lost writes`.
pub fn proof_step(run: &ProofRun, style: &Style) -> String {
    let build = if run.is_old { "old" } else { "new" };
    let (outcome, seconds) = (run.outcome.name(), run.took.as_secs_f64());
    let line = format!("{build} build  {outcome:18}  [{seconds:>6.1} s]  {}", run.finding());
    theme::finish(&[line], style).trim_end().to_string()
}

/// A finished proof.
#[derive(Clone, Debug)]
pub struct ProofReport<'a> {
    /// The recorded run's directory.
    pub of: &'a str,
    /// The original failure.
    pub symptom: &'a Symptom,
    /// Whether the fix works.
    pub answer: Answer,
    /// Whether the user named an old build.
    pub has_old: bool,
    /// All runs that ended.
    pub runs: &'a [ProofRun],
    /// The proof's summary.
    pub suite: &'a SuiteRecord,
    /// What else the user should know.
    pub notes: &'a [String],
    /// Where to put the regression test, and its YAML.
    pub regression: Option<(String, String)>,
}

/// Renders the counts, the next step and the answer.
pub fn proof(report: &ProofReport<'_>, style: &Style) -> String {
    let ProofReport { of, symptom, answer, runs, suite, .. } = report;
    let (old, new): (Vec<&ProofRun>, Vec<&ProofRun>) = runs.iter().partition(|run| run.is_old);
    let mut doc = Document::default();
    doc.heading("PROOF", &format!("{symptom} in {of}"));

    let mut rows = Vec::from_iter(report.has_old.then(|| ("old build", counts(&old))));
    rows.push(("new build", counts(&new)));
    doc.fields(rows);
    doc.item("  ", &meaning(report, &new));
    doc.items("  note: ", report.notes);

    // The old build is meant to fail, and the new one to pass.
    for (runs, expected) in [(&new, ReplayOutcome::Clean), (&old, ReplayOutcome::Failed)] {
        let is_odd = |run: &&&ProofRun| ![expected, ReplayOutcome::Clean].contains(&run.outcome);
        let worst = runs.iter().filter(is_odd).min_by_key(|run| run.outcome as u8);
        if let Some(run) = worst {
            doc.gap();
            doc.item(&format!("  {}: ", run.record.name), &run.finding());
            let directory = words::directory(suite, &run.record);
            doc.command("  Details: ", &format!("splitbrain report {directory}"));
        }
    }

    if let Some((place, yaml)) = &report.regression {
        doc.gap();
        doc.paragraph("", &format!("To keep it fixed, {place}:"));
        doc.code("yaml", yaml.lines().map(String::from).collect());
    }
    verdict::last_line(&mut doc, suite.exit_code, answer.name());
    doc.text(style)
}

/// Counts a build's runs, as in `8 runs: 7 failed, 1 undecided`.
fn counts(runs: &[&ProofRun]) -> String {
    let count = |outcome: ReplayOutcome| {
        let count = runs.iter().filter(|run| run.outcome == outcome).count();
        (count > 0).then(|| format!("{count} {}", outcome.name()))
    };
    let counts: Vec<String> = ReplayOutcome::ALL.into_iter().filter_map(count).collect();
    let total = units::counted(runs.len() as u64, "run");
    if counts.is_empty() { total } else { format!("{total}: {}", counts.join(", ")) }
}

/// Says what the counts prove, and what to do if that is too little.
fn meaning(report: &ProofReport<'_>, new: &[&ProofRun]) -> String {
    let doubtful = new.iter().filter(|run| run.outcome != ReplayOutcome::Clean).count();
    let rate = HitRate { hits: doubtful as u64, of: new.len() as u64 };
    let percent = (rate.interval().1 * 100.0).ceil();
    let bound = format!("The new build fails in at most {percent} % of runs (95 % interval).");

    match report.answer {
        Answer::Fixed if report.has_old => {
            format!("Chance explains such a difference at most once in 100 times. {bound}")
        }
        Answer::Fixed => format!(
            "{bound} A rarer bug can remain. To see that these replays reach the bug, add the old \
             build with --old program=PATH."
        ),
        Answer::NotFixed => "The new build still has the original failure.".to_string(),
        Answer::FailsDifferently => {
            "The new build has another failure, which may hide the original one. If it is a separate \
             bug, add the `known` entry from its report to the suite, and prove the fix again."
                .to_string()
        }
        Answer::OldDidNotFail => {
            "The original failure did not recur without the fix, so clean runs prove nothing. Check \
             the old build, or try other seeds with --fresh."
                .to_string()
        }
        Answer::Undecided if doubtful > 0 => {
            format!("{bound} Undecided runs count against a fix, so remove their cause.")
        }
        Answer::Undecided => format!(
            "It takes more runs. To continue, repeat the command with --resume {}, and raise -n if \
             it was reached.",
            words::quoted(&report.suite.directory)
        ),
    }
}
