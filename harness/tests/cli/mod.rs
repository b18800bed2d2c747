//! Tests the command line: its output, its exit codes, and the subcommands that need no campaign.

mod check;
mod ci_recipes;
mod cluster_up;
mod install;
mod terminal;
mod usage_and_output;
