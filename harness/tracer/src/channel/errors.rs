//! Preserves an error's help text when the error crosses a channel or reaches the user.

use splitbrain_record::Diagnostic;

/// Finds the [`Diagnostic`] in an error chain, and prefixes its message with the contexts that wrap
/// it.
pub fn find_diagnostic(error: &anyhow::Error) -> Option<Diagnostic> {
    let mut contexts = String::new();
    for cause in error.chain() {
        if let Some(Diagnostic { message, help }) = cause.downcast_ref() {
            return Some(Diagnostic::new(contexts + message, help));
        }
        contexts += &format!("{cause}: ");
    }

    None
}
