//! Runs the checkers on a run's history, and returns a check for each.

use splitbrain_workloads::checker::needs_final_reads;
use splitbrain_workloads::judge::{Options, judge};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use super::facts::Facts;
use super::violation;
use crate::measure::Window;
use crate::record::{Cause, Check, CheckName, Convergence, Opinion, Outcome, Proof, Recheck};

/// Returns each checker's judgement. The final state proves nothing unless the store had its time to reach it.
pub(super) fn judgements(run: &Facts<'_>) -> Vec<Judgement> {
    let judge_in_time = |judgement: Judgement| match why_premature(run, &judgement) {
        Some(why) => Judgement::unknown(&judgement.checker, why),
        None => judgement,
    };
    judge(run.history, Options::default()).judgements.into_iter().map(judge_in_time).collect()
}

/// Returns why replicas that a checker finds wrong may only be late.
fn why_premature(run: &Facts<'_>, judgement: &Judgement) -> Option<String> {
    if judgement.verdict != Verdict::Fail || !needs_final_reads(&judgement.checker) {
        return None;
    }
    if run.is_interrupted {
        return Some("the final audit was interrupted".to_string());
    }

    // With one leader, log positions show that a replica is not late.
    let wait = match run.convergence {
        Some(Convergence::Never { from, at_least, .. }) if !run.setup.leaders.is_one() => {
            Window { from, to: from + at_least }
        }
        _ => Window::default(),
    };
    let is_divergence = judgement.found.keys().all(|kind| *kind == AnomalyKind::Divergence);
    match run.timed_out(wait, "the replicas differ") {
        Outcome::Unknown(_, why) if is_divergence => Some(why),
        _ => None,
    }
}

/// Returns a check for each judgement. `main_kind` is the anomaly that a violation's summary describes.
pub(super) fn checks(
    run: &Facts<'_>,
    judgements: &[Judgement],
    main_kind: Option<AnomalyKind>,
    recheck: Option<&Recheck>,
) -> Vec<Check> {
    let contradiction = recheck.filter(|recheck| recheck.opinion == Opinion::Contradicted);
    let violation =
        violation::describe(run.history, judgements, main_kind, run.events, &run.faults);

    let mut checks = Vec::new();
    for Judgement { checker, verdict, summary, found, .. } in judgements {
        let outcome = match (verdict, contradiction) {
            (Verdict::Pass, _) => Outcome::Held(summary.clone()),
            (Verdict::Unknown, _) => run.unknown(Cause::CheckerLimit, summary),
            (Verdict::Fail, None) => Outcome::Broken(Proof {
                summary: if found.is_empty() { summary.clone() } else { violation.clone() },
                anomalies: found.keys().copied().collect(),
            }),
            (Verdict::Fail, Some(Recheck { how, .. })) => Outcome::Unknown(
                Cause::HarnessBug,
                format!("the brute force disagrees with the checker: {how}; it found {violation}"),
            ),
        };
        checks.push(Check::new(CheckName::Checker(checker.clone()), "no anomaly", outcome));
    }

    // Invalid responses are the reason why other checkers have nothing to check, so they are named first.
    checks.sort_by_key(|check| check.name != CheckName::Checker("answers".to_string()));
    checks
}
