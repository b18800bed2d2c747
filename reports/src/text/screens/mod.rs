//! What each subcommand prints, composed from the sections and the failure's story.

pub(crate) mod bug_report;
pub(crate) mod database;
pub(crate) mod explore;
pub(crate) mod failure_rate;
pub(crate) mod finding;
pub(crate) mod history_report;
pub(crate) mod key;
pub(crate) mod model_report;
pub mod progress;
pub(crate) mod proof;
pub(crate) mod replay;
pub(crate) mod result;
pub(crate) mod run;
pub(crate) mod shrink;
