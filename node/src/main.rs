//! The node as a separate program; the same as `splitbrain node`.

use std::process::ExitCode;

use clap::Parser;
use splitbrain_node::{NodeArgs, run};

#[derive(Parser)]
#[command(name = "splitbrain-node", version)]
struct Cli {
    #[command(flatten)]
    node: NodeArgs,
}

fn main() -> ExitCode {
    run(Cli::parse().node)
}
