//! Reads YAML files into typed values, and reports every error with its position and a suggested
//! fix.
//!
//! ```text
//! text --yaml--> tree --de--> value
//!         |       ^     |
//! syntax, limits  |   error --advice, schema--> Problem --> DocumentError
//!                 +--- repair or removal (document) ---+
//! ```
//!
//! For example, a suite with `duraton: 10s` parses into a tree, but `de` rejects the unknown key.
//! `advice` suggests `duration`, and `document` records the problem, renames the key and tries
//! again to look for more errors. The user then gets one error that underlines each mistake in its
//! source line.

mod advice;
mod de;
mod document;
mod error;
mod invisible;
mod limits;
mod number;
mod problem;
mod schema;
mod suggest;
mod syntax;
mod tree;
pub mod usage;
mod yaml;

pub use advice::{Advice, Failure, Format};
pub use de::{Error as ValueError, ErrorKind, Expected, from_json};
pub use document::{Document, parse};
pub use error::DocumentError;
pub use invisible::Invisible;
pub use limits::{Limits, SEE_LIMITS, Size};
pub use problem::{Path, Problem, Problems, Step};
pub use schema::Either;
pub use schema::Schema;
pub use splitbrain_record::InvalidValue;
pub use splitbrain_record::{as_text, quantity as units};
pub use suggest::{nearest, one_of, similar};
pub use tree::{Node, Repair};
pub use yaml::write;

/// Returns whether serde may omit a field (`skip_serializing_if`).
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
