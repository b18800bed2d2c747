//! Tracks one register's versions: which operation wrote each value, and which operations saw it.
//!
//! Written values are unique, so every observation identifies its writer. Successful
//! compare-and-sets link versions into chains, whose order is forced. For example, `write 1`, `cas
//! 1->2` and `read 2` give the versions absent, 1 and 2, where 1 is the parent of 2. If the
//! compare-and-set timed out, the read proves that it took effect.
//!
//! This module only finds observations that are invalid in any order. Its callers check the order.

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::{History, Operation, OperationId};

use super::register_action::Action;
use super::time::{LogicalTime, NEVER, begin, end};
use crate::support::Undecidable;

/// A version's index in [`Versions::versions`].
pub(crate) type VersionId = usize;

/// The initial version, in which the key is absent.
pub(crate) const ABSENT: VersionId = 0;

/// The predecessor that a version's write requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Parent {
    /// The version is the initial one, or comes from an unconditional write.
    None,
    /// A compare-and-set expected this version.
    From(VersionId),
    /// A compare-and-set expected a value that was never written, or succeeded even though it saw a
    /// different value.
    Impossible,
}

/// One value that a key held.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) value: Option<Value>,
    /// The operation that wrote this version; `None` for the initial version.
    pub(crate) writer: Option<OperationId>,
    /// The writer's invocation.
    pub(crate) begin: LogicalTime,
    /// The writer's completion, or [`NEVER`].
    pub(crate) end: LogicalTime,
    pub(crate) parent: Parent,
    /// Whether the write certainly took effect, because it was acknowledged or observed.
    pub(crate) effective: bool,
    /// If the write got no response, the operation whose observation proves that it took effect.
    pub(crate) witness: Option<OperationId>,
    /// The read of this version that ended first.
    pub(crate) first_read_end: (LogicalTime, Option<OperationId>),
    /// The read of this version that began last.
    pub(crate) last_read_begin: (LogicalTime, Option<OperationId>),
}

/// An observation that is invalid in every order.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InvalidObservation {
    /// An operation saw a value that was never written, or only by the write `failed`.
    Unwritten { seen_by: OperationId, failed: Option<OperationId> },
    /// An operation saw a value that descends from a compare-and-set that got no response, and
    /// whose expected value was never written.
    FromUnwritten { seen_by: OperationId, swap: OperationId },
    /// A compare-and-set failed even though it saw what it expected.
    RefusedMatch { operation: OperationId },
    /// A compare-and-set succeeded even though it saw a different value than it expected.
    SwappedMismatch { operation: OperationId },
}

/// All writes and observations of one key.
pub(crate) struct Versions<'h> {
    pub(crate) history: &'h History,
    pub(crate) key: Key,
    /// The operations on this key, in order of invocation.
    pub(crate) operations: Vec<OperationId>,
    pub(crate) versions: Vec<Version>,
    pub(crate) invalid_observations: Vec<InvalidObservation>,
    /// How many compare-and-sets failed without reporting the value that they saw.
    pub(crate) silent_mismatches: u64,
    by_value: FxHashMap<Value, VersionId>,
    failed: FxHashMap<Value, OperationId>,
}

/// The reason why a key's values do not identify its versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnsupportedKey {
    #[error("a value was written more than once")]
    RepeatedValues,
    #[error("it was deleted, so its absence is not a unique value")]
    Deletes,
    #[error("it has operations that a register does not have")]
    BeyondRegisters,
}

/// Returns a reason for `unknown` if the history has an operation that registers don't support.
pub(crate) fn beyond_registers(history: &History) -> Option<Undecidable> {
    let beyond = history.operations.iter().find(|operation| is_beyond_registers(&operation.op))?;
    Some(Undecidable::unsupported("register", &beyond.op))
}

/// Returns whether an operation makes a history unsuitable for the register checkers. They accept
/// plain reads, writes, compare-and-sets and deletes, and also `List`, which just reads all
/// registers with a prefix.
fn is_beyond_registers(op: &Op) -> bool {
    Action::of(op).is_none() && !matches!(op, Op::List { .. })
}

