//! `splitbrain prune`: removes old results.

use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_record::{ExitCode, units};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::stored::{self, Retention};

use super::failure::CommandResult;
use super::screen::{eprint, print};

#[derive(clap::Args)]
#[command(after_help = "\
Example:
  splitbrain prune --dry-run           list the results that would be removed
  splitbrain prune --keep-last 5 --keep-days 0

Running suites, the target of `latest`, and results that you have copied or edited are never removed.")]
pub(super) struct Args {
    /// Directory with the results of earlier commands
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    /// Keep the last N results, regardless of their age
    #[arg(long, value_name = "N", default_value_t = 20)]
    keep_last: usize,
    /// Keep all results from the last DAYS days
    #[arg(long, value_name = "DAYS", default_value_t = 1)]
    keep_days: u16,
    /// Keep results that did not pass for DAYS days
    #[arg(long, value_name = "DAYS", default_value_t = 30)]
    keep_failed_days: u16,
    /// List the results that would be removed, but do not remove them
    #[arg(long)]
    dry_run: bool,
}

/// Removes the results that no `--keep-*` option protects. Carries on if a result cannot be
/// removed.
pub(super) fn main(args: &Args) -> CommandResult {
    let runs = stored::list(&args.out)?;
    if !args.dry_run {
        stored::finish_removals(&args.out).context("cannot finish an interrupted `prune`")?;
    }

    let retention = Retention {
        last: args.keep_last,
        days: args.keep_days,
        failed_days: args.keep_failed_days,
    };

    let doing = if args.dry_run { "would remove" } else { "removing" };
    let mut removed = 0;
    let mut bytes = 0;
    let mut code = ExitCode::Pass;
    for run in retention.outdated(&args.out, &runs) {
        let directory = SuiteDirectory::at(&args.out).inner(&run.name);
        if !run.is_untouched(&args.out) {
            let path = directory.path().display();
            print(&format!("keeping {path}, which is not as Splitbrain left it\n"));
            continue;
        }

        print(&format!("{doing} {}, {}\n", directory.path().display(), units::bytes(run.bytes)));
        if !args.dry_run
            && let Err(error) = run.remove(&args.out)
        {
            eprint(&format!("error: {error:#}"));
            code = ExitCode::Environment;
            continue;
        }
        removed += 1;
        bytes += run.bytes;
    }

    let done = if args.dry_run { "would remove" } else { "removed" };
    let results = units::counted(removed as u64, "result");
    let stay = runs.len() - removed;
    print(&format!("{done} {results}, {}; {stay} stay\n", units::bytes(bytes)));

    let foreign = stored::count_foreign(&args.out);
    if foreign > 0 {
        eprint(&format!(
            "warning: skipped {} of another user in {}; only their owner can prune results",
            units::counted(foreign as u64, "result"),
            args.out.display()
        ));
    }
    Ok(code)
}
