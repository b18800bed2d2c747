//! The sections of a report. Each renders one aspect of a run or a suite as plain lines.

pub(crate) mod assertions;
pub(crate) mod checked;
pub(crate) mod commands;
pub(crate) mod counterexample;
pub(crate) mod errors;
pub(crate) mod exchanges;
pub(crate) mod faults;
pub(crate) mod findings;
pub(crate) mod gates;
pub(crate) mod known_bugs;
pub(crate) mod lag;
pub(crate) mod next;
pub(crate) mod operations;
pub(crate) mod outcomes;
pub(crate) mod regions;
pub(crate) mod scenarios;
pub(crate) mod standard;
pub(crate) mod timeline;
pub(crate) mod unfinished;
pub(crate) mod verdict;
pub(crate) mod warnings;
pub(crate) mod watch;
