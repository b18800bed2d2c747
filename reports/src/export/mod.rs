//! Exports results in formats that other programs read. For example, a CI job can list each run as
//! a test case (`junit`), annotate the failures (`github`), and put the report on its summary page
//! (`markdown`).

pub mod github;
pub mod junit;
pub mod markdown;
pub mod svg;
