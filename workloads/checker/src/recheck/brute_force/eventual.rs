//! The second checker for `eventual` and `regular`. It tests their definitions directly, on every
//! combination of three operations: a read, a write that the read may have returned, and a write
//! that may have overwritten the first write.
//!
//! For example, a final read of `x=1` is illegal if, for every write of 1 that it could have seen,
//! an acknowledged write overwrote it before the read began.
//!
//! We assume that the final reads in the file cover all replicas.

use splitbrain_history::operation::{ClientId, Op, Outcome, Reply, Value};

use super::{BruteForceResult, NoOpinion, ParsedOperation, is_local};

/// How many consecutive compare-and-sets with no response we follow back from a read.
const SWAPS_MAX: usize = 4;

/// Judges operations at `level` (`eventual` or `regular`), under a conflict rule. `header` is the
/// history file's first line.
pub(crate) fn judge(
    header: &str,
    all: &[ParsedOperation],
    level: &str,
    rule: Option<&str>,
) -> Result<BruteForceResult, NoOpinion> {
    if let Some(other) =
        all.iter().find(|operation| wrote(operation).is_none() && !is_read(operation))
    {
        return Err(NoOpinion::UnsupportedUnderLevel {
            op: other.op.to_string(),
            level: level.to_string(),
        });
    }

    let is_regular = level == "regular";
    let rule = rule.unwrap_or(if is_regular { "last-writer-wins" } else { "any-concurrent" });
    let header: serde_json::Value = serde_json::from_str(header)
        .map_err(|error| NoOpinion::Malformed { line: 1, why: error.to_string() })?;
    let is_imported = header["nodes"].as_u64() == Some(0);
    let definitions = Definitions { all, rule, is_regular, is_imported };

    let mut answered = all.iter().filter(|operation| operation.reply().is_some());
    let possible = answered.all(|operation| definitions.is_legal(operation));
    Ok(BruteForceResult { possible, orders_tried: 0, operations: all.len() })
}

/// One level's definitions, applied to one history.
struct Definitions<'a> {
    all: &'a [ParsedOperation],
    /// The conflict rule.
    rule: &'a str,
    is_regular: bool,
    /// Whether another tool recorded the history, in which case nothing waited for the replicas to
    /// agree.
    is_imported: bool,
}

