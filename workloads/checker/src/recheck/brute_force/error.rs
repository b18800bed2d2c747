//! The reasons why the second checker gives no opinion.

/// Why a file could not be checked by brute force.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum NoOpinion {
    #[error("undecided: the file does not start with a version 1 header")]
    NoHeader,
    #[error("undecided: the file has no trailer")]
    NoTrailer,
    #[error("undecided: {found} events of {expected}")]
    MissingEvents { found: usize, expected: usize },
    #[error("undecided: line {line}: {why}")]
    Malformed { line: usize, why: String },
    #[error("undecided: line {0} does not follow from the others")]
    Inconsistent(usize),

    #[error("{0} is not defined by an order of operations")]
    UnsupportedLevel(String),
    #[error("the second checker does not support \"{op}\" under {level}")]
    UnsupportedUnderLevel { op: String, level: String },
    #[error("\"{op}\" is not {expected}")]
    UnsupportedOperation { op: String, expected: &'static str },
    #[error("reads that may be stale are not checked at other levels")]
    StaleReads,
    #[error("undecided: expected operations on one key")]
    SeveralKeys,
    #[error("undecided: expected adds of 1 and at most {0} reads")]
    UnsupportedCounter(usize),

    #[error("undecided: expected at most {limit} operations to try in every order, got {count}")]
    TooManyOperations { limit: usize, count: usize },
    #[error("undecided: more than {limit} {what}")]
    OverLimit { limit: u64, what: &'static str },
}
