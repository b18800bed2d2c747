//! Checks a history against the levels of [`crate::history::level`].
//!
//! [`judge`] decides one level. [`summarize_levels`] finds the strongest levels that hold and the
//! weakest that do not: "serializable, but not strict-serializable: c2 missed x=1, which c1 wrote
//! ...".

use std::borrow::Cow;
use std::fmt;

use super::recheck::minimal;
use super::registry::{self, Role};
use super::search::Budget;
use super::staleness::{bounded, k_atomicity};
use super::support::elements;
use super::transactions::{Analysis, Holds, STRICT, forbidden_by, forbids, misses_rows};
use super::truncated;
use super::{bank, counter, guarded, queue, rw_register, sessions};
use crate::history::level::{self, Bound, LEVELS, Level, LevelSpec, Rule, RwEdges, Scope};
use crate::history::{History, Kind};
use crate::operation::{Key, Op, Outcome, Reason};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

/// Checks one level. Returns `Unknown` for an empty history, for a truncated one without a
/// violation, and for a data type to which the level does not apply.
pub fn judge(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let name = level.name();
    if level.is_convergent() {
        let severity =
            |one: &Judgement| (one.verdict != Verdict::Fail, one.verdict == Verdict::Pass);
        let worst = super::run_convergent(history, level, budget).into_iter().min_by_key(severity);
        return Judgement {
            checker: name.to_string(),
            ..worst.expect("every level has a checker")
        };
    }
    let beginning = truncated::as_whole(history);
    let by_rule = |history: &History| match (level.spec.rule, level.bound) {
        _ if history.header.lacks_real_time && level.spec.needs_real_time() => {
            by_dependencies(history, level, budget)
        }
        (Rule::Session(kind), _) => match sessions::check_one(history, kind, budget) {
            // The guarantee may still follow from a stronger level.
            unknown if unknown.verdict == Verdict::Unknown => {
                by_dependencies(history, level, budget)
            }
            judgement => judgement,
        },
        (Rule::WriteOrder, _) => by_dependencies(&without_mismatches(history), level, budget),
        (Rule::Atomicity, Some(Bound::Versions(versions))) => {
            k_atomicity::check(history, versions, budget)
        }
        (Rule::Stale, Some(Bound::Age(age))) => bounded::check(name, history, Some(age), budget),
        (Rule::Stale, _) => bounded::check(name, history, None, budget),
        (Rule::Linearizable, _) if !has_transactions(history) => {
            Judgement { checker: name.to_string(), ..linearizability(history, budget) }
        }
        _ => by_dependencies(history, level, budget),
    };
    guarded(name, history, beginning.as_ref(), |history| {
        let judgement = match judge_bank(history, level) {
            Some(judgement) => judgement,
            None if history.header.kind == Kind::Set && !level.applies_to_sets() => {
                judge_set(history, level, budget)
            }
            None => by_rule(history),
        };
        if judgement.verdict == Verdict::Fail && misses_rows(history, level.spec) {
            let why =
                "a transaction missed something, which this level allows if it read by a condition";
            return Judgement::unknown(name, why);
        }
        if judgement.verdict == Verdict::Unknown && has_only_writes(history) {
            return Judgement { checker: name.to_string(), ..linearizability(history, budget) };
        }

        // The graph has no place for such a refusal, but a linearizable history keeps every level.
        if judgement.verdict == Verdict::Unknown
            && has_silent_mismatch(history)
            && !has_transactions(history)
            && let strongest = linearizability(history, budget)
            && strongest.verdict == Verdict::Pass
        {
            return Judgement { checker: name.to_string(), ..strongest };
        }
        judgement
    })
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
    for operation in
        operations.iter_mut().filter(|operation| is_silent_mismatch(&operation.outcome))
    {
        operation.outcome = Outcome::Fail(Reason::new("refused"));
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
fn judge_set(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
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

/// Checks a bank at a level that forbids read skew, and so implies correct totals. Returns `None`
/// for other histories and levels.
fn judge_bank(history: &History, level: Level) -> Option<Judgement> {
    if !matches!(level.spec.rule, Rule::Cycles(cycles) if cycles.rw_edges != RwEdges::None) {
        return None;
    }

    let judgement = bank::check_either(history)?;
    let name = level.name();
    Some(match judgement.verdict {
        Verdict::Pass => {
            let why = "but a bank does not show more of this level";
            Judgement::unknown(name, format!("{}, {why}", judgement.summary))
        }
        _ => Judgement { checker: name.to_string(), ..judgement },
    })
}

/// Returns whether a checker checks the strongest level, so that a target's declared level replaces
/// it.
fn replaces(checker: &str) -> bool {
    registry::role_of(checker) == Some(Role::Order)
}

fn linearizability(history: &History, budget: Budget<'_>) -> Judgement {
    (registry::for_linearizability(history).check)(history, budget)
}

fn has_transactions(history: &History) -> bool {
    history.operations.iter().any(|operation| matches!(operation.op, Op::Transaction(_)))
}

fn strongest_level(history: &History) -> &'static LevelSpec {
    if has_transactions(history) { &level::STRICT_SERIALIZABLE } else { &level::LINEARIZABLE }
}

/// Checks a level on the dependency graph, and falls back to a search if values repeat.
fn by_dependencies(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let mut read = match Analysis::of(history, budget) {
        Ok(read) => read,
        Err(why) => return by_search(history, level, why, budget),
    };
    let Some(why) = read.ambiguity().map(str::to_string) else {
        return read.judge_level(level.spec);
    };
    // For the strongest levels the search is exact, and its counterexamples are clearer.
    let searched = level.is_strongest().then(|| by_search(history, level, why.clone(), budget));
    if let Some(decided) = searched.clone().filter(|searched| searched.verdict != Verdict::Unknown)
    {
        return decided;
    }
    match read.judge_level(level.spec) {
        undecided if undecided.verdict == Verdict::Unknown => {
            searched.unwrap_or_else(|| by_search(history, level, undecided.summary, budget))
        }
        decided => decided,
    }
}

/// Searches for a linearization. If one exists, every level holds; if not, only the strongest level
/// is refuted. `why` is the reason for an `Unknown` result.
fn by_search(history: &History, level: Level, why: String, budget: Budget<'_>) -> Judgement {
    let name = level.name();
    if history.header.lacks_real_time {
        return Judgement::unknown(name, why);
    }
    let judgement = if has_transactions(history) {
        rw_register::check(history, budget)
    } else {
        linearizability(history, budget)
    };
    match judgement.verdict {
        // Linearizability is compositional, so an order for each object proves every level.
        Verdict::Pass => Judgement { checker: name.to_string(), ..judgement },
        _ if level.is_strongest() => Judgement { checker: name.to_string(), ..judgement },
        _ => Judgement::unknown(name, why),
    }
}

/// The consistency levels that a history satisfies and violates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LevelSummary {
    /// The strongest levels that are proven to hold.
    pub proven: Vec<&'static str>,
    /// The weakest levels that are violated.
    pub broken: Vec<&'static str>,
    /// The counterexample for the first level in `broken`.
    pub why: String,
    /// The undecided levels.
    pub open: Vec<&'static str>,
    /// The reason why they are undecided, if they share one.
    pub why_open: Option<String>,
}

/// Returns the level that the judgements with this verdict are about: the requested level, or else
/// the strongest that their checkers decide. Returns `None` for properties that are not levels,
/// such as mutual exclusion.
pub fn judged(
    history: &History,
    judgements: &[Judgement],
    verdict: Verdict,
) -> Option<&'static str> {
    if let Some(level) = history.header.consistency.filter(Level::is_convergent) {
        return Some(level.name());
    }
    let judgements = judgements.iter().filter(|judgement| judgement.verdict == verdict);
    let names = judgements.map(|judgement| judgement.checker.as_str()).collect::<Vec<_>>();
    let requested = LEVELS.iter().copied().find(|row| names.contains(&row.name));
    let decide = |name: &&str| replaces(name) || [counter::NAME, queue::NAME].contains(name);
    match requested {
        Some(row) => Some(row.name),
        None if !names.iter().any(decide) => None,
        None => Some(strongest_level(history).name),
    }
}

