//! Checks whether individual keys remain unwritable or unreadable in the final audit. For example,
//! the cluster may look healthy overall, while one key rejects every write.
//!
//! The audit does two rounds of reads and writes: one after the faults, and one after its own
//! restart. We judge each round separately, because the restart can either repair a key or break
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use splitbrain_history::operation::{Reason, Reply};
use splitbrain_history::{History, Kind, Micros, Operation};
use splitbrain_record::{EventRecord, Phase, Window};
use splitbrain_workloads::rewrite;

use super::{Deadline, Service, describe, reason, time_of, worst};
use crate::measure::END;

/// Judges the final reads and the rewrites.
pub fn judge_keys(events: &[EventRecord], history: &History) -> Service {
    let Some((deadline, rewriting)) =
        Deadline::from_events(events).zip(time_of(events, Phase::Rewrite))
    else {
        return Service::Unproven("the audit ended before it rewrote any key".to_string());
    };
    let restart = time_of(events, Phase::Restart).unwrap_or(END);
    let reads = invoked_in(history, Micros(0)..rewriting);
    let rewrites = invoked_in(history, rewriting..restart);
    let kind = &history.header.kind;
    let after_faults = [
        judge_rewrites(kind, &rewrites, &deadline),
        judge_reads(&reads, &deadline),
        judge_unread(&reads, &deadline),
        judge_watches(&rewrites),
    ];

    worst(after_faults.into_iter().chain([after_restart(events, history)]))
}

fn after_restart(events: &[EventRecord], history: &History) -> Service {
    let Some(deadline) = Deadline::after_restart(events) else { return Service::Restored };
    let operations = invoked_in(history, deadline.healed..END);
    let (reads, rewrites) = operations.split_at(
        operations.iter().position(|write| !write.op.is_read()).unwrap_or(operations.len()),
    );

    let context = |what: &str| format!("after the final restart of all nodes, {what}");
    match worst([
        judge_last_reads(reads, &deadline),
        judge_rewrites(&history.header.kind, rewrites, &deadline),
    ]) {
        Service::Unproven(what) => Service::Unproven(context(&what)),
        service => service.with(|proof| proof.summary = context(&proof.summary)),
    }
}

fn invoked_in(history: &History, period: Range<Micros>) -> Vec<&Operation> {
    history.operations.iter().filter(|operation| period.contains(&operation.invoked.at)).collect()
}

/// The audit retries a final read until it succeeds, so the reads must not end in a long series of
/// failures.
fn judge_last_reads(operations: &[&Operation], deadline: &Deadline) -> Service {
    let reads = operations.iter().filter(|read| read.is_final() && !read.op.is_local());
    let failures: Vec<_> = reads.rev().take_while(|read| read.reply().is_none()).collect();
    match failures.last().zip(failures.first()) {
        Some((first, last)) => deadline.judge("reads failed", first, last),
        None => Service::Restored,
    }
}

/// Some node must serve each final read. If we gave up sooner than the deadline, the checkers say that
/// they lack those reads.
fn judge_unread(operations: &[&Operation], deadline: &Deadline) -> Service {
    let reads = operations.iter().filter(|read| read.is_final() && !read.op.is_local());
    let (served, mut unread): (Vec<&Operation>, Vec<&Operation>) =
        reads.partition(|read| read.reply().is_some());

    let served: BTreeSet<_> = served.iter().map(|read| read.op.key()).collect();
    unread.retain(|read| !served.contains(read.op.key()) && is_unserved(read));
    let Some((first, last)) = unread.first().zip(unread.last()) else { return Service::Restored };

    match deadline.judge("no node served a final read", first, last) {
        failed @ Service::Failed(_) if served.is_empty() => failed,
        failed @ Service::Failed(_) => of_key(failed, last),
        _ => Service::Restored,
    }
}

/// Returns whether a read without a reply is the store's doing, and not a limit of ours or of the target.
fn is_unserved(read: &Operation) -> bool {
    let outcome = &read.outcome;
    !outcome.is_unsupported()
        && !outcome.is_no_replica()
        && outcome.as_invalid().is_none()
        && reason(read) != Reason::TOO_LARGE
}

/// Each key must eventually accept its rewrite.
fn judge_rewrites(kind: &Kind, operations: &[&Operation], deadline: &Deadline) -> Service {
    let mut by_key: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    let mut accepting = BTreeSet::new();
    for write in operations.iter().filter(|write| !write.op.is_read()) {
        by_key.entry(rewrite::subject(kind, write.op.key())).or_default().push(write);
        if rewrite::is_done(&write.outcome) {
            accepting.insert(write.first_node());
        }
    }

    worst(by_key.values().filter_map(|attempts| {
        let first = attempts.first()?;
        let last = attempts.last()?;
        if rewrite::is_done(&last.outcome) {
            return None;
        }

        // A follower only says that it isn't the leader, so quote a node that accepts other keys.
        let quoted = attempts.iter().rfind(|write| accepting.contains(&write.first_node()));
        let failing = Window { from: first.invoked.at, to: last.invoked.at };
        let quoted = quoted.unwrap_or(last);

        if accepting.is_empty() {
            return Some(deadline.judge_period("no key accepted a write", failing, quoted));
        }
        Some(of_key(deadline.judge_period("a key accepted no write", failing, quoted), last))
    }))
}

fn of_key(service: Service, operation: &Operation) -> Service {
    service.with(|proof| proof.keys = [operation.op.key().clone()].into())
}

/// A node must not keep refusing one final read while it serves others.
fn judge_reads(operations: &[&Operation], deadline: &Deadline) -> Service {
    let mut failures = BTreeMap::new();
    let mut previous_at_node = BTreeMap::new();
    for read in operations.iter().filter(|read| read.is_final() && !read.op.is_local()) {
        let subject = (read.first_node(), read.op.key());
        let previous = previous_at_node.insert(read.first_node(), read);
        if read.reply().is_some() || previous.is_none_or(|previous| previous.reply().is_none()) {
            failures.remove(&subject);
            continue;
        }

        let (first, last) = failures.entry(subject).or_insert((read, read));
        *last = read;
        if let failed @ Service::Failed(_) = deadline.judge("a key could not be read", first, read)
        {
            return of_key(failed, read);
        }
    }

    // The node never served these keys, although we asked again.
    let repeated = failures.into_values().filter(|(first, last)| first.id != last.id);
    worst(repeated.map(|(first, last)| deadline.judge("a key could not be read", first, last)))
}

/// A watch that was open when the rewrites started must see at least one rewrite.
fn judge_watches(operations: &[&Operation]) -> Service {
    let Some(write) = operations.iter().find(|write| !write.op.is_read()) else {
        return Service::Restored;
    };

    for watch in operations.iter().filter(|watch| !watch.is_final()) {
        let is_empty = matches!(watch.reply(), Some(Reply::Watched(watched)) if **watched == Default::default());
        if is_empty && watch.ended() > Some(write.invoked.seq) {
            return Service::Unproven(format!("an open watch got no event; {}", describe(watch)));
        }
    }
    Service::Restored
}
