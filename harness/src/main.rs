//! The entry point. One binary plays several roles: the reaper, a built-in store node, the file
//! layer, the agent in a container, and the CLI.
//!
//! For example, `splitbrain run` goes to `cli`. To test the built-in store, the harness then starts
//! this same binary again as `splitbrain node`, once per node.
//!
//! We link the node here, and only here, so that users have just one program to install. The
//! harness talks to the built-in store as it would to any other.

use std::process::ExitCode;

use clap::Parser;
use splitbrain_node::NodeArgs;
use splitbrain_runner::pool::sandbox;
use splitbrain_targets::embedded;
use splitbrain_testbed::file_layer::{self, DiskArgs};
use splitbrain_testbed::host::{compose, kubernetes};

/// Run one node of the built-in store.
#[derive(Parser)]
#[command(name = "splitbrain node", bin_name = "splitbrain node", version)]
struct Node {
    #[command(flatten)]
    arguments: NodeArgs,
}

/// Run a program with one directory on a file system that can be made to fail.
#[derive(Parser)]
#[command(name = "splitbrain disk", bin_name = "splitbrain disk", version)]
struct Disk {
    #[command(flatten)]
    arguments: DiskArgs,
}

fn main() -> ExitCode {
    embedded::provide(include!(concat!(env!("OUT_DIR"), "/workloads.rs")));

    // The reaper and the launcher are this same program, and must start before any thread does.
    if let Some(code) = splitbrain_testbed::process::reaper::main() {
        return code;
    }

    let arguments = std::env::args_os().skip(1);
    match std::env::args_os().nth(1).unwrap_or_default().to_str() {
        Some("node") => splitbrain_node::run(Node::parse_from(arguments).arguments),
        Some("disk") => file_layer::run(Disk::parse_from(arguments).arguments),
        Some(sandbox::COMMAND) => sandbox::main(),
        Some(compose::agent::COMMAND) => {
            compose::agent::main(std::io::stdin(), std::io::stdout(), std::io::stderr())
        }
        Some(kubernetes::agent::COMMAND) => {
            kubernetes::agent::main(std::io::stdin(), std::io::stdout(), std::io::stderr())
        }
        _ => splitbrain::cli::main(),
    }
}
