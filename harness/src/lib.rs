//! The `splitbrain` command: it parses the arguments, calls the other crates, and prints.
//!
//! [`cli`] has one file for each subcommand; start with `cli/run/mod.rs`.
//!
//! For example, on `splitbrain explore etcd`, `cli/explore.rs` loads the target and starts a
//! search. The campaign crate proposes one plan after another, such as "cut off the leader, then
//! restart it", and the runner crate executes each plan on a fresh cluster. Finally, the CLI prints
//! the findings and exits with 1 if there were any.

pub mod cli;
