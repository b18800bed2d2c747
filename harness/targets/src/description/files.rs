//! The selection of the files that a disk fault damages: by glob pattern, or by a role for which
//! the description gives the pattern.

use std::collections::BTreeMap;
use std::path::Path;

use glob::Pattern;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// The purpose of a file in a data directory.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum FileRole {
    /// The write-ahead or replication log.
    Log,
    /// The current state.
    Data,
    /// The state at some position of the log.
    Snapshot,
    /// Other bookkeeping, such as manifests and votes.
    Metadata,
}

impl FileRole {
    /// All roles with their YAML names, in declaration order.
    const ALL: [(&str, FileRole); 4] = [
        ("log", FileRole::Log),
        ("data", FileRole::Data),
        ("snapshot", FileRole::Snapshot),
        ("metadata", FileRole::Metadata),
    ];

    /// Returns the YAML name.
    pub fn name(self) -> &'static str {
        FileRole::ALL[self as usize].0
    }
}

/// How to make a store take snapshots within seconds.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Snapshots {
    /// The settings with which a node saves a snapshot after about 50 writes.
    pub set: BTreeMap<String, String>,
    /// The number of writes that a follower must miss to be sent a snapshot; 200 by default.
    pub behind: Option<u32>,
    /// Whether the other nodes are restarted meanwhile, because that makes them drop old entries.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restart_others: bool,
    /// Whether snapshots become rare as the number of keys grows. A search then avoids `set` in such plans.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub few_keys: bool,
    /// Text from the line that a node logs when it installs a snapshot from another node. With it, a search
    /// notices when a node caught up without one, and lets the next one fall further behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
}

impl Snapshots {
    /// Returns the number of writes that a follower must miss, as described or by default.
    pub fn behind(&self) -> u32 {
        self.behind.unwrap_or(200)
    }
}

/// A glob pattern relative to a data directory, such as `wal/*`. A `*` also matches `/`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct FilePattern(Pattern);

impl FilePattern {
    /// Returns whether a path, relative to the data directory, matches.
    pub fn matches(&self, file: &Path) -> bool {
        self.0.matches_path(file)
    }
}

impl TryFrom<String> for FilePattern {
    type Error = String;

    fn try_from(text: String) -> Result<FilePattern, String> {
        Pattern::new(&text)
            .map(FilePattern)
            .map_err(|error| format!("`{text}` is not a valid file name pattern: {}", error.msg))
    }
}

impl From<FilePattern> for String {
    fn from(pattern: FilePattern) -> String {
        pattern.0.as_str().to_string()
    }
}

/// A selection of files in a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub enum Files {
    /// The files with this role.
    Role(FileRole),
    /// The files that match this pattern.
    Pattern(FilePattern),
}

impl Files {
    /// Returns the role, if the files are selected by role.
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
