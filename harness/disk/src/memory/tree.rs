//! A directory tree in memory, such as the one that a crash leaves behind.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::hash::{Hash as _, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use super::file::{File, Page};
use crate::file_id::FileId;
use crate::pending::{DirectoryChange, PAGE};

/// Files and their names. It is cheap to clone, and refers to its recording for most of the bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tree {
    /// The paths, relative to the root, whose own path is empty.
    pub(super) names: Arc<BTreeMap<OsString, FileId>>,
    /// The files, including some that no longer have a name.
    pub(super) files: BTreeMap<FileId, Arc<File>>,
}

/// How a path differs from the same path in another tree. Lengths are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// The lengths differ.
    Length {
        /// The length in this tree.
        has: u64,
        /// The length in the other tree.
        had: u64,
    },
    /// The lengths are equal, but some pages of 4 KiB differ.
    Pages {
        /// The offset of the first such page.
        first: u64,
        /// How many there are.
        count: u64,
    },
    /// Only the other tree has the path.
    Missing,
    /// Only this tree has the path.
    Extra,
    /// Only the permissions, the extended attributes or a link's target differ.
    Metadata,
}

impl Tree {
    /// Returns a hash of all names, bytes and permissions.
    pub fn digest(&self) -> u64 {
        let mut hasher = Xxh3Default::new();
        for (path, file) in self.entries() {
            (path, file.digest()).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Counts the paths, including the root's.
    pub fn paths(&self) -> usize {
        self.names.len()
    }

    /// Returns the files' total length in bytes.
    pub fn size(&self) -> u64 {
        self.entries().map(|(_, file)| file.length).sum()
    }

    /// Lists the paths at which this tree differs from `other`.
    pub fn differences(&self, other: &Tree) -> Vec<(PathBuf, Difference)> {
        let mut differences = Vec::new();
        for (path, had) in other.entries() {
            match self.names.get(path).map(|id| &self.files[id]) {
                None => differences.push((path.into(), Difference::Missing)),
                Some(has) if has.digest() != had.digest() => {
                    differences.push((path.into(), compare(has, had)))
                }
                Some(_) => {}
            }
        }

        let extra = self.names.keys().filter(|path| !other.names.contains_key(*path));
        differences.extend(extra.map(|path| (path.into(), Difference::Extra)));
        differences
    }

    /// Returns each path with its file. A directory comes before its entries.
    pub(super) fn entries(&self) -> impl DoubleEndedIterator<Item = (&OsString, &File)> {
        self.names.iter().map(|(path, id)| (path, &*self.files[id]))
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<FileId> {
        self.names.get(path.as_os_str()).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn file_mut(&mut self, id: FileId) -> &mut File {
        let file = Arc::make_mut(self.files.get_mut(&id).expect("a tree keeps all its files"));
        file.digest.take();
        file
    }

    /// Gives a file a name, unless its directory is missing.
    pub(super) fn link(&mut self, path: &OsStr, file: FileId) {
        let is_directory = |id| self.files[&id].owner.file_type().is_dir();
        if Path::new(path).parent().is_none_or(|parent| self.find(parent).is_ok_and(is_directory)) {
            Arc::make_mut(&mut self.names).insert(path.into(), file);
        }
    }

    /// Returns `path` and everything below it.
    pub(super) fn subtree(&self, path: &OsStr) -> Vec<(OsString, FileId)> {
        let similar = self.names.range(path.to_owned()..);
        similar
            .take_while(|(other, _)| other.as_encoded_bytes().starts_with(path.as_encoded_bytes()))
            .filter(|(other, _)| Path::new(other).starts_with(path))
            .map(|(other, id)| (other.clone(), *id))
            .collect()
    }

    /// Removes and returns `path` and everything below it.
    pub(super) fn detach(&mut self, path: &OsStr) -> Vec<(OsString, FileId)> {
        let subtree = self.subtree(path);
        for (path, _) in &subtree {
            Arc::make_mut(&mut self.names).remove(path);
        }
        subtree
    }

    /// Swaps two names, either of which may be unused.
    pub(super) fn exchange(&mut self, first: &OsStr, second: &OsStr) {
        let moves = [(self.detach(first), first, second), (self.detach(second), second, first)];
        for (subtree, from, to) in moves {
            for (path, file) in subtree {
                let below = Path::new(&path).strip_prefix(from).expect("it is in the subtree");
                let moved: PathBuf = Path::new(to).components().chain(below.components()).collect();
                self.link(moved.as_os_str(), file);
            }
        }
    }

    /// Undoes a directory change. Under strict POSIX rules, later changes may have survived, and we
    /// leave those alone.
    pub(super) fn undo(&mut self, change: &DirectoryChange) {
        let is_free = |tree: &Tree, path: &OsString| !tree.names.contains_key(path);
        match change {
            DirectoryChange::Created { path } if self.subtree(path).len() == 1 => {
                drop(self.detach(path))
            }
            DirectoryChange::Removed { path, kept } if is_free(self, path) => {
                self.link(path, kept.file)
            }
            DirectoryChange::Renamed { from, to, replaced } => {
                if is_free(self, from) {
                    self.exchange(from, to);
                }
                if let Some(kept) = replaced {
                    self.detach(to);
                    self.link(to, kept.file);
                }
            }
            DirectoryChange::Exchanged { from, to, .. } => self.exchange(from, to),
            DirectoryChange::Created { .. } | DirectoryChange::Removed { .. } => {}
        }
    }
}

fn compare(has: &File, had: &File) -> Difference {
    if has.length != had.length {
        return Difference::Length { has: has.length, had: had.length };
    }

    let digest = |file: &File, index| file.pages.get(index).map(Page::digest);
    let all = has.pages.keys().chain(had.pages.keys());
    let pages: BTreeSet<&u64> =
        all.filter(|index| digest(has, *index) != digest(had, *index)).collect();
    match pages.first() {
        Some(first) => Difference::Pages { first: **first * PAGE, count: pages.len() as u64 },
        None => Difference::Metadata,
    }
}
