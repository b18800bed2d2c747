//! From a name or a file to a valid description with its settings.

pub(crate) mod anchor;
pub(crate) mod catalog;
pub(crate) mod known_targets;
pub(crate) mod like;
pub(crate) mod problems;
pub mod spec;
pub(crate) mod standalone;
