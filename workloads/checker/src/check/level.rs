//! Checks consistency levels that are defined by dependencies, sessions or staleness, by choosing
//! the right checker for each.
//!
//! For example, `snapshot-isolation` is checked on the dependency graph, and `read-your-writes` by
//! the session checker. If values repeat and the graph can't decide, we search for a linearization
//! instead, since a linearizable history satisfies every level.

use std::borrow::Cow;

use splitbrain_history::level::{Bound, Level, Rule};
use splitbrain_history::operation::{Key, Op, Outcome, Reason};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Kind};

use super::{guarded, table, truncated};
use crate::linearizable;
use crate::linearizable::staleness::bounded;
use crate::search::Budget;
use crate::support::{Undecidable, elements};
use crate::transactions::{Analysis, rw_register, sessions};

/// Checks a complete, non-empty history at the level declared in its header.
pub(super) fn check(history: &History, budget: Budget<'_>) -> Judgement {
    judge_complete(
        history,
        history.header.consistency.expect("the level chose this checker"),
        budget,
    )
}

/// Checks one level. Returns `Unknown` if the history is empty, if it is truncated and shows no
/// violation, or if the level does not apply to its data type.
pub(crate) fn judge(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let prefix = truncated::as_whole(history);
    let check = |history: &History| judge_complete(history, level, budget);
    guarded(level.name(), history, prefix.as_ref(), check)
}

/// Checks a complete, non-empty history at any level except `eventual` and `regular`.
fn judge_complete(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let judgement = judge_by_kind(history, level, budget);
    match judgement.verdict {
        Verdict::Pass | Verdict::Fail => judgement,
        Verdict::Unknown => {
            fall_back_on_linearizability(history, level, budget).unwrap_or(judgement)
        }
    }
}

/// Runs the right checker for the history's data type. Only sets need special treatment.
fn judge_by_kind(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    // Most levels' checkers don't understand sets, so we translate the set for them.
    let needs_translation = history.header.kind == Kind::Set && !level.applies_to_sets();
    if needs_translation {
        judge_set_as_registers(history, level, budget)
    } else {
        judge_by_rule(history, level, budget)
    }
}

/// Tries the linearizability checker on a history that the checker for `level` left undecided. This
/// can help because a linearizable history satisfies every level. Returns `None` if the original
/// judgement stands.
fn fall_back_on_linearizability(
    history: &History,
    level: Level,
    budget: Budget<'_>,
) -> Option<Judgement> {
    // If the history has no reads, the level's own checker has nothing to check.
    if has_only_writes(history) {
        return Some(named_after(level, check_linearizability(history, budget)));
    }

    // The dependency graph cannot represent a compare-and-set that failed without saying what it
    // saw. Only a pass counts here, since `level` may allow non-linearizable histories.
    if has_silent_mismatch(history) && !has_transactions(history) {
        let linearizability = check_linearizability(history, budget);
        if linearizability.verdict == Verdict::Pass {
            return Some(named_after(level, linearizability));
        }
    }
    None
}

/// Runs the checker for the rule that defines a level. Some rules have a specialized checker; the
/// rest are checked on the operations' dependency graph.
fn judge_by_rule(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    // The specialized checkers for these levels rely on the order between clients, which is
    // arbitrary in a history without real time.
    if history.header.lacks_real_time && level.spec.needs_real_time() {
        return judge_by_dependencies(history, level, budget);
    }

    let name = level.name();
    match (level.spec.rule, level.bound) {
        (Rule::Session(guarantee), _) => {
            let judgement = sessions::check_one(history, guarantee, budget);
            if judgement.verdict != Verdict::Unknown {
                return judgement;
            }
            // The guarantee may still follow from a stronger level.
            judge_by_dependencies(history, level, budget)
        }
        // A compare-and-set that failed with a mismatch says nothing about the write order.
        (Rule::WriteOrder, _) => judge_by_dependencies(&without_mismatches(history), level, budget),
        // Like linearizability, except that a read may be stale by up to `age`, or by any amount if
        // there is no bound.
        (Rule::Stale, Some(Bound::Age(age))) => bounded::check(name, history, Some(age), budget),
        (Rule::Stale, _) => bounded::check(name, history, None, budget),
        (Rule::Linearizable, _) if !has_transactions(history) => {
            named_after(level, check_linearizability(history, budget))
        }
        _ => judge_by_dependencies(history, level, budget),
    }
}

/// Relabels a checker's judgement with the level's name.
fn named_after(level: Level, judgement: Judgement) -> Judgement {
    Judgement { checker: level.name().to_string(), ..judgement }
}

/// Returns whether a compare-and-set failed without saying what it saw.
fn is_silent_mismatch(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Fail(_)) && outcome.is_unmet_condition()
}

