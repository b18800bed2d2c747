//! Which files of a data directory a fault damages: a pattern of their names, or what a store keeps in
//! them, for which its description has the pattern.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use glob::Pattern;
use serde::{Deserialize, Serialize};

use crate::store::disk;

/// What a store keeps in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileRole {
    /// The changes, in their order.
    Log,
    /// The data as it is now.
    Data,
    /// The data as it was at a point of the log.
    Snapshot,
    /// What the store knows of itself.
    Metadata,
}

impl FileRole {
    /// All of them, by their names in suites and descriptions.
    const ALL: [(&str, FileRole); 4] = [
        ("log", FileRole::Log),
        ("data", FileRole::Data),
        ("snapshot", FileRole::Snapshot),
        ("metadata", FileRole::Metadata),
    ];

    /// Its name.
    pub fn name(self) -> &'static str {
        FileRole::ALL[self as usize].0
    }
}

/// Some files of a data directory, such as `wal/*`. A `*` stands for any text, also for one with a `/`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FilePattern(Pattern);

impl TryFrom<String> for FilePattern {
    type Error = String;

    fn try_from(text: String) -> Result<FilePattern, String> {
        Pattern::new(&text)
            .map(FilePattern)
            .map_err(|error| format!("`{text}` is no pattern of file names: {}", error.msg))
    }
}

impl From<FilePattern> for String {
    fn from(pattern: FilePattern) -> String {
        pattern.0.as_str().to_string()
    }
}

/// The files that a suite means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Files {
    /// Those that the store keeps this in.
    Role(FileRole),
    /// Those with such names.
    Pattern(FilePattern),
}

impl Files {
    /// What the store keeps in them, if that is how they are chosen.
    pub fn role(&self) -> Option<FileRole> {
        match self {
            Files::Role(role) => Some(*role),
            Files::Pattern(_) => None,
        }
    }
}

impl TryFrom<String> for Files {
    type Error = String;

    fn try_from(text: String) -> Result<Files, String> {
        match FileRole::ALL.iter().find(|(name, _)| *name == text) {
            Some((_, role)) => Ok(Files::Role(*role)),
            None => FilePattern::try_from(text).map(Files::Pattern),
        }
    }
}

impl From<Files> for String {
    fn from(files: Files) -> String {
        match files {
            Files::Role(role) => role.name().to_string(),
            Files::Pattern(pattern) => pattern.into(),
        }
    }
}

/// The files of a data directory, or some of them, from the directory on; in an order of their own, so
/// that a draw means the same twice.
pub(crate) fn files_of(data: &Path, pattern: Option<&FilePattern>) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    list(data, &mut files)?;
    let names = files.iter().map(|file| file.strip_prefix(data).unwrap_or(file).to_path_buf());
    let is_meant = |name: &PathBuf| {
        !disk::is_of_the_layer(name) && pattern.is_none_or(|pattern| pattern.0.matches_path(name))
    };
    let mut names: Vec<PathBuf> = names.filter(is_meant).collect();
    names.sort();
    Ok(names)
}

fn list(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() {
            list(&path, files)?;
        } else if kind.is_file() {
            files.push(path);
        }
    }
    Ok(())
}
