//! Loads the suites that the arguments name: files, stdin or built-in suites.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::seed::Seed;

use crate::results::hash::hexadecimal;
use crate::store;
use crate::suite::plan::{self, PlannedRun};
use crate::suite::{self, Suite};

use super::{Failure, style};

/// A suite and the SHA-256 of its file.
type HashedSuite = (Suite, String);

/// Loads and validates suites, by default the built-in release suite. Reports the errors of all
/// files together.
pub(super) fn load(paths: &[PathBuf]) -> Result<Vec<HashedSuite>, Failure> {
    let (suites, failure) = load_valid(paths)?;
    failure.map_or(Ok(suites), Err)
}

/// Loads one suite and chooses its seed: `seed`, else the suite's own, else a random one.
pub(super) fn load_one(path: Option<&Path>, seed: Option<Seed>) -> Result<(Suite, Seed), Failure> {
    let paths: Vec<PathBuf> = path.map(Path::to_path_buf).into_iter().collect();
    let (suite, _) = load(&paths)?.swap_remove(0);
    let seed = seed.or(suite.seed).unwrap_or_else(random_seed);
    Ok((suite, seed))
}

/// Returns a seed from the current time, short enough to be typed again.
pub(super) fn random_seed() -> Seed {
    let now = chrono::Local::now();
    Seed(u64::from(now.timestamp_subsec_nanos()) ^ (now.timestamp() as u64 & 0xffff_ffff))
}

/// Plans the run with exactly the name `only`, or the first run.
pub(super) fn plan_one(
    suite: &Suite,
    seed: Seed,
    only: Option<&str>,
) -> Result<PlannedRun, Failure> {
    let runs = plan::expand(suite, &store::kinds()?, seed, None).map_err(Failure::usage)?;
    let run = runs.iter().find(|run| only.is_none_or(|only| run.name == only));
    run.cloned().ok_or_else(|| {
        let names: Vec<&str> = runs.iter().map(|run| run.name.as_str()).collect();
        Failure::usage(format!(
            "--only: the suite {} has no run \"{}\"\n  = help: expected one of {}",
            suite.suite,
            only.unwrap_or_default(),
            names.join(", ")
        ))
    })
}

/// Returns the valid suites, and the errors of the others.
pub(super) fn load_valid(
    paths: &[PathBuf],
) -> Result<(Vec<HashedSuite>, Option<Failure>), Failure> {
    let kinds = store::kinds()?;
    let mut texts = Vec::new();
    let mut errors = Vec::new();
    if paths.is_empty() {
        let (name, text) = suite::builtin();
        texts.push((name.to_string(), text.to_string()));
    }
    for path in paths {
        if let Some((name, text)) = path.to_str().and_then(suite::named) {
            texts.push((name.to_string(), text.to_string()));
            continue;
        }
        match read(path) {
            Ok(text) if is_stdin(path) => texts.push(("stdin".to_string(), text)),
            Ok(text) => texts.push((path.display().to_string(), text)),
            Err(error) => errors.push(error),
        }
    }
    let mut suites = Vec::new();
    for (name, text) in texts {
        match suite::parse(&name, &text, &kinds) {
            Ok(suite) => suites.push((suite, hexadecimal(&Sha256::digest(&text)))),
            Err(error) => errors.push(error.render(style::stderr_color())),
        }
    }
    let failure = || Failure::new(ExitCode::Usage, errors.join("\n"));
    Ok((suites, (!errors.is_empty()).then(failure)))
}

fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

fn read(path: &Path) -> Result<String, String> {
    let limit = crate::config::FILE_MAX as u64;
    if is_stdin(path) {
        let mut text = String::new();
        // One extra byte lets the parser see that the limit is exceeded.
        let read = io::stdin().lock().take(limit + 1).read_to_string(&mut text);
        return read.map(|_| text).map_err(|error| {
            format!("error: cannot read a suite from stdin: {error}\n  = help: pipe YAML in UTF-8")
        });
    }
    let size = std::fs::metadata(path).map(|metadata| metadata.len());
    if let Ok(size) = size.as_ref().map(|size| *size)
        && size > limit
    {
        return Err(format!(
            "error: {} has {size} bytes, expected a suite of at most {limit}",
            path.display()
        ));
    }
    std::fs::read_to_string(path).map_err(|error| {
        let help = match error.kind() {
            io::ErrorKind::NotFound => {
                "give the path of a suite file, or a name that `splitbrain list suites` prints"
            }
            io::ErrorKind::IsADirectory => "give the suite files in it, such as suites/*.yaml",
            io::ErrorKind::InvalidData => "save it as UTF-8; a suite is YAML in that encoding",
            _ => "check that your user can read the file",
        };
        format!("error: cannot read the suite {}: {error}\n  = help: {help}", path.display())
    })
}
