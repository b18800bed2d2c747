//! Hand-written and random histories, shared by all crates' tests. For example,
//! `history("register", "c1 n1 10-20 write r1=5")` builds a history in which client 1 writes 5 to
//! `r1` on n1, from 10 ms to 20 ms.

pub mod long_tests;
pub mod notation;
mod random;

use std::cell::RefCell;

use anyhow::anyhow;

pub use notation::{complete, file, history};
pub use random::{Model, move_end, random, three_clients};

use crate::seed::{Seed, Stream};

use crate::operation::{ClientId, Key, NodeId, Op, Outcome, Reason};
use crate::verdict::Verdict;
use crate::{Header, History, Micros, Operation, OperationId, Origin, Timestamp};

pub fn header(workload: &str) -> Header {
    Header::new(workload, 3)
}

/// Returns an event's timestamp, in a history whose events are a millisecond apart.
pub fn stamp(seq: u64) -> Timestamp {
    Timestamp { seq, at: Micros(seq * 1000) }
}

/// Returns an operation at `n1` that has not completed. [`complete`] gives it its ID.
pub fn invoked(client: u32, op: Op, invoked: Timestamp) -> Operation {
    let (id, client, node) = (OperationId(0), ClientId(client), Some(NodeId(1)));
    let outcome = Outcome::Info(Reason::new("open"));
    Operation {
        id,
        client,
        node,
        via: None,
        op,
        origin: Origin::LOAD,
        invoked,
        completed: None,
        outcome,
    }
}

/// Returns a cached key, because allocating one takes longer than checking a small history.
pub fn key(name: &'static str) -> Key {
    thread_local! {
        static CACHE: RefCell<Vec<(&'static str, Key)>> = const { RefCell::new(Vec::new()) };
    }
    CACHE.with_borrow_mut(|cache| match cache.iter().find(|entry| entry.0 == name) {
        Some((_, key)) => key.clone(),
        None => {
            cache.push((name, Key::new(name)));
            Key::new(name)
        }
    })
}

/// Returns `is_broken`, or an error if the checker's verdict disagrees with it.
pub fn compare_verdict(
    history: &History,
    verdict: Verdict,
    is_broken: bool,
    why: &dyn std::fmt::Debug,
) -> anyhow::Result<bool> {
    match (verdict, is_broken) {
        (Verdict::Fail, true) => Ok(true),
        (Verdict::Pass | Verdict::Unknown, false) => Ok(false),
        _ => Err(anyhow!("broken: {is_broken}, and {why:#?}\n{}", file(history))),
    }
}

/// Runs `case` many times, and asserts that legal and illegal histories are both common. `case`
/// returns whether its random history is illegal.
pub fn try_all(name: &str, mut case: impl FnMut(&mut Stream) -> bool) {
    let mut stream = Seed(11).stream(name);
    let cases = long_tests::cases(20_000);
    let impossible = (0..cases).filter(|_| case(&mut stream)).count();
    assert!(
        impossible > cases / 8 && impossible < cases * 9 / 10,
        "{impossible} of {cases} are impossible"
    );
}
