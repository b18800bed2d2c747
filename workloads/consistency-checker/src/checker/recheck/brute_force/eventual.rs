//! The second checker for `eventual` and `regular`: tests their definitions on every combination of
//! a read, a write that it may have returned, and a write that may have overwritten that one.
//!
//! It assumes that the final reads in the file are those of all replicas.

use super::{BruteForceResult, ParsedOperation, is_local};
use crate::operation::{ClientId, Op, Outcome, Reply, Value};

/// Judges operations at `level`, which is `eventual` or `regular`, under a conflict rule.
pub(crate) fn judge(
    all: &[ParsedOperation],
    level: &str,
    rule: Option<&str>,
) -> Result<BruteForceResult, String> {
    if let Some(other) = all.iter().find(|one| wrote(one).is_none() && !is_read(one)) {
        return Err(format!("the second checker does not know \"{}\" under {level}", other.op));
    }
    let is_regular = level == "regular";
    let rule = rule.unwrap_or(if is_regular { "last-writer-wins" } else { "any-concurrent" });
    let history = Definitions { all, rule, is_regular };
    let is_right = |read: &ParsedOperation| {
        let is_final = history.shows_final_state(read);
        history.returns_what_was_sent(read)
            && (!is_final && (!is_regular || is_local(&read.op)) || history.is_current(read))
            && (!is_final
                || all.iter().all(|other| !history.shows_final_state(other) || agree(read, other)))
    };
    let possible = all.iter().filter(|read| read.reply().is_some()).all(is_right);
    Ok(BruteForceResult { possible, orders_tried: 0, operations: all.len() })
}

struct Definitions<'a> {
    all: &'a [ParsedOperation],
    rule: &'a str,
    is_regular: bool,
}

impl Definitions<'_> {
    /// Returns the writes of a value that `read` can have seen.
    fn sources(&self, read: &ParsedOperation, value: Option<Value>) -> Vec<&ParsedOperation> {
        let may_apply = |write: &ParsedOperation| {
            is_acknowledged(write) || matches!(write.outcome, None | Some(Outcome::Info(_)))
        };
        let writes = self.all.iter().filter(|write| concerns(read, write) && may_apply(write));
        writes.filter(|write| wrote(write) == Some(value) && !precedes(read, write)).collect()
    }

    fn returns_what_was_sent(&self, read: &ParsedOperation) -> bool {
        let is_sent = |value: Value| !self.sources(read, Some(value)).is_empty();
        match (&read.op, read.reply()) {
            (Op::CompareAndSet { expect, .. }, Some(Reply::Compared { swapped, observed })) => {
                *swapped == (expect == observed) && observed.is_none_or(is_sent)
            }
            (_, Some(Reply::Read(value))) => value.is_none_or(is_sent),
            (_, Some(Reply::Listed(elements))) => elements.iter().all(|element| {
                is_sent(*element) && elements.iter().filter(|other| *other == element).count() == 1
            }),
            _ => true,
        }
    }

    /// Returns whether a read reflects the writes that were acknowledged before it began. Under
    /// `regular`, a write overwrites only writes that were acknowledged before it was sent.
    fn is_current(&self, read: &ParsedOperation) -> bool {
        let earlier = || {
            let writes = self.all.iter().filter(|write| concerns(read, write));
            writes.filter(|write| is_acknowledged(write) && precedes(write, read))
        };
        if let Some(Reply::Listed(elements)) = read.reply() {
            return earlier()
                .filter_map(|add| wrote(add)?)
                .all(|element| elements.contains(&element));
        }
        let Some(value) = returned(read) else { return true };
        let survives = |old: &ParsedOperation| {
            !earlier()
                .any(|new| (!self.is_regular || precedes(old, new)) && self.overwrote(new, old))
        };
        value.is_none() && earlier().next().is_none()
            || self.sources(read, value).into_iter().any(survives)
    }

    fn overwrote(&self, new: &ParsedOperation, old: &ParsedOperation) -> bool {
        let has_read_old = |read: &ParsedOperation| {
            // Under `eventual`, a read also shows what up to four unanswered swaps had replaced.
            let mut value = returned(read).flatten();
            for _ in 0..=if self.is_regular { 0 } else { 4 } {
                let sources = value.map(|value| self.sources(read, Some(value)));
                let Some(&[source]) = sources.as_deref() else { break };
                value = match source.op {
                    _ if source.began == read.began => None,
                    _ if source.began == old.began => return true,
                    Op::CompareAndSet { expect, .. } if source.reply().is_none() => expect,
                    _ => None,
                };
            }
            false
        };
        let is_known_to_new = |seen: &ParsedOperation| {
            let may_have_restarted = self.all.iter().any(|failed| {
                let is_answered = failed.is_certain()
                    || matches!(&failed.outcome, Some(Outcome::Fail(reason)) if &*reason.0 == "no-replica");
                !is_answered
                    && at_same_node(failed, new)
                    && failed.began < new.began
                    && failed.ended.is_none_or(|gave_up| gave_up > seen.began)
            });
            precedes(seen, new)
                && (self.rule == "last-writer-wins"
                    || self.rule == "siblings" && matches!(seen.op, Op::Delete { .. })
                    || seen.client == ClientId::INITIAL
                    || at_same_node(seen, new) && !may_have_restarted)
        };
        has_read_old(new)
            || is_known_to_new(old)
            || self.all.iter().any(|read| has_read_old(read) && is_known_to_new(read))
    }

    /// Returns whether a read is the last word of a node or, once the nodes have answered, of a client.
    fn shows_final_state(&self, read: &ParsedOperation) -> bool {
        let is_final = |one: &&ParsedOperation| {
            one.is_final && is_read(one) && one.reply().is_some() && one.op.key() == read.op.key()
        };
        let (local, ordinary): (Vec<_>, Vec<_>) =
            self.all.iter().filter(is_final).partition(|one| is_local(&one.op));
        let is_later = |other: &ParsedOperation| other.began > read.began;
        is_final(&read)
            && match is_local(&read.op) {
                true => !local.iter().any(|other| other.node == read.node && is_later(other)),
                false => {
                    let only_last_counts = self.is_regular && local.is_empty();
                    let replaces =
                        |other: &ParsedOperation| only_last_counts || other.client == read.client;
                    local
                        .iter()
                        .all(|other| !self.shows_final_state(other) || precedes(other, read))
                        && !ordinary.iter().any(|other| is_later(other) && replaces(other))
                }
            }
    }
}

