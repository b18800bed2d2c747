//! Process exits that a target declares to be intentional.

use std::fmt;
use std::str::FromStr;

use nix::sys::signal::Signal;
use splitbrain_config::as_text;
use splitbrain_history::InvalidValue;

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