/// Determines which levels a history of registers or lists satisfies; `None` for other histories.
/// `judgements` must come from the checkers of the strongest level.
pub fn summarize_levels(history: &History, judgements: &[Judgement]) -> Option<LevelSummary> {
    summarize_with(history, judgements, None, Budget::default())
}

/// Like [`summarize_levels`], but names no level that would only hide a write that the final reads lack.
pub fn summarize_run(
    history: &History,
    judgements: &[Judgement],
    budget: Budget<'_>,
) -> Option<LevelSummary> {
    let summary = summarize_with(history, judgements, None, budget)?;
    let mut of_final_state = judgements.iter().filter(|one| super::needs_final_reads(&one.checker));
    let is_lost = of_final_state.any(|one| one.found.contains_key(&AnomalyKind::LostWrite));
    Some(if is_lost { LevelSummary::of_lost_write() } else { summary })
}

/// Like [`summarize_levels`], but reuses an existing analysis of the transactions.
pub(crate) fn summarize_with<'h>(
    history: &'h History,
    judgements: &[Judgement],
    read: Option<Analysis<'h>>,
    budget: Budget<'h>,
) -> Option<LevelSummary> {
    let has_levels = |op: &Op| {
        matches!(
            op,
            Op::Read { .. }
                | Op::Write { .. }
                | Op::CompareAndSet { .. }
                | Op::Delete { .. }
                | Op::Append { .. }
                | Op::ReadList { .. }
                | Op::Transaction(_)
        )
    };
    let all_have_levels = history.operations.iter().all(|operation| has_levels(&operation.op));
    if !history.complete || history.operations.is_empty() || !all_have_levels {
        return None;
    }
    let LevelSpec { scope, name: first, .. } = *strongest_level(history);
    if !judgements.iter().any(|judgement| replaces(&judgement.checker)) {
        return None;
    }
    let strongest = judgements
        .iter()
        .filter(|judgement| replaces(&judgement.checker))
        .map(|judgement| judgement.verdict);
    let strongest = strongest.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
    if strongest == Verdict::Pass {
        return Some(LevelSummary { proven: vec![first], ..LevelSummary::default() });
    }
    let candidates =
        LEVELS.iter().copied().filter(|row| row.scope == scope || row.scope == Scope::Both);
    let candidates = candidates.filter(|row| !matches!(row.rule, Rule::Atomicity | Rule::Stale));
    // An anomaly that every level forbids settles all of them.
    let found = judgements.iter().flat_map(|judgement| judgement.found.keys());
    let mut by_all = found.filter(|kind| candidates.clone().all(|row| forbids(row, **kind)));
    if let Some(kind) = by_all.next() {
        let name =
            if scope == Scope::Transactions { forbidden_by(*kind).name } else { "any of them" };
        let why = kind.meaning().to_string();
        return Some(LevelSummary { broken: vec![name], why, ..LevelSummary::default() });
    }
    let mut levels = match read.map_or_else(|| Analysis::of(history, budget), Ok) {
        Ok(read) => read,
        Err(why) => {
            let is_broken = |name: &&'static str| strongest == Verdict::Fail && *name == first;
            let (broken, open) = candidates.map(|row| row.name).partition(is_broken);
            return Some(LevelSummary {
                broken,
                open,
                why_open: Some(why),
                ..LevelSummary::default()
            });
        }
    };
    levels.lower_budget();
    let proof = if scope == Scope::Operations { proof(history, judgements) } else { None };
    let kept = candidates.map(|row| {
        let is_broken = strongest == Verdict::Fail && row.name == first;
        match proof {
            Some(_) if is_broken => (row, Holds::named(AnomalyKind::NonLinearizable)),
            _ => match levels.holds(row) {
                // A violation that the checkers have proven always stands.
                Holds::Unknown | Holds::Yes if is_broken => {
                    (row, Holds::named(AnomalyKind::NonLinearizable))
                }
                kept => (row, kept),
            },
        }
    });
    let kept: Vec<(&LevelSpec, Holds)> = kept.collect();
    let are = |predicate: fn(&Holds) -> bool| {
        kept.iter()
            .filter(move |(_, kept)| predicate(kept))
            .map(|(row, _)| *row)
            .collect::<Vec<_>>()
    };
    let (yes, no) =
        (are(|status| *status == Holds::Yes), are(|status| matches!(status, Holds::No(_))));
    let is_alone =
        |row: &LevelSpec, others: &[&LevelSpec], is_above: fn(&LevelSpec, &LevelSpec) -> bool| {
            !others.iter().any(|other| other.name != row.name && is_above(other, row))
        };
    let strongest = yes.iter().filter(|row| is_alone(row, &yes, LevelSpec::implies));
    let weakest: Vec<&LevelSpec> = no
        .iter()
        .filter(|row| is_alone(row, &no, |other, row| row.implies(other)))
        .copied()
        .collect();
    let why = kept.iter().find_map(|(row, kept)| match kept {
        Holds::No(cycle) if weakest.first().is_some_and(|first| first.name == row.name) => {
            let proof = proof.clone().filter(|_| row.name == first);
            Some(proof.unwrap_or_else(|| levels.brief(cycle)))
        }
        _ => None,
    });
    let open: Vec<&str> = are(|kept| *kept == Holds::Unknown).iter().map(|row| row.name).collect();
    Some(LevelSummary {
        proven: strongest.map(|row| row.name).collect(),
        broken: weakest.iter().map(|row| row.name).collect(),
        why: why.unwrap_or_default(),
        why_open: levels.ambiguity().filter(|_| !open.is_empty()).map(str::to_string),
        open,
    })
}

