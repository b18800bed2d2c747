//! Runs cells with the real `splitbrain` command, replays their plans, and prints the matrix.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this is the command")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::{env, thread};

use anyhow::{Context as _, ensure};
use tabled::builder::Builder;
use tabled::settings::Style;

use crate::cells::{self, Cell, Exclusion, flaws, variants};

/// At most one in this many cells may be undecided. Without a limit, a harness that never decides
/// anything would pass.
const UNDECIDED_ONE_IN: usize = 5;

/// The arguments of `run`.
#[derive(clap::Args)]
pub struct Args {
    /// Run only the cells whose names contain one of these strings, such as `bank.` or `.slow-stop`.
    only: Vec<String>,
    /// Run only a subset that covers every workload, model, fault, flaw and variant.
    #[arg(long)]
    covering: bool,
    /// Do not replay the plans.
    #[arg(long)]
    no_replay: bool,
    /// How many clusters to run at once.
    #[arg(long, short, default_value_t = 8)]
    jobs: usize,
    /// Where to keep the files of wrong and undecided cells.
    #[arg(long, default_value = "runs/matrix")]
    out: PathBuf,
}

/// A cell's result, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Excluded(Exclusion),
    Right,
    Undecided,
    /// The harness exited with this unexpected code, or `None` if a signal killed it.
    Wrong(Option<i32>),
}

