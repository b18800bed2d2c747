//! Keeps the help text of an error that crosses a channel or reaches the user.

use splitbrain_record::Diagnostic;

/// Returns the [`Diagnostic`] in an error, with the contexts above it in front of its message.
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
