//! The flags of `splitbrain check` that say what an ambiguous file means.

use clap::Args;
use splitbrain_workloads::import::{EventOrder, NilRead, OkFalse, Pairs, Sessions, Written};

/// A verdict that depends on one of these is undecided until the flag is given.
const HEADING: &str = "Ambiguous files";

#[derive(Debug, Args)]
pub(in crate::cli) struct Meanings {
    /// What a successful read of nil means: `absent` (nothing was there) or `unknown` (no result)
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) nil_read: Option<NilRead>,
    /// What orders the events: `lines` or `time`
    #[arg(long, value_name = "BY", help_heading = HEADING)]
    pub(super) order: Option<EventOrder>,
    /// Which operations are one session: those of a `process`, those of a process `until-info` (up to an
    /// unknown outcome), or `none`; `serial` is like `process`, and operations without invocations do not overlap
    #[arg(long, value_name = "WHICH", help_heading = HEADING)]
    pub(super) sessions: Option<Sessions>,
    /// What :ok with false means for a compare-and-set or acquire: `refused` (the value differed, the lock
    /// was held) or `failed` (for any reason)
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) ok_false: Option<OkFalse>,
    /// Which value was written if the two events of a write differ: that of the `invocation` or of the
    /// `completion`
    #[arg(long, value_name = "EVENT", help_heading = HEADING)]
    pub(super) written: Option<Written>,
    /// What pairs such as [1 2] are in a history of registers: `keys` with their values, or `values`
    #[arg(long, value_name = "MEANING", help_heading = HEADING)]
    pub(super) pairs: Option<Pairs>,
}
