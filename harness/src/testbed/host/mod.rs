//! The machines on which nodes run.

pub mod local;
