//! From a name or a file to a valid description with its settings.
//!
//! - [`spec`] reads a suite's choice of a target, and `standalone` a description in a file of its own.
//! - `catalog` loads the embedded descriptions, and `known_targets` holds them by name.
//! - `like` resolves inheritance and included files, and `anchor` the paths of the user's files.
//! - `problems` validates the keys of the result, and `placeholders` the names in its templates.

pub mod anchor;
pub mod by_url;
pub mod catalog;
pub(crate) mod known_targets;
pub mod like;
mod placeholders;
pub mod problems;
pub(crate) mod spec;
pub mod standalone;

pub use self::catalog::{BUILTIN, Bug, Profile, StoreMetadata, Switch};
pub use self::problems::NameChecker;
pub use self::spec::{DEFAULT_NODES, SPARES, TargetSpec, VALUE_SIZE};
