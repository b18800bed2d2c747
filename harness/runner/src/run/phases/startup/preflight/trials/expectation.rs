//! What a trial expects from one response.

use std::fmt;

use splitbrain_history::operation::{Key, Outcome, Reply, StepReply, Value};

/// A condition on an operation's outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Expect {
    /// Any response that the checkers wouldn't consider a phantom or malformed. Errors are fine
    /// too.
    Valid,
    /// An error.
    Error,
    /// A success. If the operation has a condition, it held.
    Success,
    /// The operation's condition didn't hold.
    Unmet,
    /// A compare-and-set didn't match. If the store reports what it found, it must be this value.
    Mismatch(Value),
    /// A success with this value, possibly among others.
    Value(Value),
    /// A success with at least one value.
    AnyValue,
    /// A success without a value.
    NoValue,
    /// Like [`Expect::NoValue`], for a key that was never written.
    Absent,
    /// Like [`Expect::Valid`], but without this value.
    Without(Value),
    /// Siblings with a context.
    Context,
    /// An event for this write.
    Event(Key, Value),
}

impl Expect {
    /// Returns whether every store error satisfies this condition.
    pub(crate) fn accepts_errors(&self) -> bool {
        matches!(self, Expect::Valid | Expect::Error | Expect::Without(_))
    }

    /// Returns whether `outcome` satisfies the condition.
    pub(crate) fn is_met_by(&self, outcome: &Outcome) -> bool {
        if outcome.as_invalid().is_some() {
            return false;
        }

        let Outcome::Ok(reply) = outcome else {
            return match self {
                Expect::Unmet | Expect::Mismatch(_) => outcome.is_unmet_condition(),
                _ => self.accepts_errors(),
            };
        };

        let values = values_in(reply);
        match self {
            Expect::Valid => true,
            Expect::Error => false,
            Expect::Success => !outcome.is_unmet_condition(),
            Expect::Unmet => outcome.is_unmet_condition(),
            Expect::Mismatch(value) => outcome.is_unmet_condition() && values.contains(value),
            Expect::Value(value) => values.contains(value),
            Expect::AnyValue => !values.is_empty(),
            Expect::NoValue | Expect::Absent => values.is_empty(),
            Expect::Without(value) => !values.contains(value),
            Expect::Context => matches!(reply, Reply::Siblings(read) if !read.context.is_empty()),
            Expect::Event(key, value) => {
                let Reply::Watched(watched) = reply else { return false };
                watched.events.iter().any(|event| event.key == *key && event.value == Some(*value))
            }
        }
    }
}

/// Returns the stored values in a reply.
fn values_in(reply: &Reply) -> Vec<Value> {
    match reply {
        Reply::Read(value) | Reply::Dequeued(value) | Reply::Compared { observed: value, .. } => {
            value.iter().copied().collect()
        }
        Reply::Listed(values) => values.clone(),
        Reply::Siblings(siblings) => siblings.values.iter().copied().collect(),
        Reply::Polled(messages) => messages.iter().map(|message| message.value).collect(),
        Reply::Transacted { results, .. } => results.iter().flat_map(values_in_step).collect(),
        _ => Vec::new(),
    }
}

fn values_in_step(result: &StepReply) -> Vec<Value> {
    match result {
        StepReply::Read(value) => value.iter().copied().collect(),
        StepReply::Listed(values) => values.clone(),
        StepReply::Incremented(sum) => vec![*sum],
        StepReply::Done => Vec::new(),
    }
}

/// Formats the text that follows "expected" in a message.
impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expect::Valid => f.write_str("a valid response"),
            Expect::Error => f.write_str("an error"),
            Expect::Success => f.write_str("a success"),
            Expect::Unmet => f.write_str("that its condition does not hold"),
            Expect::Mismatch(value) => write!(f, "a mismatch with the current value {value}"),
            Expect::Value(value) => write!(f, "the value {value}"),
            Expect::AnyValue => f.write_str("a value"),
            Expect::NoValue => f.write_str("no value"),
            Expect::Absent => f.write_str("an absent key"),
            Expect::Without(value) => write!(f, "a valid response without another key's {value}"),
            Expect::Context => f.write_str("a context"),
            Expect::Event(key, value) => write!(f, "an event for {key}={value}"),
        }
    }
}
