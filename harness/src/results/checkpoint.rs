//! The diary of a search: every plan that was tried and what came of it, one line each, so that a
//! search that was ended goes on where it was. What a line holds is the search's own affair.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::results::nofollow::{self, Access};

/// Reads the diary of an earlier search.
///
/// # Errors
///
/// In words, when there is none, and for a line that is none.
pub fn open<E: DeserializeOwned>(path: &Path) -> Result<Vec<E>, String> {
    read(&fs::read_to_string(path).map_err(|error| error.to_string())?)
}

/// Reads a diary. Half a last line, which a killed search leaves, is left out.
///
/// # Errors
///
/// In words, for any other line that is none.
pub fn read<E: DeserializeOwned>(text: &str) -> Result<Vec<E>, String> {
    let whole = text.rfind('\n').map_or("", |end| &text[..end]);
    let entry = |(number, line)| {
        serde_json::from_str(line).map_err(|error| format!("line {number}: {error}"))
    };
    (1..).zip(whole.lines()).map(entry).collect()
}

/// Adds a line to a diary, which is made with the first.
///
/// # Errors
///
/// When the file cannot be written.
pub fn note(path: &Path, entry: &impl Serialize) -> anyhow::Result<()> {
    let file = nofollow::open(path, Access::Append);
    file.and_then(|mut file| file.write_all(line(entry).as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// A line for the file.
pub fn line(entry: &impl Serialize) -> String {
    let text = serde_json::to_string(entry).expect("an entry is plain data");
    format!("{text}\n")
}
