//! Support for the tests of every replication model.

pub(crate) mod long_tests;
pub(crate) mod simulation;
