//! Generates docs/reference/cli.md from the program's help, and checks that the file is up to date.

use std::fs;

use clap::{Arg, Command};

use crate::support::root;

const INTRODUCTION: &str = "\
# The command line

Every command and option, the [exit codes](#exit-codes) and the [environment variables](#environment-variables).
This page is generated from `--help`, by `SPLITBRAIN_UPDATE_CASES=1 cargo test --test harness cli_reference`.
";

const VARIABLES: &str = "\
## Environment variables

| variable | meaning |
|---|---|
| `COLUMNS` | the width of the reports |
| `NO_COLOR` | turns off colors |
| `XDG_DATA_HOME`, `XDG_DATA_DIRS` | where `install` puts stores, and where other commands look for them |
| `SPLITBRAIN_PASSWORD` | the password for `run --url` |
| `SPLITBRAIN_URL_1`, `SPLITBRAIN_INJECT`, `SPLITBRAIN_HEAL` | for the replay of such a run, [the values that were not saved](drivers.md#what-is-saved) |
| `SPLITBRAIN_SECRET_NAME` | for a replay, [a password that was not saved](security.md#secrets) |

Splitbrain sets [other variables](commands.md#environment) for your own commands.
";

#[test]
fn the_reference_of_the_command_line_is_that_of_the_help() {
    let path = root().join("docs/reference/cli.md");
    let page = page(splitbrain::cli::command());
    if std::env::var_os("SPLITBRAIN_UPDATE_CASES").is_some() {
        fs::write(&path, &page).unwrap();
    }

    let is_current = fs::read_to_string(&path).is_ok_and(|saved| saved == page);
    assert!(is_current, "cli.md is outdated; run this test with SPLITBRAIN_UPDATE_CASES=1");
}

fn page(mut program: Command) -> String {
    program.build();
    let help = program.render_long_help().to_string();
    let (_, codes) = help.split_once("Exit codes:\n").expect("the help lists the exit codes");

    let mut page = format!("{INTRODUCTION}\n| command | purpose |\n|---|---|\n");
    for command in subcommands(&program) {
        let name = command.get_name();
        let about = command.get_about().unwrap();
        page += &format!("| [`{name}`](#{name}) | {} |\n", cell(&about.to_string()));
    }

    page += &format!("\n## Exit codes\n\n```text\n{}\n```\n\n{VARIABLES}", codes.trim_end());
    for command in subcommands(&program) {
        page += &section(command.get_name(), command);
    }
    page
}

fn subcommands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// Describes a command and its subcommands.
fn section(path: &str, command: &Command) -> String {
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let mut text = format!("\n## {path}\n\n{about}\n");

    let is_listed = |argument: &&Arg| !argument.is_hide_set() && argument.get_id() != "help";
    let rows: String = command.get_arguments().filter(is_listed).map(row).collect();
    if !rows.is_empty() {
        text += &format!("\n| argument | meaning |\n|---|---|\n{rows}");
    }
    if let Some(more) = command.get_after_long_help().or(command.get_after_help()) {
        text += &format!("\n```text\n{}\n```\n", more.to_string().trim_end());
    }

    for inner in subcommands(command) {
        text += &section(&format!("{path} {}", inner.get_name()), inner);
    }
    text
}

fn row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let mut meaning = help.map(ToString::to_string).unwrap_or_default();

    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let shown = values.iter().filter(|value| !value.is_hide_set());
        let names: Vec<_> = shown.map(|value| format!("`{}`", value.get_name())).collect();
        if !names.is_empty() {
            meaning += &format!(" (one of {})", names.join(", "));
        }
        if let [default] = argument.get_default_values() {
            meaning += &format!(" (default `{}`)", default.display());
        }
    }

    let short = argument.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    format!("| {short}`{}` | {} |\n", cell(&argument.to_string()), cell(&meaning))
}

/// Fits text into a table's cell.
fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}
