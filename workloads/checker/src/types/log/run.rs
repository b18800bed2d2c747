//! Converts a `log` workload history for the checker.

use std::collections::BTreeMap;

use splitbrain_history::operation::{Key, Op, Reply, stream};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Kind, Operation};

use super::{Action, LogId, Message, NAME, Step};
use crate::final_state::tally;
use crate::support::findings::restore_ids;
use crate::support::observation::observe;
use crate::support::unjudged;

/// Judges a `log` workload history. Converts it to the log checker's operations, and then maps the
/// IDs in the judgement back. To pass, each log needs a final poll that found its end.
pub fn check_run(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    // If the target description looks for messages in the wrong part of a reply, every poll is
    // empty. That must not count as losing every message.
    let has_messages =
        |reply: &Reply| matches!(reply, Reply::Polled(messages) if !messages.is_empty());
    if !history.operations.iter().filter_map(|operation| operation.reply()).any(has_messages) {
        return Judgement::unknown(NAME, "no poll returned a message, so nothing can be checked");
    }

    let mut converter = Converter::default();
    let (operations, original_ids) = observe(history, |operation| converter.convert(operation));
    let Converter { logs, has_end, .. } = converter;
    let log_without_end = has_end.iter().position(|has_end| !has_end).map(|log| logs[log].clone());

    let judgement = super::check(&super::History {
        logs,
        operations,
        records_rebalances: false,
        allows_duplicates: history.header.kind == Kind::LogWithDuplicates,
        reads_uncommitted: false,
    });
    match log_without_end {
        Some(log) if judgement.verdict == Verdict::Pass => {
            Judgement::unknown(NAME, format!("no final poll reached the end of {log}"))
        }
        _ => tally::count_messages(history, restore_ids(judgement, &original_ids)),
    }
}

/// Converts sends and polls in order of invocation, and numbers their logs.
#[derive(Default)]
struct Converter {
    ids: BTreeMap<Key, LogId>,
    /// Each log's name.
    logs: Vec<Key>,
    /// For each log, whether a final poll found its end.
    has_end: Vec<bool>,
    /// When the first final operation on each log was invoked.
    first_finals: BTreeMap<LogId, u64>,
}

impl Converter {
    /// Converts a send or a poll into a transaction for the checker, and notes if a final poll
    /// found its log's end. Returns `None` for a poll with no response, or an operation that is not
    /// on a log.
    fn convert(&mut self, operation: &Operation) -> Option<Action> {
        let (Op::Send { log: name, .. } | Op::Poll { log: name, .. }) = &operation.op else {
            return None;
        };
        let log = self.log_id(name);
        if operation.is_final() {
            self.first_finals.entry(log).or_insert(operation.invoked.seq);
        } else if !operation.op.is_read() {
            // The audit wrote to the log again, so it has a new end.
            self.first_finals.remove(&log);
            self.has_end[log as usize] = false;
        }

        let steps = match (&operation.op, operation.reply()) {
            (&Op::Send { value, .. }, Some(&Reply::Sent { offset })) => {
                vec![Step::Send { log, value, offset: Some(offset) }]
            }
            (&Op::Send { value, .. }, _) => vec![Step::Send { log, value, offset: None }],
            // A final poll that returns nothing has found the end. `since` is when the final polls began.
            (&Op::Poll { from, .. }, Some(Reply::Polled(messages)))
                if messages.is_empty() && operation.is_final() =>
            {
                self.has_end[log as usize] = true;
                vec![Step::End { log, offset: from, since: self.first_finals[&log] }]
            }
            // A poll names its first offset, whereas the checker's consumers have a position, so
            // seek first.
            (&Op::Poll { from, .. }, Some(Reply::Polled(messages))) => {
                let message = |&stream::Message { offset, value }| Message { log, offset, value };
                vec![
                    Step::Seek { log, offset: from },
                    Step::Poll(messages.iter().map(message).collect()),
                ]
            }
            _ => return None,
        };
        Some(Action::Transaction { steps, rebalanced: Vec::new() })
    }

    /// Returns a log's ID, assigning one on first use.
    fn log_id(&mut self, name: &Key) -> LogId {
        if let Some(id) = self.ids.get(name) {
            return *id;
        }

        let id = self.logs.len() as LogId;
        self.ids.insert(name.clone(), id);
        self.logs.push(name.clone());
        self.has_end.push(false);
        id
    }
}
