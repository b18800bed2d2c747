//! Maps between sequence numbers and line numbers in an imported file.
//!
//! Normally, an event's sequence number is simply its line number. But if the file only has
//! completions, we must infer the invocations, and need room for them. Each line then gets three
//! consecutive numbers: one for its own invocation if it's a final read, one for the completion,
//! and one for the process's next invocation.

/// The maximum number of operations. We hold them all in memory, and their IDs must fit in 32 bits.
pub const OPERATIONS_MAX: usize = 100_000_000;

/// Where the completions' sequence numbers start. Lower numbers are reserved for operations that
/// are already open when the file starts.
const COMPLETIONS_BASE: u64 = OPERATIONS_MAX as u64;

/// Returns the sequence number for a line's completion, in a file without invocations.
pub fn completion_seq(line: u64) -> u64 {
    COMPLETIONS_BASE + 3 * line + 1
}

/// Returns the line number that a sequence number refers to.
pub fn line(seq: u64) -> u64 {
    if seq > COMPLETIONS_BASE { (seq - COMPLETIONS_BASE) / 3 } else { seq }
}