impl Definitions<'_> {
    /// Returns whether the level allows the result that a successful operation read.
    fn is_legal(&self, read: &ParsedOperation) -> bool {
        if !self.returns_what_was_sent(read) {
            return false;
        }

        if self.shows_final_state(read) {
            let mut finals = self.all.iter().filter(|other| self.shows_final_state(other));
            return self.is_current(read) && finals.all(|other| self.agree(read, other));
        }

        let may_be_stale = !self.is_regular || is_local(&read.op);
        may_be_stale || self.is_current(read)
    }

    /// Returns the writes that were sent in time for `read`, and were not rejected.
    fn sent_for(&self, read: &ParsedOperation) -> Vec<&ParsedOperation> {
        let may_apply = |write: &ParsedOperation| {
            is_acknowledged(write) || matches!(write.outcome, None | Some(Outcome::Info(_)))
        };
        let writes = self.all.iter().filter(|write| concerns(read, write) && may_apply(write));
        writes.filter(|write| wrote(write).is_some() && !read.precedes(write)).collect()
    }

    /// Returns the writes of `value` that `read` could have seen. A compare-and-set only qualifies
    /// if it was acknowledged before `read` was, or if other qualifying writes lead to the value
    /// that it expects.
    fn sources(&self, read: &ParsedOperation, value: Option<Value>) -> Vec<&ParsedOperation> {
        let is_certain =
            |write: &&ParsedOperation| is_acknowledged(write) && write.ended < read.ended;
        let (mut possible, mut waiting): (Vec<_>, Vec<_>) =
            self.sent_for(read).into_iter().partition(is_certain);
        while let Some(next) = waiting.iter().position(|write| can_follow(write, &possible)) {
            possible.push(waiting.remove(next));
        }

        possible.retain(|write| wrote(write) == Some(value));
        possible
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
        let earlier_writes: Vec<&ParsedOperation> = self
            .all
            .iter()
            .filter(|write| concerns(read, write) && is_acknowledged(write) && write.precedes(read))
            .collect();

        if let Some(Reply::Listed(elements)) = read.reply() {
            let mut added = earlier_writes.iter().filter_map(|add| wrote(add).flatten());
            return added.all(|element| elements.contains(&element));
        }

        let Some(value) = returned(read) else { return true };
        if value.is_none() && earlier_writes.is_empty() {
            return true;
        }

        let is_overwritten = |old: &ParsedOperation| {
            let mut writes = earlier_writes.iter();
            writes.any(|new| (!self.is_regular || old.precedes(new)) && self.overwrote(new, old))
        };
        self.sources(read, value).into_iter().any(|source| !is_overwritten(source))
    }

    /// Returns whether `new` certainly replaced `old`: it read `old` itself, or knew about `old` or
    /// about a read that saw `old`.
    fn overwrote(&self, new: &ParsedOperation, old: &ParsedOperation) -> bool {
        self.has_read(new, old)
            || self.is_known_to(old, new)
            || self.all.iter().any(|read| self.has_read(read, old) && self.is_known_to(read, new))
    }

    /// Returns whether `read`, which may be a compare-and-set, certainly saw `write`.
    ///
    /// Under `eventual` (but not `regular`), it may have seen the write through a few
    /// compare-and-sets with no response. For example, `write` wrote 1, a compare-and-set from 1 to
    /// 2 got no response, and `read` returned 2.
    fn has_read(&self, read: &ParsedOperation, write: &ParsedOperation) -> bool {
        let swaps_max = if self.is_regular { 0 } else { SWAPS_MAX };
        let mut value = returned(read).flatten();

        for _ in 0..=swaps_max {
            // No value was returned, or the register was absent. Neither identifies a write.
            if value.is_none() {
                return false;
            }
            // Find the value's write. We can only be certain if no other write could have produced
            // it.
            let sources = self.sources(read, value);
            let [source] = sources[..] else { return false };

            // `began`, a line number, identifies an operation. A compare-and-set cannot have read its own
            // write.
            if source.began == read.began {
                return false;
            }
            if source.began == write.began {
                return true;
            }

            // If a compare-and-set got no response but its value was seen, it succeeded, so it saw
            // what it expected.
            match source.op {
                Op::CompareAndSet { expect, .. } if source.reply().is_none() => value = expect,
                _ => return false,
            }
        }
        false
    }

    /// Returns whether the conflict rule requires the store to order `write` after `earlier`.
    fn is_known_to(&self, earlier: &ParsedOperation, write: &ParsedOperation) -> bool {
        earlier.precedes(write)
            && (self.rule == "last-writer-wins"
                || self.rule == "siblings" && matches!(earlier.op, Op::Delete { .. })
                || earlier.client == ClientId::INITIAL
                || at_same_node(earlier, write) && !self.may_have_restarted(earlier, write))
    }

    /// Returns whether the node that handled `write` may have restarted, because it failed to
    /// respond to a request between the invocations of `earlier` and `write`.
    fn may_have_restarted(&self, earlier: &ParsedOperation, write: &ParsedOperation) -> bool {
        self.all.iter().any(|request| {
            !is_answered_by_node(request)
                && at_same_node(request, write)
                && request.began < write.began
                && request.ended.is_none_or(|gave_up| gave_up > earlier.began)
        })
    }

    /// Returns whether a read is a node's last final read or, once the nodes have responded, a
    /// client's.
    fn shows_final_state(&self, read: &ParsedOperation) -> bool {
        if !is_final_read(read) {
            return false;
        }

        let (local, ordinary): (Vec<_>, Vec<_>) = self
            .all
            .iter()
            .filter(|other| is_final_read(other) && other.op.key() == read.op.key())
            .partition(|other| is_local(&other.op));
        if is_local(&read.op) {
            return !local.iter().any(|other| other.node == read.node && other.began > read.began);
        }

        let follows_all_nodes =
            local.iter().all(|other| !self.shows_final_state(other) || other.precedes(read));
        let only_last_counts = self.is_regular && local.is_empty();
        let is_replaced = ordinary.iter().any(|other| {
            other.began > read.began && (only_last_counts || other.client == read.client)
        });
        follows_all_nodes && !is_replaced
    }

    /// Returns whether two final reads are on different keys, or return the same data apart from
    /// writes that may have come between them. Order doesn't matter in a set.
    fn agree(&self, read: &ParsedOperation, other: &ParsedOperation) -> bool {
        if read.op.key() != other.op.key() {
            return true;
        }

        match (read.reply(), other.reply()) {
            (Some(Reply::Listed(left)), Some(Reply::Listed(right))) => {
                let mut own = left.clone();
                own.retain(|element| {
                    right.contains(element) || !self.may_be_newer(Some(*element), read, other)
                });
                let mut others = right.clone();
                others.retain(|element| {
                    left.contains(element) || !self.may_be_newer(Some(*element), other, read)
                });

                let is_set = matches!(read.op, Op::List { .. });
                own == others || is_set && own.iter().all(|element| others.contains(element))
            }
            (Some(Reply::Read(left)), Some(Reply::Read(right))) => {
                left == right
                    || self.may_be_newer(*left, read, other)
                    || self.may_be_newer(*right, other, read)
            }
            (left, right) => left == right,
        }
    }

    /// Returns whether `read` may have gotten `value` from a write with no response that took
    /// effect after `other`. Our own runs rule that out by repeating their final reads.
    fn may_be_newer(
        &self,
        value: Option<Value>,
        read: &ParsedOperation,
        other: &ParsedOperation,
    ) -> bool {
        let mut unanswered =
            self.sent_for(read).into_iter().filter(|write| write.reply().is_none());
        self.is_imported
            && !read.precedes(other)
            && unanswered.any(|write| wrote(write) == Some(value))
    }
}

/// Returns whether `write` is unconditional, expects an absent key, or expects a value written in
/// `earlier`.
fn can_follow(write: &ParsedOperation, earlier: &[&ParsedOperation]) -> bool {
    match write.op {
        Op::CompareAndSet { expect: Some(expected), .. } => {
            earlier.iter().any(|other| wrote(other) == Some(Some(expected)))
        }
        _ => true,
    }
}

fn is_final_read(operation: &ParsedOperation) -> bool {
    operation.is_final && is_read(operation) && operation.reply().is_some()
}

fn is_answered_by_node(request: &ParsedOperation) -> bool {
    request.is_certain()
        || matches!(&request.outcome, Some(Outcome::Fail(reason)) if &*reason.0 == "no-replica")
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

/// Returns the value that an operation read from a register; `Some(None)` if it was absent.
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

/// Returns whether `write` changes the object that `read` reads.
fn concerns(read: &ParsedOperation, write: &ParsedOperation) -> bool {
    match &read.op {
        Op::List { prefix, .. } => write.op.key().as_str().starts_with(prefix.as_str()),
        other => other.key() == write.op.key(),
    }
}

/// Returns whether two operations went to the same node or, if nodes are not recorded, came from
/// the same client.
fn at_same_node(left: &ParsedOperation, right: &ParsedOperation) -> bool {
    left.node == right.node && (left.node.is_some() || left.client == right.client)
}
