//! The reasons why a test or a plan is left out.

use splitbrain_record::Diagnostic;

/// Why a choice of parts gives no plan. Reports list these messages under "Not tested".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Refusal {
    /// The target lacks something that the plan needs, or does not guarantee to survive it.
    #[error("{0}")]
    Unsupported(String),
    /// The target supports the plan, but this machine does not.
    #[error("{}", .0.message)]
    Machine(Diagnostic),
    /// A part is not valid for any target.
    #[error("{0}")]
    Malformed(String),
}

impl Refusal {
    pub(crate) fn unsupported(why: impl ToString) -> Refusal {
        Refusal::Unsupported(why.to_string())
    }
}
