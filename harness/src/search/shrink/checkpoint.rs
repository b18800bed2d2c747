//! The diary of a search: every plan that was tried and what came of it, one line each, so that an
//! interrupted search goes on where it was. It holds answers alone; the search finds the plans
//! again by itself, and a diary whose plans are others is refused.

use serde::{Deserialize, Serialize};

pub use crate::results::checkpoint::{line, note, open, read};

/// The version of the diary that this build reads and writes.
pub const VERSION: u32 = 1;

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Entry {
    /// The first line: whose search it is.
    Shrink {
        /// [`VERSION`] of the writer.
        version: u32,
        /// The plan that it began with, as a suite.
        plan: String,
    },
    /// How often the recorded plan failed.
    Original {
        /// Runs that failed.
        failed: u64,
        /// Runs that were decided.
        of: u64,
    },
    /// A plan was tried.
    Step {
        /// The plan, as a suite.
        plan: String,
        /// Whether it is believed to fail.
        fails: bool,
        /// Runs that took.
        runs: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diary_reads_what_it_writes_without_half_a_last_line() {
        let entries = [
            Entry::Shrink { version: VERSION, plan: "suite: s\nruns: []\n".to_string() },
            Entry::Original { failed: 3, of: 4 },
            Entry::Step { plan: "suite: t\n".to_string(), fails: true, runs: 2 },
        ];
        let text: String = entries.iter().map(line).collect();
        assert_eq!(read::<Entry>(&text).unwrap(), entries);
        assert_eq!(read::<Entry>(&text[..text.len() - 3]).unwrap(), entries[..2]);
        assert_eq!(read::<Entry>("").unwrap(), []);
        let error = read::<Entry>("{}\n").unwrap_err();
        assert!(error.starts_with("line 1:"), "{error}");
    }
}
