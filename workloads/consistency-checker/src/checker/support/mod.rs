//! Code that several checkers share.

pub(crate) mod bugs;
pub(crate) mod elements;
pub(crate) mod explanation;
pub(crate) mod findings;
pub(crate) mod rows;
pub(crate) mod time;
pub(crate) mod versions;
