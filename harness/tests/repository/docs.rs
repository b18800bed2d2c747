//! Tests the documentation. The program must accept every command in it, and the tutorial must
//! work.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use clap::error::ErrorKind;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_runner::suite;
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_targets::installed::Package;
use strum::IntoEnumIterator as _;

use crate::support::root;
use crate::support::shipped::files_in;
use crate::support::terminal::shows;
use crate::support::{process, program};

/// Replaces each shell or workflow variable in a line with `1`.
fn without_variables(line: &str) -> String {
    let mut without_variables = line.to_string();
    for (open, close) in [("${{", "}}"), ("$((", "))")] {
        while let Some((before, rest)) = without_variables.clone().split_once(open) {
            without_variables =
                format!("{before}1{}", rest.split_once(close).expect("it is closed").1);
        }
    }
    let mut parts = without_variables.split('$');
    let first = parts.next().unwrap_or_default().to_string();
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    parts.fold(first, |line, part| line + "1" + part.trim_start_matches(is_name))
}

/// Splits a command into its arguments. Drops pipes, redirections, and any comment after two spaces
/// or `#`.
fn words(line: &str) -> Vec<String> {
    let line = line.split("  ").next().unwrap_or_default().split(" #").next().unwrap_or_default();
    let words =
        shlex::split(&without_variables(line)).unwrap_or_else(|| panic!("a quote is open: {line}"));
    let ends = ["|", "||", "&&", ">", ">>", "<<END"];
    words.into_iter().take_while(|word| !ends.contains(&word.as_str())).collect()
}

/// Returns the commands on a page, and whether each is in a code block. A command within a sentence
/// may omit required arguments.
fn commands(page: &str) -> Vec<(Vec<String>, bool)> {
    let page = page.replace("\\\n", "").replace("cargo run -- ", "splitbrain ");
    let mut commands = Vec::new();
    for (number, part) in page.split("```").enumerate() {
        let is_block = number % 2 == 1;
        for (at, name) in part.match_indices("splitbrain ") {
            let before = part[..at].chars().next_back().unwrap_or('\n');
            let rest = part[at + name.len()..].split('\n').next().unwrap_or_default();
            let line = match before {
                '`' | '\'' => rest.split(before).next().unwrap_or_default(),
                ' ' | '\n' | '/' if is_block => rest,
                _ => continue,
            };
            // A report begins with `splitbrain` and the version, and may name it as the store.
            let is_version = line.starts_with(|c: char| c.is_ascii_digit());
            if !is_version && !part[..at].ends_with("Results for ") {
                commands.push((words(line), is_block));
            }
        }
    }
    commands
}

/// Returns the Markdown files in a directory and in all directories below it.
fn pages_below(directory: &Path) -> Vec<PathBuf> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pages.extend(pages_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
    pages
}

/// Returns all pages that we write, except ARCHITECTURE.md.
fn pages() -> Vec<PathBuf> {
    let mut pages = pages_below(&root().join("docs"));
    // This generated page has paths such as ~/.local/share/splitbrain, which would look like commands.
    pages.retain(|page| !page.ends_with("reference/cli.md"));
    pages.extend(pages_below(&root().join("node")));
    pages.extend(["README.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(|file| root().join(file)));
    pages
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let mut broken = Vec::new();
    for page in pages().into_iter().chain([root().join("ARCHITECTURE.md")]) {
        let text = fs::read_to_string(&page).unwrap();
        let prose: String = text.split("```").step_by(2).collect();
        let links = prose.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));

        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !target.exists() || !(anchor.is_empty() || has_anchor(&target, anchor)) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// Returns whether a page has a heading that GitHub would give this anchor, or an explicit one.
fn has_anchor(page: &Path, anchor: &str) -> bool {
    let text = fs::read_to_string(page).unwrap();
    let to_anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    };
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|heading| to_anchor(heading) == anchor)
        || text.contains(&format!("id=\"{anchor}\""))
}

