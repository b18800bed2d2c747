//! `splitbrain list`: prints the names that suites and reports use, each with a short description.

use clap::ValueEnum as _;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::Metric;
use splitbrain_reports::text;
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::verdict::AnomalyKind;
use splitbrain_workloads::workload::WORKLOADS;

use super::{CommandResult, Failure, print};
use crate::faults::KINDS;
use crate::store::description::Description;
use crate::store::loading::catalog;
use crate::suite;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Category to list; by default all
    category: Option<Category>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Category {
    Suites,
    Faults,
    Workloads,
    Targets,
    Profiles,
    Switches,
    Bugs,
    Anomalies,
    Levels,
    Gates,
    ExitCodes,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let mut sections = Vec::new();
    let categories =
        args.category.as_ref().map_or(Category::value_variants(), std::slice::from_ref);
    for category in categories {
        let (title, rows) = rows(*category)?;
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let lines = rows
            .iter()
            .flat_map(|(name, meaning)| text::wrapped(&format!("  {name:width$}  "), meaning));
        sections.push(format!("{title}\n{}\n", lines.collect::<Vec<_>>().join("\n")));
    }
    sections.push("`splitbrain explain NAME` explains each name\n".to_string());
    print(&text::fitted(&sections.join("\n")));
    Ok(ExitCode::Pass)
}

type Rows = Vec<(String, String)>;

fn rows(category: Category) -> Result<(&'static str, Rows), Failure> {
    let row = |name: &str, meaning: &str| (name.to_string(), meaning.to_string());
    Ok(match category {
        Category::Suites => {
            let rows = suite::shipped().map(|(file, text)| {
                let introduction = introduction(text);
                let first = introduction.split(". ").next().unwrap_or_default();
                row(file.trim_end_matches(".yaml"), first.trim_end_matches('.'))
            });
            ("suites: `splitbrain run NAME`", rows.collect())
        }
        Category::Faults => ("faults", KINDS.iter().map(|k| row(k.name, k.summary)).collect()),
        Category::Workloads => ("workloads", WORKLOADS.iter().map(|(n, m)| row(n, m)).collect()),
        Category::Targets => ("targets", targets()?),
        Category::Profiles => ("profiles of the target store", profiles()?),
        Category::Switches => {
            let switches = catalog::describe()?.switches.into_iter();
            (
                "switches of the target store",
                switches.map(|entry| (entry.name, entry.meaning)).collect(),
            )
        }
        Category::Bugs => {
            let bugs = catalog::describe()?.bugs.into_iter();
            let row = |entry: catalog::Bug| {
                (entry.name, format!("{} ({})", entry.meaning, entry.anomaly))
            };
            (
                "bugs: seeded bugs of the target store, and the anomaly that each causes",
                bugs.map(row).collect(),
            )
        }
        Category::Anomalies => (
            "anomalies",
            AnomalyKind::ALL.iter().map(|kind| row(kind.name(), kind.meaning())).collect(),
        ),
        Category::Levels => (
            "levels of consistency: one stands before those that it implies",
            Level::all().map(|(name, meaning)| row(&name, meaning)).collect(),
        ),
        Category::Gates => (
            "gates",
            Metric::ALL.iter().map(|metric| row(metric.name(), metric.meaning())).collect(),
        ),
        Category::ExitCodes => (
            "exit codes",
            ExitCode::ALL
                .iter()
                .map(|code| (format!("{:3}", *code as u8), code.meaning().to_string()))
                .collect(),
        ),
    })
}

/// Returns the comment at the top of a suite.
pub(super) fn introduction(suite: &str) -> String {
    let lines = suite.lines().map_while(|line| line.strip_prefix("# "));
    lines.collect::<Vec<_>>().join(" ")
}

/// Returns a row for each target, followed by an indented row for each of its settings.
fn targets() -> Result<Rows, Failure> {
    let mut rows = Vec::new();
    for kind in catalog::kinds()?.iter() {
        rows.push((kind.name(), kind.general.about.clone().unwrap_or_default()));
        rows.extend(settings(kind).into_iter().map(|(name, text)| (format!("  {name}"), text)));
    }
    Ok(rows)
}

/// Returns the name and the description of each setting of a target.
pub(super) fn settings(kind: &Description) -> Rows {
    let mut rows = Vec::new();
    for (name, setting) in &kind.general.set {
        let values = match name.as_str() {
            "profile" => "one of `splitbrain list profiles`".to_string(),
            "bug" => "one of `splitbrain list bugs`".to_string(),
            _ => setting.values.join(", "),
        };
        let default = if setting.default.is_empty() { "none" } else { &setting.default };
        rows.push((name.clone(), format!("{}: {values} (default {default})", setting.about)));
    }
    if kind.general.switches.is_some() {
        let text = "change single switches of the profile: any of `splitbrain list switches`";
        rows.push(("set".to_string(), text.to_string()));
    }
    rows
}

/// Returns a row for each profile of the built-in store, with the anomalies that it allows.
fn profiles() -> Result<Rows, Failure> {
    let row = |profile: catalog::Profile| {
        let mut shows: Vec<String> =
            profile.may_show.into_iter().map(|entry| entry.anomaly).collect();
        shows.sort();
        shows.dedup();
        let shows = match &shows[..] {
            [] => "no anomaly is predicted".to_string(),
            _ => format!("can show {}", shows.join(", ")),
        };
        (profile.name, format!("{}; {shows}", profile.meaning))
    };
    Ok(catalog::describe()?.profiles.into_iter().map(row).collect())
}
