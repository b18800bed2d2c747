//! Keeps a node's files as a disk fault left them.
//!
//! The file layer [records](splitbrain_disk::damage) a power failure's damage in `nodes/n1/disk`, and
//! we do the same for the damage that we inflict ourselves. We then move the copies to
//! `nodes/n1/damaged-1`, `damaged-2` and so on, where they count as the node's data.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

pub use splitbrain_disk::damage::Losses;
use splitbrain_disk::damage::{self, COPIES, LIST};
use splitbrain_history::operation::NodeId;
use splitbrain_record::DiskDamage;

use super::directory::{DAMAGED, DATA, DISK, RunDirectory};
use super::nofollow::{Access, Dir};
use super::sparse::on_disk;

/// Once a node's copies take up this many bytes, we keep no more of them.
const KEPT_MAX: u64 = 32 << 20;

/// How many bytes of a list we read. The store could have replaced it.
const LIST_MAX: u64 = 1 << 20;

impl RunDirectory {
    /// Records damage that we did to the data of a node that is down.
    pub fn record_damage(&self, node: NodeId, losses: &Losses) -> io::Result<()> {
        let node = self.open_node(node)?;
        damage::record(&node.dir(DATA)?, losses, &node.create_dir_all(Path::new(DISK))?)
    }

    /// Returns the damage that was recorded since the last call, and keeps its copies.
    pub fn collect_damage(&self, node: NodeId) -> io::Result<Option<DiskDamage>> {
        let dir = self.open_node(node)?;
        let list = Path::new(DISK).join(LIST);
        let file = match dir.file(&list, Access::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut damage: DiskDamage =
            serde_json::from_reader(io::BufReader::new(file.take(LIST_MAX)))?;
        dir.remove(list)?;

        damage.copies = keep_copies(&dir, &self.node(node))?;
        if damage.copies.is_none() {
            damage.files.iter_mut().for_each(|file| file.is_copied = false);
        }
        Ok(Some(damage))
    }
}

/// Moves the latest copies to a directory of their own, and returns its name. `path` leads to `node`.
fn keep_copies(node: &Dir, path: &Path) -> io::Result<Option<String>> {
    let latest = Path::new(DISK).join(COPIES);
    let mut earlier = node.subdirectories()?;
    earlier.retain(|name| name.to_string_lossy().starts_with(DAMAGED));

    let used: u64 = earlier.iter().map(|name| on_disk(&path.join(name))).sum();
    if used >= KEPT_MAX || node.dir(&latest).is_err() {
        node.remove(latest)?;
        return Ok(None);
    }

    let name = format!("{DAMAGED}{}", earlier.len() + 1);
    fs::rename(node.entry(latest)?.path(), node.entry(&name)?.path())?;
    Ok(Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secret;

    const NODE: NodeId = NodeId(1);

    fn run_with(contents: &[u8]) -> (tempfile::TempDir, RunDirectory, Losses) {
        let folder = tempfile::tempdir().unwrap();
        let run = RunDirectory::at(folder.path());
        fs::create_dir_all(run.data(NODE)).unwrap();
        fs::write(run.data(NODE).join("log"), contents).unwrap();
        (folder, run, [("log".into(), Vec::new())].into())
    }

    #[test]
    fn copies_are_withheld_and_removed_like_data_even_if_nobody_collects_them() {
        secret::remember("COPIED_KEY", "larkspur-77");
        let (_folder, run, losses) = run_with(b"larkspur-77");
        run.record_damage(NODE, &losses).unwrap();
        run.collect_damage(NODE).unwrap().unwrap();
        assert_eq!(run.collect_damage(NODE).unwrap(), None);
        run.record_damage(NODE, &losses).unwrap();

        let withheld: Vec<_> = run.review_secrets().unwrap().into_keys().collect();
        assert!(RunDirectory::is_own_copy("nodes/n1/damaged-1/log".as_ref()));
        assert!(!RunDirectory::is_own_copy("nodes/n1/wal/damaged-1".as_ref()));
        assert_eq!(withheld, ["nodes/n1/damaged-1", "nodes/n1/data", "nodes/n1/disk/damaged"]);
        run.remove_data().unwrap();
        assert!(withheld.iter().all(|path| !run.path().join(path).exists()));
    }

    #[test]
    fn no_more_copies_are_kept_once_they_fill_their_space() {
        let (_folder, run, losses) = run_with(b"text");
        let collected = || {
            run.record_damage(NODE, &losses).unwrap();
            let damage = run.collect_damage(NODE).unwrap().unwrap();
            (damage.copies, damage.files[0].is_copied)
        };
        assert_eq!(collected(), (Some("damaged-1".into()), true));
        assert_eq!(collected(), (Some("damaged-2".into()), true));

        fs::write(run.node(NODE).join("damaged-1/log"), vec![1; KEPT_MAX as usize]).unwrap();
        assert_eq!(collected(), (None, false));
    }
}
