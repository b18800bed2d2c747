//! Where suites come from: files, or those that come with the program.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::seed::Seed;

use crate::results::hash::hexadecimal;
use crate::store;
use crate::suite::{self, Suite};

use super::{Failure, plan, style};

/// A suite and the SHA-256 of its file.
type Hashed = (Suite, String);

/// Reads and checks suites; without a path, the built-in release gate. All errors of all files
/// are told at once.
pub(super) fn suites(paths: &[PathBuf]) -> Result<Vec<Hashed>, Failure> {
    let (suites, failure) = sorted(paths)?;
    failure.map_or(Ok(suites), Err)
}

/// The one suite that is meant, and the seed of its plans.
pub(super) fn one(path: Option<&Path>, seed: Option<Seed>) -> Result<(Suite, Seed), Failure> {
    let paths: Vec<PathBuf> = path.map(Path::to_path_buf).into_iter().collect();
    let (suite, _) = suites(&paths)?.swap_remove(0);
    let seed = plan::seed(seed, &suite);
    Ok((suite, seed))
}

/// The suites that make sense, and the errors of the others.
pub(super) fn sorted(paths: &[PathBuf]) -> Result<(Vec<Hashed>, Option<Failure>), Failure> {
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

/// Whether a path stands for what is piped in.
fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

fn read(path: &Path) -> Result<String, String> {
    let limit = suite::limits::FILE_MAX as u64;
    if is_stdin(path) {
        let mut text = String::new();
        // One byte more than the limit shows the reader of suites that it is exceeded.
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
