//! The ways in which filling in a template can fail.

use splitbrain_results::secret::UnsetVariable;

/// Why a template cannot become a command line or a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum TemplateError {
    #[error(transparent)]
    Environment(#[from] UnsetVariable),
    #[error("unclosed quote in `{0}`")]
    UnclosedQuote(String),
    #[error("unclosed quote in the setting `{0}`")]
    UnclosedQuoteInSetting(String),
    #[error("a word in the setting `{0}` starts with `#`; put it in quotes, or remove the comment")]
    CommentInSetting(String),
    #[error("expected a command line, but `{0}` expands to nothing")]
    EmptyCommand(String),
    #[error(
        "`{{{name}}}` is secret, so it cannot be inserted into a script. Write \"${variable}\" \
         instead"
    )]
    SecretInScript { name: String, variable: String },
    #[error(
        "`{placeholder}` has spaces or special characters, so it cannot be inserted into a script. \
         Write \"${variable}\" instead, and put `env {variable}={placeholder}` before the command \
         or define it in `vars`"
    )]
    UnsafeInScript { placeholder: String, variable: String },
}
