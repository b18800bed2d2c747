//! The `splitbrain` command.
//!
//! [`cli`] parses the arguments and prints, with one file for each subcommand; start with `cli/run.rs`. [`search`]
//! chooses the plans for `explore`, `shrink` and `replay`, and [`install`] installs stores.

pub mod cli;
pub mod install;
pub mod search;