/// Returns whether two final reads are of different keys, or return the same. A set has no order.
fn agree(one: &ParsedOperation, other: &ParsedOperation) -> bool {
    match (&one.op, one.reply(), other.reply()) {
        _ if one.op.key() != other.op.key() => true,
        (Op::List { .. }, Some(Reply::Listed(one)), Some(Reply::Listed(other))) => {
            one.iter().all(|element| other.contains(element))
        }
        (_, one, other) => one == other,
    }
}

fn is_read(operation: &ParsedOperation) -> bool {
    matches!(operation.op, Op::Read { .. } | Op::List { .. } | Op::ReadList { .. })
}

/// Returns the value that an operation writes or adds; `Some(None)` for a delete.
fn wrote(operation: &ParsedOperation) -> Option<Option<Value>> {
    match &operation.op {
        Op::Write { value, .. } | Op::CompareAndSet { value, .. } | Op::Append { value, .. } => {
            Some(Some(*value))
        }
        Op::Delete { .. } => Some(None),
        _ => None,
    }
}

fn returned(operation: &ParsedOperation) -> Option<Option<Value>> {
    match operation.reply()? {
        Reply::Read(value) | Reply::Compared { observed: value, .. } => Some(*value),
        _ => None,
    }
}

fn is_acknowledged(write: &ParsedOperation) -> bool {
    matches!(
        write.reply(),
        Some(
            Reply::Written
                | Reply::Deleted
                | Reply::Appended
                | Reply::Compared { swapped: true, .. }
        )
    )
}

/// Returns whether `write` changes what `read` is about.
fn concerns(read: &ParsedOperation, write: &ParsedOperation) -> bool {
    match &read.op {
        Op::List { prefix, .. } => write.op.key().as_str().starts_with(prefix.as_str()),
        other => other.key() == write.op.key(),
    }
}

/// Returns whether `one` was answered before `other` was sent.
fn precedes(one: &ParsedOperation, other: &ParsedOperation) -> bool {
    one.reply().is_some() && one.ended.is_some_and(|ended| ended < other.began)
}

fn at_same_node(one: &ParsedOperation, other: &ParsedOperation) -> bool {
    one.node == other.node && (one.node.is_some() || one.client == other.client)
}
