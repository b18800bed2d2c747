//! Options that resolve ambiguities in a file.
//!
//! Each ambiguity has a flag, and we reject a file whose meaning depends on a missing flag rather
//! than guess. For example, an `:ok` acquire that returns `false` may mean that the lock was held,
//! or just that the request failed, so the user must pass `--ok-false`.

use std::cell::OnceCell;
use std::fmt;

use splitbrain_history::level::Level;
use splitbrain_history::{HistoryError, InvalidValue};
use strum::{Display, EnumString, VariantArray};

use crate::{Format, ModelName};

/// What the caller knows about a file. By default, we detect everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// `--format`; otherwise detected from the first bytes.
    pub format: Option<Format>,
    /// `--model`; otherwise detected from the operations.
    pub model: Option<ModelName>,
    /// `--initial`.
    pub initial: Option<String>,
    /// `--nil-read`.
    pub nil_read: Option<NilRead>,
    /// `--order`.
    pub order: Option<EventOrder>,
    /// `--sessions`.
    pub sessions: Option<Sessions>,
    /// `--ok-false`.
    pub ok_false: Option<OkFalse>,
    /// `--written`.
    pub written: Option<Written>,
    /// `--pairs`.
    pub pairs: Option<Pairs>,
    /// `--ignore-field`: unknown event fields that don't change what an operation means.
    pub ignored_fields: Vec<String>,
    /// `--consistency`. The file may be ambiguous about things that this level doesn't depend on,
    /// such as real time.
    pub level: Option<Level>,
}

/// The values of one flag. The first is the default, and error messages suggest the first two.
pub(crate) trait Choice: Copy + fmt::Display + VariantArray {
    const FLAG: &str;
    /// Describes a line that needs the flag.
    const WHAT: &str;

    fn given(options: &ReadOptions) -> Option<Self>;
}

/// Returns the error for a text that is none of the flag's values.
fn invalid<C: Choice>(text: &str) -> InvalidValue {
    let values: Vec<_> = C::VARIANTS.iter().map(ToString::to_string).collect();
    InvalidValue::new(values.join(" or "), text)
}

/// What it means when a successful read returns `nil`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum NilRead {
    /// The key was absent, the set empty, or the counter 0.
    Absent,
    /// The result is unknown, as in Knossos.
    Unknown,
}

impl Choice for NilRead {
    const FLAG: &str = "--nil-read";
    const WHAT: &str = "a read returns nil";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.nil_read
    }
}

/// What determines the event order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum EventOrder {
    /// The line order.
    Lines,
    /// `:time`. If one operation ends exactly when another process starts one, they overlap.
    Time,
}

impl Choice for EventOrder {
    const FLAG: &str = "--order";
    const WHAT: &str = ":time contradicts the order of the lines";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.order
    }
}

/// How operations are grouped into sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum Sessions {
    /// One session per process. Without invocations, an operation begins when its process's
    /// previous one ends.
    Process,
    /// One session per process. Without invocations, an operation begins when the previous
    /// line's operation ends.
    Serial,
    /// No sessions: each operation has its own client.
    None,
    /// A process starts a new session after each indeterminate operation, as if it reconnected.
    UntilInfo,
}

impl Choice for Sessions {
    const FLAG: &str = "--sessions";
    const WHAT: &str =
        "an operation has no invocation, so it may or may not overlap the one before it";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.sessions
    }
}

/// What it means when a compare-and-set or an acquire is `:ok` with the value `false`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum OkFalse {
    /// The store rejected the request because the value differed or the lock was held.
    Refused,
    /// The request had no effect, for any reason, as with `:fail`.
    Failed,
}

impl Choice for OkFalse {
    const FLAG: &str = "--ok-false";
    const WHAT: &str = "an acquire returns false";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.ok_false
    }
}

/// Which event has the written value, if the invocation and the completion differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum Written {
    /// The invocation. The completion holds something else, such as a revision.
    Invocation,
    /// The completion.
    Completion,
}

impl Choice for Written {
    const FLAG: &str = "--written";
    const WHAT: &str = "a write completes with a different value than it was invoked with";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.written
    }
}

/// What `[a b]` means as a register operation's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, EnumString, VariantArray)]
#[strum(serialize_all = "kebab-case", parse_err_ty = InvalidValue, parse_err_fn = invalid::<Self>)]
pub enum Pairs {
    /// A key and a value, as with Jepsen's `independent`.
    Keys,
    /// A single value, in a file with only one register.
    Values,
}

impl Choice for Pairs {
    const FLAG: &str = "--pairs";
    const WHAT: &str = "a read names no key and returns a pair";

    fn given(options: &ReadOptions) -> Option<Self> {
        options.pairs
    }
}

/// The caller's options, and the first ambiguity that they don't resolve.
pub(crate) struct Choices<'r> {
    pub(crate) options: &'r ReadOptions,
    ambiguity: OnceCell<HistoryError>,
}

impl<'r> Choices<'r> {
    pub(crate) fn new(options: &'r ReadOptions) -> Self {
        Choices { options, ambiguity: OnceCell::new() }
    }

    /// Returns the given or default value.
    pub(crate) fn get<C: Choice>(&self) -> C {
        C::given(self.options).unwrap_or(C::VARIANTS[0])
    }

    /// Like [`Choices::get`], for a line whose meaning depends on the value. If the flag is
    /// missing, we'll reject the file.
    pub(crate) fn ask<C: Choice>(&self, line: u64) -> C {
        if C::given(self.options).is_none() {
            self.refuse(line, C::WHAT, C::FLAG, [C::VARIANTS[0], C::VARIANTS[1]]);
        }
        self.get()
    }

    /// Marks the file for rejection, because a line's meaning depends on which of two values a flag
    /// has.
    pub(crate) fn refuse(
        &self,
        line: u64,
        what: &'static str,
        flag: &'static str,
        values: [impl ToString; 2],
    ) {
        self.ambiguity.get_or_init(|| HistoryError::Ambiguous {
            line,
            what,
            flag,
            values: values.map(|value| value.to_string()),
        });
    }

    /// Returns whether the level depends on the order between different clients' events.
    pub(crate) fn needs_real_time(&self) -> bool {
        self.options.level.is_none_or(Level::needs_real_time)
    }

    /// Fails if the file was ambiguous. We wait until the end, because a syntax error would be the
    /// more useful message.
    pub(crate) fn finish(self) -> Result<(), HistoryError> {
        self.ambiguity.into_inner().map_or(Ok(()), Err)
    }
}
