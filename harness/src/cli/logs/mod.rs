//! `splitbrain logs`: merges the logs from a run's nodes, services and commands by time, and
//! interleaves the run's faults and anomalies.
//!
//! For example, if n1 is killed at 3 s, you see n1's last lines, then a `>>>` line for the kill,
//! and then whatever n2 and n3 logged as they noticed.

mod fold;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::builder::styling::{AnsiColor, Style};
use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::END;
use splitbrain_record::{Diagnostic, ExitCode, RunRecord, Window};
use splitbrain_reports::text::{self, Milestone, Subject};
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::log_index;
use splitbrain_testbed::clock::micros;

use self::fold::Folder;
use super::arguments::{LATEST, results_path};
use super::failure::{CommandResult, Failure};
use super::style::{self, StyleArgs};
use super::{results, screen};

/// How many bytes we collect before we print them.
const CHUNK: usize = 64 << 10;

#[derive(clap::Args)]
#[command(after_help = "\
Times are seconds since the start of the run. Each line is timed when Splitbrain receives it, so a \
node that buffers its output appears late. Lines marked >>> are Splitbrain's own.")]
pub(super) struct Args {
    /// Run directory, or a suite directory to use its first failed run
    #[arg(default_value = LATEST, value_parser = results_path())]
    run: PathBuf,
    /// Show only these processes, such as n1, commands, sentinel-2, or sentinel for all of them
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    node: Vec<String>,
    /// Show only the 2s before and after the first anomaly or crash; --anomaly=10s shows more
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    anomaly: Option<Time>,
    /// Show a node's lines that differ only in numbers once between two >>> lines, with a count; `auto`
    /// does so only on a terminal
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = Fold::Auto, num_args = 0..=1,
          require_equals = true, default_missing_value = "always")]
    fold: Fold,
    #[command(flatten)]
    style: StyleArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Fold {
    Auto,
    Always,
    Never,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let (suite, summary) = results::open(&args.run)?;
    let run = results::one_run(&summary)?;
    let directory = suite.run(&run.directory);
    if !directory.log_index().exists() {
        return Err(Failure::usage(Diagnostic::new(
            format!("{} has no log index", directory.path().display()),
            "the run did not start; any logs are in its directory `nodes`",
        )));
    }

    let milestones = results::detail(&suite, run)
        .map(|detail| text::milestones(run, &detail))
        .unwrap_or_default();
    let listing = Listing {
        title: format!("logs of {}, which started at {}", run.name, run.began),
        names: selected(names(run, &directory), &args.node)?,
        window: window(args.anomaly, &milestones)?,
        milestones,
        color: style::stdout(args.style).color,
        folds: match args.fold {
            Fold::Auto => io::stdout().is_terminal(),
            Fold::Always => true,
            Fold::Never => false,
        },
    };
    match listing.print(&directory) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        written => written.with_context(|| format!("cannot print the logs of {}", run.name))?,
    }
    Ok(ExitCode::Pass)
}

/// Returns a name for each node, spare, sidecar and service.
fn names(run: &RunRecord, directory: &RunDirectory) -> BTreeMap<NodeId, String> {
    let all = NodeId::first(u16::MAX).take_while(|node| directory.node(*node).is_dir());
    all.map(|node| (node, run.target.sidecars.get(&node).cloned().unwrap_or(node.to_string())))
        .collect()
}

fn selected(
    mut names: BTreeMap<NodeId, String>,
    filters: &[String],
) -> Result<BTreeMap<NodeId, String>, Failure> {
    let matches = |filter: &str, node: &NodeId, name: &str| {
        filter == name
            || filter == node.to_string()
            || name.rsplit_once(['-', '.']).is_some_and(|(kind, _)| filter == kind)
    };

    if let Some(unknown) =
        filters.iter().find(|filter| !names.iter().any(|(node, name)| matches(filter, node, name)))
    {
        let help =
            format!("expected one of {}", names.into_values().collect::<Vec<_>>().join(", "));
        return Err(Failure::usage(Diagnostic::new(
            format!("this run has no node \"{unknown}\""),
            help,
        )));
    }

    names.retain(|node, name| {
        filters.is_empty() || filters.iter().any(|filter| matches(filter, node, name))
    });
    Ok(names)
}

