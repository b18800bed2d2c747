//! `splitbrain list`: prints the names that suites and reports use, each with a short description.

use clap::ValueEnum as _;
use splitbrain_faults::KINDS;
use splitbrain_history::level::Level;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Diagnostic, Metric};
use splitbrain_reports::text;
use splitbrain_runner::suite;
use splitbrain_targets::description::Description;
use splitbrain_targets::embedded;
use splitbrain_targets::loading::catalog;
use splitbrain_workloads::WORKLOADS;

use super::{CommandResult, Failure, print};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Category to list; without one, the categories are listed
    category: Option<Category>,
    /// After `suites` or `targets`: list this store's suites or settings
    store: Option<String>,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Category {
    /// Suites that you can run by name
    Suites,
    /// Stores that Splitbrain can start
    Targets,
    /// Faults that a test can inject
    Faults,
    /// What the clients can do
    Workloads,
    /// Limits that a test can set, such as the recovery time
    Gates,
    /// What the checkers can find
    Anomalies,
    /// Consistency and isolation levels
    Levels,
    /// The built-in store's replication modes
    Profiles,
    /// Built-in store safeguards that you can turn off
    Switches,
    /// Bugs that you can plant in the built-in store
    Bugs,
    /// What each exit code means
    ExitCodes,
}

const SUITES_TITLE: &str = "suites: `splitbrain run NAME`";

/// The built-in store's suites that appear in the short list.
const MAIN_SUITES: [&str; 6] =
    ["release", "multi-leader", "leaderless", "shards", "seeded-bugs", "protections"];

/// A name and its description.
pub(super) struct Row {
    pub(super) name: String,
    pub(super) meaning: String,
}

impl Row {
    fn new(name: impl ToString, meaning: impl ToString) -> Row {
        Row { name: name.to_string(), meaning: meaning.to_string() }
    }
}

/// One category's title and rows.
struct Section {
    title: &'static str,
    rows: Vec<Row>,
    overflow: Overflow,
}

/// What happens to a description that is too long for its line.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Cut,
}

impl Section {
    fn new(title: &'static str, rows: impl IntoIterator<Item = Row>) -> Section {
        Section { title, rows: rows.into_iter().collect(), overflow: Overflow::Wrap }
    }

    /// Renders the title, and the rows in two columns.
    fn render(&self) -> String {
        let width = self.rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
        let mut lines = Vec::new();
        for Row { name, meaning } in &self.rows {
            let label = format!("  {name:width$}  ");
            lines.extend(match self.overflow {
                Overflow::Wrap => text::wrapped(&label, meaning),
                Overflow::Cut => cut_to_one_line(&label, meaning),
            });
        }
        format!("{}\n{}\n", self.title, lines.join("\n"))
    }
}

/// Like [`text::wrapped`], but replaces any words that would need a second line with `...`.
fn cut_to_one_line(label: &str, meaning: &str) -> Vec<String> {
    let mut lines = text::wrapped(label, meaning);
    let mut kept = meaning;
    while lines.len() > 1
        && let Some((without_last_word, _)) = kept.rsplit_once(' ')
    {
        kept = without_last_word.trim_end_matches([',', ':', ';']);
        lines = text::wrapped(label, &format!("{kept}..."));
    }
    lines
}

pub(super) fn main(args: &Args) -> CommandResult {
    print(&render(args)?);
    Ok(ExitCode::Pass)
}

/// Returns the requested list, followed by the commands that give more detail.
fn render(args: &Args) -> Result<String, Failure> {
    let section = match (args.category, &args.store) {
        (None, _) => categories(),
        (Some(category), None) => section(category)?,
        (Some(Category::Suites), Some(store)) => suites_of_store(store)?,
        (Some(Category::Targets), Some(store)) => settings_of_target(store)?,
        (Some(_), Some(store)) => {
            return Err(Failure::usage(Diagnostic::new(
                format!("only `suites` and `targets` take a name, got \"{store}\""),
                format!("leave it out, or use `splitbrain explain {store}`"),
            )));
        }
    };

    let hint = match (args.category, &args.store) {
        (Some(Category::Suites), None) => {
            "`splitbrain list suites STORE` shows a store's further suites\n"
        }
        (Some(Category::Targets), None) => {
            "`splitbrain list targets NAME` shows a target's settings\n"
        }
        _ => "",
    };
    Ok(text::fitted(&format!(
        "{}\n`splitbrain explain NAME` explains a name or a term\n{hint}",
        section.render()
    )))
}

