//! Loads the suites that the arguments name: files, stdin or built-in suites.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use splitbrain_config::FILE_MAX;
use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::Diagnostic;
use splitbrain_results::hash::{hexadecimal, sha256};
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::{self, Suite, settings};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::installed::Package;
use splitbrain_targets::loading::standalone;

use super::Failure;

/// A suite and the SHA-256 of its file.
pub(super) struct HashedSuite {
    pub(super) suite: Suite,
    /// The hash, in hexadecimal.
    pub(super) sha256: String,
}

/// The outcome of loading several suites.
#[derive(Default)]
pub(super) struct LoadedSuites {
    pub(super) valid: Vec<HashedSuite>,
    /// A ready-to-print message for each invalid suite.
    pub(super) errors: Vec<String>,
}

/// A suite that is not parsed yet.
struct SuiteText {
    /// The file name to show in error messages.
    name: String,
    text: String,
    /// The store version, if the suite was given as `NAME@VERSION`.
    version: Option<String>,
}

/// Loads and validates suites, by default the built-in release suite. Reports the errors in all
/// files together.
pub(super) fn load(paths: &[PathBuf]) -> Result<Vec<HashedSuite>, Failure> {
    let LoadedSuites { valid, errors } = load_valid(paths)?;
    if !errors.is_empty() {
        return Err(Failure::new(ExitCode::Usage, errors.join("\n")));
    }
    Ok(valid)
}

/// Loads one suite and chooses its seed. We use `seed` if given, then the suite's own seed, and
/// otherwise a random one.
pub(super) fn load_one(path: Option<&Path>, seed: Option<Seed>) -> Result<(Suite, Seed), Failure> {
    let paths: Vec<PathBuf> = path.map(Path::to_path_buf).into_iter().collect();
    let suite = load(&paths)?.swap_remove(0).suite;
    let seed = seed.or(suite.seed).unwrap_or_else(random_seed);
    Ok((suite, seed))
}

/// Returns a seed based on the current time, short enough to type in again.
pub(super) fn random_seed() -> Seed {
    let now = chrono::Local::now();
    Seed(u64::from(now.timestamp_subsec_nanos()) ^ (now.timestamp() as u64 & 0xffff_ffff))
}

/// Plans the test whose name is exactly `only`, or by default the first test.
pub(super) fn plan_one(
    suite: &Suite,
    seed: Seed,
    only: Option<&str>,
) -> Result<PlannedRun, Failure> {
    let runs =
        plan::expand(suite, &splitbrain_targets::kinds()?, seed, None).map_err(Failure::usage)?;
    if let Some(run) = runs.iter().find(|run| only.is_none_or(|only| run.name == only)) {
        return Ok(run.clone());
    }

    let names: Vec<&str> = runs.iter().map(|run| run.name.as_str()).collect();
    Err(Failure::usage(Diagnostic::new(
        format!("--only: the suite {} has no test \"{}\"", suite.suite, only.unwrap_or_default()),
        format!("expected one of {}", names.join(", ")),
    )))
}

/// Returns the valid suites, and the errors for the invalid ones. Loads the built-in suite if
/// `paths` is empty.
pub(super) fn load_valid(paths: &[PathBuf]) -> Result<LoadedSuites, Failure> {
    let kinds = splitbrain_targets::kinds()?;
    let mut loaded = LoadedSuites::default();

    let default = [PathBuf::from("release")];
    for path in if paths.is_empty() { &default } else { paths } {
        match read(path).and_then(|text| parse(text, &kinds)) {
            Ok(suite) => loaded.valid.push(suite),
            Err(failure) => loaded.errors.push(failure.text),
        }
    }
    Ok(loaded)
}

fn parse(source: SuiteText, kinds: &KnownTargets) -> Result<HashedSuite, Failure> {
    let SuiteText { name, text, version } = source;
    let mut suite =
        suite::parse(&name, &text, kinds).map_err(|error| Failure::invalid_document(&error))?;
    if let Some(version) = version {
        settings::select_version(&mut suite, &version, kinds).map_err(Failure::usage)?;
    }
    Ok(HashedSuite { suite, sha256: hexadecimal(&sha256(&text)) })
}

/// Reads a suite's text. `path` is a shipped suite (`NAME` or `NAME@VERSION`), `-` for stdin, or
/// otherwise a file.
fn read(path: &Path) -> Result<SuiteText, Failure> {
    let Package { name, version } = Package::parse(&path.to_string_lossy());
    if let Some((file, text)) = suite::named(&name) {
        Ok(SuiteText { name: file.to_string(), text: text.to_string(), version })
    } else if path == Path::new("-") {
        Ok(SuiteText { name: "stdin".to_string(), text: read_stdin()?, version: None })
    } else if standalone::text_of(path).is_some() {
        let file = path.display();
        Err(Failure::usage(Diagnostic::new(
            format!("{file} is a target, not a suite"),
            format!("search it with `splitbrain explore {file}`, or name it in a suite's `target`"),
        )))
    } else {
        Ok(SuiteText { name: path.display().to_string(), text: read_file(path)?, version: None })
    }
}

fn read_stdin() -> Result<String, Failure> {
    // One extra byte lets the parser see that the limit is exceeded.
    let mut input = io::stdin().lock().take(FILE_MAX as u64 + 1);
    let mut text = String::new();
    input.read_to_string(&mut text).map_err(|error| {
        let message = format!("cannot read a suite from stdin: {error}");
        Failure::usage(Diagnostic::new(message, "pipe YAML in UTF-8"))
    })?;
    Ok(text)
}

fn read_file(path: &Path) -> Result<String, Failure> {
    let file = path.display();
    if let Ok(size) = std::fs::metadata(path).map(|metadata| metadata.len())
        && size > FILE_MAX as u64
    {
        let problem = format!("{file} has {size} bytes, expected a suite of at most {FILE_MAX}");
        return Err(Failure::usage(problem));
    }

    std::fs::read_to_string(path).map_err(|error| {
        let message = format!("cannot read the suite {file}: {error}");
        Failure::usage(Diagnostic::new(message, help_for_unreadable(&error)))
    })
}

fn help_for_unreadable(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => {
            "give the path of a suite file, or a name that `splitbrain list suites` prints"
        }
        io::ErrorKind::IsADirectory => "give the suite files in it, such as suites/*.yaml",
        io::ErrorKind::InvalidData => "save it as UTF-8",
        _ => "check that your user can read the file",
    }
}
