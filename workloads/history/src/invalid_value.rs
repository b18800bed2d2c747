//! The error for a text that cannot be parsed as a value, such as `2min` for a time.

use std::fmt::Display;

use serde::de::{Error, Unexpected};

/// A text that is not a valid value of its type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, got \"{got}\"")]
pub struct InvalidValue {
    /// What a valid value looks like, as a noun phrase: "a node such as n1".
    pub expected: String,
    /// The text.
    pub got: String,
}

impl InvalidValue {
    /// Creates the error for the text `got`.
    pub fn new(expected: impl Display, got: impl Display) -> InvalidValue {
        InvalidValue { expected: expected.to_string(), got: got.to_string() }
    }

    /// Converts this into a deserializer's error. Unlike `Error::custom`, this keeps the two parts
    /// separate, so that a reader can print the expectation beside the source line.
    pub fn into_serde<E: Error>(self) -> E {
        E::invalid_value(Unexpected::Str(&self.got), &self.expected.as_str())
    }
}