fn categories() -> Section {
    let values = Category::value_variants().iter().filter_map(Category::to_possible_value);
    let rows = values
        .map(|value| Row::new(value.get_name(), value.get_help().expect("it has a doc comment")));
    Section::new("categories: `splitbrain list CATEGORY`", rows)
}

/// Returns what `splitbrain list` prints for one category: a title, and a row for each name.
fn section(category: Category) -> Result<Section, Failure> {
    Ok(match category {
        Category::Suites => main_suites(),
        Category::Faults => {
            Section::new("faults", KINDS.iter().map(|kind| Row::new(kind.name, kind.summary)))
        }
        Category::Workloads => {
            Section::new("workloads", WORKLOADS.map(|(name, summary)| Row::new(name, summary)))
        }
        Category::Targets => {
            Section { title: "targets", rows: target_rows()?, overflow: Overflow::Cut }
        }
        Category::Profiles => Section::new(
            "profiles of the built-in store",
            catalog::describe()?.profiles.iter().map(profile_row),
        ),
        Category::Switches => Section::new(
            "switches of the built-in store",
            catalog::describe()?.switches.iter().map(switch_row),
        ),
        Category::Bugs => Section::new(
            "bugs: seeded bugs of the built-in store, and the anomaly that each causes",
            catalog::describe()?.bugs.iter().map(bug_row),
        ),
        Category::Anomalies => Section::new(
            "anomalies",
            AnomalyKind::ALL.iter().map(|kind| Row::new(kind.name(), kind.meaning())),
        ),
        Category::Levels => Section::new(
            "consistency levels, stronger ones first",
            Level::all().map(|(name, meaning)| Row::new(name, meaning)),
        ),
        Category::Gates => Section::new(
            "gates",
            Metric::ALL.iter().map(|metric| Row::new(metric.name(), metric.meaning())),
        ),
        Category::ExitCodes => Section::new(
            "exit codes",
            ExitCode::ALL.iter().map(|code| Row::new(format!("{:3}", *code as u8), code.meaning())),
        ),
    })
}

/// Returns a short list of suites that fits on one screen: the built-in store's main suites, plus
/// the suite named after each other store.
fn main_suites() -> Section {
    let names = MAIN_SUITES.into_iter().chain(stores_with_suites());
    let rows = names.filter_map(suite::named).map(|(file, text)| suite_row(file, text)).collect();
    Section { title: SUITES_TITLE, rows, overflow: Overflow::Cut }
}

/// Returns all suites in a store's directory.
fn suites_of_store(store: &str) -> Result<Section, Failure> {
    if store == catalog::BUILTIN {
        let rows = embedded::below("suites").map(|(file, text)| suite_row(file, text));
        return Ok(Section::new(SUITES_TITLE, rows));
    }

    let stores = stores_with_suites();
    if !stores.contains(&store) {
        return Err(Failure::usage(Diagnostic::new(
            format!("unknown store \"{store}\""),
            format!("expected one of {}, {}", catalog::BUILTIN, stores.join(", ")),
        )));
    }

    let suites = embedded::suites_beside(store);
    Ok(Section::new(SUITES_TITLE, suites.into_iter().map(|(file, text)| suite_row(file, text))))
}

/// Returns the directories in `workloads/stores/` that contain a suite with the same name.
fn stores_with_suites() -> Vec<&'static str> {
    let stores = embedded::descriptions().map(|(store, _)| store);
    stores.filter(|store| !embedded::suites_beside(store).is_empty()).collect()
}

/// Describes a suite by the first sentence of its introduction.
fn suite_row(file: &str, text: &str) -> Row {
    let introduction = introduction(text);
    let first_sentence = introduction.split(". ").next().unwrap_or_default();
    Row::new(file.trim_end_matches(".yaml"), first_sentence.trim_end_matches('.'))
}

/// Returns a suite's opening comment.
pub(super) fn introduction(suite: &str) -> String {
    let lines = suite.lines().map_while(|line| line.strip_prefix("# "));
    lines.collect::<Vec<_>>().join(" ")
}

fn target_rows() -> Result<Vec<Row>, Failure> {
    let row = |kind: &Description| {
        Row::new(kind.name(), kind.general.about.as_deref().unwrap_or_default())
    };
    Ok(catalog::kinds()?.iter().map(row).collect())
}

