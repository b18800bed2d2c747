//! What a read must show after a probe has written its key.

use std::fmt;

use splitbrain_workloads::operation::{Reply, Value};

use super::answers;

/// The first value of probes. It is above those of any load, and fits into 32 bits.
pub(super) const FIRST_VALUE: i64 = 1_000_000_000;

/// The visible result of the acknowledged writes to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// What the final read returned, because no probe has written the key yet.
    Unchanged(Option<Value>),
    /// This value or a greater one. Probes write growing values, so a repetition of the write counts too.
    AtLeast(Value),
    /// The element is no longer in its queue.
    Dequeued(Value),
    /// Neither a value of a probe, nor the one that the final read returned.
    Deleted { final_value: Option<Value> },
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Effect::Unchanged(value) => {
                write!(f, "the final read had returned {}", answers::shown(value))
            }
            Effect::AtLeast(value) => write!(f, "a write that leaves {value} was acknowledged"),
            Effect::Dequeued(element) => write!(f, "{element} had been dequeued"),
            Effect::Deleted { .. } => write!(f, "a delete was acknowledged"),
        }
    }
}

impl Effect {
    pub(super) fn is_shown_by(self, reply: &Reply) -> bool {
        let held: Vec<Value> = match reply {
            Reply::Read(held) => held.iter().copied().collect(),
            Reply::Listed(held) => held.clone(),
            Reply::Siblings(held) => held.values.iter().copied().collect(),
            _ => return false,
        };

        match self {
            Effect::Unchanged(value) => held == value.as_slice(),
            Effect::AtLeast(written) => held.iter().any(|value| *value >= written),
            Effect::Dequeued(element) => !held.contains(&element),
            Effect::Deleted { final_value } => {
                held.iter().all(|value| value.0 < FIRST_VALUE && Some(*value) != final_value)
            }
        }
    }
}
