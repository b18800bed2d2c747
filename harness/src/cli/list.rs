//! `splitbrain list`: prints the names that suites and reports use, each with a short description.

use clap::ValueEnum as _;
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_reports::text;
use splitbrain_runner::suite;
use splitbrain_targets::embedded;
use splitbrain_targets::loading::catalog;

use super::failure::{CommandResult, Failure};
use super::screen::print;
use super::topics::{self, Category, Topic};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Category to list; without one, the categories are listed
    category: Option<Category>,
    /// After `suites` or `targets`: list this store's suites or settings
    store: Option<String>,
}

const SUITES_TITLE: &str = "suites: `splitbrain run NAME`";

/// The built-in store's suites that appear in the short list.
const MAIN_SUITES: [&str; 6] =
    ["release", "multi-leader", "leaderless", "shards", "seeded-bugs", "safeguards"];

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
    let mut hint = "";
    let list = match (args.category, &args.store) {
        (None, _) => {
            let categories: Vec<Topic> = Category::value_variants().iter().map(describe).collect();
            columns("categories: `splitbrain list CATEGORY`", &categories, text::wrapped)
        }
        (Some(Category::Suites), None) => {
            hint = "`splitbrain list suites STORE` shows a store's further suites\n";
            columns(SUITES_TITLE, &main_suites(), cut_to_one_line)
        }
        (Some(Category::Suites), Some(store)) => {
            columns(SUITES_TITLE, &suites_of_store(store)?, text::wrapped)
        }
        (Some(Category::Targets), None) => {
            hint = "`splitbrain list targets NAME` shows a target's settings\n";
            columns("targets", &Category::Targets.topics()?, cut_to_one_line)
        }
        (Some(Category::Targets), Some(name)) => {
            columns("settings: `--set NAME=VALUE`", &settings_of_target(name)?, text::wrapped)
        }
        (Some(category), None) => {
            columns(&describe(&category).summary, &category.topics()?, text::wrapped)
        }
        (Some(_), Some(store)) => {
            return Err(Failure::usage(Diagnostic::new(
                format!("only `suites` and `targets` take a name, got \"{store}\""),
                format!("leave it out, or use `splitbrain explain {store}`"),
            )));
        }
    };
    Ok(text::fitted(&format!(
        "{list}\n`splitbrain explain NAME` explains a name or a term\n{hint}"
    )))
}

/// Renders a title, and the names and summaries in two columns. `fit` breaks a row into lines.
fn columns(title: &str, topics: &[Topic], fit: fn(&str, &str) -> Vec<String>) -> String {
    let width = topics.iter().map(|topic| topic.name.len()).max().unwrap_or(0);
    let row = |topic: &Topic| fit(&format!("  {:width$}  ", topic.name), &topic.summary);
    let lines: Vec<String> = topics.iter().flat_map(row).collect();
    format!("{title}\n{}\n", lines.join("\n"))
}

/// Describes a category by its help text.
fn describe(category: &Category) -> Topic {
    let value = category.to_possible_value().expect("no category is hidden");
    Topic::row(value.get_name(), value.get_help().expect("it has a doc comment"))
}

/// Returns a short list of suites that fits on one screen: the built-in store's main suites, plus
/// the suite named after each other store.
fn main_suites() -> Vec<Topic> {
    let names = MAIN_SUITES.into_iter().chain(stores_with_suites());
    names.filter_map(suite::named).map(topics::suite).collect()
}

/// Returns all suites in a store's directory.
fn suites_of_store(store: &str) -> Result<Vec<Topic>, Failure> {
    if store == catalog::BUILTIN {
        return Ok(embedded::below("suites").map(topics::suite).collect());
    }

    let stores = stores_with_suites();
    if !stores.contains(&store) {
        return Err(Failure::usage(Diagnostic::new(
            format!("unknown store \"{store}\""),
            format!("expected one of {}, {}", catalog::BUILTIN, stores.join(", ")),
        )));
    }

    Ok(embedded::suites_beside(store).into_iter().map(topics::suite).collect())
}

/// Returns the directories in `workloads/stores/` that contain a suite with the same name.
fn stores_with_suites() -> Vec<&'static str> {
    let stores = embedded::descriptions().map(|(store, _)| store);
    stores.filter(|store| !embedded::suites_beside(store).is_empty()).collect()
}

fn settings_of_target(name: &str) -> Result<Vec<Topic>, Failure> {
    let kinds = catalog::kinds()?;
    let kind = kinds.get(name).ok_or_else(|| {
        Failure::usage(Diagnostic::new(
            format!("unknown target \"{name}\""),
            "`splitbrain list targets` prints the names",
        ))
    })?;

    let nodes = Topic::row("nodes", "the number of nodes");
    Ok([nodes].into_iter().chain(topics::settings(kind)).collect())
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
