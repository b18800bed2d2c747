//! The neutral records that join the halves of the project: what was planned, what happened, and
//! what came of it. They are the format of the run directory; whoever has them needs no process.
//!
//! Who fills them in: `harness`. Who reads them: the measures, the renderings, and CI.

/// Implements `Serialize` and `Deserialize` through `Display` and `FromStr`. Unlike serde's
/// `try_from`, this reports an error at the position of the string itself.
macro_rules! serde_as_string {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct Parser;

                impl serde::de::Visitor<'_> for Parser {
                    type Value = $type;

                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str("a word or a quantity")
                    }

                    fn visit_str<E: serde::de::Error>(self, string: &str) -> Result<$type, E> {
                        string.parse().map_err(E::custom)
                    }
                }

                deserializer.deserialize_str(Parser)
            }
        }
    };
}

mod bypass;
mod coverage;
mod criteria;
mod event;
pub mod json;
mod link;
mod run;

pub use bypass::{Bypass, DroppedUdp};
pub use coverage::{ClusterState, CoverageCell, CoverageRecord, VictimRole};
pub use criteria::{Bound, Comparison, Day, Gate, KnownBug, Metric, Requirement};
pub use event::{
    Event, EventRecord, FaultId, FaultStep, FinalWrite, Phase, ProcessChange, Role, Settling,
};
pub use link::{Link, Party};
pub use run::{
    CountedOperations, DistanceRecord, EarlyViolation, Effect, EvidenceRecord, Expectation,
    FaultRecord, GateOutcome, GateRecord, HostRecord, LatencyRecord, OnLinks, Opinion, PartRecord,
    Purpose, Recheck, RegionsRecord, RunRecord, RunResult, StopRecord, Sufficiency, SuiteRecord,
    Symptom, TargetRecord, WatchRecord, called,
};

/// The version of `summary.json` and `events.jsonl` that this build writes.
pub const SCHEMA_VERSION: u32 = 1;
