//! Options that resolve ambiguities in a file.
//!
//! Each ambiguity has a flag, and we reject a file whose meaning depends on a missing flag rather
//! than guess. For example, an `:ok` acquire that returns `false` may mean that the lock was held,
//! or just that the request failed, so the user must pass `--ok-false`.

use std::cell::OnceCell;
use std::fmt;
use std::str::FromStr;

use splitbrain_history::level::Level;
use splitbrain_history::{HistoryError, InvalidValue};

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

/// The values of one flag.
pub(crate) trait Choice: Copy + fmt::Display + 'static {
    const FLAG: &str;
    /// Describes a line that needs the flag.
    const WHAT: &str;
    /// All values. The first is the default, and error messages suggest the first two.
    const ALL: &[Self];

    fn given(options: &ReadOptions) -> Option<Self>;
}

macro_rules! choices {
    ($(
        $(#[$doc:meta])* $name:ident, $field:ident, $flag:literal, $what:literal
        { $($(#[$meaning:meta])* $variant:ident $word:literal,)* }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$meaning])* $variant,)* }

        impl Choice for $name {
            const FLAG: &str = $flag;
            const WHAT: &str = $what;
            const ALL: &[Self] = &[$($name::$variant,)*];

            fn given(options: &ReadOptions) -> Option<Self> {
                options.$field
            }

        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self { $($name::$variant => $word,)* })
            }
        }

        impl FromStr for $name {
            type Err = InvalidValue;

            fn from_str(text: &str) -> Result<Self, InvalidValue> {
                match text {
                    $($word => Ok($name::$variant),)*
                    _ => Err(InvalidValue::new([$($word,)*].join(" or "), text)),
                }
            }
        }
    )*};
}

choices! {
    /// What it means when a successful read returns `nil`.
    NilRead, nil_read, "--nil-read", "a read returns nil" {
        /// The key was absent, the set empty, or the counter 0.
        Absent "absent",
        /// The result is unknown, as in Knossos.
        Unknown "unknown",
    }
    /// What determines the event order.
    EventOrder, order, "--order", ":time contradicts the order of the lines" {
        /// The line order.
        Lines "lines",
        /// `:time`. If one operation ends exactly when another process starts one, they overlap.
        Time "time",
    }
    /// How operations are grouped into sessions.
    Sessions, sessions, "--sessions",
    "an operation has no invocation, so it may or may not overlap the one before it" {
        /// One session per process. Without invocations, an operation begins when its process's
        /// previous one ends.
        Process "process",
        /// One session per process. Without invocations, an operation begins when the previous
        /// line's operation ends.
        Serial "serial",
        /// No sessions: each operation has its own client.
        None "none",
        /// A process starts a new session after each indeterminate operation, as if it reconnected.
        UntilInfo "until-info",
    }
    /// What it means when a compare-and-set or an acquire is `:ok` with the value `false`.
    OkFalse, ok_false, "--ok-false", "an acquire returns false" {
        /// The store rejected the request because the value differed or the lock was held.
        Refused "refused",
        /// The request had no effect, for any reason, as with `:fail`.
        Failed "failed",
    }
    /// Which event has the written value, if the invocation and the completion differ.
    Written, written, "--written",
    "a write completes with a different value than it was invoked with" {
        /// The invocation. The completion holds something else, such as a revision.
        Invocation "invocation",
        /// The completion.
        Completion "completion",
    }
    /// What `[a b]` means as a register operation's value.
    Pairs, pairs, "--pairs",
    "a read names no key and returns a pair" {
        /// A key and a value, as with Jepsen's `independent`.
        Keys "keys",
        /// A single value, in a file with only one register.
        Values "values",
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
        C::given(self.options).unwrap_or(C::ALL[0])
    }

    /// Like [`Choices::get`], for a line whose meaning depends on the value. If the flag is
    /// missing, we'll reject the file.
    pub(crate) fn ask<C: Choice>(&self, line: u64) -> C {
        if C::given(self.options).is_none() {
            self.refuse(line, C::WHAT, C::FLAG, [C::ALL[0], C::ALL[1]]);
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
