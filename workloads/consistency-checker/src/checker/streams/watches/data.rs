//! Compares the events with the data: at the end, each key holds the value of its last event.
//!
//! A client that builds a cache from a watch relies on this. It also covers what acknowledgements cannot
//! show: the order of concurrent writes, and writes of unknown outcome.

use std::collections::BTreeMap;

use crate::checker::final_state::final_reads::FinalReads;
use crate::checker::support::explanation;
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::checker::support::time::{begin, end};
use crate::history::{History, Operation};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "watched-data";

/// What is known about one key. A value of `None` stands for a deletion.
#[derive(Default)]
struct WatchedKey<'h> {
    /// The writes that may have taken effect, by value.
    writes: BTreeMap<Option<Value>, &'h Operation>,
    /// The value at each revision, and the first watch that showed it.
    events: BTreeMap<u64, (Option<Value>, &'h Operation)>,
}

/// Checks that the final read of each key returns the value of its last event. The verdict is `unknown` if
/// no watched key has a final read, or if no watch showed a final value although nothing was compacted.
pub(crate) fn check(history: &History) -> Judgement {
    let finals = FinalReads::for_durability(history);
    let mut findings = Findings::new();
    let mut compared = 0;
    let mut unwatched = None;

    for (key, WatchedKey { writes, events }) in watched_keys(history) {
        let Ok(&[read, ..]) = finals.reads_of(key.as_str()) else { continue };
        let Some(Reply::Read(held)) = read.reply() else { continue };

        // A final value that no event showed cannot be compared, unless it is the initial absence.
        let is_initial = held.is_none() && (events.is_empty() || !writes.contains_key(held));
        if !is_initial && events.values().all(|(value, _)| value != held) {
            unwatched.get_or_insert(key);
            continue;
        }

        let Some((&revision, &(last, watch))) = events.last_key_value() else { continue };
        compared += 1;
        // A write of unknown outcome can take effect after the final read. So the last event is lost only
        // if its write was acknowledged or watched before that read began.
        if let Some(write) = writes.get(&last)
            && last != *held
            && end(write).min(end(watch)) < begin(read)
        {
            let proof = LostEvent { revision, watch, final_read: read };
            findings.add(AnomalyKind::LostWrite, write.id, Rank::operations(3), proof);
        }
    }

    let (verdict, summary) = match unwatched {
        Some(key) if !is_compacted(history) => {
            (Verdict::Unknown, format!("no watch showed the value that {key} has at the end"))
        }
        _ if compared == 0 => (Verdict::Unknown, "no watched key has a final read".to_string()),
        _ => (
            Verdict::Pass,
            format!("{} ended with the value of the last event", counted(compared, "key")),
        ),
    };
    findings.judge(NAME, verdict, summary, |found| explain(history, found))
}

/// The proof that the last event of a key is not in the data.
#[derive(Clone, Copy)]
struct LostEvent<'h> {
    revision: u64,
    /// The first watch that showed the event.
    watch: &'h Operation,
    final_read: &'h Operation,
}

fn explain(history: &History, found: &Candidate<LostEvent<'_>>) -> Anomaly {
    let LostEvent { revision, watch, final_read } = found.proof;
    let sentence = format!(
        "{}, and {} saw that at revision {revision}, the last of this key. But at the end {}.",
        explanation::changed(history.operation(found.culprit)),
        watch.client,
        explanation::saw(final_read),
    );
    found.anomaly(final_read.op.key(), [watch.id, final_read.id], vec![sentence])
}

fn watched_keys(history: &History) -> BTreeMap<&Key, WatchedKey<'_>> {
    let mut keys: BTreeMap<&Key, WatchedKey<'_>> = BTreeMap::new();
    for operation in &history.operations {
        match (&operation.op, &operation.outcome) {
            (_, Outcome::Fail(_)) => {}
            (Op::Write { key, value }, _) => {
                keys.entry(key).or_default().writes.insert(Some(*value), operation);
            }
            (Op::Delete { key }, _) => {
                keys.entry(key).or_default().writes.insert(None, operation);
            }
            (_, Outcome::Ok(Reply::Watched(watched))) => {
                for event in &watched.events {
                    let events = &mut keys.entry(&event.key).or_default().events;
                    events.entry(event.revision).or_insert((event.value, operation));
                }
            }
            _ => {}
        }
    }
    keys
}

fn is_compacted(history: &History) -> bool {
    let mut replies = history.operations.iter().filter_map(Operation::reply);
    replies.any(|reply| matches!(reply, Reply::Watched(watched) if watched.compacted.is_some()))
}
