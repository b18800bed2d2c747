//! The `splitbrain` command.
//!
//! [`cli`] parses the arguments and prints, with one file for each subcommand; start with
//! `cli/run.rs`. [`search`] chooses the plans for `explore`, `shrink` and `replay`, and [`install`]
//! installs stores.
//!
//! For example, on `splitbrain explore etcd`, `cli/explore.rs` loads the target and starts a
//! search. The search proposes one plan after another, such as "cut off the leader, then restart
//! it", and the runner crate executes each plan on a fresh cluster. Finally, the CLI prints the
//! findings and exits with 1 if there were any.

pub mod cli;
pub mod install;
pub mod search;
