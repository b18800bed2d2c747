//! Loads the suites that the arguments name: files, stdin or built-in suites.

use std::io;
use std::path::{Path, PathBuf};

use serde_json::json;
use splitbrain_campaign::suite::store;
use splitbrain_config::{Document, SEE_LIMITS};
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_results::hash::{hexadecimal, sha256};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{self, Suite, settings};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::installed::Package;
use splitbrain_targets::loading::{TargetSpec, limits, standalone};

use super::failure::Failure;

/// A suite and the SHA-256 of its file.
#[derive(Clone)]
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
    Ok(store::plan_one(suite, seed, only, &splitbrain_targets::kinds()?)?)
}

/// Loads a target or a suite. A target takes precedence over a shipped suite with the same name.
pub(super) fn load_store(path: &Path, kinds: &KnownTargets) -> Result<HashedSuite, Failure> {
    let text =
        if is_suite(path, kinds) { read(path, kinds) } else { suite_for_target(path, kinds) };
    parse(text?, kinds)
}

/// Returns whether `path` names a suite, and no target.
pub(super) fn is_suite(path: &Path, kinds: &KnownTargets) -> bool {
    let name = path.display().to_string();
    let is_shipped = suite::named(&TargetSpec::named_with_version(&name).kind).is_some();
    let has_suite_keys = |text: String| {
        let document = Document::parse(&name, &text);
        document.is_ok_and(|document| {
            ["suite", "tests"].iter().any(|key| document.root.get(key).is_some())
        })
    };

    !is_target(path, kinds)
        && (name == "-" || is_shipped || limits::read_yaml(path).is_ok_and(has_suite_keys))
}

fn is_target(path: &Path, kinds: &KnownTargets) -> bool {
    let name = TargetSpec::named_with_version(&path.to_string_lossy()).kind;
    kinds.get(&name).is_some() || standalone::text_of(path).is_some()
}

/// Returns a suite without tests for a target name or a target file.
fn suite_for_target(path: &Path, kinds: &KnownTargets) -> Result<SuiteText, Failure> {
    // Check a target file by itself first, so that its errors point to its own lines.
    if let Some(text) = standalone::text_of(path) {
        standalone::parse(path, &text, kinds).map_err(|error| Failure::invalid_document(&error))?;
    }

    let suite = json!({ "suite": "standard", "target": path.to_string_lossy() });
    Ok(SuiteText { name: "TARGET".to_string(), text: suite::write(&suite, &[]), version: None })
}

/// Returns the valid suites, and the errors for the invalid ones. Loads the built-in suite if
/// `paths` is empty.
pub(super) fn load_valid(paths: &[PathBuf]) -> Result<LoadedSuites, Failure> {
    let kinds = splitbrain_targets::kinds()?;
    let mut loaded = LoadedSuites::default();

    let default = [PathBuf::from("release")];
    for path in if paths.is_empty() { &default } else { paths } {
        match read(path, &kinds).and_then(|text| parse(text, &kinds)) {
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

/// Reads a suite's text. `path` is a shipped suite (`NAME` or `NAME@VERSION`), `-` for stdin, a
/// target, or otherwise a file.
fn read(path: &Path, kinds: &KnownTargets) -> Result<SuiteText, Failure> {
    let Package { name, version } = Package::parse(&path.to_string_lossy());
    if let Some((file, text)) = suite::named(&name) {
        Ok(SuiteText { name: file.to_string(), text: text.to_string(), version })
    } else if path == Path::new("-") {
        Ok(SuiteText { name: "stdin".to_string(), text: read_stdin()?, version: None })
    } else if is_target(path, kinds) {
        suite_for_target(path, kinds)
    } else {
        let name = path.display().to_string();
        let text = splitbrain_results::plan::with_current_keys(&name, read_file(path)?);
        Ok(SuiteText { name, text, version: None })
    }
}

fn read_stdin() -> Result<String, Failure> {
    limits::read_yaml_from_pipe(io::stdin().lock()).map_err(|error| {
        let message = format!("cannot read a suite from stdin: {error}");
        Failure::usage(Diagnostic::new(message, "pipe YAML in UTF-8"))
    })
}

fn read_file(path: &Path) -> Result<String, Failure> {
    limits::read_yaml(path).map_err(|error| {
        let message = format!("cannot read the suite {}: {error}", path.display());
        Failure::usage(Diagnostic::new(message, help_for_unreadable(&error)))
    })
}

fn help_for_unreadable(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => {
            "give the path of a suite file, or a name that `splitbrain list suites` prints"
        }
        io::ErrorKind::IsADirectory => "give the suite files in it, such as suites/*.yaml",
        io::ErrorKind::InvalidInput => "to read a suite from a pipe, give `-` as its name",
        io::ErrorKind::InvalidData => "save it as UTF-8",
        io::ErrorKind::FileTooLarge => SEE_LIMITS,
        _ => "check that your user can read the file",
    }
}
