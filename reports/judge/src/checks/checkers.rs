//! Runs the checkers on a run's history, and returns a check for each.

use std::borrow::Cow;

use consistency_checker::check::check_run;
use consistency_checker::check::table::needs_final_reads;
use consistency_checker::listings::{have_lists_stopped_growing, without_longest_lists};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_record::{Cause, Check, CheckName, Opinion, Outcome, Proof, Recheck};

use crate::facts::Facts;
use crate::violation;

/// Returns each checker's judgement. Checkers that rely on the final reads stay undecided if the
/// replicas lacked the time or the network to reach their final state.
pub(crate) fn judgements(run: &Facts<'_>) -> Vec<Judgement> {
    if !run.has_history() || super::recovery::is_lone_start(run) {
        return Vec::new();
    }

    // Only the audit can tell a list that lacks elements from a list that was cut short.
    let may_be_cut = !run.history.has_final_reads()
        || (run.is_interrupted && have_lists_stopped_growing(run.history));
    let history =
        if may_be_cut { without_longest_lists(run.history) } else { Cow::Borrowed(run.history) };

    let mut judgements = check_run(&history).judgements;
    for judgement in judgements.iter_mut().filter(|judgement| needs_final_reads(&judgement.checker))
    {
        let is_divergence = judgement.found.keys().eq([&AnomalyKind::Divergence]);
        if run.is_interrupted || (is_divergence && run.setup_problem().is_some()) {
            *judgement = Judgement::unknown(&judgement.checker, "the final state was not reached");
        }
    }
    judgements
}

/// Returns a check for each judgement. `main_kind` is the anomaly that a violation's summary describes.
pub(crate) fn checks(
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
                ..Proof::default()
            }),
            (Verdict::Fail, Some(Recheck { how, .. })) => Outcome::Unknown(
                Cause::HarnessBug,
                format!(
                    "the brute-force search disagrees with the checker: {how}; it found {violation}"
                ),
            ),
        };
        checks.push(Check::new(CheckName::Checker(checker.clone()), "no anomaly", outcome));
    }

    // List invalid responses first, since they are why the other checkers have nothing to check.
    checks.sort_by_key(|check| check.name != CheckName::Checker("responses".to_string()));
    checks
}
