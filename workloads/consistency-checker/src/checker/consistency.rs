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
use super::transactions::{Analysis, Holds, STRICT, forbidden_by, forbids, may_miss_rows};
use super::truncated;
use super::{bank, counter, guarded, linearizable, queue, rw_register, sessions};
use crate::history::level::{self, Bound, LEVELS, Level, LevelSpec, Rule, RwEdges, Scope};
use crate::history::{History, Kind};
use crate::operation::{Key, Op, Outcome, Reason};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

/// Checks one level. Returns `Unknown` for an empty history, for a truncated one without a
/// violation, and for a data type to which the level does not apply.
pub fn judge(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    if level.is_convergent() {
        let judgements = super::run_convergent(history, level, budget);
        let worst = judgements.into_iter().min_by_key(|judgement| worst_first(judgement.verdict));
        return named_after(level, worst.expect("every level has a checker"));
    }

    let prefix = truncated::as_whole(history);
    let check = |history: &History| judge_complete(history, level, budget);
    guarded(level.name(), history, prefix.as_ref(), check)
}

/// Returns a key that sorts verdicts from the worst to the best.
fn worst_first(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Fail => 0,
        Verdict::Unknown => 1,
        Verdict::Pass => 2,
    }
}

/// Checks a complete, non-empty history at any level but `eventual` and `regular`.
fn judge_complete(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    let judgement = judge_by_kind(history, level, budget);
    match judgement.verdict {
        // Repeatable read lets a read by a condition miss rows, and the checkers cannot tell such a read
        // from others. The violation may therefore be spurious.
        Verdict::Fail if may_miss_rows(history, level.spec) => {
            let why =
                "a transaction missed something, which this level allows if it read by a condition";
            Judgement::unknown(level.name(), why)
        }
        Verdict::Pass | Verdict::Fail => judgement,
        Verdict::Unknown => {
            fall_back_on_linearizability(history, level, budget).unwrap_or(judgement)
        }
    }
}

/// Runs the checker that suits the kind of history: a bank, a set, or any other.
fn judge_by_kind(history: &History, level: Level, budget: Budget<'_>) -> Judgement {
    if let Some(judgement) = judge_bank(history, level) {
        return judgement;
    }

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
        // k-atomicity: a read may return any of the last `versions` writes.
        (Rule::Atomicity, Some(Bound::Versions(versions))) => {
            k_atomicity::check(history, versions, budget)
        }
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

/// Checks a bank at a level that forbids read skew, and so implies correct totals. Returns `None`
/// for other histories and levels.
fn judge_bank(history: &History, level: Level) -> Option<Judgement> {
    if !matches!(level.spec.rule, Rule::Cycles(cycles) if cycles.rw_edges != RwEdges::None) {
        return None;
    }

    let judgement = bank::check_either(history)?;
    Some(match judgement.verdict {
        Verdict::Pass => {
            let why = "but a bank does not show more of this level";
            Judgement::unknown(level.name(), format!("{}, {why}", judgement.summary))
        }
        _ => named_after(level, judgement),
    })
}

/// Returns whether a checker checks the strongest level, so that a target's declared level replaces
/// it.
fn checks_strongest_level(checker: &str) -> bool {
    registry::role_of(checker) == Some(Role::Order)
}

fn check_linearizability(history: &History, budget: Budget<'_>) -> Judgement {
    (registry::for_linearizability(history).check)(history, budget)
}

fn has_transactions(history: &History) -> bool {
    history.operations.iter().any(|operation| matches!(operation.op, Op::Transaction(_)))
}

fn strongest_level(history: &History) -> &'static LevelSpec {
    if has_transactions(history) { &level::STRICT_SERIALIZABLE } else { &level::LINEARIZABLE }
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
    let is_lost = judgements
        .iter()
        .filter(|judgement| super::needs_final_reads(&judgement.checker))
        .any(|judgement| judgement.found.contains_key(&AnomalyKind::LostWrite));
    Some(if is_lost { LevelSummary::for_lost_write() } else { summary })
}