/// Groups operations by key, in order of first use. Omits local reads, and also prefix reads, which
/// belong to no single key.
pub(crate) fn by_key(history: &History) -> Vec<(Key, Vec<OperationId>)> {
    let mut index: FxHashMap<&str, usize> = FxHashMap::default();
    let mut keys: Vec<(Key, Vec<OperationId>)> = Vec::new();
    for operation in &history.operations {
        if operation.op.is_local() || matches!(operation.op, Op::List { .. }) {
            continue;
        }
        let key = operation.op.key();
        let position = *index.entry(key.as_str()).or_insert_with(|| {
            keys.push((key.clone(), Vec::new()));
            keys.len() - 1
        });
        keys[position].1.push(operation.id);
    }
    keys
}

impl<'h> Versions<'h> {
    /// Builds one key's versions from its operations: one for the initial absence, and one for each
    /// write that may have taken effect. Fails if a value does not identify its write.
    pub(crate) fn build(
        history: &'h History,
        key: Key,
        operations: &[OperationId],
    ) -> Result<Self, UnsupportedKey> {
        let absent = Version {
            value: None,
            writer: None,
            begin: 0,
            end: 0,
            parent: Parent::None,
            effective: true,
            witness: None,
            first_read_end: (NEVER, None),
            last_read_begin: (0, None),
        };

        let mut versions = Versions {
            history,
            key,
            operations: operations.to_vec(),
            versions: vec![absent],
            invalid_observations: Vec::new(),
            silent_mismatches: 0,
            by_value: FxHashMap::default(),
            failed: FxHashMap::default(),
        };

        // Record all writes first, because an operation may have seen a write that was invoked
        // after it. `link` connects each compare-and-set to the version that it expected.
        for id in operations {
            versions.record_write(history.operation(*id))?;
        }
        versions.link();

        for id in operations {
            versions.record_observation(history.operation(*id));
        }
        Ok(versions)
    }