/// Explains a violation of linearizability from the counterexample alone, which is faster than
/// analyzing the whole history.
fn proof(history: &History, judgements: &[Judgement]) -> Option<String> {
    let judgements = judgements.iter().filter(|judgement| replaces(&judgement.checker));
    let small =
        minimal::part(history, judgements.flat_map(|judgement| &judgement.anomalies).next()?);
    let mut read =
        Analysis::of(&small, Budget::default()).ok().filter(|read| read.ambiguity().is_none())?;
    match read.keeps(STRICT) {
        Holds::No(cycle) => Some(read.brief(&cycle)),
        _ => None,
    }
}

impl LevelSummary {
    /// Returns the summary of a history that is not linearizable, of which only `strongest` is known to hold.
    pub fn below_linearizable(strongest: Option<Level>, violation: AnomalyKind) -> LevelSummary {
        LevelSummary {
            proven: Vec::from_iter(strongest.map(Level::name)),
            broken: vec![level::LINEARIZABLE.name],
            why: violation.meaning().to_string(),
            ..LevelSummary::default()
        }
    }

    /// Returns the summary of a history whose final reads lack an acknowledged write.
    pub(super) fn of_lost_write() -> LevelSummary {
        LevelSummary::without_any("the final reads lack an acknowledged write")
    }

