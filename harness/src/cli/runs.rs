//! `splitbrain runs`: lists the results of earlier commands.

use std::path::PathBuf;

use splitbrain_reports::export::verdicts;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::text;

use super::{CommandResult, print};
use crate::results::stored;

#[derive(clap::Args)]
#[command(after_help = "\
Example:
  splitbrain runs
  splitbrain report runs/20261121-095148-release")]
pub(super) struct Args {
    /// Directory with the results of earlier commands
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    /// Print the verdicts of each store over all runs as a Markdown table, for the documentation
    #[arg(long, hide = true)]
    verdicts: bool,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let runs = stored::list(&args.out)?;
    if args.verdicts {
        let suites: Vec<_> = runs.into_iter().filter_map(|run| run.summary).collect();
        print(&verdicts::table(&suites));
    } else {
        print(&text::fitted(&text::stored_runs(&runs)));
    }
    Ok(ExitCode::Pass)
}
