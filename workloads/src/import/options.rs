//! How to read a file where its format leaves the meaning open.
//!
//! Each open question has a flag. If the caller gave no answer, the reader takes the first one and reports
//! an [`Ambiguity`]; [`crate::judge::file`] then judges the file under the second answer as well.

use std::cell::RefCell;
use std::fmt;
use std::str::FromStr;

use crate::import::Format;
use crate::import::ModelName;

/// What the caller knows about a file. Nothing, by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// Its format; else the first bytes say.
    pub format: Option<Format>,
    /// What it is a history of; else its operations say.
    pub model: Option<ModelName>,
    /// The initial value, as the flag `--initial` has it.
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

/// A question that a file raises and that the caller did not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ambiguity {
    /// The first line that raises it.
    pub line: u64,
    /// The flag that answers it.
    pub flag: &'static str,
    /// What that line has.
    pub what: &'static str,
    /// The flag for the answer that the reader took, such as `--nil-read absent`.
    pub taken: String,
    /// The flag for the other answer.
    pub other: String,
    /// The reading with the other answer.
    pub options: ReadOptions,
    /// Whether the other answer only removes constraints, so that a pass stands under it as well.
    pub only_weakens: bool,
    /// Whether the other answer only adds order in real time, so that it matters only for a pass at a level
    /// about real time.
    pub adds_real_time: bool,
}

/// The answers to one question.
pub(crate) trait Choice: Copy + fmt::Display + 'static {
    const FLAG: &str;
    /// See [`Ambiguity::what`].
    const WHAT: &str;
    const ONLY_WEAKENS: bool;
    /// The reader takes the first unless it is told otherwise, and the judge also tries the second.
    const ALL: &[Self];

    fn given(reading: &ReadOptions) -> Option<Self>;
    fn give(self, reading: &mut ReadOptions);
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

            fn given(reading: &ReadOptions) -> Option<Self> {
                reading.$field
            }

            fn give(self, reading: &mut ReadOptions) {
                reading.$field = Some(self);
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
    /// What a successful read of `nil` means.
    NilRead, nil_read, "--nil-read", only_weakens: true, "a read is answered with nil" {
        /// Nothing was there: the key was absent, the set empty, the counter 0.
        Absent "absent",
        /// The result is unknown, as Knossos reads it.
        Unknown "unknown",
    }
    /// What orders the events.
    EventOrder, order, "--order", only_weakens: false, ":time contradicts the order of the lines" {
        /// The order of the lines.
        Lines "lines",
        /// `:time`. An operation that ends when another process begins one overlaps with it.
        Time "time",
    }
    /// Which operations are one session.
    Sessions, sessions, "--sessions", only_weakens: true,
    "a process completes a second operation, but the file has no invocations" {
        /// Those of one process. In a file without invocations, each began when the one before it ended.
        Process "process",
        /// None: each operation has a client of its own.
        None "none",
        /// Those of one process up to an operation of unknown outcome, after which it connects again.
        UntilInfo "until-info",
        /// Those of one process. In a file without invocations, each operation began when the one in the
        /// line before it ended.
        Serial "serial",
    }
    /// What `:ok` with the value `false` means for a compare-and-set or an acquire.
    OkFalse, ok_false, "--ok-false", only_weakens: true, "an acquire is answered with false" {
        /// The store refused it because the value differed or the lock was held.
        Refused "refused",
        /// It did not happen, for whatever reason, as with `:fail`.
        Failed "failed",
    }
    /// Which value was written if invocation and completion have different ones.
    Written, written, "--written", only_weakens: false,
    "a write is answered with another value than it was invoked with" {
        /// That of the invocation; the completion has something else, such as a revision.
        Invocation "invocation",
        /// That of the completion.
        Completion "completion",
    }
    /// What `[a b]` is as the value of an operation on a register.
    Pairs, pairs, "--pairs", only_weakens: false,
    "a read names no key and is answered with a pair" {
        /// A key and a value, as Jepsen's `independent` writes them.
        Keys "keys",
        /// One value of the only register.
        Values "values",
    }
}

/// The caller's answers, and the questions that a file has raised so far.
pub(crate) struct Choices<'r> {
    pub(crate) reading: &'r ReadOptions,
    open: RefCell<Vec<Ambiguity>>,
}

impl<'r> Choices<'r> {
    pub(crate) fn new(reading: &'r ReadOptions) -> Self {
        Choices { reading, open: RefCell::default() }
    }

    /// The answer to go by, where the file is not ambiguous or [`Choices::ask`] is called later.
    pub(crate) fn get<C: Choice>(&self) -> C {
        C::given(self.reading).unwrap_or(C::ALL[0])
    }

    /// The answer to go by, for a line that can be read in both ways.
    pub(crate) fn ask<C: Choice>(&self, line: u64) -> C {
        self.ask_with(line, C::ONLY_WEAKENS)
    }

    /// The same, where the caller knows [`Ambiguity::only_weakens`] better.
    pub(crate) fn ask_with<C: Choice>(&self, line: u64, only_weakens: bool) -> C {
        let mut open = self.open.borrow_mut();
        if C::given(self.reading).is_none() && open.iter().all(|known| known.flag != C::FLAG) {
            let mut reading = self.reading.clone();
            C::ALL[1].give(&mut reading);
            let [taken, other] = [0, 1].map(|at| format!("{} {}", C::FLAG, C::ALL[at]));
            open.push(Ambiguity {
                line,
                flag: C::FLAG,
                what: C::WHAT,
                taken,
                other,
                options: reading,
                only_weakens,
                adds_real_time: false,
            });
        }
        self.get()
    }

    /// Reports that registers, which were read as absent at first, may have begun with 0.
    pub(crate) fn ask_initial_zero(&self, line: u64) {
        self.open.borrow_mut().push(Ambiguity {
            line,
            flag: "--initial",
            what: "a register holds 0 before a write of 0 was acknowledged",
            taken: "--initial nil".to_string(),
            other: "--initial 0".to_string(),
            options: ReadOptions { initial: Some("0".to_string()), ..self.reading.clone() },
            only_weakens: true,
            adds_real_time: false,
        });
    }

    /// Reports that operations without invocations, which were read as concurrent, may have run one after
    /// the other.
    pub(crate) fn ask_serial(&self, line: u64) {
        if self.reading.sessions.is_none() {
            self.open.borrow_mut().push(Ambiguity {
                line,
                flag: Sessions::FLAG,
                what: "an operation has no invocation, so it may or may not overlap the one before it",
                taken: format!("{} {}", Sessions::FLAG, Sessions::Process),
                other: format!("{} {}", Sessions::FLAG, Sessions::Serial),
                options: ReadOptions { sessions: Some(Sessions::Serial), ..self.reading.clone() },
                only_weakens: false,
                adds_real_time: true,
            });
        }
    }

    pub(crate) fn into_ambiguities(self) -> Vec<Ambiguity> {
        self.open.into_inner()
    }
}