/// Determines which levels a history of registers or lists keeps and breaks. Returns `None` for other,
/// empty or truncated histories, and if none of `judgements` is from a checker of the strongest level.
/// `analysis` is that of the history's transactions, if the caller has one already.
pub(crate) fn summarize_with<'h>(
    history: &'h History,
    judgements: &[Judgement],
    analysis: Option<Analysis<'h>>,
    budget: Budget<'h>,
) -> Option<LevelSummary> {
    let all_have_levels = history.operations.iter().all(|operation| has_levels(&operation.op));
    if !history.complete || history.operations.is_empty() || !all_have_levels {
        return None;
    }

    // If the strongest level holds, all do.
    let strongest = strongest_level(history);
    let verdict = verdict_on_strongest_level(judgements)?;
    if verdict == Verdict::Pass {
        return Some(LevelSummary { proven: vec![strongest.name], ..LevelSummary::default() });
    }
    let refuted = if verdict == Verdict::Fail { Some(strongest.name) } else { None };

    // If the checkers found an anomaly that every level forbids, none holds.
    let levels = summarized_levels(strongest.scope);
    if let Some(kind) = find_universal_anomaly(judgements, &levels) {
        return Some(LevelSummary::for_universal_anomaly(kind, strongest.scope));
    }

    // Otherwise decide each level on the dependency graph. Expensive ones may stay undecided.
    let parsed = match analysis {
        Some(analysis) => Ok(analysis),
        None => Analysis::parse(history, budget),
    };
    let mut analysis = match parsed {
        Ok(analysis) => analysis,
        Err(why) => return Some(LevelSummary::without_analysis(&levels, refuted, why)),
    };
    analysis.lower_budget();

    // Without transactions the strongest level is linearizability. The counterexample of its checker
    // explains a violation faster than the graph of the whole history does. Given that `proof`,
    // `decide_levels` looks for no cycle at that level.
    let proof = match strongest.scope {
        Scope::Operations => explain_non_linearizable(history, judgements),
        _ => None,
    };
    let statuses = decide_levels(&mut analysis, &levels, refuted, proof.is_some());
    Some(summarize_statuses(&statuses, &analysis, strongest, proof))
}

/// Returns the combined verdict of the checkers of the strongest level, or `None` if none of them ran.
fn verdict_on_strongest_level(judgements: &[Judgement]) -> Option<Verdict> {
    judgements
        .iter()
        .filter(|judgement| checks_strongest_level(&judgement.checker))
        .map(|judgement| judgement.verdict)
        .reduce(Verdict::and)
}

/// Returns the first kind of anomaly in `judgements` that all `levels` forbid.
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

/// Returns the levels that the summary of a history of this scope can mention.
fn summarized_levels(scope: Scope) -> Vec<&'static LevelSpec> {
    LEVELS
        .iter()
        .copied()
        .filter(|spec| spec.scope == scope || spec.scope == Scope::Both)
        .filter(|spec| !matches!(spec.rule, Rule::Atomicity | Rule::Stale))
        .collect()
}

/// A level, and whether it holds for a history.
struct LevelStatus {
    spec: &'static LevelSpec,
    holds: Holds,
}

/// Decides each of `levels`. `refuted` names the level that the checkers have refuted, if any. With
/// `has_proof`, that is explained already, and the analysis need not look for a cycle.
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
            // A violation that the checkers have proven always stands.
            Holds::Unknown | Holds::Yes if is_refuted => Holds::named(AnomalyKind::NonLinearizable),
            analyzed => analyzed,
        };
        statuses.push(LevelStatus { spec, holds });
    }
    statuses
}

/// Names the strongest levels that hold, the weakest that do not, and all undecided (`open`) ones. `proof`
/// explains a violation of the level `strongest`.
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

    // Only the first broken level is explained: by `proof` if that is about it, and else by its cycle of
    // dependencies.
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

/// Returns the names of `levels`, without each level for which `follows_from(level, other)` holds
/// for another one of them.
fn without_redundant(
    levels: &[&'static LevelSpec],
    follows_from: fn(&LevelSpec, &LevelSpec) -> bool,
) -> Vec<&'static str> {
    let is_redundant = |spec: &LevelSpec| {
        levels.iter().any(|other| other.name != spec.name && follows_from(spec, other))
    };
    levels.iter().filter(|spec| !is_redundant(spec)).map(|spec| spec.name).collect()
}

/// Explains a violation of linearizability from the counterexample alone, which is faster than
/// analyzing the whole history.
fn explain_non_linearizable(history: &History, judgements: &[Judgement]) -> Option<String> {
    let anomaly = judgements
        .iter()
        .filter(|judgement| checks_strongest_level(&judgement.checker))
        .find_map(|judgement| judgement.anomalies.first())?;
    let counterexample = minimal::part(history, anomaly);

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
    pub(super) fn for_lost_write() -> LevelSummary {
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

    /// Returns the summary of a history with an anomaly that all levels of its scope forbid.
    fn for_universal_anomaly(kind: AnomalyKind, scope: Scope) -> LevelSummary {
        let mut summary = LevelSummary::without_any(kind.meaning());
        if scope == Scope::Transactions {
            summary.broken = vec![forbidden_by(kind).name];
        }
        summary
    }

    /// Returns the summary of a history that cannot be analyzed, for this reason. All `levels` but
    /// the `refuted` one are undecided.
    fn without_analysis(
        levels: &[&'static LevelSpec],
        refuted: Option<&str>,
        why: String,
    ) -> LevelSummary {
        let names = levels.iter().map(|spec| spec.name);
        let (broken, open) = names.partition(|name| refuted == Some(*name));
        LevelSummary { broken, open, why_open: Some(why), ..LevelSummary::default() }
    }

    /// Returns a level that holds, to suggest after the strongest one was refuted.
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

/// Names a level, and also its variant without real-time or session order, which is better known.
fn describe_proven(name: &str) -> String {
    match name.strip_prefix("strong-session-").or(name.strip_prefix("strong-")) {
        Some(plain) => format!("{name}, and so {plain}"),
        None => name.to_string(),
    }
}
