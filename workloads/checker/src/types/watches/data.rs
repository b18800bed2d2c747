//! Compares watch events with the data: at the end, each key must hold the value from its last
//! event. For example, if the last event for x says 7, the final read must not return 6.
//!
//! A client that builds a cache from a watch relies on this. The check also covers what
//! acknowledgements cannot show: the order of concurrent writes, and writes with unknown outcomes.

use std::collections::BTreeMap;

use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation};

use crate::final_state::final_reads::FinalReads;
use crate::support::explanation;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{begin, end};

pub(crate) const NAME: &str = "watched-data";

/// What we know about one key. A `None` value is a deletion.
#[derive(Default)]
struct WatchedKey<'h> {
    /// The writes that may have taken effect, by value.
    writes: BTreeMap<Option<Value>, Vec<&'h Operation>>,
    /// The value at each revision, and the first watch that showed it.
    events: BTreeMap<u64, (Option<Value>, &'h Operation)>,
}

impl<'h> WatchedKey<'h> {
    /// Returns whether we can compare the events with the key's final value. We can if the last
    /// event showed that value, if every write of it has an event, or if it may be the initial
    /// absence, which has no event. Otherwise, the watches may have missed the last event.
    fn can_compare(&self, final_value: Option<Value>) -> bool {
        let written = self.writes.get(&final_value).map_or(0, Vec::len);
        let shown = self.events.values().filter(|(value, _)| *value == final_value).count();
        let last_value = self.events.last_key_value().map(|(_, (value, _))| *value);

        let is_initial = final_value.is_none() && (self.events.is_empty() || written == 0);
        is_initial || last_value == Some(final_value) || shown >= written.max(1)
    }

    /// Returns the write of `value` that may have taken effect latest. If there are several, an
    /// event does not say which write caused it.
    fn latest_write(&self, value: Option<Value>) -> Option<&'h Operation> {
        self.writes.get(&value)?.iter().copied().max_by_key(|write| end(write))
    }
}

/// Checks that each key's final read returns the value from its last *event*, which is the change
/// with the highest revision that a watch showed. The verdict is `unknown` if no watched key has a
/// final read, or if the watches may have missed a key's last change even though nothing was
/// compacted.
pub(crate) fn check(history: &History) -> Judgement {
    let finals = FinalReads::for_durability(history);
    let mut findings = Findings::new();
    let mut compared = 0;
    // The first key whose last change the watches may have missed.
    let mut unwatched = None;

    for (key, watched) in watched_keys(history) {
        let Ok(reads @ &[.., read]) = finals.reads_of(key.as_str()) else { continue };
        let Some(&Reply::Read(final_value)) = read.reply() else { continue };
        if !watched.can_compare(final_value) {
            unwatched.get_or_insert(key);
            continue;
        }

        // A key without any event was absent at the end, so there is nothing to compare.
        let Some((&revision, &(last_value, watch))) = watched.events.last_key_value() else {
            continue;
        };
        compared += 1;
        // A write with an unknown outcome can take effect after the final read. So the last event
        // is only lost if its write was acknowledged or watched before that read began.
        if let Some(write) = watched.latest_write(last_value)
            && reads.iter().all(|read| read.reply() != Some(&Reply::Read(last_value)))
            && end(write).min(end(watch)) < begin(read)
        {
            let proof = LostEvent { revision, watch, final_read: read };
            findings.add(AnomalyKind::LostWrite, write.id, Rank::operations(3), proof);
        }
    }

    let (verdict, summary) = summarize(history, compared, unwatched);
    findings.judge(NAME, verdict, summary, |found| explain(history, found))
}

/// Returns the verdict and summary to use if there is no anomaly. `compared` is how many keys we
/// compared. `unwatched` is a key whose last change we may not have seen, which a compaction
/// excuses.
fn summarize(history: &History, compared: u64, unwatched: Option<&Key>) -> (Verdict, String) {
    if let Some(key) = unwatched
        && !is_compacted(history)
    {
        return (Verdict::Unknown, format!("the watches may have missed the last change of {key}"));
    }
    if compared == 0 {
        return (Verdict::Unknown, "no watched key has a final read".to_string());
    }

    let keys = counted(compared, "key");
    (Verdict::Pass, format!("{keys} ended with the value of the last event"))
}

/// The proof that a key's last event is missing from the data.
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
                let writes = &mut keys.entry(key).or_default().writes;
                writes.entry(Some(*value)).or_default().push(operation);
            }
            (Op::Delete { key }, _) => {
                let writes = &mut keys.entry(key).or_default().writes;
                writes.entry(None).or_default().push(operation);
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