#[test]
fn every_command_in_the_documents_is_one_that_the_program_takes() {
    let (mut parsed, mut wrong) = (0, Vec::new());
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for (words, is_block) in commands(&text).into_iter().filter(|(words, _)| !words.is_empty())
        {
            parsed += 1;
            let line = std::iter::once("splitbrain").chain(words.iter().map(String::as_str));
            let Err(error) = splitbrain::cli::command().try_get_matches_from(line) else {
                continue;
            };
            let is_unknown =
                matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand);
            if is_unknown || (is_block && error.use_stderr()) {
                let why = error.to_string().lines().next().unwrap_or_default().to_string();
                wrong.push(format!("{}: splitbrain {}: {why}", page.display(), words.join(" ")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(parsed > 100, "only {parsed} commands were found");
}

/// Returns the words in a text that are paths into the repository or its build directory.
fn repository_paths(text: &str) -> Vec<&str> {
    const DIRECTORIES: [&str; 8] =
        ["harness/", "node/", "reports/", "scripts/", "workloads/", "docs/", ".ci/", "target/"];
    let is_path = |word: &&str| {
        let relative = word.trim_start_matches("$PWD/").trim_start_matches("./");
        DIRECTORIES.iter().any(|directory| relative.starts_with(directory))
    };
    text.split(|c: char| c.is_whitespace() || "=:'\"".contains(c)).filter(is_path).collect()
}

#[test]
fn no_command_for_users_needs_the_repository() {
    assert_eq!(repository_paths("PATH=$PWD/target/debug:$PATH ./scripts/a.sh runs/a").len(), 2);

    let mut for_users = pages_below(&root().join("docs/guides"));
    for_users.extend(["README.md", "docs/tutorial.md"].map(|file| root().join(file)));

    let mut wrong = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        let mut code: Vec<String> =
            commands(&text).iter().map(|(words, _)| words.join(" ")).collect();
        // We only check all code spans on the user-facing pages. The other pages also tell
        // maintainers how to run the repository's scripts.
        if for_users.contains(&page) {
            code.extend(text.replace("```", "`").split('`').skip(1).step_by(2).map(String::from));
        }

        let paths = code.iter().flat_map(|code| repository_paths(code));
        wrong.extend(paths.map(|path| format!("{}: {path}", page.display())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns a shipped suite's text, or `None` for the reader's own files and for placeholders.
/// Panics if the suite does not exist.
fn text_of_suite(name: &str) -> Option<String> {
    if name.contains(char::is_uppercase) {
        return None;
    }
    if name.ends_with(".yaml") {
        return None;
    }

    let (_, text) =
        suite::named(&Package::parse(name).name).unwrap_or_else(|| panic!("no suite {name}"));
    Some(text.to_string())
}

/// We only plan these commands, because not every machine has the stores installed.
#[test]
#[ignore = "long"]
fn every_suite_that_the_documents_run_by_name_exists_and_takes_their_options() {
    let kinds = crate::support::shipped::kinds();
    let mut parsed = BTreeMap::new();
    let mut planned = 0;
    let pages = pages().into_iter().map(|page| fs::read_to_string(page).unwrap());
    for (words, _) in pages.flat_map(|page| commands(&page)) {
        let line = std::iter::once("splitbrain").chain(words.iter().map(String::as_str));
        let Ok(matches) = splitbrain::cli::command().try_get_matches_from(line) else { continue };
        let Some(("run", arguments)) = matches.subcommand() else { continue };
        let name =
            arguments.get_one::<PathBuf>("suite").map_or("release", |path| path.to_str().unwrap());
        let Some(text) = text_of_suite(name) else { continue };
        // An upgrade is a test of the standard suite, so it is not in the file.
        if arguments.contains_id("upgrade_from") {
            continue;
        }

        let set: Vec<Assignment> = arguments.get_many("set").unwrap_or_default().cloned().collect();
        // With `--standard`, `--only` names a test that is not in the file.
        let only = arguments.get_one::<String>("only").map(String::as_str);
        let only = if arguments.get_flag("standard") { None } else { only };
        let parse = || suite::parse(name, &text, &kinds).unwrap_or_else(|error| panic!("{error}"));
        let suite = parsed.entry(name.to_string()).or_insert_with(parse).clone();
        let (suite, _) = settings::apply(suite, &set, &kinds).unwrap();
        // Without `--set`, parsing already did the same checks.
        if !set.is_empty() {
            settings::check(&suite, &kinds).unwrap_or_else(|error| panic!("{words:?}: {error}"));
        }
        assert!(suite::plan::expand(&suite, &kinds, Seed(1), only).is_ok(), "{words:?}");
        planned += 1;
    }
    assert!(planned > 30, "only {planned} commands were planned");
}

#[test]
#[ignore = "it takes more than a minute, and its gates need a machine that no other test keeps busy"]
fn the_release_gate_prints_one_screen_as_the_readme_shows_it() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = program::command();
    let output = command
        .args(["run", "--seed", "3"])
        .current_dir(folder.path())
        .env("COLUMNS", "80")
        .output()
        .unwrap();
    let screen = String::from_utf8(output.stdout).unwrap();
    std::io::stdout().write_all(screen.as_bytes()).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    // A slow machine may add warnings, so we leave them out, and compare the lines one by one.
    let is_warning = |line: &&str| line.starts_with("Warning: ") || line.starts_with("         ");
    let height = screen.lines().filter(|line| !is_warning(line)).count();
    assert!(height < 24, "the screen is too long");

    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let (_, section) = readme.split_once("## The release gate").unwrap();
    let (shown, _) = section.split("```text\n").nth(1).unwrap().split_once("```").unwrap();
    let letters = |text: &str| text.replace(|c: char| !c.is_alphabetic(), "");
    for line in shown.lines() {
        // Figures vary between runs, and so do their units, so we compare a line up to its first.
        let stable = line.split(|c: char| c.is_ascii_digit()).next().unwrap();
        assert!(letters(&screen).contains(&letters(stable)), "the README shows\n{line}");
    }
}

/// Checks that a text has the verdicts and headlines of a real screen. Times, counts and node names differ from
/// run to run, so we compare only the first words without digits.
fn resembles(text: &str, screen: &str) -> anyhow::Result<()> {
    const MARKS: [&str; 8] = ["PASS", "FAIL", "✓", "✗", "ok:", "FOUND", "COUNTEREXAMPLE", "Tried"];
    let headlines = |text: &str| {
        let headline = |line: &str| {
            let words = line.split_whitespace().filter(|word| !word.contains(char::is_numeric));
            // Timing decides which test catches a bug, so we ignore a failed test's name.
            let words: Vec<_> = words.take(if line.starts_with("FAIL") { 1 } else { 2 }).collect();
            MARKS.contains(words.first()?).then(|| words.join(" "))
        };
        text.lines().filter_map(headline).collect::<BTreeSet<_>>()
    };

    let expected = headlines(screen);
    assert!(!expected.is_empty(), "there is nothing to compare in\n{screen}");
    match expected.difference(&headlines(text)).next() {
        Some(missing) => Err(anyhow!("expected a line with `{missing}`, got\n{text}")),
        None => Ok(()),
    }
}

type Comparison = fn(&str, &str) -> anyhow::Result<()>;

/// Executes a page, and returns the number of outputs compared. A block whose first line is a comment with a file
/// name is that file. An `sh` block is run, and the `text` block after it is its expected output.
fn execute(page: &str, compare: Comparison) -> usize {
    let folder = tempfile::tempdir().unwrap();
    let programs = Path::new(program::PATH).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let (mut printed, mut checked) = (String::new(), 0);
    for block in page.split("```").skip(1).step_by(2) {
        let (language, text) = block.split_once('\n').unwrap();
        let comment = text.lines().next().and_then(|line| line.strip_prefix(['#', ';']));
        let name = comment.map(|comment| comment.trim_start_matches([';', ' ']));
        if let Some(name) = name.filter(|name| name.contains('.') && !name.contains(' ')) {
            fs::write(folder.path().join(name), text).unwrap();
            continue;
        }

        match language {
            "sh" => {
                let mut shell = process::command("sh");
                shell.args(["-c", text]).current_dir(folder.path()).env("PATH", &path);
                let output = shell
                    .env("COLUMNS", "100")
                    .env("LC_ALL", "C.UTF-8")
                    .env_remove("TERM")
                    .output()
                    .unwrap();
                printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            }
            "text" => {
                compare(&printed, text).unwrap_or_else(|what| panic!("{what}"));
                checked += 1;
            }
            "python" | "yaml" => {}
            other => panic!("a block of `{other}`"),
        }
    }
    checked
}

/// Returns the text below a second-level heading in a guide.
fn section(guide: &str, heading: &str) -> String {
    let page = fs::read_to_string(root().join("docs/guides").join(guide)).unwrap();
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect(heading);
    rest.split("\n## ").next().unwrap().to_string()
}

#[test]
#[ignore = "it downloads Consul"]
fn the_tutorial_does_what_it_says() {
    let checked = execute(&fs::read_to_string(root().join("docs/tutorial.md")).unwrap(), resembles);
    assert!(checked >= 5, "only {checked} outputs were compared");
}

#[test]
#[ignore = "it downloads Redis"]
fn the_driver_in_the_guide_works() {
    let page = fs::read_to_string(root().join("docs/guides/drivers.md")).unwrap();
    assert_eq!(execute(&page, resembles), 1);
}

#[test]
#[ignore = "long"]
fn a_split_brain_by_hand_loses_a_write_as_its_page_says() {
    assert_eq!(execute(&section("concepts.md", "Breaking a cluster by hand"), shows), 2);
}

#[test]
#[ignore = "long"]
fn the_complete_target_passes_as_its_page_says() {
    let page = fs::read_to_string(root().join("docs/guides/raft-store.md")).unwrap();
    assert_eq!(execute(&page, shows), 1);
}

#[test]
#[ignore = "long"]
fn a_script_gets_its_verdict_as_its_page_says() {
    assert_eq!(execute(&section("applications.md", "From a script to a verdict"), shows), 1);
}

/// We only check that each concept has a command. The two tests that cover all pages check the
/// commands themselves.
#[test]
fn every_concept_has_a_command() {
    let table = section("concepts.md", "The concepts");
    let rows = table.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| **"));

    for row in rows.skip(1) {
        let command = row.rsplit(" | `").next().and_then(|rest| rest.split('`').next()).unwrap();
        assert!(command.starts_with("splitbrain "), "{row}");
    }
}

#[test]
fn the_first_example_of_a_history_is_judged_as_its_page_says() {
    assert_eq!(execute(&section("histories.md", "A first example"), shows), 2);
}

/// Returns the vocabulary in a report: headings, column names, row labels, and the reasons why
/// operations failed.
fn printed(report: &str) -> BTreeSet<String> {
    const TABLES: [&str; 6] = ["FINDINGS", "GATES", "EVIDENCE", "OPERATIONS", "FAULTS", "LAG"];
    const LINES: [&str; 4] = ["CHECKERS", "GATES", "EVIDENCE", "TIMELINE"];
    let (mut words, mut section, mut row) = (BTreeSet::new(), "", 0);
    for line in report.lines() {
        let mut cells = line.split("  ").map(str::trim).filter(|cell| !cell.is_empty());
        let is_heading =
            |cell: &&str| cell.len() > 2 && cell.chars().all(|c| c.is_ascii_uppercase());
        if line.is_empty() {
            section = "";
        } else if let Some(heading) = line.split("  ").next().filter(is_heading) {
            words.insert(heading.to_string());
            (section, row) = (heading, 0);
        } else if let Some(reasons) = line.strip_prefix("  not ok: ") {
            let reason =
                |entry: &str| entry.split(char::is_numeric).next().unwrap().trim().to_string();
            words.extend(reasons.split(", ").map(reason));
        } else if row == 1 && TABLES.contains(&section) {
            words.extend(cells.map(str::to_string));
        } else if LINES.contains(&section) && !line.starts_with("   ") {
            words.extend(cells.next().map(str::to_string));
        }
        row += 1;
    }
    words.retain(|word| word != "#" && word.parse::<NodeId>().is_err());
    words
}

#[test]
#[ignore = "long"]
fn every_word_of_the_reports_is_explained() {
    let samples = fs::read_dir(root().join("reports/samples")).unwrap();
    let texts = samples.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let mut words: BTreeSet<String> = texts.flat_map(|text| printed(&text)).collect();
    assert!(words.len() > 60, "{words:?}");
    // The samples lack some kinds of operation and some failure reasons, so add those.
    words.extend(splitbrain_history::operation::OpKind::iter().map(|kind| kind.to_string()));
    for file in files_in(&root().join("harness/targets/src/client")) {
        let client = fs::read_to_string(file).unwrap();
        let without_tests = client.split("#[cfg(test)]").next().unwrap();
        let reasons = without_tests.split("Reason::new(\"").skip(1);
        words.extend(reasons.filter_map(|rest| Some(rest.split_once('"')?.0.to_string())));
    }
    words.insert(splitbrain_history::operation::Reason::UNSUPPORTED.to_string());
    assert!(words.contains("write-guarded") && words.contains("driver-broken"), "{words:?}");
    let is_unknown = |word: &&String| {
        let mut command = program::command();
        !command.args(["explain", word]).output().unwrap().status.success()
    };
    let unknown: Vec<_> = words.iter().filter(is_unknown).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}
