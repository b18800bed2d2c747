//! Reads YAML files into typed values, and reports all their errors with position and remedy.
//!
//! ```text
//! text --yaml--> tree --de--> value
//!         |       ^     |
//!      syntax     |   error --advice, schema--> Problem --> DocumentError
//!                 +--- repair or removal (document) ---+
//! ```

mod advice;
mod de;
mod document;
mod error;
mod problem;
mod schema;
mod suggest;
mod syntax;
mod tree;
pub mod units;
pub mod usage;
mod yaml;

pub use advice::{Advice, Failure, Format};
pub use de::from_json;
pub use de::{ErrorKind, Expected};
pub use document::{Document, parse};
pub use error::DocumentError;
pub use problem::{Path, Problem, Problems, Step};
pub use schema::Either;
pub use schema::Schema;
pub use suggest::{nearest, one_of, similar};
pub use tree::{Node, Repair};
pub use yaml::{FILE_MAX, write};

/// Returns whether serde may omit a field (`skip_serializing_if`).
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
