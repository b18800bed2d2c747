//! Code that several checkers share.

pub(crate) mod diverged;
pub(crate) mod elements;
pub(crate) mod excerpt;
pub(crate) mod explanation;
pub(crate) mod findings;
pub mod observation;
pub(crate) mod register_action;
pub(crate) mod rows;
pub(crate) mod time;
mod undecidable;
mod unjudged;
pub(crate) mod versions;

pub use undecidable::Undecidable;
pub(crate) use unjudged::unjudged;
