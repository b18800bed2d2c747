//! Values that a description takes from the environment with `{env.NAME}`, and how they are kept out of
//! messages and files.
//!
//! Plans hold the name, never the value. But a store or a command can print what it was given, so foreign
//! text passes through [`masked`], and the files of a run through [`erase`].

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::RwLock;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::nofollow::{Access, Dir};

/// Shorter values are not masked: they occur in ordinary text, and are too short for a password.
const LENGTH_MIN: usize = 4;

/// Bytes of a file that are searched at a time.
const CHUNK: usize = 1 << 20;

/// Maps each encoding of each value that this process has read to the name of its variable.
static SPELLINGS: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// The variables that [`define`] has set. A process with threads cannot change its own environment.
static DEFINED: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Gives `{env.NAME}` a value from the command line, and returns that name in braces.
pub fn define(name: &str, value: &str) -> String {
    DEFINED.write().insert(name.to_string(), value.to_string());
    format!("{{env.{name}}}")
}

/// Returns whether the value comes from [`define`], so that a child process does not inherit it.
pub(crate) fn is_defined(name: &str) -> bool {
    DEFINED.read().contains_key(name)
}

/// Reads an environment variable, and masks its value from now on.
///
/// # Errors
///
/// When the variable is not set, or is not UTF-8.
pub fn read(name: &str) -> Result<String, String> {
    let defined = DEFINED.read().get(name).cloned();
    let value = defined.map_or_else(|| std::env::var(name), Ok).map_err(|error| {
        let what = match error {
            std::env::VarError::NotPresent => "is not set",
            std::env::VarError::NotUnicode(_) => "is not UTF-8",
        };
        format!("the environment variable {name} {what}, but `{{env.{name}}}` needs it")
    })?;
    remember(name, &value);
    Ok(value)
}

/// Masks a value from now on, as if it were that of the variable `name`.
pub fn remember(name: &str, value: &str) {
    let is_known = || SPELLINGS.read().contains_key(value);
    if value.len() < LENGTH_MIN || is_known() {
        return;
    }

    // The encodings that templates apply.
    let json = serde_json::Value::from(value).to_string();
    let spellings = [
        value.to_string(),
        json[1..json.len() - 1].to_string(),
        BASE64.encode(value),
        utf8_percent_encode(value, NON_ALPHANUMERIC).to_string(),
        value.replace('\'', r"'\''"),
    ];
    let named = spellings.map(|spelling| (spelling, name.to_string()));
    SPELLINGS.write().extend(named);
}

/// Returns the encodings, each with the name of its variable. The longest is first, because one value
/// can be a part of another.
fn spellings() -> Vec<(String, String)> {
    let mut all: Vec<_> = SPELLINGS.read().clone().into_iter().collect();
    all.sort_by_key(|(spelling, _)| std::cmp::Reverse(spelling.len()));
    all
}

/// The text with `{env.NAME}` in place of each value that was read. Call it before the text is shortened
/// or changed.
pub fn masked(text: &str) -> String {
    spellings().iter().fold(text.to_string(), |text, (spelling, name)| {
        text.replace(spelling, &format!("{{env.{name}}}"))
    })
}

/// Overwrites each value that was read with asterisks, in these files of a directory and in all files
/// below these subdirectories. It follows no link, and a name that does not exist is no error.
///
/// # Errors
///
/// The first file that cannot be read or written. All others are still changed.
pub(crate) fn erase(directory: &Path, names: &[&str]) -> io::Result<()> {
    let spellings: Vec<String> = spellings().into_iter().map(|(spelling, _)| spelling).collect();
    if spellings.is_empty() {
        return Ok(());
    }
    erase_in_directory(&Dir::open(directory)?, Some(names), &spellings)
}

/// Overwrites secrets in all files below a directory. `spellings` are the secrets in each encoding, such as
/// Base64. `only` limits this to the entries of the directory with these names. Follows no links. Continues
/// after an error, and returns the first one.
fn erase_in_directory(
    directory: &Dir,
    only: Option<&[&str]>,
    spellings: &[String],
) -> io::Result<()> {
    let mut result = Ok(());
    for (name, kind) in directory.list()? {
        let is_selected = only.is_none_or(|names| names.iter().any(|wanted| name == *wanted));
        if !is_selected {
            continue;
        }

        let erased = if kind.is_dir() {
            directory.dir(&name).and_then(|below| erase_in_directory(&below, None, spellings))
        } else if kind.is_file() {
            erase_in_file(directory, Path::new(&name), spellings)
        } else {
            continue;
        };
        if result.is_ok()
            && let Err(error) = erased
        {
            result = Err(io::Error::other(format!("{}: {error}", name.display())));
        }
    }
    result
}

fn erase_in_file(directory: &Dir, name: &Path, spellings: &[String]) -> io::Result<()> {
    let file = directory.file(name, Access::Read)?;

    // Chunks overlap, so that a value on a border is found.
    let mut chunk = vec![0; CHUNK + spellings[0].len()];
    for offset in (0..file.metadata()?.len()).step_by(CHUNK) {
        let length = file.read_at(&mut chunk, offset)?;
        for spelling in spellings {
            for at in memchr::memmem::find_iter(&chunk[..length], spelling) {
                let writable = reopen_for_update(directory, name, &file)?;
                writable.write_all_at(&vec![b'*'; spelling.len()], offset + at as u64)?;
            }
        }
    }
    Ok(())
}

/// Opens `file`, which has this name, for writing. Changes its permissions if they forbid that.
fn reopen_for_update(directory: &Dir, name: &Path, file: &File) -> io::Result<File> {
    match directory.file(name, Access::Update) {
        // Programs make files with credentials read-only.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            file.set_permissions(Permissions::from_mode(0o600))?;
            directory.file(name, Access::Update)
        }
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_value_is_masked_in_every_encoding_and_a_short_one_is_not() {
        remember("WORD", "pa\"ss/wo rd");
        remember("ONE", "1");
        let text = r#"1 pa"ss/wo rd "pa\"ss/wo rd" ?p=pa%22ss%2Fwo%20rd cGEic3Mvd28gcmQ="#;
        assert_eq!(masked(text), r#"1 {env.WORD} "{env.WORD}" ?p={env.WORD} {env.WORD}"#);
    }

    #[test]
    fn a_value_is_erased_across_chunks_and_not_behind_a_link() {
        remember("TOKEN", "tiger-lily-77");
        let root = tempfile::tempdir().unwrap();
        let (run, outside) = (root.path().join("run"), root.path().join("outside"));
        fs::create_dir_all(run.join("data")).unwrap();
        let padding = "x".repeat(CHUNK - 3);
        fs::write(run.join("data/log"), format!("{padding}tiger-lily-77 end")).unwrap();
        fs::write(&outside, "tiger-lily-77").unwrap();
        std::os::unix::fs::symlink(&outside, run.join("link")).unwrap();
        erase(&run, &["data", "link"]).unwrap();
        let erased = fs::read_to_string(run.join("data/log")).unwrap();
        assert_eq!(erased.strip_prefix(&padding), Some("************* end"));
        assert_eq!(fs::read_to_string(outside).unwrap(), "tiger-lily-77");
    }
}
