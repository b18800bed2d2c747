//! A history's kind, which determines its checkers.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! kinds {
    ($($kind:ident $name:literal,)*) => {
        /// The workload that produced a history, or an imported history's model.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum Kind {
            $(#[doc = concat!("`", $name, "`")] $kind,)*
            /// A name that this version doesn't know. We can read these histories, but have no
            /// checkers for them.
            Unknown(String),
        }

        impl Kind {
            /// Returns the name used in suites and history headers.
            pub const fn name(&self) -> &str {
                match self {
                    $(Kind::$kind => $name,)*
                    Kind::Unknown(name) => name.as_str(),
                }
            }

            /// The names of all known kinds.
            pub const NAMES: &[&str] = &[$($name,)*];
        }

        impl From<&str> for Kind {
            fn from(name: &str) -> Kind {
                match name {
                    $($name => Kind::$kind,)*
                    _ => Kind::Unknown(name.to_string()),
                }
            }
        }
    };
}

kinds! {
    Register "register",
    Set "set",
    Append "append",
    Counter "counter",
    Bank "bank",
    UniqueIds "unique-ids",
    Sessions "sessions",
    BoundedReads "bounded-reads",
    Deletes "deletes",
    IdempotentRetry "idempotent-retry",
    Queue "queue",
    Lock "lock",
    Siblings "siblings",
    CounterWithoutSums "counter-without-sums",
    Watch "watch",
    Log "log",
    LogWithDuplicates "log-with-duplicates",
    Jobs "jobs",
    Commands "commands",
    // Only importers produce the following kinds.
    SolventBank "solvent-bank",
    RwRegister "rw-register",
}

impl From<String> for Kind {
    fn from(name: String) -> Kind {
        Kind::from(name.as_str())
    }
}

impl From<Kind> for String {
    fn from(kind: Kind) -> String {
        kind.name().to_string()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
