//! Replays a recording in memory, to track which files exist and what's unsynced at each moment.
//!
//! For example, after a node writes `state.tmp` and renames it to `state` without syncing, the
//! model shows that `state` has unsynced contents and an unsynced name. We only use this to
//! classify and explain moments. The file layer decides what an image actually contains.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsStr;

use splitbrain_file_layer::recording::{Change, Inode};
use splitbrain_record::units;
use splitbrain_testbed::FileCall;

use super::file_names::pattern;

/// A data directory at one moment.
#[derive(Default)]
pub(super) struct DirectoryModel {
    files: HashMap<Inode, File>,
    names: BTreeMap<String, Inode>,
    /// How many names match each pattern. Empty files are counted separately.
    census: BTreeMap<(String, bool), usize>,
    /// The files with unsynced contents.
    dirty: BTreeMap<Inode, Dirt>,
    /// The names that changed since their directory was last synced, and whether the journal has
    /// committed each.
    new_names: BTreeMap<String, bool>,
}

#[derive(Default)]
struct File {
    /// The file's latest name, or `None` if that name was removed.
    name: Option<String>,
    pattern: String,
    has_contents: bool,
}

#[derive(Default)]
struct Dirt {
    bytes: u64,
    /// Whether the file was renamed while dirty. If so, its new name may survive a crash that loses
    /// its contents.
    was_renamed: bool,
}

/// A change that we can crash just before.
pub(super) struct Operation {
    /// The operation's name, such as `write`.
    pub verb: &'static str,
    /// The system call family that triggers use to refer to this operation.
    pub call: Option<FileCall>,
    /// The file name pattern.
    pub pattern: String,
    /// A readable description, such as `write of 412 bytes to wal/0.wal`.
    pub text: String,
}

impl DirectoryModel {
    /// Describes a change that hasn't been applied yet. Returns `None` if the change can't affect
    /// recovery, such as a write to a deleted file.
    pub(super) fn describe(&self, change: &Change) -> Option<Operation> {
        let name_of = |file| self.files.get(file)?.name.clone();
        let (verb, call, name) = match change {
            Change::Create { path, .. } => ("creation", None, text(path.as_ref()?)),
            Change::Link { path, .. } => ("link", None, text(path)),
            Change::Remove { path } => ("removal", Some(FileCall::Unlink), text(path)),
            Change::Rename { from, .. } | Change::Exchange { from, .. } => {
                ("rename", Some(FileCall::Rename), text(from))
            }
            Change::Write { file, .. } => ("write", Some(FileCall::Write), name_of(file)?),
            Change::SetLength { file, .. } => {
                ("truncation", Some(FileCall::Truncate), name_of(file)?)
            }
            Change::Allocate { file, .. } => {
                ("preallocation", Some(FileCall::Truncate), name_of(file)?)
            }
            Change::Sync { file } => ("sync", Some(FileCall::Sync), name_of(file)?),
            _ => return None,
        };

        let shown = if name.is_empty() { "the data directory" } else { &name };
        let text = match change {
            Change::Write { length, .. } => {
                format!("write of {} to {shown}", units::counted((*length).into(), "byte"))
            }
            Change::Rename { to, .. } | Change::Exchange { to, .. } => {
                format!("rename of {shown} to {}", text(to))
            }
            _ => format!("{verb} of {shown}"),
        };
        let pattern = match change {
            Change::Write { file, .. } | Change::Sync { file } => self.files[file].pattern.clone(),
            _ => pattern(&name),
        };
        Some(Operation { verb, call, pattern, text })
    }

    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Create { file, path, .. } => {
                self.files.insert(*file, File::default());
                self.dirty.remove(file);
                path.iter().for_each(|path| self.add_name(text(path), *file));
            }
            Change::Link { file, path } => self.add_name(text(path), *file),
            Change::Remove { path } => _ = self.remove_name(&text(path)),
            Change::Rename { from, to } => self.rename(&text(from), &text(to)),
            Change::Exchange { from, to } => {
                // Swap via a temporary name. Real file names can't contain a null byte.
                let (from, to) = (text(from), text(to));
                [(&from[..], "\0"), (&to, &from), ("\0", &to)]
                    .into_iter()
                    .for_each(|(old, new)| self.rename(old, new));
                self.new_names.remove("\0");
            }

            Change::Write { file, length, .. } => {
                self.dirty.entry(*file).or_default().bytes += u64::from(*length);
                self.set_has_contents(*file, true);
            }
            Change::SetLength { file, length } => self.set_has_contents(*file, *length > 0),
            Change::Allocate { file, .. } => self.set_has_contents(*file, true),