fn window(margin: Option<Time>, milestones: &[Milestone]) -> Result<Window, Failure> {
    let Some(margin) = margin.map(|time| micros(time.duration())) else {
        return Ok(Window { from: Micros(0), to: END });
    };
    match milestones.iter().find(|milestone| milestone.subject == Subject::Symptom) {
        Some(first) => Ok(Window { from: first.at.saturating_sub(margin), to: first.at + margin }),
        None => Err(Failure::usage(Diagnostic::new(
            "this run has no anomaly or crash at a known time",
            "leave out --anomaly",
        ))),
    }
}

/// What to print.
struct Listing {
    title: String,
    names: BTreeMap<NodeId, String>,
    /// The time range to show log lines for. There are few milestones, so we show them all for
    /// context.
    window: Window,
    milestones: Vec<Milestone>,
    color: bool,
    folds: bool,
}

impl Listing {
    fn print(&self, run: &RunDirectory) -> io::Result<()> {
        let mut text = format!(">>> {}\n", self.title);
        if self.folds {
            text += ">>> repeated lines are folded; --fold=never shows them all\n";
        }

        let width = self.names.values().map(String::len).max().unwrap_or(0);
        let nodes: Vec<_> = self.names.keys().copied().collect();
        let mut milestones = self.milestones.iter().peekable();
        // Cache the prefix. Thousands of lines can share a time and a node, and formatting the
        // prefix is the most expensive part.
        let mut prefix = (None, String::new());
        let mut folder = Folder::default();
        log_index::merge(run, &nodes, self.window.from..=self.window.to, |at, node, line| {
            if prefix.0 != Some((at, node)) {
                while let Some(milestone) = milestones.next_if(|milestone| milestone.at <= at) {
                    folder.flush(&mut text);
                    text += &self.milestone_line(milestone);
                }
                prefix = (
                    Some((at, node)),
                    format!("{:7.2} {:width$} | ", at.as_secs_f64(), self.names[&node]),
                );
            }

            if self.folds && !line.is_empty() {
                let mut plain = String::new();
                push_without_colors(&mut plain, &String::from_utf8_lossy(line));
                folder.add(at, node, &prefix.1, &plain, &mut text);
            } else if !line.is_empty() {
                text += &prefix.1;
                push_without_colors(&mut text, &String::from_utf8_lossy(line));
                text.push('\n');
            }
            if text.len() >= CHUNK {
                screen::try_print(&text)?;
                text.clear();
            }
            Ok(())
        })?;

        folder.flush(&mut text);
        text.extend(milestones.map(|milestone| self.milestone_line(milestone)));
        screen::try_print(&text)
    }

    fn milestone_line(&self, Milestone { at, subject, text }: &Milestone) -> String {
        let color = match subject {
            Subject::Fault(_) | Subject::Heal(_) | Subject::FinalRestart => AnsiColor::Yellow,
            Subject::Cluster => AnsiColor::Cyan,
            Subject::Symptom => AnsiColor::Red,
        };
        let style = if self.color { color.on_default().bold() } else { Style::new() };
        format!("{style}{:7.2} >>> {text}{style:#}\n", at.as_secs_f64())
    }
}

/// Appends a log line without the store's own colors, which would compete with ours.
fn push_without_colors(text: &mut String, line: &str) {
    let mut pieces = line.split('\x1b');
    *text += pieces.next().unwrap_or_default();
    for piece in pieces {
        // We only remove `ESC [ ... LETTER`. Other sequences have no reliable end, and may be raw
        // data.
        let is_parameter = |c: char| c.is_ascii_digit() || ";:?".contains(c);
        let rest = piece.strip_prefix('[').map(|rest| rest.trim_start_matches(is_parameter));
        match rest.and_then(|rest| rest.strip_prefix(|c: char| c.is_ascii_alphabetic())) {
            Some(rest) => *text += rest,
            None => *text += &format!("\\x1b{piece}"),
        }
    }
}
