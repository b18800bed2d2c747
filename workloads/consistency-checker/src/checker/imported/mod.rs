//! Judges a history that no run of the harness recorded: a file of another tool, or the calls of a test.
//! It need not end with final reads, so only the checkers that do without them decide whether it passes.

mod audit;

use self::audit::Audit;
use super::consistency::{self, LevelSummary};
use super::final_state::lost_write;
use super::registry::{self, Role};
use super::search::Budget;
use super::transactions::{self, Analysis};
use super::{run_convergent, rw_register, truncated};
use crate::history::level::{self, Level, LevelSpec};
use crate::history::{History, Kind};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

/// Judges a history at one level. Its final reads count at every level.
pub fn judge_level(history: &History, level: Level, budget: Budget<'_>) -> Vec<Judgement> {
    if level.is_convergent() {
        return run_convergent(history, level, budget);
    }

    let judgement = consistency::judge(history, level, budget);
    if judgement.verdict == Verdict::Fail {
        return vec![judgement];
    }

    [judgement].into_iter().chain(find_objection(history, level, budget)).collect()
}

/// Returns why the final reads prevent a pass, if they do.
fn find_objection(history: &History, level: Level, budget: Budget<'_>) -> Option<Judgement> {
    let audit = Audit::new(history)?;
    if let Some(violation) = audit.find_violation(budget) {
        if level != Level::READ_UNCOMMITTED {
            return Some(violation);
        }

        // This level lets a read see an update that is still open. That does not show the final state.
        let why = "a final read may have seen an update that was still open, and did not last";
        let proven = audit.without_dirty_reads(history).find_violation(budget);
        return Some(proven.unwrap_or_else(|| Judgement::unknown(lost_write::NAME, why)));
    }

    let key = audit.unanswered_key()?;
    Some(Judgement::unknown(lost_write::NAME, format!("no final read of {key} was answered")))
}

/// Judges a history as one of `kind` at the strongest level, and audits its final reads for lost writes.
/// Returns the judgements of the checkers. With `summarize`, also returns the levels that the history
/// keeps, if it is complete and has a data type with levels.
pub fn judge(
    history: &History,
    kind: &Kind,
    summarize: bool,
    budget: Budget<'_>,
) -> (Vec<Judgement>, Option<LevelSummary>) {
    // Of a file that is cut off, judge the part that is there. It can fail, but not pass.
    if let Some(prefix) = truncated::as_whole(history) {
        let (judgements, _) = judge(&prefix, kind, false, budget);
        return (judgements.into_iter().map(truncated::from_prefix_judgement).collect(), None);
    }

    let (mut judgements, analysis) = judge_strongest(history, kind, budget);
    let audit = Audit::new(history);
    let loss = audit.as_ref().and_then(|audit| audit.find_loss(budget));
    let has_lost_write = loss.is_some();

    // The checkers of sets and lists report lost writes themselves. Do not report those a second time.
    let is_loss_reported = *kind != Kind::Register
        && judgements.iter().any(|judgement| judgement.found.contains_key(&AnomalyKind::LostWrite));
    if !is_loss_reported {
        judgements.extend(loss);
    }

    if !summarize {
        return (judgements, None);
    }

    // The final reads count at every level, so no level holds if they show a lost write or a wrong state.
    let levels = if has_lost_write {
        Some(LevelSummary::for_lost_write())
    } else if let Some(wrong) = audit.and_then(|audit| audit.find_wrong_state()) {
        Some(LevelSummary::without_any(wrong.anomalies[0].kind.meaning()))
    } else {
        summarize_levels(history, &judgements, analysis, budget)
    };
    (judgements, levels)
}

/// Also returns the analysis of transactions, which is expensive, for the summary of levels.
fn judge_strongest<'h>(
    history: &'h History,
    kind: &Kind,
    budget: Budget<'h>,
) -> (Vec<Judgement>, Option<Analysis<'h>>) {
    match kind {
        Kind::Append => transactions::check_lists(history, budget),
        Kind::RwRegister => {
            let (judgement, analysis) = rw_register::check_and_keep(history, budget);
            (vec![judgement], analysis)
        }
        _ => {
            let checkers = registry::for_kind(kind).iter();
            let checkers = checkers.filter(|checker| checker.role != Role::FinalState);
            (checkers.map(|checker| (checker.check)(history, budget)).collect(), None)
        }
    }
}

/// Determines which levels a history keeps, like [`consistency::summarize_with`]. After a violation it
/// also tries the levels that the latter does not know: the weaker ones of sets, and `eventual`.
fn summarize_levels<'h>(
    history: &'h History,
    judgements: &[Judgement],
    analysis: Option<Analysis<'h>>,
    budget: Budget<'h>,
) -> Option<LevelSummary> {
    let summary = consistency::summarize_with(history, judgements, analysis, budget);
    let Some(violation) = judgements.iter().find_map(|judgement| judgement.anomalies.first())
    else {
        return summary;
    };

    let holds = |spec: &'static LevelSpec| {
        let at_level = judge_level(history, spec.level(), budget.brief());
        at_level.iter().all(|judgement| judgement.verdict == Verdict::Pass)
    };
    let mut summary = match summary {
        Some(summary) => summary,
        // The standard summary does not cover sets.
        None if history.header.kind == Kind::Set => {
            let strongest =
                [&level::SEQUENTIAL, &level::CAUSAL].into_iter().find(|&spec| holds(spec));
            LevelSummary::below_linearizable(strongest.map(LevelSpec::level), violation.kind)
        }
        None => return None,
    };

    let has_final_reads = history.operations.iter().any(|operation| operation.is_final);
    if has_final_reads && holds(&level::EVENTUAL) {
        summary.proven.push(level::EVENTUAL.name);
    }

    // For a set without a level that holds, the summary would only repeat the verdict.
    if history.header.kind == Kind::Set && summary.proven.is_empty() {
        return None;
    }
    Some(summary)
}
