//! Holds a history against the levels of consistency of [`crate::history::level`]: one that somebody asks
//! for, or all of them, to say which promise a store keeps that does not keep the strongest one.
//!
//! `splitbrain check --consistency` and suites ask for one with [`judge`]; reports say with [`standing`]
//! "serializable, but not strict-serializable: c2 missed x=1, which c1 wrote ...".

use std::fmt;

use super::recheck::minimal;
use super::staleness::{bounded, k_atomicity};
use super::support::elements;
use super::transactions::{self, Kept, Read, STRICT, forbidden_by, forbids, misses_rows};
use super::truncated;
use super::{bank, counter, guarded, linearizable, list, queue, rw_register, sessions};
use crate::history::History;
use crate::history::Kind;
use crate::history::level::{self, Bound, LEVELS, Level, LevelSpec, Rule, Scope};
use crate::operation::{Key, Op};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

/// Judges a history by a level alone. An empty or cut-off history gives `unknown`, as does one that the
/// level says nothing about.
pub fn judge(history: &History, level: Level) -> Judgement {
    let beginning = truncated::as_whole(history);
    let name = level.name();
    let judge = |history: &History| match (level.spec.rule, level.bound) {
        _ if history.header.lacks_real_time && level.spec.needs_real_time() => {
            by_dependencies(history, level)
        }
        (Rule::Session(kind), _) => match sessions::check_one(history, kind.into()) {
            // It may follow from what else is known.
            unknown if unknown.verdict == Verdict::Unknown => by_dependencies(history, level),
            judgement => judgement,
        },
        (Rule::Atomicity, Some(Bound::Versions(versions))) => k_atomicity::check(history, versions),
        (Rule::Stale, Some(Bound::Age(age))) => bounded::check(name, history, Some(age)),
        (Rule::Stale, _) => bounded::check(name, history, None),
        (Rule::Linearizable, _) if !has_transactions(history) => {
            Judgement { checker: name.to_string(), ..each_object(history) }
        }
        _ => by_dependencies(history, level),
    };
    guarded(name, history, beginning.as_ref(), |history| {
        let judgement = match of_bank(history, level) {
            Some(judgement) => judgement,
            None if history.header.kind == Kind::Set && !level.applies_to_sets() => {
                of_set(history, level)
            }
            None => judge(history),
        };
        if judgement.verdict == Verdict::Fail && misses_rows(history, level.spec) {
            let why =
                "a transaction missed something, which this level allows if it read by a condition";
            return Judgement::unknown(name, why);
        }
        if judgement.verdict == Verdict::Unknown && nobody_asked(history) {
            return Judgement { checker: name.to_string(), ..each_object(history) };
        }
        judgement
    })
}

/// Whether clients only wrote single objects, which every level allows.
fn nobody_asked(history: &History) -> bool {
    history.operations.iter().all(|it| matches!(it.op, Op::Write { .. } | Op::Delete { .. }))
}

/// Judges a set by what a read of each of its elements would have shown.
fn of_set(history: &History, level: Level) -> Judgement {
    let registers = match elements::as_registers(history, |_| true) {
        Ok(registers) => registers,
        Err(why) => return Judgement::unknown(level.name(), why),
    };
    let judgement = judge(&registers, level);
    let Some(first) = judgement.anomalies.first() else { return judgement };
    // The elements that prove it are told alone.
    let writes = first.operations.iter().filter_map(|id| match &history.operation(*id).op {
        Op::Write { key, .. } => Some(key),
        _ => None,
    });
    let proof: Vec<&Key> = writes.chain([&first.key]).collect();
    let small = elements::as_registers(history, |key| proof.contains(&key));
    match small.map(|small| judge(&small, level)) {
        Ok(small) if small.verdict == Verdict::Fail => {
            Judgement { anomalies: small.anomalies, ..judgement }
        }
        _ => judgement,
    }
}

