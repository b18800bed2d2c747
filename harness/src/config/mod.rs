//! YAML with positions, its errors, and units.

pub(crate) mod document;
pub(crate) mod embedded;
mod error;
pub(crate) mod form;
mod problem;
pub(crate) mod scalar;
pub(crate) mod syntax;
pub(crate) mod tagged;
pub(crate) mod tree;
pub mod units;
pub mod usage;
pub(crate) mod yaml;

pub use document::{Document, parse};
pub use error::DocumentError;
pub(crate) use error::{nearest, similar};
pub use form::from_json;
pub use problem::{Check, Path, Problem, Problems, Step};

/// Returns whether serde may omit a field (`skip_serializing_if`).
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
