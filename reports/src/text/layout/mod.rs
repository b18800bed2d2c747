//! The building blocks of all reports: the document, its two renderers, and the phrases for records.

pub(crate) mod document;
mod markdown;
pub(crate) mod markdown_text;
pub(crate) mod table;
pub(crate) mod terminal;
pub(crate) mod theme;
pub(crate) mod words;
