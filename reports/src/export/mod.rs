//! Results in formats for other programs.

pub mod github;
pub mod junit;
pub mod markdown;
pub mod svg;
pub mod verdicts;
