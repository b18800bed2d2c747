//! Checkers: each reads a history, and nothing else, and says what may be said about it.
//!
//! | checker | decides | assumes |
//! |---|---|---|
//! | [`linearizable`] | whether one order of all operations explains every answer | nothing |
//! | [`lost_write`] | which acknowledged writes are gone at the end | final reads are right |
//! | [`list`] | the same of lists that grow at the end, key by key | elements are unique |
//! | [`transactions`] | whether one order of all transactions explains every answer | values are unique |
//! | [`rw_register`] | the same of transactions on registers, by trying orders | nothing |
//! | [`counter`] | linearizability of counters | increments by one |
//! | [`unique_ids`] | whether an id was given out twice | nothing |
//! | [`insertion_order`] | whether an element was seen without earlier ones | elements are unique |
//! | [`log`] | what logs with offsets promise to producers and consumers | no message expires |
//! | [`jobs`] | whether each job is done once | work is over at the last read |
//! | [`watches`] | whether watchers see every change once and in order | values are unique |
//! | [`bank`] | whether every read of all accounts has the same sum | transfers keep it |
//! | [`sessions`] | what each client may expect after what it did before | a key has one writer |
//! | [`queue`] | linearizability of queues | elements are unique, a read of what is left |
//! | [`lock`] | lock safety and the order of fencing tokens | one clock |
//! | [`agreement`] | whether all nodes hold the same at the end | local reads are local |
//! | [`answers`] | whether every successful answer is a valid reply | nothing |
//!
//! [`consistency`] judges by the level of consistency that a store promises.
//!
//! [`minimal`] makes a history of the few operations that prove an anomaly, and [`brute_force`],
//! which shares no code with any checker, judges that file again by trying every order.
//! [`replay`] does the like for a pass: it walks along an order that a checker gives for it.
//! `workload` says which checkers a workload has and calls [`run_all`].

pub mod answers;
pub mod bank;
pub mod consistency;
pub mod counter;
pub mod final_state;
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
pub mod staleness;
pub mod streams;
pub mod support;
pub mod transactions;
pub(crate) mod truncated;
pub mod unique_ids;

use crate::checker::final_state::agreement;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::history::{History, Kind};
use crate::names::counted;
use crate::verdict::{AnomalyKind, Judgement};

/// A checker, as listed in the [`registry`].
#[derive(Clone, Copy, Debug)]
pub struct Checker {
    /// The name in judgements and reports.
    pub name: &'static str,
    /// Judges a complete, non-empty history.
    pub check: fn(&History) -> Judgement,
    /// The anomalies that a canary may expect of this checker.
    pub finds: &'static [AnomalyKind],
}

/// Runs all checkers of the history's kind. A level in the header replaces the checkers of the strongest level.
///
/// An empty history or a panic yields `Unknown`. A truncated history can fail, but not pass.
pub(crate) fn run_all(history: &History) -> Vec<Judgement> {
    if let Kind::Unknown(name) = &history.header.kind {
        let reason = format!(
            "this version of splitbrain does not know the workload \"{name}\" of the history: expected \
             one of {}",
            Kind::NAMES.join(", ")
        );
        return vec![Judgement::unknown("workload", reason)];
    }
    run_each(registry::for_kind(&history.header.kind), history)
}

/// Like [`run_all`], with the given checkers.
fn run_each(checkers: &[Checker], history: &History) -> Vec<Judgement> {
    let prefix = truncated::as_whole(history);
    let by_level = history.header.consistency.map(|level| consistency::judge(history, level));
    let others: Vec<Judgement> = checkers
        .iter()
        .filter(|checker| checker.name != agreement::NAME || agreement::is_asked(history))
        .filter(|checker| by_level.is_none() || !consistency::replaces(checker.name))
        .map(|checker| guarded(checker.name, history, prefix.as_ref(), checker.check))
        .collect();
    by_level.into_iter().chain(others).chain(answers::check(history)).collect()
}

/// Returns whether a checker judges only the final reads.
pub(crate) fn needs_final_reads(checker: &str) -> bool {
    [final_state::lost_write::NAME, agreement::NAME].contains(&checker)
}

/// Judges a history that has its end with one checker.
fn run(checker: &Checker, history: &History) -> Judgement {
    guarded(checker.name, history, None, checker.check)
}

/// Why a history cannot be judged at all, if so. Every checker asks first, so that one that is called
/// by itself passes no half of a history either.
fn unjudged(name: &str, history: &History) -> Option<Judgement> {
    let count = history.operations.len();
    if !history.complete {
        return Some(Judgement::unknown(
            name,
            format!(
                "the history is cut off after {}: its trailer is missing",
                counted(count as u64, "operation")
            ),
        ));
    }
    let empty = "the history is empty: it holds no operation";
    (count == 0).then(|| Judgement::unknown(name, empty))
}

/// Judges what can be judged at all, and survives a checker that does not. `beginning` is what
/// [`truncated::as_whole`] made of the history.
fn guarded(
    name: &str,
    history: &History,
    beginning: Option<&History>,
    check: impl Fn(&History) -> Judgement,
) -> Judgement {
    let check = |history: &History| {
        without_panic(|| check(history)).unwrap_or_else(|why| Judgement::unknown(name, why))
    };
    match history.complete {
        false => truncated::judge(name, history, beginning, check),
        true => unjudged(name, history).unwrap_or_else(|| check(history)),
    }
}

/// Runs a checker; the error is the message of its panic.
pub(crate) fn without_panic<T>(check: impl FnOnce() -> T) -> Result<T, String> {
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
