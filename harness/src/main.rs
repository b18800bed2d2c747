//! The command: hands over to the reaper, to one node of the built-in store, or to `cli`.
//!
//! This is the only file of the harness that links the node, so that one file is enough to
//! install. The harness itself reaches the node as it would reach a stranger's store.

use std::process::ExitCode;

use clap::Parser;
use splitbrain::testbed::file_layer::{self, DiskArgs};
use splitbrain_node::NodeArgs;

/// One node of the built-in store.
#[derive(Parser)]
#[command(name = "splitbrain node", bin_name = "splitbrain node", version)]
struct Node {
    #[command(flatten)]
    arguments: NodeArgs,
}

/// A program that sees one directory through a file system that can be made to fail.
#[derive(Parser)]
#[command(name = "splitbrain disk", bin_name = "splitbrain disk", version)]
struct Disk {
    #[command(flatten)]
    arguments: DiskArgs,
}

fn main() -> ExitCode {
    // Before any thread exists: the reaper and the launcher are this same program.
    if let Some(code) = splitbrain::testbed::host::local::reaper::main() {
        return code;
    }
    let own = std::env::args_os().skip(1);
    match std::env::args().nth(1).as_deref() {
        Some("node") => splitbrain_node::run(Node::parse_from(own).arguments),
        Some("disk") => file_layer::run(Disk::parse_from(own).arguments),
        _ => splitbrain::cli::main(),
    }
}
