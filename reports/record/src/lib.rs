//! The file formats in a run directory: a run's events, and the results in `summary.json`.
//!
//! The harness writes the events. The judge turns them into results, which the reports and CI read.
//! For example, if n2 crashes, the harness appends an `Event::Process` to `events.jsonl`. The judge
//! sees the crash, and writes a `RunRecord` whose `no-crash` check is broken. The reports then show
//! that run as failed.
//!
//! Start with [`Event`] and [`RunRecord`]. [`units`], [`page`] and [`Diagnostic`] format text for
//! all crates.

/// Implements `Serialize` and `Deserialize` through `Display` and `FromStr`.
macro_rules! serde_as_string {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let string = <String as serde::Deserialize>::deserialize(deserializer)?;
                string.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

/// Implements `Serialize` and `Deserialize` through `Display` and `FromStr`, and `JsonSchema` with
/// the given keywords. Error messages suggest the first of the `examples`.
#[macro_export]
macro_rules! as_text {
    ($type:ty, $schema:tt) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err($crate::InvalidValue::into_serde)
            }
        }

        impl schemars::JsonSchema for $type {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}

mod assertion;
mod bypass;
mod check;
mod check_name;
mod clue;
mod command;
mod convergence;
mod criteria;
mod database;
mod diagnostic;
mod dimension;
mod draw;
mod event;
mod exchange;
mod excuse;
mod exit_code;
mod fault;
mod fault_kind;
mod finding;
mod group;
mod image;
mod interval;
mod invariant;
pub mod json;
mod known;
mod link;
pub mod log_line;
pub mod migrate;
mod network;
mod obstacle;
pub mod page;
pub mod quantity;
mod resources;
mod run;
mod run_id;
mod scenario;
mod setup;
pub mod starvation;
mod store;
mod suite;
mod suite_plan;
mod symptom;
#[doc(hidden)]
pub mod testing;
pub mod units;
mod user_check;
mod verified;
mod versions;
mod window;

pub use assertion::*;
pub use bypass::*;
pub use check::*;
pub use check_name::*;
pub use clue::*;
pub use command::*;
pub use convergence::*;
pub use criteria::*;
pub use database::*;
pub use diagnostic::{Diagnostic, Diagnostics};
pub use dimension::Dimension;
pub use draw::*;
pub use event::*;
pub use exchange::*;
pub use excuse::Excuse;
pub use exit_code::ExitCode;
pub use fault::*;
pub use fault_kind::{FaultEnding, FaultKind};
pub use finding::*;
pub use group::*;
pub use image::*;
pub use interval::*;
pub use invariant::*;
pub use known::*;
pub use link::*;
pub use network::*;
pub use obstacle::*;
pub use resources::*;
pub use run::*;
pub use run_id::*;
pub use scenario::*;
pub use setup::*;
pub use splitbrain_history::InvalidValue;
pub use store::*;
pub use suite::*;
pub use suite_plan::*;
pub use symptom::Symptom;
pub use user_check::*;
pub use verified::Verified;
pub use versions::*;
pub use window::Window;

/// The version of `summary.json` that this build writes.
pub const SCHEMA_VERSION: u32 = 8;

/// The version of `events.jsonl` that this build writes.
pub const EVENTS_VERSION: u32 = 8;

/// The version of `campaign.jsonl` that this build writes.
pub const CAMPAIGN_VERSION: u32 = 12;
