//! The building blocks of all text: tables, axes, colors, and the phrases for records.

pub(crate) mod axis;
pub(crate) mod table;
pub(crate) mod theme;
pub(crate) mod words;
