//! Writes the histories with which `docs/internals/benchmarks.md` times the checkers.

mod events;

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::PathBuf;

use clap::Parser;

#[derive(Parser)]
enum Cli {
    /// Writes a history in Jepsen's EDN.
    Events {
        #[command(flatten)]
        parameters: events::Parameters,
        #[arg(long)]
        path: PathBuf,
    },
}

fn main() -> io::Result<()> {
    let Cli::Events { parameters, path } = Cli::parse();
    events::write(parameters, BufWriter::new(File::create(path)?))
}
