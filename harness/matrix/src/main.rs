//! Runs the matrix, or one of its test store's processes. `scripts/dev/matrix.sh` builds and starts
//! this program.
//!
//! For example, the `run` subcommand writes a suite for each cell and calls `splitbrain` on it. The
//! suite's target points back to this program, so the harness starts it again as `node` and
//! `driver`.

use std::process::ExitCode;

use clap::Parser;
use splitbrain_matrix::runner;
use splitbrain_matrix::store::{client, driver, server};

/// The harness's mutation test.
#[derive(Parser)]
enum Cli {
    /// Run matrix cells.
    Run(runner::Args),
    /// Run a test store node.
    Node(server::Args),
    /// Run the test store's driver.
    Driver,
    /// Write keys, as a workload command.
    Write,
    /// Check that the keys on standard input exist.
    Verify,
}

fn main() -> anyhow::Result<ExitCode> {
    match Cli::parse() {
        Cli::Run(args) => runner::main(&args),
        Cli::Node(args) => server::main(args),
        Cli::Driver => driver::main(),
        Cli::Write => client::write(),
        Cli::Verify => client::verify(),
    }
}