    /// Returns the summary of a history that keeps no level, for this reason.
    pub(super) fn without_any(why: &str) -> LevelSummary {
        LevelSummary {
            broken: vec!["any of them"],
            why: why.to_string(),
            ..LevelSummary::default()
        }
    }

    /// Returns a level that holds, to suggest after the strongest one was refuted.
    pub fn weaker(&self) -> Option<&'static str> {
        self.proven.first().copied()
    }
}

impl fmt::Display for LevelSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Also name the level without real-time or session order, which is better known.
        let plain = |name: &str| {
            let plain = name.strip_prefix("strong-session-").or(name.strip_prefix("strong-"))?;
            Some(format!("{name}, and so {plain}"))
        };
        let proven = self.proven.iter().map(|name| plain(name).unwrap_or(name.to_string()));
        let proven = proven.collect::<Vec<_>>().join(" and ");
        let broken = self.broken.join(" and not ");
        let known = match (proven.is_empty(), broken.is_empty()) {
            (_, true) => proven,
            (true, false) => format!("not {broken}"),
            (false, false) => format!("{proven}, but not {broken}"),
        };
        let open = match self.open.is_empty() {
            true => String::new(),
            false => format!("undecided: {}", self.open.join(", ")),
        };
        let colon = if self.why.is_empty() { "" } else { ": " };
        let semicolon = if known.is_empty() || open.is_empty() { "" } else { "; " };
        write!(f, "{known}{colon}{}{semicolon}{open}", self.why)?;
        match &self.why_open {
            Some(why) => write!(f, ", because {why}"),
            None => Ok(()),
        }
    }
}