            Change::Sync { file } => self.sync(*file),
            Change::SyncAll => {
                self.dirty.clear();
                self.new_names.clear();
            }
            Change::WriteBack => self.new_names.clear(),
            Change::Start
            | Change::SetOwner { .. }
            | Change::SetAttribute { .. }
            | Change::Overflow => {}
        }
    }

    /// Returns the kinds of files that exist, and whether there are several of each.
    pub(super) fn shape(&self) -> Vec<(&(String, bool), bool)> {
        self.census.iter().map(|(kind, count)| (kind, *count > 1)).collect()
    }

    /// Returns the patterns for files with unsynced contents, and whether each was renamed while
    /// unsynced.
    pub(super) fn unsynced_files(&self) -> BTreeSet<(&str, bool)> {
        self.named_dirty().map(|(file, dirt)| (file.pattern.as_str(), dirt.was_renamed)).collect()
    }

    /// Returns whether ext4 could lose a name. Its journal commits all pending names on any sync.
    pub(super) fn has_uncommitted_names(&self) -> bool {
        self.new_names.values().any(|is_committed| !is_committed)
    }

    /// Returns the patterns for names that could only be lost on a file system without an
    /// ext4-style journal.
    pub(super) fn committed_unsynced_names(&self) -> BTreeSet<String> {
        self.new_names
            .iter()
            .filter(|(_, is_committed)| **is_committed)
            .map(|(name, _)| pattern(name))
            .collect()
    }

    /// Describes everything that isn't durable yet. With `by_posix`, this includes unsynced names
    /// that the journal has committed.
    pub(super) fn describe_unsynced(&self, by_posix: bool) -> Vec<String> {
        let contents = self.named_dirty().map(|(file, dirt)| {
            format!(
                "{} written to {}",
                units::counted(dirt.bytes, "byte"),
                file.name.as_deref().unwrap_or_default()
            )
        });
        let names = self.new_names.iter().filter(|(_, is_committed)| by_posix || !**is_committed);
        let names = names.map(|(name, _)| {
            let change = if self.names.contains_key(name) { "creation" } else { "removal" };
            format!("the {change} of {name}")
        });
        contents.chain(names).collect()
    }

    fn named_dirty(&self) -> impl Iterator<Item = (&File, &Dirt)> {
        let all = self.dirty.iter().filter_map(|(file, dirt)| Some((self.files.get(file)?, dirt)));
        all.filter(|(file, _)| file.name.is_some())
    }

    fn sync(&mut self, file: Inode) {
        self.dirty.remove(&file);
        let synced = self.files.get(&file).and_then(|file| file.name.as_deref());
        self.new_names.retain(|name, is_committed| {
            *is_committed = true;
            Some(name.rsplit_once('/').map_or("", |(directory, _)| directory)) != synced
        });
    }

    fn rename(&mut self, from: &str, to: &str) {
        let Some(file) = self.remove_name(from) else { return };
        self.add_name(to.to_string(), file);
        self.dirty.entry(file).and_modify(|dirt| dirt.was_renamed = true);

        // The files in a directory move with it, but their own entries do not change.
        let prefix = format!("{from}/");
        let inner = self.names.range(prefix.clone()..).map(|(name, _)| name.clone());
        for name in Vec::from_iter(inner.take_while(|name| name.starts_with(&prefix))) {
            let moved = format!("{to}/{}", &name[prefix.len()..]);
            let file = self.unlist(&name).expect("it was just listed");
            self.list(moved.clone(), file);
            if let Some(is_committed) = self.new_names.remove(&name) {
                self.new_names.insert(moved, is_committed);
            }
        }
    }

    fn add_name(&mut self, name: String, file: Inode) {
        self.unlist(&name);
        if !name.is_empty() {
            self.new_names.insert(name.clone(), false);
        }
        self.list(name, file);
    }

    fn remove_name(&mut self, name: &str) -> Option<Inode> {
        self.new_names.insert(name.to_string(), false);
        self.unlist(name)
    }

    fn set_has_contents(&mut self, inode: Inode, has_contents: bool) {
        let Some(file) = self.files.get(&inode).filter(|file| file.has_contents != has_contents)
        else {
            return;
        };
        let name = file.name.clone();

        name.iter().for_each(|name| _ = self.unlist(name));
        self.files.entry(inode).or_default().has_contents = has_contents;
        name.into_iter().for_each(|name| self.list(name, inode));
    }

    fn list(&mut self, name: String, inode: Inode) {
        let file = self.files.entry(inode).or_default();
        file.pattern = pattern(&name);
        file.name = Some(name.clone());

        *self.census.entry((file.pattern.clone(), file.has_contents)).or_default() += 1;
        self.names.insert(name, inode);
    }

    fn unlist(&mut self, name: &str) -> Option<Inode> {
        let inode = self.names.remove(name)?;
        let file = self.files.get_mut(&inode)?;
        file.name.take_if(|latest| latest == name);

        let kind = (pattern(name), file.has_contents);
        match self.census.get_mut(&kind) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.census.remove(&kind),
        }
        Some(inode)
    }
}

fn text(path: &OsStr) -> String {
    path.to_string_lossy().into_owned()
}
