//! Finds the strongest levels that a history satisfies, and the weakest that it violates. For
//! example: "serializable, but not strict-serializable: c2 missed x=1, which c1 wrote". The summary
//! is only informational; no verdict depends on it.

use std::fmt;

use splitbrain_history::level::{self, LEVELS, Level, LevelSpec, Rule, Scope};
use splitbrain_history::operation::Op;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind};

use super::level::has_transactions;
use super::table::{self, Role};
use super::{ModelHistory, Options, check};
use crate::final_state::agreement;
use crate::search::Budget;
use crate::support::excerpt;
use crate::transactions::{Analysis, Holds, STRICT, forbidden_by, forbids};
use crate::types::{counter, queue};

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
    /// Why the levels in `open` are undecided, if they share a reason.
    pub why_open: Option<String>,
}

/// Returns the level that the judgements with this verdict refer to: the requested level, or else
/// the strongest level that their checkers decide. Returns `None` for properties that are not
/// levels, such as mutual exclusion.
pub fn judged(
    history: &History,
    judgements: &[Judgement],
    verdict: Verdict,
) -> Option<&'static str> {
    if let Some(level) = history.header.consistency.filter(Level::is_convergent) {
        return Some(level.name());
    }

    let names: Vec<&str> = judgements
        .iter()
        .filter(|judgement| judgement.verdict == verdict)
        .map(|judgement| judgement.checker.as_str())
        .collect();
    if let Some(requested) = LEVELS.iter().find(|spec| names.contains(&spec.name)) {
        return Some(requested.name);
    }

    let decides_level =
        |name: &&str| checks_strongest_level(name) || [counter::NAME, queue::NAME].contains(name);
    if names.iter().any(decides_level) { Some(strongest_level(history).name) } else { None }
}

/// Like [`Options::summarize_levels`], but for existing judgements. Ignores the final reads.
pub fn summarize_judgements(history: &History, judgements: &[Judgement]) -> Option<LevelSummary> {
    summarize_with(history, judgements, None, Budget::default())
}

/// Summarizes a history that was already checked at its strongest level. Returns `None` if its data
/// type has no weaker levels.
pub(super) fn summarize<'h>(
    history: &'h History,
    judgements: &[Judgement],
    analysis: Option<Analysis<'h>>,
    budget: Budget<'h>,
) -> Option<LevelSummary> {
    // The final reads count at every level.
    verdict_on_strongest_level(judgements)?;
    let mut final_state_judgements =
        judgements.iter().filter(|judgement| table::needs_final_reads(&judgement.checker));
    if final_state_judgements.any(|judgement| judgement.found.contains_key(&AnomalyKind::LostWrite))
    {
        return Some(LevelSummary::without_any(
            "the final reads are missing an acknowledged write",
        ));
    }
    if history.has_final_reads() && agreement::check(history).verdict == Verdict::Fail {
        return Some(LevelSummary::without_any(AnomalyKind::Divergence.meaning()));
    }

    let summary = summarize_with(history, judgements, analysis, budget);
    let Some(violation) = judgements.iter().find_map(|judgement| judgement.anomalies.first())
    else {
        return summary;
    };

    let holds = |spec: &'static LevelSpec| {
        let options = Options { summarize_levels: false, budget: budget.brief() };
        check(history, Some(spec.level()), options)
            .is_ok_and(|at_level| at_level.verdict == Verdict::Pass)
    };
    let mut summary = match summary {
        Some(summary) => summary,
        // The standard summary does not cover sets.
        None if history.header.kind == Kind::Set => {
            let strongest =
                [&level::SEQUENTIAL, &level::CAUSAL].into_iter().find(|&spec| holds(spec));
            LevelSummary::below(
                Level::LINEARIZABLE,
                strongest.map(LevelSpec::level),
                violation.kind,
            )
        }
        None => return None,
    };

    if history.has_final_reads() && holds(&level::EVENTUAL) {
        summary.proven.push(level::EVENTUAL.name);
    }

    // If a set satisfies no level, the summary would only repeat the verdict.
    if history.header.kind == Kind::Set && summary.proven.is_empty() {
        return None;
    }
    Some(summary)
}

/// Names the next weaker level that a history satisfies, if any, after a `violation` of its
/// strongest level.
pub(super) fn weaker_level(
    history: &ModelHistory,
    violation: AnomalyKind,
    budget: Budget<'_>,
) -> Option<LevelSummary> {
    let strongest = table::strongest_of(history);
    let mut weaker =
        LEVELS.iter().map(|spec| spec.level()).filter(|level| !level.implies(strongest));
    let kept = weaker.find(|level| {
        table::model_checker(history, Some(*level))
            .is_ok_and(|checker| checker(budget).verdict == Verdict::Pass)
    })?;
    Some(LevelSummary::below(strongest, Some(kept), violation))
}

