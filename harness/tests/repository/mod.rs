//! Checks the repository itself: its structure, its documentation, its CI steps and its suites.

mod architecture;
mod ci_steps;
mod cli_reference;
mod docs;
mod key_reference;
mod layers;
mod readme;
mod shipped_suites;
