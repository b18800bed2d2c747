//! The `splitbrain check` options that resolve ambiguities in a history file.

use clap::Args;
use splitbrain_import::{EventOrder, NilRead, OkFalse, Pairs, Sessions, Written};

/// The help heading for these options. If a file's meaning depends on one of them, we reject the
/// file until the option is given.
const HEADING: &str = "Ambiguous files";

#[derive(Debug, Args)]
pub(super) struct AmbiguityArgs {
    /// Meaning of a successful read of nil: `absent` (the key had no value) or `unknown` (no
    /// result)
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) nil_read: Option<NilRead>,
    /// Event order: by `lines` or by `time`
    #[arg(long, value_name = "BY", help_heading = HEADING)]
    pub(super) order: Option<EventOrder>,
    /// Extent of a session: a `process`, a process `until-info` (up to an unknown outcome), or
    /// `none`; `serial` is like `process`, and assumes that operations without invocations do not
    /// overlap
    #[arg(long, value_name = "WHICH", help_heading = HEADING)]
    pub(super) sessions: Option<Sessions>,
    /// Meaning of :ok with false for a compare-and-set or acquire: `refused` (the value differed,
    /// or the lock was held) or `failed` (for any reason)
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) ok_false: Option<OkFalse>,
    /// Event that holds the written value, if a write's two events differ: `invocation` or `completion`
    #[arg(long, value_name = "EVENT", help_heading = HEADING)]
    pub(super) written: Option<Written>,
    /// Meaning of pairs such as [1 2] in a register history: `keys` with their values, or `values`
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) pairs: Option<Pairs>,
    /// Unknown event field that is safe to ignore; can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', help_heading = HEADING)]
    pub(super) ignore_field: Vec<String>,
}
