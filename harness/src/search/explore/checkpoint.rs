//! The diary of a search through plans: what was run and where it led, one line each, so that a
//! search that was ended goes on where it was.

use serde::{Deserialize, Serialize};
use splitbrain_reports::record::RunResult;

pub use crate::results::checkpoint::{line, note, open, read};

/// The version of the diary that this build reads and writes.
pub const VERSION: u32 = 1;

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Entry {
    /// The first line: whose search it is.
    Explore {
        /// [`VERSION`] of the writer.
        version: u32,
        /// Target, workload and load of every plan, as a suite.
        base: String,
        /// The seed of all chance.
        seed: String,
    },
    /// A plan was run.
    Run {
        /// Its number.
        number: u64,
        /// The plan, as a suite.
        plan: String,
        /// The states that it was the first to reach.
        new: Vec<String>,
        /// What came of it.
        result: RunResult,
    },
}