/// Determines which levels a register or list history satisfies and violates. Returns `None` if the
/// history has another data type, is empty or is truncated, or if no judgement comes from a checker
/// for the strongest level. `analysis` is the history's transaction analysis, if the caller already
/// has one.
fn summarize_with<'h>(
    history: &'h History,
    judgements: &[Judgement],
    analysis: Option<Analysis<'h>>,
    budget: Budget<'h>,
) -> Option<LevelSummary> {
    let all_have_levels = history.operations.iter().all(|operation| has_levels(&operation.op));
    if !history.complete || history.operations.is_empty() || !all_have_levels {
        return None;
    }

    // If the strongest level holds, they all do.
    let strongest = strongest_level(history);
    let verdict = verdict_on_strongest_level(judgements)?;
    if verdict == Verdict::Pass {
        return Some(LevelSummary { proven: vec![strongest.name], ..LevelSummary::default() });
    }
    let refuted = if verdict == Verdict::Fail { Some(strongest.name) } else { None };

    // If the checkers found an anomaly that every level forbids, no level holds.
    let levels = summarized_levels(strongest.scope);
    if let Some(kind) = find_universal_anomaly(judgements, &levels) {
        return Some(LevelSummary::for_universal_anomaly(kind, strongest.scope));
    }

    // Otherwise, decide each level on the dependency graph. Expensive levels may stay undecided.
    let parsed = match analysis {
        Some(analysis) => Ok(analysis),
        None => Analysis::parse(history, budget),
    };
    let mut analysis = match parsed {
        Ok(analysis) => analysis,
        Err(why) => return Some(LevelSummary::without_analysis(&levels, refuted, why.to_string())),
    };
    analysis.lower_budget();

    // Without transactions, the strongest level is linearizability. Explaining a violation from
    // that checker's counterexample is faster than using the whole history's graph. Given this
    // `proof`, `decide_levels` doesn't look for a cycle at that level.
    let proof = match strongest.scope {
        Scope::Operations => explain_non_linearizable(history, judgements),
        _ => None,
    };
    let statuses = decide_levels(&mut analysis, &levels, refuted, proof.is_some());
    Some(summarize_statuses(&statuses, &analysis, strongest, proof))
}

/// Combines the verdicts from the strongest level's checkers. Returns `None` if none of them ran.
fn verdict_on_strongest_level(judgements: &[Judgement]) -> Option<Verdict> {
    judgements
        .iter()
        .filter(|judgement| checks_strongest_level(&judgement.checker))
        .map(|judgement| judgement.verdict)
        .reduce(Verdict::and)
}

/// Returns the first anomaly kind in `judgements` that all `levels` forbid.
fn find_universal_anomaly(
    judgements: &[Judgement],
    levels: &[&'static LevelSpec],
) -> Option<AnomalyKind> {
    let mut found = judgements.iter().flat_map(|judgement| judgement.found.keys().copied());
    found.find(|kind| levels.iter().all(|spec| forbids(spec, *kind)))
}

/// Returns whether the levels are defined for an operation.
fn has_levels(op: &Op) -> bool {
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
}

/// Returns the levels that a summary can mention for a history with this scope.
fn summarized_levels(scope: Scope) -> Vec<&'static LevelSpec> {
    LEVELS
        .iter()
        .copied()
        .filter(|spec| spec.scope == scope || spec.scope == Scope::Both)
        .filter(|spec| !matches!(spec.rule, Rule::Stale))
        .collect()
}

/// A level, and whether it holds for a history.
struct LevelStatus {
    spec: &'static LevelSpec,
    holds: Holds,
}

/// Decides each of `levels`. `refuted` names the level that the checkers refuted, if any. If
/// `has_proof` is set, that violation is already explained, so the analysis need not look for a
/// cycle.
fn decide_levels(
    analysis: &mut Analysis<'_>,
    levels: &[&'static LevelSpec],
    refuted: Option<&str>,
    has_proof: bool,
) -> Vec<LevelStatus> {
    let mut statuses = Vec::new();
    for &spec in levels {
        let is_refuted = refuted == Some(spec.name);
        let analyzed = if is_refuted && has_proof { Holds::Unknown } else { analysis.holds(spec) };
        let holds = match analyzed {
            // A violation that the checkers proved always stands.
            Holds::Unknown | Holds::Yes if is_refuted => Holds::named(AnomalyKind::NonLinearizable),
            analyzed => analyzed,
        };
        statuses.push(LevelStatus { spec, holds });
    }
    statuses
}

/// Names the strongest levels that hold, the weakest that don't, and all undecided (`open`) levels.
/// `proof` explains why the `strongest` level is violated.
fn summarize_statuses(
    statuses: &[LevelStatus],
    analysis: &Analysis<'_>,
    strongest: &LevelSpec,
    proof: Option<String>,
) -> LevelSummary {
    let holding = levels_where(statuses, |holds| *holds == Holds::Yes);
    let violated = levels_where(statuses, |holds| matches!(holds, Holds::No(_)));
    let undecided = levels_where(statuses, |holds| *holds == Holds::Unknown);

    // Omit a level that holds if a stronger one holds too, and a violated one if a weaker one is
    // violated too.
    let proven = without_redundant(&holding, |spec, other| other.implies(spec));
    let broken = without_redundant(&violated, |spec, other| spec.implies(other));
    let open: Vec<&str> = undecided.iter().map(|spec| spec.name).collect();

    // We only explain the first violated level: with `proof` if it is about that level, or else
    // with the level's dependency cycle.
    let first_broken = statuses.iter().find(|status| broken.first() == Some(&status.spec.name));
    let why = match first_broken {
        Some(LevelStatus { spec, holds: Holds::No(cycle) }) => match proof {
            Some(proof) if spec.name == strongest.name => proof,
            _ => analysis.brief(cycle),
        },
        _ => String::new(),
    };
    // Levels can stay undecided because some reads do not identify their writer; `ambiguity` says why.
    let why_open = if open.is_empty() { None } else { analysis.ambiguity().map(str::to_string) };

    LevelSummary { proven, broken, why, open, why_open }
}

fn levels_where(
    statuses: &[LevelStatus],
    is_wanted: fn(&Holds) -> bool,
) -> Vec<&'static LevelSpec> {
    statuses.iter().filter(|status| is_wanted(&status.holds)).map(|status| status.spec).collect()
}

