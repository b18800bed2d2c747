//! Checks that the final state has all of a batch's keys, or none. It assumes that no key is deleted.
//!
//! For example, a batch that writes `a` and `b` times out. If a final read finds `a`, and a later
//! one finds no `b`, the batch is torn. In the other order those reads prove nothing, because the
//! batch may have taken effect between them. The audit then reads both keys again.
//!
//! Reads during the load can show the same, even if the batch is whole in the end. But a stale
//! replica also misses `b` after another one has shown `a`, so those reads only count in a history
//! without stale reads. The checker of transactions reports a cycle in either case.

use std::cmp::min_by_key;
use std::collections::BTreeSet;

use rustc_hash::FxHashMap;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Step, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind, Operation};

use super::final_reads::FinalReads;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{begin, end};
use crate::support::{Undecidable, explanation};

pub(crate) const NAME: &str = "atomicity";

/// What the final reads show of one batch.
enum State<'h> {
    /// All of its keys exist, or none has the batch's value.
    Whole,
    Torn(Tear<'h>),
    /// Only some keys were found, but the batch may have taken effect between the reads.
    Unsettled,
    Unread(Undecidable),
}

/// The proof that a batch is torn.
#[derive(Clone, Copy)]
struct Tear<'h> {
    /// A read that found one of the batch's writes.
    found: &'h Operation,
    /// A later read that found another of its keys absent.
    missed: &'h Operation,
}

/// Judges every batch that may have taken effect. The verdict is `unknown` if there is none, or if
/// the final reads leave one in doubt.
pub(crate) fn check(history: &History) -> Judgement {
    let reads = Reads::new(history);
    let sightings = Sightings::new(history);
    let mut findings = Findings::new();
    let mut doubt = None;
    let mut count = 0;
    for (batch, steps) in batches(history) {
        count += 1;
        let state = match reads.state(steps) {
            torn @ State::Torn(_) => torn,
            other => sightings.tear(steps).map_or(other, State::Torn),
        };
        match state {
            State::Whole => {}
            State::Torn(tear) => {
                findings.add(AnomalyKind::TornBatch, batch.id, Rank::operations(3), tear);
            }
            State::Unsettled => {
                doubt = Some(format!("\"{}\" may have taken effect between its reads", batch.op));
            }
            State::Unread(why) => doubt = Some(why.to_string()),
        }
    }

    let (verdict, summary) = match (doubt, count) {
        (Some(why), _) => (Verdict::Unknown, why),
        (None, 0) => (Verdict::Unknown, "no batch was written, so none can be torn".to_string()),
        (None, _) => {
            (Verdict::Pass, format!("{}, none of them torn", counted(count, "transaction")))
        }
    };
    findings.judge(NAME, verdict, summary, |candidate| explain(history, candidate))
}

/// Returns the keys that must be read again before we can tell whether their batch is torn.
pub(crate) fn unsettled_keys(history: &History) -> BTreeSet<Key> {
    if history.header.kind != Kind::Batch {
        return BTreeSet::new();
    }

    let reads = Reads::new(history);
    let unsettled =
        batches(history).filter(|(_, steps)| matches!(reads.state(steps), State::Unsettled));
    unsettled.flat_map(|(_, steps)| steps).map(Step::key).cloned().collect()
}

/// Returns the batches that did not certainly fail, each with its steps.
fn batches(history: &History) -> impl Iterator<Item = (&Operation, &[Step])> {
    history.operations.iter().filter_map(|operation| match (&operation.op, &operation.outcome) {
        (_, Outcome::Fail(_)) => None,
        (Op::Transaction(batch), _) if !batch.is_read() => Some((operation, &batch.then[..])),
        _ => None,
    })
}

/// A history's ordinary final reads.
struct Reads<'h> {
    last: FinalReads<'h>,
    /// The first read that returned each value of a key.
    first: FxHashMap<(&'h Key, Value), &'h Operation>,
}

