//! The output for `splitbrain replay --prove`: whether a fix works, and the runs that say so.

use splitbrain_history::Micros;
use splitbrain_judge::measure::rate::HitRate;
use splitbrain_judge::proof::{self, Answer, Outcome};
use splitbrain_record::{Baseline, ProofGoal, RunRecord, RunResult, SuiteRecord, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::{theme, words};
use crate::text::sections::verdict;

/// The outcomes, from worst to best.
const OUTCOMES: [Outcome; 5] = [
    Outcome::Failed,
    Outcome::FailedDifferently,
    Outcome::Undecided,
    Outcome::MissedFault,
    Outcome::Clean,
];

fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Failed => "failed",
        Outcome::FailedDifferently => "failed differently",
        Outcome::Undecided => "undecided",
        Outcome::MissedFault => "missed a fault",
        Outcome::Clean => "clean",
    }
}

/// Says what a replay showed.
fn finding(goal: &ProofGoal, run: &RunRecord) -> String {
    match proof::outcome(goal, run) {
        Outcome::Undecided | Outcome::MissedFault => {
            let lacking = proof::why_not_clean(goal, run).filter(|_| run.result == RunResult::Pass);
            lacking.unwrap_or_else(|| run.why.clone())
        }
        _ => match run.workloads().flat_map(RunRecord::failures).next() {
            // "A node crashed" would not tell one crash or gate from another.
            Some(first) if first.symptom.anomaly().is_none() => {
                first.message.clone().unwrap_or_else(|| first.what.clone())
            }
            _ => words::finding(run),
        },
    }
}

/// Renders a progress line: `old build  failed              [   6.2 s]  2 lost writes`.
pub fn proof_step(goal: &ProofGoal, run: &RunRecord, took: Micros, style: &Style) -> String {
    let build = if proof::is_old(run) { "old" } else { "new" };
    let outcome = outcome_name(proof::outcome(goal, run));
    let seconds = took.as_secs_f64();
    let line = format!("{build} build  {outcome:18}  [{seconds:>6.1} s]  {}", finding(goal, run));
    theme::finish(&[line], style).trim_end().to_string()
}

/// A finished proof.
#[derive(Clone, Debug)]
pub struct ProofReport<'a> {
    /// The proof's summary.
    pub suite: &'a SuiteRecord,
    /// What else the user should know.
    pub notes: &'a [String],
    /// Where to put the regression test, and its text.
    pub regression: Option<(String, String)>,
}

/// Renders the counts, the next step and the answer.
pub fn proof(report: &ProofReport<'_>, style: &Style) -> String {
    let mut doc = Document::default();
    describe(&mut doc, report.suite, report.notes);

    if let Some((place, yaml)) = &report.regression {
        doc.gap();
        doc.paragraph("", &format!("To keep it fixed, {place}:"));
        doc.code("yaml", yaml.lines().map(String::from).collect());
    }
    verdict::last_line(&mut doc, report.suite.exit_code, &report.suite.exit_reason);
    doc.text(style)
}

/// Adds each build's counts and their meaning, if `suite` is a proof.
pub(crate) fn describe(doc: &mut Document, suite: &SuiteRecord, notes: &[String]) {
    let Some(goal) = &suite.plan.proof else { return };
    let (old, new): (Vec<&RunRecord>, Vec<&RunRecord>) =
        suite.runs.iter().partition(|run| proof::is_old(run));
    doc.heading("PROOF", &format!("{} in {}", goal.symptom, goal.of));

    let mut rows = Vec::new();
    if goal.baseline == Baseline::OldBuild {
        rows.push(("old build", counts(goal, &old)));
    }
    rows.push(("new build", counts(goal, &new)));
    doc.fields(rows);

    // A gap, such as an interruption, can overrule the answer.
    let answer = proof::answer(goal, &suite.runs);
    if answer.result() == suite.result {
        doc.item("  ", &meaning(goal, answer, &new, suite));
    }
    doc.items("  note: ", notes);

    // The old build is meant to fail, and the new one to pass.
    for (runs, expected) in [(&new, Outcome::Clean), (&old, Outcome::Failed)] {
        let outcome = |run: &&&RunRecord| proof::outcome(goal, run);
        let odd = runs.iter().filter(|run| ![expected, Outcome::Clean].contains(&outcome(run)));
        if let Some(run) = odd.min_by_key(outcome) {
            doc.gap();
            doc.item(&format!("  {}: ", run.name), &finding(goal, run));
            doc.command(
                "  Details: ",
                &format!("splitbrain report {}", words::directory(suite, run)),
            );
        }
    }
}

fn count(goal: &ProofGoal, runs: &[&RunRecord], outcome: Outcome) -> u64 {
    runs.iter().filter(|run| proof::outcome(goal, run) == outcome).count() as u64
}

/// Counts a build's runs, as in `8 runs: 7 failed, 1 undecided`.
fn counts(goal: &ProofGoal, runs: &[&RunRecord]) -> String {
    let describe = |outcome: Outcome| {
        let count = count(goal, runs, outcome);
        (count > 0).then(|| format!("{count} {}", outcome_name(outcome)))
    };
    let counts: Vec<String> = OUTCOMES.into_iter().filter_map(describe).collect();
    let total = units::counted(runs.len() as u64, "run");
    if counts.is_empty() { total } else { format!("{total}: {}", counts.join(", ")) }
}

/// Says what the counts prove, and what to do if that is too little.
fn meaning(goal: &ProofGoal, answer: Answer, new: &[&RunRecord], suite: &SuiteRecord) -> String {
    let [undecided, missed, clean] = [Outcome::Undecided, Outcome::MissedFault, Outcome::Clean]
        .map(|outcome| count(goal, new, outcome));
    let rate = HitRate { hits: undecided, of: undecided + clean };
    let percent = (rate.interval().1 * 100.0).ceil();
    let bound = format!("The new build fails in at most {percent} % of runs (95 % interval).");

    match answer {
        Answer::Fixed => {
            format!("Chance explains such a difference at most once in 100 times. {bound}")
        }
        Answer::DidNotRecur => format!(
            "{bound} The bug may be rarer than that, or these replays may not reach it. The store that \
             failed is gone, so put a copy of it in another directory, and add --old program=PATH."
        ),
        Answer::NotFixed => "The new build still has the original failure.".to_string(),
        Answer::FailsDifferently => {
            "The new build has another failure, which may hide the original one. Fix it too. If it is a \
             separate bug that still lets the final checks run, you can add the `known` entry from its \
             report to the suite, and prove the fix again."
                .to_string()
        }
        Answer::OldDidNotFail => {
            "The original failure did not recur without the fix, so clean runs prove nothing. Check \
             the old build, or try other seeds with --fresh."
                .to_string()
        }
        Answer::Unchanged => {
            "The new build has the same programs and settings as the build that failed, so its clean \
             runs only show that the failure is rare. Rebuild the store, or name the old build with --old."
                .to_string()
        }
        Answer::Undecided if undecided > 0 => {
            "Undecided runs count against a fix, because the failure may hide in them. Remove their cause."
                .to_string()
        }
        Answer::Undecided if missed > 0 && clean == 0 => {
            "No replay had all the faults that led to the original failure. If the fix has changed what \
             triggers a fault, update the test, and get a new failure from the old build."
                .to_string()
        }
        Answer::Undecided => format!(
            "It takes more runs. To continue, repeat the command with --resume {}, and raise -n if \
             it was reached.",
            words::quoted(&suite.directory)
        ),
    }
}
