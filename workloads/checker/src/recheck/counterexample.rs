//! Extracts the small history that proves an anomaly, so that the brute-force checker can confirm it.

use splitbrain_history::level::{EVENTUAL, Level, STRONG_SESSION_SERIALIZABLE};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind};

use crate::check::table::{self, Checker};
use crate::check::{level, responses};
use crate::final_state::eventual;
use crate::listings;
use crate::recheck;
use crate::search::Budget;
use crate::support::excerpt;
use crate::types::counter::sums;
use crate::types::queue;

/// Returns the checker that made a judgement, among the checkers for the history's kind. Returns
/// `None` if a level's checker made it.
fn registered_checker(history: &History, judgement: &Judgement) -> Option<&'static Checker> {
    let mut checkers = table::for_kind(&history.header.kind).iter();
    checkers.find(|checker| checker.name == judgement.checker)
}

/// Returns the level at which the brute-force checker must confirm a judgement's counterexamples. `None` means
/// linearizability, or strict serializability for transactions.
pub fn level_judged(history: &History, judgement: &Judgement) -> Option<Level> {
    // Excerpts for these kinds have the level in their header.
    if matches!(history.header.kind, Kind::Siblings | Kind::CounterWithoutSums) {
        return None;
    }
    if let Some(level) = history.header.consistency.filter(Level::is_convergent) {
        return Some(level);
    }

    // A list that was cut short can only violate the weakest level, by what it holds.
    if judgement.checker == listings::NAME {
        return Some(EVENTUAL.level());
    }

    // A level's checker is named after the level.
    let level = match registered_checker(history, judgement) {
        Some(_) => None,
        None => judgement.checker.parse::<Level>().ok(),
    };

    let needs_real_time = level.is_none_or(|level| level.spec.needs_real_time());
    if needs_real_time && history.header.lacks_real_time {
        return Some(STRONG_SESSION_SERIALIZABLE.level());
    }
    level
}

/// Why a few operations cannot prove an anomaly to the second checker.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum NoExcerpt {
    /// This kind of anomaly never has such a proof.
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("the consistency level needs no single order of all operations")]
    NoSingleOrder,
    #[error("the second checker does not support weaker levels for sets")]
    WeakSet,
    #[error("the proof needs more of the history than the operations that are shown")]
    NeedsContext,
}

/// Returns a minimal history that still shows `anomaly`, which `judgement` must have found in
/// `history`. This is the input to the second checker, which uses brute force and can only handle a
/// few operations.
///
/// # Errors
///
/// Returns the reason if a few operations cannot prove this anomaly.
pub fn minimal(
    history: &History,
    judgement: &Judgement,
    anomaly: &Anomaly,
) -> Result<History, NoExcerpt> {
    if let Some(reason) = why_not_minimal(history, judgement, anomaly) {
        return Err(NoExcerpt::Unsupported(reason));
    }
    // Siblings and counters without sums have their own kind of proof.
    if let Some(excerpt) = recheck::unordered::excerpt(history, anomaly) {
        return Ok(excerpt);
    }

    // The checkers for a history kind need no level: they judge linearizability, or strict
    // serializability for transactions. We can't make an excerpt for any other judgement without a
    // level.
    let Some(level) = level_judged(history, judgement) else {
        let checker = registered_checker(history, judgement).ok_or(NoExcerpt::NoSingleOrder)?;
        return Ok(recheck::minimal::minimal(history, anomaly, checker));
    };
    // The convergent levels are `eventual` and `regular`.
    if level.is_convergent() {
        return Ok(eventual::excerpt::extract(history, anomaly));
    }
    if history.header.kind == Kind::Set {
        return Err(NoExcerpt::WeakSet);
    }

    // At the other levels, a proof can depend on operations that it doesn't name, in which case the
    // excerpt passes on its own.
    let mut part = excerpt::for_level(history, anomaly);
    part.header.consistency = Some(level);
    match level::judge(&part, level, Budget::default()).verdict {
        Verdict::Fail => Ok(part),
        _ => Err(NoExcerpt::NeedsContext),
    }
}

/// Returns the reason why the brute-force checker cannot confirm this anomaly from a few
/// operations, or `None` if we know of no obstacle. In the reason strings, "it" refers to that
/// checker.
fn why_not_minimal(
    history: &History,
    judgement: &Judgement,
    anomaly: &Anomaly,
) -> Option<&'static str> {
    Some(match (&history.header.kind, anomaly.kind) {
        // `needs_final_reads` is true for checkers that only judge the final reads. In this kind of
        // history, the final reads are transaction steps.
        (Kind::RwRegister, _) if table::needs_final_reads(&judgement.checker) => {
            "it supports final reads only of single operations"
        }
        // The history names no nodes, so the final reads that differ belong to clients.
        (_, AnomalyKind::Divergence)
            if history.header.nodes == 0
                && !history.header.consistency.is_some_and(|level| level.is_convergent()) =>
        {
            "it compares only the nodes' responses"
        }
        _ if judgement.checker == responses::NAME => {
            "the response is wrong in any order of the operations"
        }
        (Kind::Counter, AnomalyKind::Phantom) => {
            "all increments together prove how high a counter can be, not a few of them"
        }
        (Kind::Counter | Kind::UniqueIds, _) if judgement.checker == sums::NAME => {
            "the total comes from all increments, not from the order of a few operations"
        }
        (Kind::Bank | Kind::SolventBank, AnomalyKind::LostWrite) => {
            "it does not support bank transfers"
        }
        (_, AnomalyKind::WrongTotal) => {
            "the total comes from all transfers, not from the order of a few operations"
        }
        (_, AnomalyKind::Overdraft) | (Kind::Bank | Kind::SolventBank, AnomalyKind::Phantom) => {
            "the balance comes from all transfers, not from the order of a few operations"
        }
        (Kind::Bank, AnomalyKind::LostUpdate) => {
            "the accounts were opened twice, which needs no order of operations"
        }
        (Kind::Sessions, _) if !table::needs_final_reads(&judgement.checker) => {
            "session guarantees need no single order of all operations"
        }
        (Kind::Watch | Kind::Log | Kind::LogWithDuplicates | Kind::Jobs, kind)
            if kind != AnomalyKind::Divergence =>
        {
            "it does not support watches, logs and jobs"
        }
        (Kind::Queue, _) if queue::is_counted(history, anomaly) => {
            "all operations together prove it, because the outcome of some dequeues is unknown"
        }
        _ => return None,
    })
}
