//! The checker of a level that is defined by dependencies, sessions or staleness.

use std::borrow::Cow;

use splitbrain_history::level::{Bound, Level, Rule};
use splitbrain_history::operation::{Key, Op, Outcome, Reason};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Kind};

use super::{guarded, table, truncated};
use crate::linearizable;
use crate::linearizable::staleness::bounded;
use crate::search::Budget;
use crate::support::elements;
use crate::transactions::{Analysis, rw_register, sessions};

/// Checks the level that a complete, non-empty history declares.
pub(super) fn check(history: &History, budget: Budget<'_>) -> Judgement {
    judge_complete(
        history,
        history.header.consistency.expect("the level chose this checker"),
        budget,
    )
}

/// Checks one level. Returns `Unknown` for an empty history, for a truncated one without a
/// violation, and for a data type to which the level does not apply.
pub(crate) fn judge(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let prefix = truncated::as_whole(history);
    let check = |history: &History| judge_complete(history, level, budget);
    guarded(level.name(), history, prefix.as_ref(), check)
}

/// Checks a complete, non-empty history at any level but `eventual` and `regular`.
fn judge_complete(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let judgement = judge_by_kind(history, level, budget);
    match judgement.verdict {
        Verdict::Pass | Verdict::Fail => judgement,
        Verdict::Unknown => {
            fall_back_on_linearizability(history, level, budget).unwrap_or(judgement)
        }
    }
}

/// Runs the checker that suits the kind of history: a set, or any other.
fn judge_by_kind(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    // The checkers of most levels know no sets, so a set must be translated for them.
    let needs_translation = history.header.kind == Kind::Set && !level.applies_to_sets();
    if needs_translation {
        judge_set_as_registers(history, level, budget)
    } else {
        judge_by_rule(history, level, budget)
    }
}

/// Tries the checker of linearizability on a history that the checker of `level` left undecided. That
/// can help, because a linearizable history keeps every level. Returns `None` if the judgement of the
/// level's own checker stands.
fn fall_back_on_linearizability(
    history: &History,
    level: Level,
    budget: Budget<'_>,
) -> Option<Judgement> {
    // A history that reads nothing gives the level's own checker nothing to check.
    if has_only_writes(history) {
        return Some(named_after(level, check_linearizability(history, budget)));
    }

    // The dependency graph cannot represent a compare-and-set that failed without saying what it saw.
    // Only a pass counts: `level` may allow a violation of linearizability.
    if has_silent_mismatch(history) && !has_transactions(history) {
        let linearizability = check_linearizability(history, budget);
        if linearizability.verdict == Verdict::Pass {
            return Some(named_after(level, linearizability));
        }
    }
    None
}

/// Runs the checker for the rule that defines a level. Some rules have a specialized checker; the
/// others are judged on the graph of dependencies between the operations.
fn judge_by_rule(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    // The specialized checkers of such levels rely on the order between clients, which is arbitrary in
    // a history without real time.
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
        // A compare-and-set that failed with a mismatch says nothing about the order of writes.
        (Rule::WriteOrder, _) => judge_by_dependencies(&without_mismatches(history), level, budget),
        // Linearizable, except that a read may be stale by `age`, or without a bound by any time.
        (Rule::Stale, Some(Bound::Age(age))) => bounded::check(name, history, Some(age), budget),
        (Rule::Stale, _) => bounded::check(name, history, None, budget),
        (Rule::Linearizable, _) if !has_transactions(history) => {
            named_after(level, check_linearizability(history, budget))
        }
        _ => judge_by_dependencies(history, level, budget),
    }
}

/// Presents the judgement of some checker as that of a level.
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

/// Turns each compare-and-set that failed without saying what it saw into a plain failure. Such a
/// refusal says nothing about the order of writes, which is all that read uncommitted constrains.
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

/// Returns whether clients only wrote single objects. Such a history has nothing to check.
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
        Err(why) => return Judgement::unknown(level.name(), why),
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
        Err(why) => return judge_by_search(history, level, why, budget),
    };
    let Some(ambiguity) = analysis.ambiguity().map(str::to_string) else {
        return analysis.judge_level(level.spec);
    };

    // For the strongest levels the search is exact, and its counterexamples are clearer.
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
/// is refuted. `why` is the reason for an `Unknown` result.
fn judge_by_search(history: &History, level: Level, why: String, budget: Budget<'_>) -> Judgement {
    if history.header.lacks_real_time {
        return Judgement::unknown(level.name(), why);
    }

    let judgement = if has_transactions(history) {
        rw_register::check(history, budget)
    } else {
        check_linearizability(history, budget)
    };

    // Linearizability is compositional, so an order for each object proves every level.
    if judgement.verdict == Verdict::Pass || level.is_strongest() {
        named_after(level, judgement)
    } else {
        Judgement::unknown(level.name(), why)
    }
}
