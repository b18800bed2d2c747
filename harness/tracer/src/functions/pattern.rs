//! A pattern that matches function names.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_record::InvalidValue;

/// Text that a function's name must contain, with `*` as a wildcard. No other character is special,
/// so a name such as `main.(*Log).Append` matches itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
pub struct FunctionPattern(String);

impl FunctionPattern {
    /// Returns whether a function name matches.
    pub fn matches(&self, name: &str) -> bool {
        let after_all_parts =
            self.0.split('*').try_fold(name, |rest, part| Some(rest.split_once(part)?.1));
        after_all_parts.is_some()
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for FunctionPattern {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<FunctionPattern, InvalidValue> {
        if text.is_empty() {
            return Err(InvalidValue::new("all or part of a function name", text));
        }
        Ok(FunctionPattern(text))
    }
}

impl fmt::Display for FunctionPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_pattern_must_occur_in_order() {
        let matches =
            |pattern: &str| FunctionPattern(pattern.into()).matches("log.(*Log[int]).Append");

        assert!(["Append", "log.*Append", "log.(*Log[int]).Append", "*"].into_iter().all(matches));
        assert!(!["append", "Append*log"].into_iter().any(matches));
    }
}
