//! Turns a target's name or file into a valid description with its settings.
//!
//! For example, for `target: kv.yaml` we read the file, merge in the target that its `like` names,
//! make `./kv` an absolute path, and check all keys and placeholders.
//!
//! - `spec` reads a suite's choice of target, and `standalone` reads a target file without a
//!   suite.
//! - `catalog` loads the embedded descriptions, and `known_targets` holds them by name.
//! - `like` resolves inheritance and included files, and `anchor` resolves paths to the user's
//!   files.
//! - `as_written` keeps the text of numbers, and `limits` refuses a target that is too large.
//! - `problems` validates the resulting keys, and `placeholders` validates the names in templates.
//!   `mistakes` finds command lines that would not do what they seem to.
//! - `services` reads a target's services, and `commands` is the pseudo-target for the user's
//!   commands.

pub mod anchor;
mod as_written;
pub mod builtin_check;
pub mod by_url;
pub mod catalog;
pub(crate) mod commands;
mod isolation;
pub(crate) mod known_targets;
mod layout;
pub mod like;
pub mod limits;
pub mod mistakes;
mod operators;
mod placeholders;
pub mod problems;
mod services;
pub(crate) mod spec;
pub mod standalone;

pub use self::catalog::{BUILTIN, Bug, Profile, StoreMetadata, Switch, embedded_targets};
pub use self::placeholders::ports_in;
pub use self::problems::NameChecker;
pub use self::spec::{DEFAULT_NODES, SPARES, TargetSpec};
pub use crate::description::VALUE_SIZE;
