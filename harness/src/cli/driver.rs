//! `splitbrain driver test`: checks that a driver follows the protocol.

use std::net::SocketAddr;

use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_runner::probe::driver;

use super::failure::{CommandResult, Failure};
use super::pool::with_pool;
use super::screen::print;

#[derive(clap::Subcommand)]
pub(super) enum DriverAction {
    /// Start a driver and check its responses (see docs/guides/drivers.md)
    Test(Args),
    /// Run every operation under contention on one healthy node, and check the histories
    Conform(super::conform::Args),
}

#[derive(clap::Args)]
pub(super) struct Args {
    /// Address of a running node; without one, no operation may succeed
    #[arg(long, value_name = "ADDRESS")]
    node: Option<SocketAddr>,
    /// Command that starts the driver
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

pub(super) fn main(args: &Args) -> CommandResult {
    with_pool(1, &|pool| match driver::probe(pool, &args.command, args.node)? {
        Ok(lines) => {
            print(&(lines.join("\n") + "\n"));
            Ok(ExitCode::Pass)
        }
        Err(driver::Defect { problem, log }) => {
            let log: String = log.lines().map(|line| format!("\n  | {line}")).collect();
            let message = format!("the driver failed: {problem}{log}");
            let help = "docs/guides/drivers.md explains every line";
            Err(Failure::error(ExitCode::Fail, Diagnostic::new(message, help)))
        }
    })
}