fn settings_of_target(name: &str) -> Result<Section, Failure> {
    let kinds = catalog::kinds()?;
    let kind = kinds.get(name).ok_or_else(|| {
        Failure::usage(Diagnostic::new(
            format!("unknown target \"{name}\""),
            "`splitbrain list targets` prints the names",
        ))
    })?;

    let nodes = Row::new("nodes", "the number of nodes");
    Ok(Section::new("settings: `--set NAME=VALUE`", [nodes].into_iter().chain(setting_rows(kind))))
}

/// Returns a name and description for each of a target's settings.
pub(super) fn setting_rows(kind: &Description) -> Vec<Row> {
    let mut rows = Vec::new();
    for (name, setting) in &kind.general.set {
        let values = match name.as_str() {
            "profile" => "one of `splitbrain list profiles`".to_string(),
            "bug" => "one of `splitbrain list bugs`".to_string(),
            _ => setting.values.join(", "),
        };
        let default = if setting.default.is_empty() { "none" } else { &setting.default };
        let colon = if values.is_empty() { "" } else { ": " };
        rows.push(Row::new(name, format!("{}{colon}{values} (default {default})", setting.about)));
    }

    if kind.general.switches.is_some() {
        let text = "change single switches of the profile: any of `splitbrain list switches`";
        rows.push(Row::new("set", text));
    }
    rows
}

/// Describes a built-in store profile, with the anomalies that it allows.
fn profile_row(profile: &catalog::Profile) -> Row {
    let mut anomalies: Vec<&str> =
        profile.may_show.iter().map(|predicted| predicted.anomaly.as_str()).collect();
    anomalies.sort();
    anomalies.dedup();

    let prediction = if anomalies.is_empty() {
        "no anomaly is predicted".to_string()
    } else {
        format!("can show {}", anomalies.join(", "))
    };
    Row::new(&profile.name, format!("{}; {prediction}", profile.meaning))
}

fn switch_row(switch: &catalog::Switch) -> Row {
    Row::new(&switch.name, &switch.meaning)
}

fn bug_row(bug: &catalog::Bug) -> Row {
    Row::new(&bug.name, format!("{} ({})", bug.meaning, bug.anomaly))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what `list CATEGORY [STORE]` prints on a 100-column screen, or its error.
    fn list(category: Category, store: Option<&str>) -> Result<String, String> {
        let args = Args { category: Some(category), store: store.map(String::from) };
        text::with_width(Some(100), || render(&args)).map_err(|failure| {
            assert_eq!(failure.code, ExitCode::Usage);
            failure.text
        })
    }

    /// Returns a list's first column.
    fn names(list: &str) -> Vec<String> {
        let rows = list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        rows.filter(|name| !name.is_empty()).map(String::from).collect()
    }

    #[test]
    fn the_list_of_suites_fits_one_screen() {
        let short = list(Category::Suites, None).unwrap();
        assert!(short.lines().count() <= 40, "{short}");
        assert!(short.lines().all(|line| line.chars().count() <= 100), "{short}");
        assert!(!short.contains("\n   "), "a row has a second line in\n{short}");
        assert!(short.lines().last().unwrap().contains("`splitbrain list suites STORE`"));
    }

    #[test]
    fn every_shipped_suite_is_in_the_short_list_or_in_that_of_a_store_named_there() {
        let short = names(&list(Category::Suites, None).unwrap());
        let mut reached = names(&list(Category::Suites, Some(catalog::BUILTIN)).unwrap());
        for name in &short {
            if let Ok(store_suites) = list(Category::Suites, Some(name.as_str())) {
                reached.extend(names(&store_suites));
            }
        }

        for (file, _) in suite::shipped() {
            let name = file.trim_end_matches(".yaml");
            assert!(reached.iter().any(|listed| listed == name), "{name} is in no list");
        }
    }

    #[test]
    fn a_long_description_is_cut_after_a_word() {
        let cut =
            |meaning: &str| text::with_width(Some(60), || cut_to_one_line("  name  ", meaning));
        assert_eq!(cut("short, and whole"), ["  name  short, and whole"]);
        assert_eq!(
            cut(&"abcdefghijklmn, ".repeat(9)),
            ["  name  abcdefghijklmn, abcdefghijklmn, abcdefghijklmn..."]
        );
    }

    #[test]
    fn a_store_must_be_known_and_follow_the_category_suites() {
        let store = stores_with_suites()[0];
        for unknown in ["no-such-store", "release"] {
            let error = list(Category::Suites, Some(unknown)).unwrap_err();
            assert!(error.contains("help: expected one of") && error.contains(store), "{error}");
        }

        let error = list(Category::Faults, Some(store)).unwrap_err();
        assert!(error.contains("help: leave it out"), "{error}");
    }
}