/// Judges a bank by a level that forbids to miss a transfer after another one was seen, so that all totals are
/// right. `None` of another history or level.
fn of_bank(history: &History, level: Level) -> Option<Judgement> {
    let Rule::Cycles(_) = level.spec.rule else { return None };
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

/// Whether a checker asks for the strongest level, so that it has nothing to say of a target that promises
/// another one.
pub(super) fn replaces(checker: &str) -> bool {
    [linearizable::NAME, list::NAME, transactions::NAME].contains(&checker)
}

/// Whether one order of all operations of each object explains every answer.
fn each_object(history: &History) -> Judgement {
    let is_of_lists = |op: &Op| matches!(op, Op::Append { .. } | Op::ReadList { .. });
    let is_of_queues =
        |op: &Op| matches!(op, Op::Enqueue { .. } | Op::Dequeue { .. } | Op::ReadQueue { .. });
    if history.header.kind == Kind::Set {
        linearizable::check_set(history)
    } else if history.operations.iter().any(|it| is_of_queues(&it.op)) {
        queue::check(history)
    } else if history.operations.iter().any(|it| matches!(it.op, Op::Increment { .. })) {
        counter::check(history)
    } else if history.operations.iter().any(|it| is_of_lists(&it.op)) {
        list::check(history)
    } else {
        linearizable::check_registers(history)
    }
}

fn has_transactions(history: &History) -> bool {
    history.operations.iter().any(|it| matches!(it.op, Op::Transaction(_)))
}

fn strongest_level(history: &History) -> &'static LevelSpec {
    if has_transactions(history) { &level::STRICT_SERIALIZABLE } else { &level::LINEARIZABLE }
}

/// Judges by what transactions read and wrote.
fn by_dependencies(history: &History, level: Level) -> Judgement {
    let mut read = match Read::of(history) {
        Ok(read) => read,
        Err(why) => return by_search(history, level, why),
    };
    let Some(why) = read.ambiguity().map(str::to_string) else {
        return read.judge_level(level.spec);
    };
    // For the strongest levels the search is exact, and its counterexamples are the clearer ones.
    let searched = level.is_strongest().then(|| by_search(history, level, why.clone()));
    if let Some(decided) = searched.clone().filter(|searched| searched.verdict != Verdict::Unknown)
    {
        return decided;
    }
    match read.judge_level(level.spec) {
        undecided if undecided.verdict == Verdict::Unknown => {
            searched.unwrap_or_else(|| by_search(history, level, undecided.summary))
        }
        decided => decided,
    }
}

/// Judges what only trying orders can tell: one that explains every answer in time keeps every level, and
/// without one the strongest level is broken. `why` says why nothing else is known.
fn by_search(history: &History, level: Level, why: String) -> Judgement {
    let name = level.name();
    if history.header.lacks_real_time {
        return Judgement::unknown(name, why);
    }
    let judgement = match has_transactions(history) {
        true => rw_register::check(history),
        false => each_object(history),
    };
    match judgement.verdict {
        // Of single operations, one order for each object in real time is one for all.
        Verdict::Pass => Judgement { checker: name.to_string(), ..judgement },
        _ if level.is_strongest() => Judgement { checker: name.to_string(), ..judgement },
        _ => Judgement::unknown(name, why),
    }
}

/// Which levels a history keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LevelSummary {
    /// The strongest levels that it keeps for certain.
    pub proven: Vec<&'static str>,
    /// The weakest levels that it does not keep.
    pub broken: Vec<&'static str>,
    /// What happened that the first of them forbids.
    pub why: String,
    /// Levels of which it was not found out.
    pub open: Vec<&'static str>,
    /// Why not, if that has one reason.
    pub why_open: Option<String>,
}

/// The level of consistency that judgements with this verdict are about: the one that was asked for, or else
/// the strongest that their checkers decide. `None` if that is no level, but for example the promise of a lock.
pub fn judged(
    history: &History,
    judgements: &[Judgement],
    verdict: Verdict,
) -> Option<&'static str> {
    let judgements = judgements.iter().filter(|it| it.verdict == verdict);
    let names = judgements.map(|it| it.checker.as_str()).collect::<Vec<_>>();
    let asked = LEVELS.iter().copied().find(|row| names.contains(&row.name));
    let decide = |name: &&str| replaces(name) || [counter::NAME, queue::NAME].contains(name);
    match asked {
        Some(row) => Some(row.name),
        None if !names.iter().any(decide) => None,
        None => Some(strongest_level(history).name),
    }
}

/// Finds out which levels a history of registers or lists keeps; `None` of a history of something else.
/// `judgements` are those of its checkers, which ask for linearizability, or of transactions for strict
/// serializability.
pub fn summarize_levels(history: &History, judgements: &[Judgement]) -> Option<LevelSummary> {
    summarize_with(history, judgements, None)
}

