//! Describes each failure once, and says which failures have the same cause.
//!
//! For example, a run may lose a write, serve stale reads and crash a node. That makes three findings.
//! The stale reads follow from the loss, so the run has two *causes*, and we suggest two entries for
//! `known`.

mod causes;
pub(crate) mod consequences;
pub(crate) mod context;
pub(crate) mod crashes;
pub(crate) mod describe;
pub(crate) mod known;
mod severity;

pub use self::causes::{causes, entry, group, has_same_cause, is_silent_crash};
pub use self::severity::Severity;
