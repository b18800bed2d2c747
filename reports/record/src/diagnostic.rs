//! An error type that tells the user what to do next.

use std::fmt::Display;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An error with a message and a help text. It prints as the message, followed by `= help: ...` on
/// the next line.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    thiserror::Error,
    JsonSchema,
)]
#[error("{message}\n  = help: {help}")]
pub struct Diagnostic {
    /// What is wrong, and where.
    pub message: String,
    /// The next step.
    pub help: String,
}

impl Diagnostic {
    /// Creates an error from any displayable message and help text.
    pub fn new(message: impl Display, help: impl Display) -> Diagnostic {
        Diagnostic { message: message.to_string(), help: help.to_string() }
    }
}

/// Several errors that are reported together. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\nerror: "))]
pub struct Diagnostics(pub Vec<Diagnostic>);
