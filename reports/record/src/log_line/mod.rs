//! Recognizes what a store logs. The testbed does that while the store runs, and the judge afterwards.

mod template;

pub use template::{occurs, template};

/// The C library's messages for a failing disk (strerror(3)), in lower case, as Go prints them.
const DISK_ERRORS: [&str; 3] = ["no space left on device", "input/output error", "file too large"];

/// How glibc's allocator, its hardening checks and the sanitizers report corrupted memory.
pub const MEMORY_ERRORS: [&str; 14] = [
    "free(): ",
    "malloc(): ",
    "realloc(): ",
    "malloc_consolidate(): ",
    "munmap_chunk(): ",
    "double free or corruption",
    "corrupted size vs. prev_size",
    "corrupted double-linked list",
    "*** stack smashing detected ***",
    "*** buffer overflow detected ***",
    "ERROR: AddressSanitizer: ",
    "ERROR: HWAddressSanitizer: ",
    "WARNING: MemorySanitizer: ",
    "ThreadSanitizer: heap-use-after-free",
];

/// Returns where a disk error's message ends in a log line, if the line has one.
pub fn disk_error_in(line: &str) -> Option<usize> {
    let line = line.to_ascii_lowercase();
    DISK_ERRORS.iter().find_map(|error| Some(line.find(error)? + error.len()))
}

/// Returns whether a log line reports corrupted memory. glibc's messages begin a line, unlike a store's own
/// message about a call to `malloc` that failed.
pub fn is_memory_error(line: &str) -> bool {
    let reports = |error: &&str| {
        let is_about_call = error.ends_with("(): ");
        if !is_about_call {
            return line.contains(error);
        }
        line.strip_prefix(error).is_some_and(|rest| rest.starts_with(char::is_lowercase))
    };
    MEMORY_ERRORS.iter().any(reports)
}
