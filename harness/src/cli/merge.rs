//! `splitbrain merge`: combines a suite's or search's parts into one report with one exit code.

use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_campaign::campaign::log::Kind;
use splitbrain_campaign::campaign::merge::{self, Results};
use splitbrain_campaign::explore::outcome;
use splitbrain_record::{ExitCode, RunResult, page};
use splitbrain_reports::text;

use super::arguments::results_path;
use super::failure::CommandResult;
use super::output::Output;
use super::screen::{eprint, print};
use super::style::{self, StyleArgs};

#[derive(clap::Args)]
#[command(after_help = "\
Example, with each part on its own machine:
  splitbrain run suite.yaml --part 1/2 --seed 7 --out part-1
  splitbrain run suite.yaml --part 2/2 --seed 7 --out part-2
  splitbrain merge part-1/latest part-2/latest

The parts of `explore --part` are merged in the same way.
If a part is missing, the exit code is 3 (undecided), or 1 if another part failed.")]
pub(super) struct Args {
    /// Result directories of all parts; they are copied, not changed
    #[arg(value_name = "DIR", required = true, value_parser = results_path())]
    parts: Vec<PathBuf>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    style: StyleArgs,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let output = Output { out: args.out.clone(), quiet: true, style: args.style };
    let parts = merge::open(&args.parts)?;
    let summary = merge::conclude(&parts);
    let style = style::stdout(args.style);
    if parts[0].log.header.kind != Kind::Explore {
        let width = text::name_width(summary.runs.iter().map(|run| (run.title(), &run.purpose)));
        summary.runs.iter().for_each(|run| print(&text::test_line(run, width, &style)));
    }

    match publish(&parts, &output) {
        // A full disk must not hide a failure.
        Err(error) if summary.result == RunResult::Fail => {
            eprint(&format!("error: {error:#}"));
            for part in parts.iter().filter(|part| part.summary.result == RunResult::Fail) {
                let path = page::quoted(&part.directory.path().to_string_lossy());
                print(&format!("This part failed: splitbrain report {path}\n"));
            }
            print(&text::verdict(summary.exit_code, &summary.exit_reason, &style));
        }
        published => published?,
    }
    Ok(ExitCode::from_result(summary.result))
}

/// Writes the merged results, and prints their report.
fn publish(parts: &[Results], output: &Output) -> anyhow::Result<()> {
    let Results { directory, summary, log } =
        merge::merge(parts, output.create_directory(&parts[0].summary.suite)?)?;
    directory.link_as_latest().context("cannot link `latest` to the merged results")?;
    if log.header.kind != Kind::Explore {
        return output.publish_suite(&directory, &summary, false);
    }

    let report = outcome::save(&log, &summary, &directory)?;
    output.save(&directory, &|style| text::explore(&report, style))?;
    print(&text::explore_brief(&report, &style::stdout(output.style)));
    Ok(())
}