/// Returns the names of `levels`, omitting each level for which `follows_from(level, other)` holds
/// for some other level in the list.
fn without_redundant(
    levels: &[&'static LevelSpec],
    follows_from: fn(&LevelSpec, &LevelSpec) -> bool,
) -> Vec<&'static str> {
    let is_redundant = |spec: &LevelSpec| {
        levels.iter().any(|other| other.name != spec.name && follows_from(spec, other))
    };
    levels.iter().filter(|spec| !is_redundant(spec)).map(|spec| spec.name).collect()
}

/// Explains a linearizability violation from the counterexample alone, which is faster than
/// analyzing the whole history.
fn explain_non_linearizable(history: &History, judgements: &[Judgement]) -> Option<String> {
    let anomaly = judgements
        .iter()
        .filter(|judgement| checks_strongest_level(&judgement.checker))
        .find_map(|judgement| judgement.anomalies.first())?;
    let counterexample = excerpt::part(history, anomaly);

    let mut analysis = Analysis::parse(&counterexample, Budget::default()).ok()?;
    if analysis.ambiguity().is_some() {
        return None;
    }
    match analysis.keeps(STRICT) {
        Holds::No(cycle) => Some(analysis.brief(&cycle)),
        _ => None,
    }
}

impl LevelSummary {
    /// Summarizes a history that violates `broken`, and is only known to satisfy `strongest`.
    fn below(broken: Level, strongest: Option<Level>, violation: AnomalyKind) -> LevelSummary {
        LevelSummary {
            proven: strongest.map(Level::name).into_iter().collect(),
            broken: vec![broken.name()],
            why: violation.meaning().to_string(),
            ..LevelSummary::default()
        }
    }

    /// Summarizes a history that satisfies no level, for the given reason.
    pub(super) fn without_any(why: &str) -> LevelSummary {
        LevelSummary {
            broken: vec!["any of them"],
            why: why.to_string(),
            ..LevelSummary::default()
        }
    }

    /// Summarizes a history with an anomaly that every level in `scope` forbids.
    fn for_universal_anomaly(kind: AnomalyKind, scope: Scope) -> LevelSummary {
        let mut summary = LevelSummary::without_any(kind.meaning());
        if scope == Scope::Transactions {
            summary.broken = vec![forbidden_by(kind).name];
        }
        summary
    }

    /// Summarizes a history that cannot be analyzed, for the given reason. All `levels` except
    /// `refuted` are undecided.
    fn without_analysis(
        levels: &[&'static LevelSpec],
        refuted: Option<&str>,
        why: String,
    ) -> LevelSummary {
        let names = levels.iter().map(|spec| spec.name);
        let (broken, open) = names.partition(|name| refuted == Some(*name));
        LevelSummary { broken, open, why_open: Some(why), ..LevelSummary::default() }
    }

    /// Returns a level that holds, which we can suggest when the strongest level was refuted.
    pub fn weaker(&self) -> Option<&'static str> {
        self.proven.first().copied()
    }
}

impl fmt::Display for LevelSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let proven: Vec<String> = self.proven.iter().map(|name| describe_proven(name)).collect();
        let proven = proven.join(" and ");
        let broken = self.broken.join(" and not ");
        let known = match (proven.is_empty(), broken.is_empty()) {
            (_, true) => proven,
            (true, false) => format!("not {broken}"),
            (false, false) => format!("{proven}, but not {broken}"),
        };

        let open = if self.open.is_empty() {
            String::new()
        } else {
            format!("undecided: {}", self.open.join(", "))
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

/// Names a level, along with its better-known variant without real-time or session order.
fn describe_proven(name: &str) -> String {
    match name.strip_prefix("strong-session-").or(name.strip_prefix("strong-")) {
        Some(plain) => format!("{name}, and so {plain}"),
        None => name.to_string(),
    }
}

/// Returns whether a checker checks the strongest level. If a target declares a weaker level, that
/// level's checker replaces it.
fn checks_strongest_level(checker: &str) -> bool {
    table::role_of(checker) == Some(Role::Order)
}

fn strongest_level(history: &History) -> &'static LevelSpec {
    if has_transactions(history) { &level::STRICT_SERIALIZABLE } else { &level::LINEARIZABLE }
}
