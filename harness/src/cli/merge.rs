//! `splitbrain merge`: combines a suite's or search's parts into one report with one exit code.

use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_judge::ExitCode;
use splitbrain_reports::text;
use splitbrain_runner::batch::merge;
use splitbrain_search::campaign;
use splitbrain_search::campaign::log::Kind;
use splitbrain_search::explore::outcome;

use super::output::Output;
use super::style::{self, StyleArgs};
use super::{CommandResult, print};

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
    #[arg(value_name = "DIR", required = true, value_parser = super::results_path())]
    parts: Vec<PathBuf>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    style: StyleArgs,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let output = Output { out: args.out.clone(), quiet: true, style: args.style };
    if campaign::merge::is_campaign(&args.parts[0]) {
        return merge_campaign(&args.parts, &output);
    }

    let parts = merge::open(&args.parts)?;
    let directory = output.create_directory(&parts[0].summary.suite)?;
    let summary = merge::merge(&parts, &directory)?;
    directory.link_as_latest().context("cannot link `latest` to the merged results")?;

    print(&(text::wrapped("", &merge::describe_comparison(&parts)).join("\n") + "\n\n"));
    let width = text::name_width(summary.runs.iter().map(|run| (run.name.as_str(), &run.purpose)));
    for run in &summary.runs {
        print(&text::test_line(run, width, &style::stdout(args.style)));
    }
    output.publish_suite(&directory, &summary, false)?;
    Ok(ExitCode::from_result(summary.result))
}

fn merge_campaign(paths: &[PathBuf], output: &Output) -> CommandResult {
    let parts = campaign::merge::open(paths)?;
    let whole = campaign::merge::merge(&parts, output.create_directory(&parts[0].summary.suite)?)?;
    whole.directory.link_as_latest().context("cannot link `latest` to the merged results")?;
    if whole.log.header.kind != Kind::Explore {
        output.publish_suite(&whole.directory, &whole.summary, false)?;
        return Ok(ExitCode::from_result(whole.summary.result));
    }

    let report = outcome::save(&whole.log, &whole.summary, &whole.directory)?;
    output.save(&whole.directory, &|style| text::explore(&report, style))?;
    print(&text::explore_brief(&report, &style::stdout(output.style)));
    Ok(ExitCode::from_result(whole.summary.result))
}
