//! Selects the files that a disk fault damages: either by glob pattern, or by a role such as `log`,
//! which the target maps to a pattern.

use std::collections::BTreeMap;
use std::path::Path;

use glob::Pattern;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::InvalidValue;

/// What a file in a data directory is for.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum FileRole {
    /// The write-ahead or replication log.
    Log,
    /// The current state.
    Data,
    /// The state at some log position.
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
    /// How many writes a follower must miss to be sent a snapshot; 200 by default.
    pub behind: Option<u32>,
    /// Whether to restart the other nodes while the follower lags, to make them drop old entries.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restart_others: bool,
    /// Whether snapshots become rare as the number of keys grows. A search then avoids the `set`
    /// workload in plans that need snapshots.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub few_keys: bool,
    /// Text that a node logs when it installs a snapshot from another node. This lets a search
    /// notice when a node caught up without a snapshot, and make it fall further behind next time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
}

impl Snapshots {
    /// Returns how many writes a follower must miss, falling back to the default.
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
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<FilePattern, InvalidValue> {
        Pattern::new(&text).map(FilePattern).map_err(|error| {
            InvalidValue::new(format!("a file name pattern ({})", error.msg), &text)
        })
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
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Files, InvalidValue> {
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
