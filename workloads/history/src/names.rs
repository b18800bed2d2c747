//! Formats the counts in messages.

/// Formats a count with its noun: `1 key`, `3 keys`.
pub fn counted(number: u64, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}
