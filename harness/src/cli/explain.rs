//! `splitbrain explain`: explains a name from `list`, a term from a report, or a glossary entry.
//!
//! We collect all topics into one list, and print every topic that matches. For example,
//! `splitbrain explain lost-write` describes that anomaly and lists the built-in store's profiles
//! that allow it.

use clap::ValueEnum as _;
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_reports::text;
use splitbrain_targets::loading::catalog;

use super::failure::{CommandResult, Failure};
use super::screen::print;
use super::topics::{self, Category, Topic, terms};

#[derive(clap::Args)]
pub(super) struct Args {
    /// A name from `splitbrain list` or a term from a report; it may contain spaces, as in `brute force`
    #[arg(required = true)]
    name: Vec<String>,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let query = args.name.join(" ");
    let topics = all_topics()?;

    let name = terms::plain(&query);
    let mut explanations = look_up(&name, &topics);
    if explanations.is_empty() {
        explanations = look_up(&singular(&name), &topics);
    }
    if explanations.is_empty() {
        return Err(unknown(&query, &topics));
    }

    print(&text::fitted(&explanations.join("\n")));
    Ok(ExitCode::Pass)
}

/// Returns all explanations for a name, since one name can have several meanings.
fn look_up(name: &str, topics: &[Topic]) -> Vec<String> {
    topics.iter().filter(|topic| topic.is_called(name)).map(|topic| (topic.text)()).collect()
}

/// Returns the singular form for a plural such as `canaries`.
fn singular(name: &str) -> String {
    match name.strip_suffix("ies") {
        Some(stem) => format!("{stem}y"),
        None => name.trim_end_matches('s').to_string(),
    }
}

/// Returns all topics. If a name has several meanings, we print them in this order.
fn all_topics() -> Result<Vec<Topic>, Failure> {
    let mut all = Vec::new();
    for category in Category::value_variants() {
        all.extend(category.topics()?);
    }
    terms::add_to(&mut all);
    // Settings come last, because they must not hide glossary entries with the same name.
    all.extend(catalog::kinds()?.iter().flat_map(topics::settings));
    Ok(all)
}

/// Returns the error for an unknown name. Suggests the most similar name, if one is close enough.
fn unknown(name: &str, topics: &[Topic]) -> Failure {
    let most_similar = topics
        .iter()
        .flat_map(Topic::names)
        .map(|known| (strsim::jaro_winkler(known, name), known))
        .filter(|(similarity, _)| *similarity > 0.9)
        .max_by(|(left, _), (right, _)| left.total_cmp(right));

    let help = match most_similar {
        Some((_, known)) => format!("a similar name exists: {known}"),
        None => {
            "`splitbrain list` prints the names; docs/reference/glossary.md has the other words"
                .to_string()
        }
    };
    Failure::usage(Diagnostic::new(format!("unknown name \"{name}\""), help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_name_gets_a_suggestion() {
        let topics = ["lost-write", "kill"].map(|name| Topic::term(name, String::new()));
        assert!(unknown("lost-wirte", &topics).text.contains("a similar name exists: lost-write"));
        assert!(unknown("zzz", &topics).text.contains("splitbrain list"));
    }
}
