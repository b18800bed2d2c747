//! Process exits that a target declares to be intentional.

use std::fmt;
use std::str::FromStr;

use nix::sys::signal::Signal;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::as_text;
use splitbrain_history::InvalidValue;

/// The exits that are a store's intended reaction to a fault, and therefore not crashes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct ExitsByDesign {
    /// Exits after a disk error or data damage, in addition to ordinary error codes. A panic or a
    /// signal such as `SIGABRT` is allowed only in that case; other exits are allowed under any
    /// fault.
    pub disk_error: Vec<AllowedExit>,
    /// Exits after a node loses its peers or its lease. Allowed under any fault.
    pub cut_off: Vec<AllowedExit>,
}

impl ExitsByDesign {
    /// Returns whether no exit is declared.
    pub fn is_empty(&self) -> bool {
        self.disk_error.is_empty() && self.cut_off.is_empty()
    }
}

/// An exit code such as `3`, or a signal such as `SIGABRT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedExit {
    /// The process returns this code.
    Code(u8),
    /// The process is killed by this signal.
    Signal(Signal),
}

impl fmt::Display for AllowedExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AllowedExit::Code(code) => code.fmt(f),
            AllowedExit::Signal(signal) => signal.fmt(f),
        }
    }
}

impl FromStr for AllowedExit {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<AllowedExit, InvalidValue> {
        if let Ok(code) = text.parse() {
            return Ok(AllowedExit::Code(code));
        }
        text.parse().map(AllowedExit::Signal).map_err(|_| {
            InvalidValue::new("an exit code up to 255 or a signal such as `SIGABRT`", text)
        })
    }
}

as_text!(AllowedExit, { "type": ["string", "integer"], "examples": ["SIGABRT"] });
