//! YAML with positions, its errors, and units.

pub(crate) mod embedded;
pub(crate) mod form;
pub(crate) mod problem;
pub(crate) mod scalar;
pub(crate) mod syntax;
pub(crate) mod tagged;
pub(crate) mod tree;
pub mod units;
pub(crate) mod yaml;