fn has_silent_mismatch(history: &History) -> bool {
    history.operations.iter().any(|operation| is_silent_mismatch(&operation.outcome))
}

/// Turns each compare-and-set that failed without saying what it saw into a plain failure. The
/// mismatch says nothing about the write order, which is all that read uncommitted constrains.
fn without_mismatches(history: &History) -> Cow<'_, History> {
    if !has_silent_mismatch(history) {
        return Cow::Borrowed(history);
    }

    let mut operations = history.operations.to_vec();
    for operation in &mut operations {
        if is_silent_mismatch(&operation.outcome) {
            operation.outcome = Outcome::Fail(Reason::new("refused"));
        }
    }
    Cow::Owned(history.translated(history.header.kind.clone(), operations))
}

/// Returns whether the history has only single-object writes and deletes, which leaves nothing to
/// check.
fn has_only_writes(history: &History) -> bool {
    history
        .operations
        .iter()
        .all(|operation| matches!(operation.op, Op::Write { .. } | Op::Delete { .. }))
}

/// Checks a set by translating each element to a register.
fn judge_set_as_registers(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    // A register cannot hold its element twice, so the translation would hide a duplicate.
    if let Some(duplicates) = linearizable::find_duplicates(history) {
        return named_after(level, duplicates);
    }

    let registers = match elements::as_registers(history, |_| true) {
        Ok(registers) => registers,
        Err(why) => return judge_untranslated_set(history, level, &why),
    };
    let judgement = judge(&registers, level, budget);
    let Some(first) = judgement.anomalies.first() else { return judgement };

    // Check again with only the counterexample's elements, for a shorter explanation.
    let writes = first.operations.iter().filter_map(|id| match &history.operation(*id).op {
        Op::Write { key, .. } => Some(key),
        _ => None,
    });
    let proof: Vec<&Key> = writes.chain([&first.key]).collect();

    let small = elements::as_registers(history, |key| proof.contains(&key));
    match small.map(|small| judge(&small, level, budget)) {
        Ok(small) if small.verdict == Verdict::Fail => {
            Judgement { anomalies: small.anomalies, ..judgement }
        }
        _ => judgement,
    }
}

/// Passes a set that is too large to translate if it is linearizable, which implies every level.
fn judge_untranslated_set(history: &History, level: Level, why: &Undecidable) -> Judgement {
    if matches!(why, Undecidable::TooManyElementReads(_)) && !history.header.lacks_real_time {
        let linearizability = linearizable::check_set(history);
        if linearizability.verdict == Verdict::Pass {
            return named_after(level, linearizability);
        }
    }
    Judgement::unknown(level.name(), why)
}

fn check_linearizability(history: &History, budget: Budget<'_>) -> Judgement {
    (table::for_linearizability(history).check)(history, budget)
}

pub(super) fn has_transactions(history: &History) -> bool {
    history.operations.iter().any(|operation| matches!(operation.op, Op::Transaction(_)))
}

/// Checks a level on the dependency graph, and falls back to a search if values repeat.
fn judge_by_dependencies(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let mut analysis = match Analysis::parse(history, budget) {
        Ok(analysis) => analysis,
        Err(why) => return judge_by_search(history, level, why.to_string(), budget),
    };
    let Some(ambiguity) = analysis.ambiguity().map(str::to_string) else {
        return analysis.judge_level(level.spec);
    };

    // For the strongest levels, the search is exact and gives clearer counterexamples.
    if level.is_strongest() {
        let searched = judge_by_search(history, level, ambiguity, budget);
        if searched.verdict != Verdict::Unknown {
            return searched;
        }
        let by_graph = analysis.judge_level(level.spec);
        return if by_graph.verdict == Verdict::Unknown { searched } else { by_graph };
    }

    let by_graph = analysis.judge_level(level.spec);
    if by_graph.verdict != Verdict::Unknown {
        return by_graph;
    }
    judge_by_search(history, level, by_graph.summary, budget)
}

/// Searches for a linearization. If one exists, every level holds; if not, only the strongest level
/// is refuted. `why` is the reason to give if the result is `Unknown`.
fn judge_by_search(history: &History, level: Level, why: String, budget: Budget<'_>) -> Judgement {
    if history.header.lacks_real_time {
        return Judgement::unknown(level.name(), why);
    }

    let judgement = if has_transactions(history) {
        rw_register::check(history, budget)
    } else {
        check_linearizability(history, budget)
    };

    // Linearizability is compositional, so finding an order for each object proves every level.
    if judgement.verdict == Verdict::Pass || level.is_strongest() {
        named_after(level, judgement)
    } else {
        Judgement::unknown(level.name(), why)
    }
}
