//! Builders for the small histories, events and records that this crate's tests use.
//!
//! [`suites`] builds whole suites from them, and [`golden`] compares their reports with the files
//! in `reports/samples/`.

mod golden;
mod json;
pub(crate) mod screens;
mod suites;

pub(crate) use splitbrain_record::testing::*;
pub(crate) use suites::{lost_write_on_raft, release_gate};
