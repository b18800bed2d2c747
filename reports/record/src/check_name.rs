//! The names of all checks.

use std::borrow::Cow;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::{Invariant, Metric};

/// Defines [`CheckName`] from the built-in gates and the evidence requirements.
macro_rules! check_names {
    (
        gates { $($(#[$gate_doc:meta])* $gate:ident $gate_name:literal,)* }
        evidence { $($(#[$evidence_doc:meta])* $evidence:ident $evidence_name:literal,)* }
    ) => {
        /// A check's name.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum CheckName {
            /// A checker, such as `linearizable`.
            Checker(String),
            /// An invariant on the nodes' status.
            Invariant(Invariant),
            /// A limit on a measure.
            Gate(Metric),
            /// A user check, written `check:NAME`.
            User(String),
            /// An assertion, written `assert:MESSAGE`.
            Assertion(String),
            /// The exit codes from a command in the user's workload, written `command:NAME`.
            Command(String),
            $($(#[$gate_doc])* $gate,)*
            $($(#[$evidence_doc])* $evidence,)*
        }

        impl CheckName {
            /// The gates that apply without a suite listing them.
            pub const BUILT_IN: &[CheckName] = &[$(CheckName::$gate,)*];
            /// The checks that require a run to have tested enough.
            pub const EVIDENCE: &[CheckName] = &[$(CheckName::$evidence,)*];
        }

        impl fmt::Display for CheckName {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    CheckName::Checker(name) => f.pad(name),
                    CheckName::Invariant(invariant) => f.pad(invariant.name()),
                    CheckName::Gate(metric) => f.pad(metric.name()),
                    CheckName::User(name) => f.pad(&format!("check:{name}")),
                    CheckName::Assertion(message) => f.pad(&format!("assert:{message}")),
                    CheckName::Command(name) => f.pad(&format!("command:{name}")),
                    $(CheckName::$gate => f.pad($gate_name),)*
                    $(CheckName::$evidence => f.pad($evidence_name),)*
                }
            }
        }
    };
}

check_names! {
    gates {
        /// Every node comes back from a fault.
        CameBack "came-back",
        /// No node crashes.
        NoCrash "no-crash",
        /// Every node catches up after the last heal.
        Settled "settled",
        /// A connected majority accepts writes.
        Progress "progress",
        /// The healed cluster serves as it did before the faults.
        Serving "serving",
        /// No acknowledged change of the members is undone.
        Membership "membership",
        /// A canary's anomaly follows a fault.
        CausedByFault "caused-by-fault",
        /// No known bug appeared after its `until`.
        KnownBugs "known-bugs",
    }
    evidence {
        /// The run went as planned, all the way to the end.
        Completed "completed",
        /// The network carried the nodes' traffic, and no traffic bypassed the faults.
        Network "network",
        /// Every assertion line could be read.
        AssertionLines "assertion-lines",
        /// An assertion or a final command was evaluated.
        Assertions "assertions",
        /// Each kind of operation succeeded.
        Operations "operations",
        /// Compare-and-sets both swapped and mismatched.
        CompareAndSet "compare-and-set",
        /// Clients reached every node.
        Nodes "nodes",
        /// Every group in a sharded store was tested.
        Groups "groups",
        /// Every fault took effect.
        FaultsTookEffect "faults-took-effect",
        /// At least one fault took effect.
        AnyFault "any-fault",
        /// Requests ran into every fault.
        TrafficIntoFaults "traffic-into-faults",
        /// The store was serving when each fault hit it.
        ServedAroundFaults "served-around-faults",
        /// Every fault ended as its `until` specifies, and the nodes served again before each step.
        WaitsMet "waits-met",
        /// A backup was restored.
        Backup "backup",
        /// Traffic between regions was delayed.
        Regions "regions",
        /// The final reads got responses.
        FinalReads "final-reads",
        /// Writes overlapped with the faults, and were read back.
        Durability "durability",
        /// The data was read after restarting all nodes.
        Durable "durable",
        /// Several replicas were compared.
        Replicas "replicas",
    }
}

impl CheckName {
    /// Returns all checks except the checkers and the user's own.
    fn listed() -> Vec<CheckName> {
        let mut listed = [Self::BUILT_IN, Self::EVIDENCE].concat();
        listed.extend(Invariant::ALL.map(CheckName::Invariant));
        listed.extend(Metric::ALL.map(CheckName::Gate));
        listed
    }

    /// Parses a name that begins with `check:`, `assert:` or `command:`.
    pub fn user_defined(text: &str) -> Option<CheckName> {
        match text.split_once(':')? {
            ("check", name) => Some(CheckName::User(name.to_string())),
            ("assert", message) => Some(CheckName::Assertion(message.to_string())),
            ("command", name) => Some(CheckName::Command(name.to_string())),
            _ => None,
        }
    }

    /// Returns whether this is the user's check script, assertion or command.
    pub fn is_user_defined(&self) -> bool {
        matches!(self, CheckName::User(_) | CheckName::Assertion(_) | CheckName::Command(_))
    }

    /// Returns whether this is one of [`CheckName::EVIDENCE`].
    pub fn is_evidence(&self) -> bool {
        Self::EVIDENCE.contains(self)
    }

    /// Returns whether this is neither a checker nor an evidence requirement.
    pub fn is_gate(&self) -> bool {
        !self.is_evidence() && !matches!(self, CheckName::Checker(_))
    }
}

impl FromStr for CheckName {
    type Err = Infallible;

    /// Treats any unlisted name as a checker name, because checkers can be named after a
    /// consistency level.
    fn from_str(text: &str) -> Result<CheckName, Infallible> {
        if let Some(name) = CheckName::user_defined(text) {
            return Ok(name);
        }

        let found = Self::listed().into_iter().find(|name| name.to_string() == text);
        Ok(found.unwrap_or_else(|| CheckName::Checker(text.to_string())))
    }
}

serde_as_string!(CheckName);

impl JsonSchema for CheckName {
    fn schema_name() -> Cow<'static, str> {
        "CheckName".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [{ "enum": Self::listed() }, { "type": "string" }] })
    }
}
