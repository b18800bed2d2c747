//! Describes a recording's file operations, both for the reader and for telling which are alike.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use splitbrain_disk::SyncCall;
use splitbrain_file_layer::recording::{Change, Inode, Reader, State};
use splitbrain_record::units;
use splitbrain_testbed::FileCall;

use super::file_names::pattern;

/// The kernel may split a write at any multiple of this size.
const PAGE: u64 = 4096;

/// The verb for what the kernel does on its own.
pub(super) const WRITEBACK: &str = "periodic writeback";

/// A change that we can crash just before.
#[derive(Clone)]
pub(super) struct Operation {
    /// The operation's name, such as `append`.
    pub verb: &'static str,
    /// The system call family that triggers use to refer to this operation.
    pub call: Option<FileCall>,
    pub name: OsString,
    detail: Detail,
}

#[derive(Clone)]
enum Detail {
    None,
    Bytes(Range<u64>),
    Length(u64),
    NewName(OsString),
}

impl Operation {
    /// Describes a change that hasn't been applied yet. Returns `None` if the disk after any crash is
    /// the same with and without it.
    pub(super) fn new(change: &Change, state: &State) -> Option<Operation> {
        use FileCall::{Rename, Sync, Truncate, Unlink, Write};

        let file = change.file().and_then(|inode| state.file(inode).ok());
        let own = file.and_then(|file| state.disk.name(file)).unwrap_or("a deleted file".as_ref());

        let (verb, call, name) = match change {
            Change::Create { path, .. } => ("creation", None, path.as_deref()?),
            Change::Link { path, .. } => ("link", None, &**path),
            Change::Remove { path } => ("removal", Some(Unlink), &**path),
            Change::Rename { from, .. } | Change::Exchange { from, .. } => {
                ("rename", Some(Rename), &**from)
            }
            Change::Write { at, .. } if *at >= state.disk.length(file?) => {
                ("append", Some(Write), own)
            }
            Change::Write { .. } => ("write", Some(Write), own),
            Change::SetLength { .. } => ("truncation", Some(Truncate), own),
            Change::Allocate { .. } => ("preallocation", Some(Truncate), own),
            Change::SetOwner { .. } | Change::SetAttribute { .. } | Change::SetTimes { .. } => {
                ("attribute change", None, own)
            }
            Change::Sync { call: SyncCall::Fsync, .. } => ("fsync", Some(Sync), own),
            Change::Sync { call: SyncCall::Fdatasync, .. } => ("fdatasync", Some(Sync), own),
            Change::SyncAll => ("sync", None, "all files".as_ref()),
            Change::WriteBack => (WRITEBACK, None, "old changes".as_ref()),
            Change::Start | Change::Overflow => return None,
        };

        let detail = match change {
            Change::Write { at, length, .. } => Detail::Bytes(*at..at + u64::from(*length)),
            Change::SetLength { length, .. } => Detail::Length(*length),
            Change::Rename { to, .. } | Change::Exchange { to, .. } => Detail::NewName(to.clone()),
            _ => Detail::None,
        };
        let is_named = file.is_none_or(|file| state.disk.name(file).is_some());
        let call = if is_named { call } else { None };
        Some(Operation { verb, call, name: name.into(), detail })
    }

    /// Returns whether this overwrites the start of a file, where programs keep their headers.
    pub(super) fn is_on_header(&self) -> bool {
        self.verb == "write" && matches!(&self.detail, Detail::Bytes(bytes) if bytes.start == 0)
    }

    /// Joins the two pieces of a write that the kernel may have split. Returns whether `earlier` was
    /// the first piece.
    pub(super) fn absorb(&mut self, earlier: &Operation) -> bool {
        let (Detail::Bytes(first), Detail::Bytes(second)) = (&earlier.detail, &mut self.detail)
        else {
            return false;
        };
        let is_split = earlier.name == self.name
            && first.end == second.start
            && first.end.is_multiple_of(PAGE)
            && !first.start.is_multiple_of(PAGE);
        if is_split {
            second.start = first.start;
        }
        is_split
    }

    /// Returns a description such as `append of 412 bytes to wal/0.wal`.
    pub(super) fn text(&self) -> String {
        let verb = self.verb;
        let name = if self.name.is_empty() {
            "the data directory".into()
        } else {
            self.name.to_string_lossy()
        };
        let size = |bytes: &Range<u64>| units::counted(bytes.end - bytes.start, "byte");

        match &self.detail {
            Detail::None => format!("{verb} of {name}"),
            Detail::Bytes(bytes) if verb == "append" => {
                format!("append of {} to {name}", size(bytes))
            }
            Detail::Bytes(bytes) => {
                format!("write of {} to {name} at offset {}", size(bytes), bytes.start)
            }
            Detail::Length(length) => {
                format!("{verb} of {name} to {}", units::counted(*length, "byte"))
            }
            Detail::NewName(to) => format!("{verb} of {name} to {}", to.display()),
        }
    }
}

/// What we need to know about a recording's future while we replay it.
#[derive(Default)]
pub(super) struct Outline {
    /// When the node first started.
    pub started: Option<Duration>,
    /// The periods in which it may have had changes in mapped memory. The kernel only passes those
    /// on later, so they may be as old as the process.
    pub mapped: Vec<Range<Duration>>,
    /// The name to which each file was renamed or linked.
    later_names: HashMap<OsString, OsString>,
}

impl Outline {
    pub(super) fn read(recording: &Path) -> io::Result<Outline> {
        let mut outline = Outline::default();
        let mut first_names: HashMap<Inode, OsString> = HashMap::new();
        let mut restarted = Duration::ZERO;

        let mut reader = Reader::open(recording)?;
        while let Some(entry) = reader.next_entry()? {
            match entry.change {
                Change::Start => {
                    restarted = entry.at;
                    outline.started.get_or_insert(entry.at);
                }
                Change::Write { is_mapped: true, .. } => {
                    outline.mapped.pop_if(|period| period.start == restarted);
                    outline.mapped.push(restarted..entry.at + Duration::from_nanos(1));
                }
                Change::Create { file, path: Some(path), .. } => _ = first_names.insert(file, path),
                Change::Link { file, path } => {
                    outline
                        .later_names
                        .extend(first_names.remove(&file).map(|first| (first, path)));
                }
                Change::Rename { from, to } => _ = outline.later_names.insert(from, to),
                _ => {}
            }
        }
        Ok(outline)
    }

    /// Returns what a file has in common with others of its kind. A temporary name is often random,
    /// so we use the name that replaces it.
    pub(super) fn kind_of(&self, name: &OsStr) -> String {
        match self.later_names.get(name) {
            Some(later) => pattern(&later.to_string_lossy()) + "~",
            None => pattern(&name.to_string_lossy()),
        }
    }
}
