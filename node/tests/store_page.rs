//! Checks the structure that node/internals.md describes: its files and functions, the places that read
//! each switch, and the layers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_node::settings::{PROFILES, SWITCHES};

const PAGE: &str = include_str!("../internals.md");

/// A file below `src`, and a function in it.
type CodeLocation = (String, String);

fn source_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn rust_files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// The code in every file under `src`, without inline tests.
fn sources() -> BTreeMap<String, String> {
    let mut paths = Vec::new();
    rust_files(&source_root(), &mut paths);
    let source = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("a source");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_string();
        let name = path.strip_prefix(source_root()).expect("it is below").display().to_string();
        (name, code)
    };
    paths.into_iter().map(source).collect()
}

/// The part of the page that describes the code. The rest describes a node's files on disk.
fn code_section() -> &'static str {
    PAGE.split_once("\n## What a node keeps on disk\n").expect("the page has this heading").0
}

/// The words in backticks.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Resolves a path from the page, which leaves out the `single_leader/` directory.
fn full_path(file: &str) -> String {
    if source_root().join(file).exists() { file.into() } else { format!("single_leader/{file}") }
}

fn defines(code: &str, function: &str) -> bool {
    let defined = |end| code.contains(&format!("fn {function}{end}"));
    defined("(") || defined("<")
}

fn is_name(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_')
}

#[test]
fn every_file_and_function_that_the_page_names_exists() {
    let sources = sources();
    let named: BTreeSet<&str> = SWITCHES.iter().map(|switch| switch.name).collect();
    let profiles: BTreeSet<&str> = PROFILES.iter().map(|profile| profile.name).collect();
    let (mut files, mut functions) = (0, 0);
    for word in words(code_section()).filter(|word| !word.starts_with("node/src")) {
        if word.ends_with(".rs") {
            assert!(sources.contains_key(&full_path(word)), "there is no file {word}");
            files += 1;
        } else if is_name(word) && !named.contains(word) && !profiles.contains(word) {
            let holds = |code: &String| defines(code, word);
            assert!(sources.values().any(holds), "no function in node/src is called {word}");
            functions += 1;
        }
    }
    assert!(files > 40 && functions > 40, "{files} files, {functions} functions");
}

/// The code locations in one table cell.
fn places(cell: &str) -> Vec<CodeLocation> {
    let mut file = None;
    let mut places = Vec::new();
    for word in words(cell) {
        if word.ends_with(".rs") {
            file = Some(full_path(word));
        } else {
            let file = file.clone().expect("a file stands before its functions");
            places.push((file, word.to_string()));
        }
    }
    places
}

/// The places that read a switch.
fn looked_at(sources: &BTreeMap<String, String>, switch: &str) -> BTreeSet<CodeLocation> {
    // Every replication model has `fsync`, so the server asks the model for it.
    let field = match switch {
        "fsync" => "model.fsync()".to_string(),
        _ => format!("settings.{}", switch.replace('-', "_")),
    };
    let is_elsewhere = |file: &str| {
        ["tests/", "testing/", "settings/", "eventual/", "sharded/"]
            .iter()
            .any(|dir| file.contains(dir))
    };
    let mut places = BTreeSet::new();
    for (file, code) in sources.iter().filter(|(file, _)| !is_elsewhere(file)) {
        for (at, _) in code.match_indices(&field) {
            let next = code[at + field.len()..].chars().next();
            if next.is_some_and(|next| next == '_' || next == '(' || next.is_alphanumeric()) {
                continue;
            }
            let begin = code[..at].rfind("fn ").expect("it stands in a function");
            let function = code[begin + 3..].split(['(', '<']).next().unwrap_or_default();
            places.insert((file.clone(), function.to_string()));
        }
    }
    places
}

#[test]
fn every_switch_is_read_exactly_where_the_table_says() {
    let sources = sources();
    let mut wrong = Vec::new();
    for switch in SWITCHES {
        let row = format!("| `{}` | ", switch.name);
        let row = PAGE.lines().find_map(|line| line.strip_prefix(&row));
        let row = row.unwrap_or_else(|| panic!("{} is not in the table", switch.name));
        let (first, others) = row.split_once(" | ").expect("three columns");
        let first = places(first);
        assert_eq!(first.len(), 1, "{}: decided in one place", switch.name);
        let named: BTreeSet<CodeLocation> = first.into_iter().chain(places(others)).collect();

        let read = looked_at(&sources, switch.name);
        wrong.extend(
            named.difference(&read).map(|place| format!("{}: remove {place:?}", switch.name)),
        );
        wrong
            .extend(read.difference(&named).map(|place| format!("{}: add {place:?}", switch.name)));
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
