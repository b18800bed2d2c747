//! The one description of a failure: what happened, in order, and what went wrong.

pub(crate) mod causes;
pub(crate) mod clues;
pub(crate) mod example;
pub(crate) mod milestones;
pub(crate) mod rows;
pub(crate) mod story;
pub(crate) mod symptoms;