impl<'h> Reads<'h> {
    fn new(history: &'h History) -> Self {
        let mut first = FxHashMap::default();
        for read in history.operations.iter().filter(|read| read.is_final() && !read.op.is_local())
        {
            if let Some(&Reply::Read(Some(value))) = read.reply() {
                first.entry((read.op.key(), value)).or_insert(read);
            }
        }
        Reads { last: FinalReads::for_durability(history), first }
    }

    fn state(&self, steps: &'h [Step]) -> State<'h> {
        let mut finders = Vec::new();
        let mut misses = Vec::new();
        let mut unread = None;
        for step in steps {
            let Step::Write(key, value) = step else { continue };
            match self.last.reads_of(key.as_str()).map(|reads| reads.last().copied()) {
                Ok(Some(read)) if read.reply() == Some(&Reply::Read(None)) => misses.push(read),
                Ok(Some(read)) if read.reply() == Some(&Reply::Read(Some(*value))) => {
                    finders.extend(self.first.get(&(key, *value)).copied());
                }
                // A later write has replaced the value.
                Ok(_) => {}
                Err(why) => unread = Some(why),
            }
        }

        let found = finders.into_iter().min_by_key(|read| end(read));
        let missed = misses.into_iter().max_by_key(|read| begin(read));
        match found.zip(missed) {
            Some((found, missed)) if end(found) < begin(missed) => {
                State::Torn(Tear { found, missed })
            }
            Some(_) => State::Unsettled,
            None => unread.map_or(State::Whole, State::Unread),
        }
    }
}

/// When each key was first found and last missed, by ordinary reads in any phase.
#[derive(Default)]
struct Sightings<'h> {
    first_found: FxHashMap<(&'h Key, Value), &'h Operation>,
    last_missed: FxHashMap<&'h Key, &'h Operation>,
}

impl<'h> Sightings<'h> {
    /// Returns no sightings if any key was missed after it was known to exist.
    fn new(history: &'h History) -> Self {
        let mut sightings = Sightings::default();
        for read in history.operations.iter().filter(|read| !read.op.is_local()) {
            match read.reply() {
                Some(&Reply::Read(Some(value))) => {
                    let first = sightings.first_found.entry((read.op.key(), value)).or_insert(read);
                    *first = min_by_key(*first, read, |read| end(read));
                }
                // The operations are in the order of their invocations.
                Some(Reply::Read(None)) => _ = sightings.last_missed.insert(read.op.key(), read),
                _ => {}
            }
        }

        if sightings.has_stale_read(history) { Sightings::default() } else { sightings }
    }

    fn has_stale_read(&self, history: &History) -> bool {
        let is_missed_after = |key: &Key, proof: &Operation| {
            self.last_missed.get(key).is_some_and(|missed| end(proof) < begin(missed))
        };
        let mut acknowledged = batches(history).filter(|(batch, _)| batch.reply().is_some());

        self.first_found.iter().any(|((key, _), found)| is_missed_after(key, found))
            || acknowledged
                .any(|(batch, steps)| steps.iter().any(|step| is_missed_after(step.key(), batch)))
    }

    fn tear(&self, steps: &'h [Step]) -> Option<Tear<'h>> {
        let finders = steps.iter().filter_map(|step| match step {
            Step::Write(key, value) => self.first_found.get(&(key, *value)).copied(),
            _ => None,
        });
        let misses = steps.iter().filter_map(|step| self.last_missed.get(step.key()).copied());

        let found = finders.min_by_key(|read| end(read))?;
        let missed = misses.max_by_key(|read| begin(read))?;
        (end(found) < begin(missed)).then_some(Tear { found, missed })
    }
}

fn explain(history: &History, candidate: &Candidate<Tear<'_>>) -> Anomaly {
    let Tear { found, missed } = candidate.proof;
    let (when, result) = if found.is_final() {
        ("At the end", "took effect")
    } else {
        ("During the load", "was visible")
    };
    let sentences = vec![
        format!("{}.", explanation::operation(history.operation(candidate.culprit))),
        format!(
            "{when} {}, and then {}: only a part of the batch {result}.",
            explanation::saw(found),
            explanation::saw(missed)
        ),
    ];
    candidate.anomaly(missed.op.key(), [found.id, missed.id], sentences)
}
