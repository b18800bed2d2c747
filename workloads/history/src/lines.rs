//! The relation between sequence numbers and the lines of an imported file.
//!
//! They are equal, unless the file has only completions. Each line then has three numbers: the invocation of a
//! final read, the completion, and the invocation of the process's next operation.

/// The maximum number of operations. All are held in memory, and their IDs must fit into 32 bits.
pub const OPERATIONS_MAX: usize = 100_000_000;

/// Lower numbers are for the operations that are open from the start of the file.
const COMPLETIONS_BASE: u64 = OPERATIONS_MAX as u64;

/// Returns the sequence number of a line's completion in a file without invocations.
pub fn completion_seq(line: u64) -> u64 {
    COMPLETIONS_BASE + 3 * line + 1
}

/// Returns the line of the event with a sequence number.
pub fn line(seq: u64) -> u64 {
    if seq > COMPLETIONS_BASE { (seq - COMPLETIONS_BASE) / 3 } else { seq }
}
