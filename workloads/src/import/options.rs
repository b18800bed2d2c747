//! Options for the cases in which a file's format leaves the meaning open.
//!
//! Each case has a flag. If the flag is not given, the reader uses its first value and reports an
//! [`Ambiguity`]. [`crate::judge::file()`] then also judges the file with the second value.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;

use crate::import::{Format, ModelName};

/// The caller's knowledge about a file. By default, everything is detected.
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
}

/// A part of a file that has two interpretations, for which the caller gave no flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ambiguity {
    /// The first line that is ambiguous.
    pub line: u64,
    /// The flag that resolves the ambiguity.
    pub flag: &'static str,
    /// A description of that line.
    pub what: &'static str,
    /// The flag and value that the reader used, such as `--nil-read absent`.
    pub taken: String,
    /// The flag and value of the alternative.
    pub other: String,
    /// The options that select the alternative.
    pub options: ReadOptions,
    /// Whether the alternative only removes constraints, so that a pass also holds under it.
    pub only_weakens: bool,
    /// Whether the alternative only adds real-time constraints, so that it matters only for a pass
    /// at a real-time level.
    pub adds_real_time: bool,
}

/// The values of one flag.
pub(crate) trait Choice: Copy + fmt::Display + 'static {
    const FLAG: &str;
    /// See [`Ambiguity::what`].
    const WHAT: &str;
    const ONLY_WEAKENS: bool;
    /// The first value is the default, and the second is the alternative that the judge also tries.
    const ALL: &[Self];

    fn given(options: &ReadOptions) -> Option<Self>;
    fn set(self, options: &mut ReadOptions);
}

macro_rules! choices {
    ($(
        $(#[$doc:meta])* $name:ident, $field:ident, $flag:literal, only_weakens: $weakens:literal, $what:literal
        { $($(#[$meaning:meta])* $variant:ident $word:literal,)* }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $($(#[$meaning])* $variant,)* }

        impl Choice for $name {
            const FLAG: &str = $flag;
            const WHAT: &str = $what;
            const ONLY_WEAKENS: bool = $weakens;
            const ALL: &[Self] = &[$($name::$variant,)*];

            fn given(options: &ReadOptions) -> Option<Self> {
                options.$field
            }

            fn set(self, options: &mut ReadOptions) {
                options.$field = Some(self);
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self { $($name::$variant => $word,)* })
            }
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match text {
                    $($word => Ok($name::$variant),)*
                    _ => Err(format!("expected {}, got \"{text}\"", [$($word,)*].join(" or "))),
                }
            }
        }
    )*};
}

choices! {
    /// The meaning of a successful read of `nil`.
    NilRead, nil_read, "--nil-read", only_weakens: true, "a read is answered with nil" {
        /// The key was absent, the set empty, or the counter 0.
        Absent "absent",
        /// The result is unknown, as in Knossos.
        Unknown "unknown",
    }
    /// The source of the event order.
    EventOrder, order, "--order", only_weakens: false, ":time contradicts the order of the lines" {
        /// The order of the lines.
        Lines "lines",
        /// `:time`. An operation that ends when another process begins one overlaps with that.
        Time "time",
    }
    /// The grouping of operations into sessions.
    Sessions, sessions, "--sessions", only_weakens: true,
    "a process completes a second operation, but the file has no invocations" {
        /// One session per process. Without invocations, an operation begins when its process's
        /// previous one ends.
        Process "process",
        /// No sessions: each operation has its own client.
        None "none",
        /// A process starts a new session after each indeterminate operation, as if it reconnected.
        UntilInfo "until-info",
        /// One session per process. Without invocations, an operation begins when that of the
        /// previous line ends.
        Serial "serial",
    }
    /// The meaning of `:ok` with the value `false` for a compare-and-set or an acquire.
    OkFalse, ok_false, "--ok-false", only_weakens: true, "an acquire is answered with false" {
        /// The store rejected the request because the value differed or the lock was held.
        Refused "refused",
        /// The request had no effect, for any reason, as with `:fail`.
        Failed "failed",
    }
    /// The event that has the written value, if invocation and completion differ.
    Written, written, "--written", only_weakens: false,
    "a write is answered with another value than it was invoked with" {
        /// The invocation. The completion has something else, such as a revision.
        Invocation "invocation",
        /// The completion.
        Completion "completion",
    }
    /// The meaning of `[a b]` as the value of a register operation.
    Pairs, pairs, "--pairs", only_weakens: false,
    "a read names no key and is answered with a pair" {
        /// A key and a value, as with Jepsen's `independent`.
        Keys "keys",
        /// A single value of the only register.
        Values "values",
    }
}

/// The caller's options, and the ambiguities found so far.
pub(crate) struct Choices<'r> {
    pub(crate) options: &'r ReadOptions,
    ambiguities: RefCell<Vec<Ambiguity>>,
}

impl<'r> Choices<'r> {
    pub(crate) fn new(options: &'r ReadOptions) -> Self {
        Choices { options, ambiguities: RefCell::default() }
    }

    /// Returns the given or default value, without reporting an ambiguity.
    pub(crate) fn get<C: Choice>(&self) -> C {
        C::given(self.options).unwrap_or(C::ALL[0])
    }

    /// Returns the given value, or else the default and reports `line` as ambiguous.
    pub(crate) fn ask<C: Choice>(&self, line: u64) -> C {
        self.ask_with(line, C::ONLY_WEAKENS)
    }

    /// Like [`Choices::ask`], but overrides [`Ambiguity::only_weakens`].
    pub(crate) fn ask_with<C: Choice>(&self, line: u64, only_weakens: bool) -> C {
        if let Some(given) = C::given(self.options) {
            return given;
        }

        let default = C::ALL[0];
        let alternative = C::ALL[1];
        let mut ambiguities = self.ambiguities.borrow_mut();
        let is_reported = ambiguities.iter().any(|known| known.flag == C::FLAG);
        if !is_reported {
            let mut options = self.options.clone();
            alternative.set(&mut options);
            ambiguities.push(Ambiguity {
                line,
                flag: C::FLAG,
                what: C::WHAT,
                taken: format!("{} {default}", C::FLAG),
                other: format!("{} {alternative}", C::FLAG),
                options,
                only_weakens,
                adds_real_time: false,
            });
        }
        default
    }

    /// Reports that the registers, which were read as initially absent, may have started at 0.
    pub(crate) fn ask_initial_zero(&self, line: u64) {
        self.ambiguities.borrow_mut().push(Ambiguity {
            line,
            flag: "--initial",
            what: "a register holds 0 before a write of 0 was acknowledged",
            taken: "--initial nil".to_string(),
            other: "--initial 0".to_string(),
            options: ReadOptions { initial: Some("0".to_string()), ..self.options.clone() },
            only_weakens: true,
            adds_real_time: false,
        });
    }

    /// Reports that operations without invocations, which were read as concurrent, may have been
    /// sequential.
    pub(crate) fn ask_serial(&self, line: u64) {
        if self.options.sessions.is_none() {
            self.ambiguities.borrow_mut().push(Ambiguity {
                line,
                flag: Sessions::FLAG,
                what: "an operation has no invocation, so it may or may not overlap the one before it",
                taken: format!("{} {}", Sessions::FLAG, Sessions::Process),
                other: format!("{} {}", Sessions::FLAG, Sessions::Serial),
                options: ReadOptions { sessions: Some(Sessions::Serial), ..self.options.clone() },
                only_weakens: false,
                adds_real_time: true,
            });
        }
    }

    pub(crate) fn into_ambiguities(self) -> Vec<Ambiguity> {
        self.ambiguities.into_inner()
    }
}
