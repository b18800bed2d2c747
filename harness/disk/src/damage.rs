//! Records what a fault did to a node's files, before the node can truncate or repair them.
//!
//! For example, after a torn write to `wal/1`, the file `DIR/damage` lists the byte ranges that were
//! lost, and `DIR/damaged/wal/1` is a copy of what was left. The harness collects both.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::nofollow::{Access, Dir};
use super::{extents, if_found};

/// The file that lists the damage, as JSON.
pub const LIST: &str = "damage";

/// The directory with the copies.
pub const COPIES: &str = "damaged";

/// How many files we list, and how many ranges in each.
const FILES_MAX: usize = 64;
const RANGES_MAX: usize = 64;

/// How many bytes we copy, not counting zeros. The node's start waits for this.
const COPIED_MAX: u64 = 8 << 20;

/// How many allocated bytes we read. A preallocated log is large, but mostly zeros.
const READ_MAX: u64 = 128 << 20;

/// The unit of `st_blocks`.
const BLOCK_UNIT: u64 = 512;

/// The damaged files, relative to the data directory, each with the ranges that it lost.
pub type Losses = BTreeMap<PathBuf, Vec<Range<u64>>>;

#[derive(Serialize)]
struct List {
    files: Vec<ListedFile>,
    omitted: usize,
}

#[derive(Serialize)]
struct ListedFile {
    path: String,
    ranges: Vec<(u64, u64)>,
    bytes: u64,
    length: Option<u64>,
    is_copied: bool,
}

/// How many more bytes we may copy and read.
struct Budget {
    copied: u64,
    read: u64,
}

/// Lists the `losses` in `to`, and copies as many of their files from `data` as the limits allow.
/// Replaces the previous record.
pub fn record(data: &Dir, losses: &Losses, to: &Dir) -> io::Result<()> {
    to.remove(LIST)?;
    to.remove(COPIES)?;
    if losses.is_empty() {
        return Ok(());
    }

    let mut budget = Budget { copied: COPIED_MAX, read: READ_MAX };
    let mut list = List { files: Vec::new(), omitted: losses.len().saturating_sub(FILES_MAX) };
    for (path, ranges) in losses.iter().take(FILES_MAX) {
        let ranges = merged(ranges.clone());
        let metadata = if_found(data.entry(path).and_then(|entry| entry.metadata()))?;
        list.files.push(ListedFile {
            path: path.display().to_string(),
            ranges: ranges.iter().take(RANGES_MAX).map(|range| (range.start, range.end)).collect(),
            bytes: ranges.iter().map(|range| range.end - range.start).sum(),
            length: metadata.map(|metadata| metadata.len()),
            // The list is still useful without a copy, which a directory never has.
            is_copied: copy(data, path, to, &mut budget).unwrap_or(false),
        });
    }
    to.write_private(LIST, &serde_json::to_vec(&list)?)
}

/// Makes a sparse copy of a file, unless it exceeds the budget. Returns whether it did.
fn copy(data: &Dir, path: &Path, to: &Dir, budget: &mut Budget) -> io::Result<bool> {
    let source = data.file(path, Access::Read)?;
    let metadata = source.metadata()?;
    let Some(left) = budget.read.checked_sub(metadata.blocks() * BLOCK_UNIT) else {
        return Ok(false);
    };
    budget.read = left;

    let Some(extents) = extents::read(&source, 0..metadata.len(), budget.copied)? else {
        return Ok(false);
    };
    budget.copied -= extents.iter().map(|extent| extent.bytes.len() as u64).sum::<u64>();

    let path = Path::new(COPIES).join(path);
    to.create_dir_all(super::parent(&path))?;
    let copy = to.file(&path, Access::UpdatePrivate)?;
    copy.set_len(metadata.len())?;
    extents.iter().try_for_each(|extent| copy.write_all_at(&extent.bytes, extent.at))?;
    Ok(true)
}

/// Sorts the ranges, and joins those that touch.
fn merged(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, previous| {
        let touches = next.start <= previous.end;
        if touches {
            previous.end = previous.end.max(next.end);
        }
        touches
    });
    ranges
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::{Value, json};

    use super::*;
    use crate::testing::Machine;

    fn listed(directory: &Path) -> Value {
        serde_json::from_slice(&fs::read(directory.join(LIST)).unwrap()).unwrap()
    }

    #[test]
    fn a_power_failure_lists_its_losses_and_keeps_the_files_from_later_changes() {
        let mut machine = Machine::new();
        let disk = machine.start();
        let log = disk.create(&machine.data().join("log")).unwrap();
        log.write_all_at(b"synced", 0).unwrap();
        log.sync_all().unwrap();
        disk.sync_dir(&machine.data()).unwrap();
        log.write_all_at(b"S", 0).unwrap();
        log.write_all_at(b" tail\0\0", 6).unwrap();
        disk.create(&machine.data().join("new")).unwrap();
        drop((log, disk));

        machine.cut_power(None);
        drop(machine.start());
        fs::write(machine.data().join("log"), "repaired").unwrap();

        let log = json!({"path": "log", "ranges": [[0, 1], [6, 13]], "bytes": 8, "length": 6, "is_copied": true});
        let new =
            json!({"path": "new", "ranges": [], "bytes": 0, "length": null, "is_copied": false});
        assert_eq!(listed(&machine.orders_dir()), json!({"files": [log, new], "omitted": 0}));
        assert_eq!(fs::read(machine.orders_dir().join("damaged/log")).unwrap(), b"synced");
    }

    #[test]
    fn a_file_over_the_limit_is_listed_but_not_copied() {
        let machine = Machine::new();
        fs::write(machine.data().join("large"), vec![1; COPIED_MAX as usize + 1]).unwrap();
        fs::write(machine.data().join("small"), "text").unwrap();
        let losses = ["large", "small"].map(|name| (name.into(), Vec::new())).into();

        let to = machine.orders_dir();
        record(&Dir::open(&machine.data()).unwrap(), &losses, &Dir::open(&to).unwrap()).unwrap();

        assert_eq!(listed(&to)["files"][0]["is_copied"], false);
        assert!(!to.join("damaged/large").exists() && to.join("damaged/small").exists());
    }
}
