//! What a read must show after a probe has written its key.

use splitbrain_workloads::operation::{Reply, Value};

/// The first value of probes. It is above those of any load, and fits into 32 bits.
pub(super) const FIRST_VALUE: i64 = 1_000_000_000;

/// The visible result of an acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// This value or a greater one. Probes write growing values, so a repetition of the write counts too.
    AtLeast(Value),
    /// The element is no longer in its queue.
    Dequeued(Value),
    /// Neither a value of a probe, nor the one that the final read returned.
    Deleted { final_value: Option<Value> },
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
            Effect::AtLeast(written) => held.iter().any(|value| *value >= written),
            Effect::Dequeued(element) => !held.contains(&element),
            Effect::Deleted { final_value } => {
                held.iter().all(|value| value.0 < FIRST_VALUE && Some(*value) != final_value)
            }
        }
    }
}
