//! Runs the matrix, or one process of its store. `scripts/dev/matrix.sh` builds and starts it.

use std::process::ExitCode;

use clap::Parser;
use splitbrain_matrix::runner;
use splitbrain_matrix::store::{client, driver, server};

/// The mutation test of the harness.
#[derive(Parser)]
enum Cli {
    /// Run cells of the matrix.
    Run(runner::Args),
    /// Run a node of the test store.
    Node(server::Args),
    /// Run the driver of the test store.
    Driver,
    /// Write keys, as a command of a workload.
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