/// The same of a history that may have been read already.
pub(crate) fn summarize_with(
    history: &History,
    judgements: &[Judgement],
    read: Option<Read<'_>>,
) -> Option<LevelSummary> {
    let is_of_them = |op: &Op| {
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
    let is_all_of_them = history.operations.iter().all(|it| is_of_them(&it.op));
    if !history.complete || history.operations.is_empty() || !is_all_of_them {
        return None;
    }
    let LevelSpec { scope: of, name: first, .. } = *strongest_level(history);
    if !judgements.iter().any(|it| replaces(&it.checker)) {
        return None;
    }
    let strongest = judgements.iter().filter(|it| replaces(&it.checker)).map(|it| it.verdict);
    let strongest = strongest.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
    if strongest == Verdict::Pass {
        return Some(LevelSummary { proven: vec![first], ..LevelSummary::default() });
    }
    let asked = LEVELS.iter().copied().filter(|row| row.scope == of || row.scope == Scope::Both);
    let asked = asked.filter(|row| !matches!(row.rule, Rule::Atomicity | Rule::Stale));
    // What every level forbids leaves nothing to find out.
    let found = judgements.iter().flat_map(|it| it.found.keys());
    let mut by_all = found.filter(|kind| asked.clone().all(|row| forbids(row, **kind)));
    if let Some(kind) = by_all.next() {
        let name = if of == Scope::Transactions { forbidden_by(*kind).name } else { "any of them" };
        let why = kind.meaning().to_string();
        return Some(LevelSummary { broken: vec![name], why, ..LevelSummary::default() });
    }
    let mut levels = match read.map_or_else(|| Read::of(history), Ok) {
        Ok(read) => read,
        Err(why) => {
            let is_broken = |name: &&'static str| strongest == Verdict::Fail && *name == first;
            let (broken, open) = asked.map(|row| row.name).partition(is_broken);
            return Some(LevelSummary {
                broken,
                open,
                why_open: Some(why),
                ..LevelSummary::default()
            });
        }
    };
    levels.hurry();
    let proof = if of == Scope::Operations { proof(history, judgements) } else { None };
    let kept = asked.map(|row| {
        let is_broken = strongest == Verdict::Fail && row.name == first;
        match proof {
            Some(_) if is_broken => (row, Kept::named(AnomalyKind::NonLinearizable)),
            _ => match levels.kept(row) {
                // What its checkers have proven is masked by nothing.
                Kept::Open | Kept::Yes if is_broken => {
                    (row, Kept::named(AnomalyKind::NonLinearizable))
                }
                kept => (row, kept),
            },
        }
    });
    let kept: Vec<(&LevelSpec, Kept)> = kept.collect();
    let are = |is_it: fn(&Kept) -> bool| {
        kept.iter().filter(move |(_, kept)| is_it(kept)).map(|(row, _)| *row).collect::<Vec<_>>()
    };
    let (yes, no) = (are(|it| *it == Kept::Yes), are(|it| matches!(it, Kept::No(_))));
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
        Kept::No(cycle) if weakest.first().is_some_and(|first| first.name == row.name) => {
            let proof = proof.clone().filter(|_| row.name == first);
            Some(proof.unwrap_or_else(|| levels.brief(cycle)))
        }
        _ => None,
    });
    let open: Vec<&str> = are(|kept| *kept == Kept::Open).iter().map(|row| row.name).collect();
    Some(LevelSummary {
        proven: strongest.map(|row| row.name).collect(),
        broken: weakest.iter().map(|row| row.name).collect(),
        why: why.unwrap_or_default(),
        why_open: levels.ambiguity().filter(|_| !open.is_empty()).map(str::to_string),
        open,
    })
}

/// Why an object is not linearizable, as the few operations show that prove it: faster than all of them.
fn proof(history: &History, judgements: &[Judgement]) -> Option<String> {
    let judgements = judgements.iter().filter(|it| replaces(&it.checker));
    let small = minimal::part(history, judgements.flat_map(|it| &it.anomalies).next()?);
    let mut read = Read::of(&small).ok().filter(|read| read.ambiguity().is_none())?;
    match read.keeps(STRICT) {
        Kept::No(cycle) => Some(read.brief(&cycle)),
        _ => None,
    }
}

impl LevelSummary {
    /// A weaker level to ask for after the strongest one was refuted: one that the history keeps.
    pub fn weaker(&self) -> Option<&'static str> {
        self.proven.first().copied()
    }
}

impl fmt::Display for LevelSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Most people know the levels that hold for transactions whatever their order in time.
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