/// Runs the selected cells. Succeeds if none is wrong and only a few are undecided.
///
/// # Errors
///
/// Fails if no cell is selected, `splitbrain` is not in the same directory as this program, or a
/// file cannot be written.
pub fn main(args: &Args) -> anyhow::Result<ExitCode> {
    // Start the slow variants first, so that other cells can run while they wait.
    let tables = [variants::cells(), flaws::cells(), cells::commands::cells(&env::current_exe()?)]
        .map(|cells| select(args, cells));
    let outcomes = run_all(args, tables.iter().flatten().collect())?;
    for cells in tables.iter().filter(|cells| !cells.is_empty()) {
        println!("{}", render(cells, &outcomes));
    }

    let count = |is: fn(&Outcome) -> bool| outcomes.values().filter(|outcome| is(outcome)).count();
    let right = count(|outcome| *outcome == Outcome::Right);
    let undecided = count(|outcome| *outcome == Outcome::Undecided);
    let wrong = count(|outcome| matches!(outcome, Outcome::Wrong(_)));
    let ran = right + undecided + wrong;
    ensure!(ran > 0, "no cell that applies has a name with {:?}", args.only);

    // Repeat the wrong cells at the end, so that they show up even if the log is cut to its last
    // lines.
    for (name, outcome) in &outcomes {
        if let Outcome::Wrong(_) = outcome {
            println!("{name}: {}", label(*outcome));
        }
    }
    println!(
        "{right} right, {undecided} undecided, {wrong} wrong; {} do not apply",
        outcomes.len() - ran
    );

    let is_right = wrong == 0 && undecided * UNDECIDED_ONE_IN <= ran;
    Ok(if is_right { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn select(args: &Args, mut cells: Vec<Cell>) -> Vec<Cell> {
    cells.retain(|cell| {
        args.only.is_empty() || args.only.iter().any(|part| cell.name().contains(part))
    });
    if args.covering { cells::covering(cells) } else { cells }
}

/// Runs the cells, and returns their outcomes by cell name.
fn run_all(args: &Args, cells: Vec<&Cell>) -> anyhow::Result<BTreeMap<String, Outcome>> {
    let pending = Mutex::new(cells.into_iter());
    let next = || pending.lock().expect("no holder of this lock panics").next();
    let work = || -> anyhow::Result<Vec<_>> {
        let mut outcomes = Vec::new();
        while let Some(cell) = next() {
            outcomes.push((cell.name(), run_cell(args, cell)?));
        }
        Ok(outcomes)
    };

    thread::scope(|scope| {
        let workers: Vec<_> = (0..args.jobs).map(|_| scope.spawn(work)).collect();
        let mut outcomes = BTreeMap::new();
        for worker in workers {
            outcomes.extend(worker.join().expect("a worker does not panic")?);
        }
        Ok(outcomes)
    })
}

/// Runs a cell's suite, and then replays it. Keeps the files unless the outcome is right.
fn run_cell(args: &Args, cell: &Cell) -> anyhow::Result<Outcome> {
    let suite = match cell.suite(&env::current_exe()?) {
        Ok(suite) => suite,
        Err(why) => return Ok(Outcome::Excluded(why)),
    };

    fs::create_dir_all(&args.out)?;
    let directory =
        tempfile::Builder::new().prefix(&format!("{}-", cell.name())).tempdir_in(&args.out)?;
    fs::write(directory.path().join("suite.yaml"), format!("{suite:#}\n"))?;

    let mut outcome = run_splitbrain(cell, directory.path(), ["run", "suite.yaml"])?;
    if !args.no_replay && outcome <= Outcome::Undecided {
        outcome =
            outcome.max(run_splitbrain(cell, directory.path(), ["replay", "runs/latest/cell"])?);
    }

    if outcome != Outcome::Right {
        eprintln!("{}: {}; see {}", cell.name(), label(outcome), directory.keep().display());
    }
    Ok(outcome)
}

/// Runs a `splitbrain` command, and saves its output to a file such as `run.txt`. If the verdict is
/// wrong, prints its first paragraph.
fn run_splitbrain(cell: &Cell, directory: &Path, arguments: [&str; 2]) -> anyhow::Result<Outcome> {
    let program = env::current_exe()?.with_file_name("splitbrain");
    let path = directory.join(arguments[0]).with_extension("txt");
    let screen = File::create(&path)?;

    let mut command = Command::new(&program);
    command
        .args(arguments)
        .arg("--quiet")
        .current_dir(directory)
        .stdout(screen.try_clone()?)
        .stderr(screen);
    let status = command.status().with_context(|| format!("cannot run {}", program.display()))?;

    let outcome = match status.code() {
        Some(code) if code == cell.exit_code => Outcome::Right,
        Some(3) => Outcome::Undecided,
        code => Outcome::Wrong(code),
    };
    if let Outcome::Wrong(_) = outcome {
        let screen = fs::read_to_string(path)?;
        eprintln!("{}", screen.split("\n\n").next().unwrap_or_default());
    }
    Ok(outcome)
}

fn label(outcome: Outcome) -> String {
    match outcome {
        Outcome::Excluded(why) => why.to_string(),
        Outcome::Right => "ok".to_string(),
        Outcome::Undecided => "undecided".to_string(),
        Outcome::Wrong(Some(code)) => format!("WRONG: exit {code}"),
        Outcome::Wrong(None) => "WRONG: killed".to_string(),
    }
}

/// Renders a table, with a footnote for each reason why cells do not apply.
fn render(cells: &[Cell], outcomes: &BTreeMap<String, Outcome>) -> String {
    let columns = distinct(cells.iter().map(|cell| &cell.column));
    let footnotes = distinct(cells.iter().filter_map(|cell| cell.run.as_ref().err().copied()));

    let mut table = Builder::new();
    let mut header = vec![String::new()];
    header.extend(columns.iter().map(|name| name.replace('-', "\n")));
    table.push_record(header);

    for row in distinct(cells.iter().map(|cell| cell.row.join("."))) {
        let mut record = vec![row.clone()];
        for column in &columns {
            let outcome = outcomes.get(&format!("{row}.{column}"));
            record.push(cell_text(outcome.copied(), &footnotes));
        }
        table.push_record(record);
    }

    let mut text = format!("{}\n", table.build().with(Style::psql()));
    for (number, why) in (1..).zip(footnotes) {
        text += &format!("({number}) {why}\n");
    }
    text
}

/// Returns an outcome's label, or its footnote number if the cell is excluded. A cell that was not
/// selected has no outcome.
fn cell_text(outcome: Option<Outcome>, footnotes: &[Exclusion]) -> String {
    match outcome {
        Some(Outcome::Excluded(why)) => {
            let earlier = footnotes.iter().take_while(|other| **other != why).count();
            format!("({})", earlier + 1)
        }
        Some(outcome) => label(outcome),
        None => String::new(),
    }
}

/// Removes duplicates while preserving order.
fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}
