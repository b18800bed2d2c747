//! The ways in which a test can record calls that we cannot check.

use splitbrain_history::InvalidOperations;
use splitbrain_history::level::Level;

use super::{Request, Response};

/// Why recorded calls cannot be checked. The report is then undecided, and shows this message.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidCalls {
    #[error("no call was recorded, so nothing can be checked")]
    Empty,
    #[error("{0} needs times, and a recorder has no clock")]
    NeedsTimes(Level),
    #[error(
        "{level} needs the order of each client's calls, but c{client} has two open at event \
         {event}; give each task a separate client number"
    )]
    ConcurrentClient { level: Level, client: u32, event: u64 },
    #[error("expected one data type, got {0:?} and {1:?}; use a recorder for each")]
    MixedTypes(Request, Request),
    #[error("the call at event {event}: {response:?} is not a valid response to {request:?}")]
    WrongResponse { event: u64, request: Request, response: Response },
    #[error("the call at event {event}: expected a step on a register or a list, got {step:?}")]
    WrongStep { event: u64, step: Request },
    /// Holds the model's input, formatted with `Debug`.
    #[error("{0} has no partition, although other calls have one")]
    NoPartition(String),
    #[error(transparent)]
    Operations(#[from] InvalidOperations),
}
