//! Errors from opening a log. Errors while writing are plain `io::Error`s, and stop the process.

use std::io;
use std::path::PathBuf;

/// Why a log couldn't be opened. The records on disk are left unchanged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    #[error(
        "cannot {action} {path}: {problem}; help: check that the directory exists and belongs to \
         this user, and that the disk is neither full nor failing"
    )]
    Io { action: &'static str, path: PathBuf, problem: io::Error },
    #[error(
        "the log in {dir} is open in another process; help: stop the other node, or give this one \
         its own data directory"
    )]
    Locked { dir: PathBuf },
    #[error(
        "segment size of {got} bytes: expected a multiple of {page} from {least} to {most}; \
         help: leave it out for the default of 16777216"
    )]
    SegmentSize { got: u64, page: u64, least: u64, most: u64 },
    #[error(
        "unknown file {path} in the log: expected only names such as 0000000001.log; help: move \
         the file out of the directory"
    )]
    UnknownFile { path: PathBuf },
    #[error(
        "a file of the log is missing in {dir}: expected {expected:010}.log, got \
         {got:010}.log; help: put the file back; or remove the data directory, and let the node \
         join as a new one"
    )]
    MissingSegment { dir: PathBuf, expected: u64, got: u64 },
    #[error(
        "{path} has log format {got}, but this version needs {expected}; help: start the version \
         of splitbrain that wrote it, or give this node an empty directory"
    )]
    Version { path: PathBuf, expected: u32, got: u32 },
    #[error(
        "{path} belongs to another {what}: expected {expected}, got {got}; help: start this node \
         with its own data directory, or with an empty one"
    )]
    Foreign { path: PathBuf, what: &'static str, expected: u64, got: u64 },
    /// Bytes that were synced have changed. This is not a torn tail.
    #[error(
        "{path} is damaged at byte {offset}: expected {expected}, got {got}; help: acknowledged \
         writes may be lost here; restore the directory from a copy, or remove it and let the node \
         join as a new one"
    )]
    Damaged { path: PathBuf, offset: u64, expected: String, got: String },
}

impl LogError {
    pub(super) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> LogError {
        let path = path.into();
        move |problem| LogError::Io { action, path, problem }
    }
}
