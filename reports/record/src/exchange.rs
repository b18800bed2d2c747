//! `exchanges.jsonl`: what the clients and the store really sent each other.
//!
//! The history only has our reading of a response, such as "ok". If the target misreads
//! `200 {"stored":false}`, this file shows it. No verdict depends on the file.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::ClientId;
use splitbrain_history::{Micros, Operation};

/// The version of `exchanges.jsonl` that this build writes.
pub const EXCHANGES_VERSION: u32 = 1;

/// One request and its response, with secrets masked and the middle of a long text cut out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exchange {
    /// The request.
    pub request: String,
    /// The response; `None` if no complete one arrived.
    pub response: Option<String>,
}

/// The file's first line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExchangesHeader {
    /// The [`EXCHANGES_VERSION`].
    pub version: u32,
}

/// Identifies an operation. Unlike its number, this is the same in the history of a crash image.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub struct Invocation {
    /// The client.
    pub client: ClientId,
    /// When it sent the operation.
    pub us: Micros,
}

impl From<&Operation> for Invocation {
    fn from(operation: &Operation) -> Invocation {
        Invocation { client: operation.client, us: operation.invoked.at }
    }
}

/// Every other line of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExchangesLine {
    /// The operation.
    pub of: Invocation,
    /// Its exchanges, in order. The last one decided the outcome.
    pub exchanges: Vec<Exchange>,
}

/// The exchanges of a run's operations.
pub type Exchanges = BTreeMap<Invocation, Vec<Exchange>>;
