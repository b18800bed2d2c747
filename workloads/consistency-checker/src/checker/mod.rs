//! Checkers: pure functions from a history to a [`Judgement`].
//!
//! | checker | checks | assumes |
//! |---|---|---|
//! | [`linearizable`] | linearizability of registers and sets | nothing |
//! | [`list`] | linearizability of append-only lists | unique elements |
//! | [`counter`] | linearizability of counters | increments by one |
//! | [`queue`] | linearizability of queues | unique elements, a final read |
//! | [`transactions`] | serializability and weaker isolation levels | unique values |
//! | [`rw_register`] | strict serializability on registers, by search | nothing |
//! | [`staleness`] | bounds on stale reads | timestamps, or unique values |
//! | [`sessions`] | session guarantees | one writer per key |
//! | [`bank`] | that every read has the same total | transfers preserve it |
//! | [`unique_ids`] | that no ID is issued twice | nothing |
//! | [`insertion_order`] | that reads show a prefix of the insertions | unique elements |
//! | [`lock`] | mutual exclusion and fencing tokens | one clock |
//! | [`eventual`] | the levels `eventual` and `regular` | final reads of all replicas |
//! | [`siblings`] | that exactly the concurrent writes remain | unique values |
//! | [`final_state`] | lost writes, and agreement of replicas | correct final reads |
//! | [`streams`] | logs, jobs and watches | see each module |
//! | [`answers`] | that successful responses are well-formed | nothing |
//!
//! [`registry`] chooses the checkers of a history, [`consistency`] decides a level, and [`imported`] judges
//! histories that no run recorded. [`recheck`] confirms their results with code that shares nothing with them.

pub mod answers;
pub mod bank;
pub mod consistency;
pub mod counter;
pub mod eventual;
pub mod final_state;
pub mod imported;
pub mod insertion_order;
pub mod linearizable;
pub mod list;
pub mod lock;
pub mod observation;
pub mod queue;
pub mod recheck;
pub mod registry;
pub mod rw_register;
pub mod search;
pub mod sessions;
pub mod siblings;
pub mod staleness;
pub mod streams;
pub mod support;
pub mod transactions;
pub(crate) mod truncated;
pub mod unique_ids;

use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use self::registry::Checker;

use self::final_state::agreement;
use self::registry::Role;
use self::search::Budget;
use crate::history::level::{self, Level};
use crate::history::{History, Kind};
use crate::names::counted;
use crate::verdict::{Judgement, Verdict};

/// Runs all checkers of the history's kind. A level in the header replaces the checkers of the strongest level.
///
/// An empty history or a panic yields `Unknown`. A truncated history can fail, but not pass.
pub fn run_all(history: &History, budget: Budget<'_>) -> Vec<Judgement> {
    if let Kind::Unknown(name) = &history.header.kind {
        let reason = format!(
            "this version of splitbrain does not know the workload \"{name}\" of the history: expected \
             one of {}",
            Kind::NAMES.join(", ")
        );
        return vec![Judgement::unknown("workload", reason)];
    }

    run_each(
        registry::for_promise(&history.header.kind, history.header.consistency),
        history,
        budget,
    )
}

/// Like [`run_all`], at `eventual` or `regular`, for a history that need not end with final reads. `regular`
/// is then decided without them.
pub(crate) fn run_convergent(
    history: &History,
    level: Level,
    budget: Budget<'_>,
) -> Vec<Judgement> {
    let mut history = Cow::Borrowed(history);
    if history.header.consistency != Some(level) {
        history.to_mut().header.consistency = Some(level);
    }

    let mut judgements = run_all(&history, budget);
    if *level.spec == level::REGULAR {
        judgements.retain(|judgement| {
            judgement.verdict != Verdict::Unknown || !needs_final_reads(&judgement.checker)
        });
    }
    judgements
}

/// Like [`run_all`], with the given checkers.
fn run_each(checkers: &[Checker], history: &History, budget: Budget<'_>) -> Vec<Judgement> {
    let prefix = truncated::as_whole(history);
    let level = history.header.consistency.filter(|level| !level.is_convergent());

    let mut judgements = Vec::new();
    if let Some(level) = level {
        judgements.push(consistency::judge(history, level, budget));
    }

    for checker in checkers {
        let applies = checker.name != agreement::NAME || agreement::is_asked(history);
        let is_replaced = level.is_some() && checker.role == Role::Order;
        if applies && !is_replaced {
            let check = |history: &History| (checker.check)(history, budget);
            judgements.push(guarded(checker.name, history, prefix.as_ref(), check));
        }
    }

    judgements.extend(answers::check(history));
    judgements
}

/// Returns whether a checker judges only the final reads.
pub fn needs_final_reads(checker: &str) -> bool {
    registry::role_of(checker) == Some(Role::FinalState)
}

/// Runs one checker on a complete history.
fn run(checker: &Checker, history: &History, budget: Budget<'_>) -> Judgement {
    guarded(checker.name, history, None, |history| (checker.check)(history, budget))
}

/// Returns an `Unknown` judgement for an empty or truncated history. Every checker calls this
/// first, so that a direct call cannot pass such a history either.
fn unjudged(name: &str, history: &History) -> Option<Judgement> {
    let count = history.operations.len();
    if !history.complete {
        let operations = counted(count as u64, "operation");
        let why = format!("the history is cut off after {operations}: its trailer is missing");
        return Some(Judgement::unknown(name, why));
    }
    if count == 0 {
        return Some(Judgement::unknown(name, "the history is empty: it holds no operation"));
    }
    None
}

/// Runs a checker, handling empty and truncated histories and panics. `prefix` is the result of
/// [`truncated::as_whole`].
fn guarded(
    name: &str,
    history: &History,
    prefix: Option<&History>,
    check: impl Fn(&History) -> Judgement,
) -> Judgement {
    let check = |history: &History| {
        without_panic(|| check(history)).unwrap_or_else(|why| Judgement::unknown(name, why))
    };

    if !history.complete {
        return truncated::judge(name, history, prefix, check);
    }
    unjudged(name, history).unwrap_or_else(|| check(history))
}

/// Runs `check`, and converts a panic to an error message.
pub fn without_panic<T>(check: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(check)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        format!("the checker crashed: {}", text.unwrap_or("no message"))
    })
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