    pub(crate) fn operation(&self, id: OperationId) -> &'h Operation {
        self.history.operation(id)
    }

    /// Returns the version with this value, or `None` if no operation could have written it.
    pub(crate) fn version_of(&self, value: Option<Value>) -> Option<VersionId> {
        match value {
            None => Some(ABSENT),
            Some(value) => self.by_value.get(&value).copied(),
        }
    }

    /// Returns the version that an operation may have written.
    pub(crate) fn written_by(&self, id: OperationId) -> Option<VersionId> {
        let value = match &self.operation(id).op {
            Op::Write { value, .. } | Op::CompareAndSet { value, .. } => *value,
            _ => return None,
        };
        let version = self.version_of(Some(value))?;
        (self.versions[version].writer == Some(id)).then_some(version)
    }

    /// Returns `version` and its ancestors, up to the start of its chain or once around a cycle.
    pub(crate) fn ancestry(&self, version: VersionId) -> Vec<VersionId> {
        let mut path = vec![version];
        let mut at = version;
        while let Parent::From(parent) = self.versions[at].parent {
            if parent == version || path.len() > self.versions.len() {
                break;
            }
            path.push(parent);
            at = parent;
        }
        path
    }

    /// Adds the version that an operation may have written. A write that certainly had no effect is
    /// recorded separately, so that we can trace a read of its value back to it. Fails if the
    /// operation makes it impossible to identify versions by their values.
    fn record_write(&mut self, operation: &Operation) -> Result<(), UnsupportedKey> {
        if is_beyond_registers(&operation.op) {
            return Err(UnsupportedKey::BeyondRegisters);
        }
        let has_failed = matches!(operation.outcome, Outcome::Fail(_));
        let value = match Action::of(&operation.op) {
            Some(Action::Write(Some(value)) | Action::CompareAndSet(_, value)) => value,
            // After a delete, finding the key absent no longer identifies the initial version.
            Some(Action::Write(None)) if !has_failed => return Err(UnsupportedKey::Deletes),
            // Only a `List` gets here without an action.
            Some(Action::Read | Action::Write(None)) | None => return Ok(()),
        };

        let was_refused = matches!(operation.reply(), Some(Reply::Compared { swapped: false, .. }));
        if has_failed || was_refused {
            self.record_failed_write(operation, value);
            return Ok(());
        }

        if self.by_value.insert(value, self.versions.len()).is_some() {
            return Err(UnsupportedKey::RepeatedValues);
        }
        self.versions.push(Version {
            value: Some(value),
            writer: Some(operation.id),
            begin: begin(operation),
            end: end(operation),
            // For a compare-and-set, `link` sets the parent.
            parent: Parent::None,
            // Whether the write certainly took effect. A write with no response is marked later, if
            // its value was seen.
            effective: matches!(operation.outcome, Outcome::Ok(_)),
            witness: None,
            first_read_end: (NEVER, None),
            last_read_begin: (0, None),
        });
        Ok(())
    }

    /// Records a write of `value` that certainly had no effect.
    fn record_failed_write(&mut self, operation: &Operation, value: Value) {
        if let (Op::CompareAndSet { .. }, Outcome::Fail(reason)) =
            (&operation.op, &operation.outcome)
            && &*reason.0 == Reason::MISMATCH
        {
            self.silent_mismatches += 1;
        }
        self.failed.insert(value, operation.id);
    }

    /// Looks up what each compare-and-set expected, now that all values are known.
    fn link(&mut self) {
        for version in 1..self.versions.len() {
            let Some(writer) = self.versions[version].writer else { continue };
            let operation = self.operation(writer);
            let Op::CompareAndSet { expect, .. } = &operation.op else { continue };
            let contradicts_itself = matches!(
                &operation.outcome,
                Outcome::Ok(Reply::Compared { observed, .. }) if observed != expect
            );
            self.versions[version].parent = match self.version_of(*expect) {
                Some(parent) if !contradicts_itself => Parent::From(parent),
                _ => Parent::Impossible,
            };
        }
    }

    /// Records the value that a read or a compare-and-set saw.
    fn record_observation(&mut self, operation: &Operation) {
        match (&operation.op, operation.reply()) {
            (Op::Read { .. }, Some(Reply::Read(value))) => self.record_read(operation, *value),
            (Op::CompareAndSet { expect, .. }, Some(Reply::Compared { swapped, observed })) => {
                if *swapped {
                    self.record_swap(operation.id, *expect, *observed);
                } else if expect == observed {
                    let invalid = InvalidObservation::RefusedMatch { operation: operation.id };
                    self.invalid_observations.push(invalid);
                } else {
                    self.record_read(operation, *observed);
                }
            }
            _ => {}
        }
    }

    /// Records the value that a successful compare-and-set replaced.
    fn record_swap(&mut self, swap: OperationId, expected: Option<Value>, observed: Option<Value>) {
        if expected != observed {
            self.invalid_observations.push(InvalidObservation::SwappedMismatch { operation: swap });
            return;
        }

        match self.version_of(expected) {
            Some(parent) => self.mark_effective(parent, swap),
            None => self.record_unwritten(swap, expected),
        }
    }

    fn record_read(&mut self, operation: &Operation, value: Option<Value>) {
        let Some(version) = self.version_of(value) else {
            return self.record_unwritten(operation.id, value);
        };

        let seen = &mut self.versions[version];
        seen.first_read_end = seen.first_read_end.min((end(operation), Some(operation.id)));
        seen.last_read_begin = seen.last_read_begin.max((begin(operation), Some(operation.id)));
        self.mark_effective(version, operation.id);
    }

    /// Marks a version and its ancestors as effective, because `seen_by` observed it.
    fn mark_effective(&mut self, mut version: VersionId, seen_by: OperationId) {
        let mut witness = seen_by;
        // An acknowledged compare-and-set marks its own ancestors.
        while !self.versions[version].effective {
            self.versions[version].effective = true;
            self.versions[version].witness = Some(witness);

            let Some(writer) = self.versions[version].writer else { return };
            match self.versions[version].parent {
                Parent::None => return,
                Parent::Impossible => {
                    self.invalid_observations
                        .push(InvalidObservation::FromUnwritten { seen_by, swap: writer });
                    return;
                }
                Parent::From(parent) => {
                    version = parent;
                    witness = writer;
                }
            }
        }
    }

    fn record_unwritten(&mut self, seen_by: OperationId, value: Option<Value>) {
        let failed = value.and_then(|value| self.failed.get(&value)).copied();
        self.invalid_observations.push(InvalidObservation::Unwritten { seen_by, failed });
    }
}
