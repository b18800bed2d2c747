//! Reads and changes the nodes' files in the run directory.

use std::fs;
use std::io::Read as _;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, DiskDamage};
use splitbrain_results::damage::Losses;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::nofollow::{self, Access, Dir};
use splitbrain_results::sparse::{self, Links};
use splitbrain_results::{logs, secret};
use splitbrain_targets::description::FilePattern;
use splitbrain_targets::disk;
use tokio::task::spawn_blocking;

use crate::host::files::{DataChange, DataDir, FileName, Listing, LogPosition, NodeFile};
use crate::host::log_tail::LogTail;

/// The node directories in a run directory. Slow work runs on blocking threads, so that it doesn't
/// stall the proxies.
#[derive(Clone, Debug)]
pub struct NodeFiles(pub RunDirectory);

impl NodeFiles {
    /// Reads a whole file; `None` if it does not exist.
    pub async fn read(&self, node: NodeId, file: NodeFile<'_>) -> anyhow::Result<Option<Vec<u8>>> {
        let path = self.path(node, file);
        let name = self.name(node, file)?;
        let run = self.0.clone();
        let read = move || {
            let mut bytes = Vec::new();
            run.open_node(node)?.file(name, Access::Read)?.read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        if_found(spawn_blocking(read).await?)
            .with_context(|| format!("cannot read {}", path.display()))
    }

    /// Replaces a file atomically.
    pub async fn write(
        &self,
        node: NodeId,
        file: NodeFile<'_>,
        contents: &[u8],
    ) -> anyhow::Result<()> {
        let directory = self.0.node(node);
        let name = &self.name(node, file)?;
        let written = self.0.open_node(node).and_then(|dir| match file {
            NodeFile::PrivateConfig(_) => dir.write_private(name, contents),
            _ => dir.write(name, contents),
        });
        written.with_context(|| {
            format!("cannot write `{}` in {}", name.display(), directory.display())
        })
    }

    /// Returns a node's log tail.
    pub(crate) async fn log_tail(&self, node: NodeId, since: [u64; 2]) -> LogTail {
        LogTail::read(&self.0.node(node), since)
    }

    /// Returns the complete lines that a node has printed since `position`, and advances
    /// `position`. Secrets are masked. One call returns at most a few megabytes.
    pub(crate) async fn new_log_lines(&self, node: NodeId, position: &mut LogPosition) -> String {
        let mut lines = Vec::new();
        for (log, offset) in [NodeFile::Stdout, NodeFile::Stderr].into_iter().zip(&mut position.0) {
            let added = logs::next_chunk(&self.path(node, log), *offset);
            *offset += added.len() as u64;
            lines.extend(added);
        }
        secret::masked(&String::from_utf8_lossy(&lines))
    }

    /// Lists a data directory; `None` if it does not exist.
    pub async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>> {
        let path = self.data(node, dir);
        spawn_blocking(move || {
            list(&path).with_context(|| format!("cannot list {}", path.display()))
        })
        .await?
    }

    /// Changes or copies a node's data. The caller checks [`DataChange::needs_node_down`].
    pub async fn change_data(&self, node: NodeId, change: DataChange) -> anyhow::Result<()> {
        let files = self.clone();
        spawn_blocking(move || files.apply(node, change)).await?
    }

    /// Returns the latest damage to a node's files, and keeps copies of them. `own` is damage that the
    /// file layer has not recorded.
    pub(crate) async fn collect_damage(
        &self,
        node: NodeId,
        own: Option<Losses>,
    ) -> anyhow::Result<Option<DiskDamage>> {
        let run = self.0.clone();
        let collect = move || {
            if let Some(losses) = own {
                run.record_damage(node, &losses)?;
            }
            run.collect_damage(node)
        };
        Ok(spawn_blocking(collect).await??)
    }

    /// Returns a file's path relative to its node's directory.
    fn name(&self, node: NodeId, file: NodeFile<'_>) -> anyhow::Result<PathBuf> {
        Ok(self.path(node, file).strip_prefix(self.0.node(node))?.to_path_buf())
    }

    fn path(&self, node: NodeId, file: NodeFile<'_>) -> PathBuf {
        match file {
            NodeFile::Stdout => self.0.node(node).join("stdout.log"),
            NodeFile::Stderr => self.0.node(node).join("stderr.log"),
            NodeFile::Config(name) | NodeFile::PrivateConfig(name) => self.0.node(node).join(name),
            NodeFile::DiskControl => self.0.disk(node).join("orders"),
            NodeFile::DiskReport => self.0.disk(node).join("report"),
            NodeFile::Data(dir, name) => self.data(node, dir).join(&name.0),
        }
    }

    fn data(&self, node: NodeId, dir: DataDir) -> PathBuf {
        match dir {
            DataDir::Live => self.0.data(node),
            DataDir::Undamaged => self.0.node(node).join("undamaged"),
            DataDir::Older => self.0.node(node).join("older"),
            DataDir::Frozen => self.0.frozen(node),
        }
    }

    /// Changes a node's data directory (`Live`), or one of its copies. `Older` is the copy that a
    /// rollback restores, and `Undamaged` is the copy from just before a fault damaged the data.
    fn apply(&self, node: NodeId, change: DataChange) -> anyhow::Result<()> {
        let live = self.data(node, DataDir::Live);
        // This covers changes to the live data, and the copy that we take before damaging it.
        if change.needs_node_down() {
            // Fail if `data` is a symlink, because the change could then hit other files.
            if let Err(error) = if_found(self.0.open_node(node).and_then(|dir| dir.dir("data"))) {
                let help = "let the store keep its files in `{data}` itself";
                bail!(Diagnostic::new(format!("cannot change {}: {error}", live.display()), help));
            }

            // The change would invalidate the file layer's undo log, so treat all data as synced.
            disk::settle(&live)?;
        }

        let open = |file: FileName| sparse::open_unshared(&Dir::open(&live)?, &file.0);
        match change {
            DataChange::Copy(to) => sparse::copy(&live, &self.data(node, to), Links::Keep)?,
            DataChange::Delete(dir) => {
                let path = self.data(node, dir);
                nofollow::remove(&path)
                    .with_context(|| format!("cannot remove {}", path.display()))?;
            }
            DataChange::WriteByte(file, offset, byte) => {
                open(file)?.write_all_at(&[byte], offset)?
            }
            DataChange::Truncate(file, length) => open(file)?.set_len(length)?,
            DataChange::Rollback(pattern) => {
                roll_back(&live, &self.data(node, DataDir::Older), pattern.as_ref())?
            }
            DataChange::RestoreUndamaged => {
                let undamaged = self.data(node, DataDir::Undamaged);
                if undamaged.exists() {
                    nofollow::remove(&live)?;
                    fs::rename(undamaged, live)?;
                }
            }
        }
        Ok(())
    }
}

/// Replaces the files in `live` that match a pattern with the matching files in `older`.
fn roll_back(live: &Path, older: &Path, pattern: Option<&FilePattern>) -> io::Result<()> {
    let from = Dir::open(older)?;
    let to = Dir::open(live)?;

    for file in matching_files(live, pattern)? {
        to.remove(file.0)?;
    }
    for file in matching_files(older, pattern)? {
        sparse::copy_into(&from, &to, &file.0)?;
    }
    Ok(())
}

fn matching_files(data: &Path, pattern: Option<&FilePattern>) -> io::Result<Vec<FileName>> {
    let mut files = list(data)?.unwrap_or_default().files;
    files.retain(|file| file.matches(pattern));
    Ok(files)
}

/// Lists a node's data directory recursively, or returns `None` if `data` isn't a directory. We
/// skip files that a running node deletes in the meantime. The file layer's own files only count
/// toward `bytes`.
fn list(data: &Path) -> io::Result<Option<Listing>> {
    let Some(root) = if_found(fs::metadata(data))?.filter(fs::Metadata::is_dir) else {
        return Ok(None);
    };
    let canonical_data = data.canonicalize()?;
    let mut listing = Listing { identity: (root.ino(), root.created().ok()), ..Listing::default() };

    // The directories that are still to be read, relative to `data`.
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        let Some(entries) = if_found(fs::read_dir(data.join(&directory)))? else { continue };
        for entry in entries {
            let entry = entry?;
            let Some(metadata) = if_found(entry.metadata())? else { continue };
            let name = directory.join(entry.file_name());
            if metadata.is_dir() {
                directories.push(name);
                continue;
            }

            listing.bytes += metadata.len();
            if metadata.is_file() && !disk::belongs_to_layer(&name) {
                listing.modified = listing.modified.max(metadata.modified().ok());
                listing.files.push(FileName(name));
            } else if metadata.is_symlink()
                && let Some(target) = outside_target(&entry.path(), &canonical_data)
            {
                listing.outside_links.push((FileName(name), target.display().to_string()));
            }
        }
    }

    listing.files.sort();
    Ok(Some(listing))
}

/// Returns a symlink's target, if it is a file or directory outside the canonical path `root`.
fn outside_target(link: &Path, root: &Path) -> Option<PathBuf> {
    let target = link.canonicalize().ok()?;
    let is_outside = (target.is_dir() || target.is_file()) && !target.starts_with(root);
    is_outside.then_some(target)
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use splitbrain_results::directory::SuiteDirectory;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn links_and_sockets_are_not_listed_as_files() {
        let (data, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(data.path().join("file"), "text").unwrap();
        for (link, target) in [
            ("dangling", "gone".as_ref()),
            ("inside", "file".as_ref()),
            ("outside", outside.path()),
        ] {
            symlink(target, data.path().join(link)).unwrap();
        }
        let _socket = std::os::unix::net::UnixListener::bind(data.path().join("socket")).unwrap();
        let listing = list(data.path()).unwrap().unwrap();
        assert_eq!(listing.files, [FileName("file".into())]);
        assert!(matches!(&listing.outside_links[..], [(link, _)] if link.to_string() == "outside"));
    }

    #[test]
    fn a_rollback_replaces_only_matching_files_and_can_be_undone() {
        let out = tempfile::tempdir().unwrap();
        let files = NodeFiles(SuiteDirectory::at(out.path()).run("run"));
        let data = files.data(NODE, DataDir::Live);
        fs::create_dir_all(data.join("log")).unwrap();
        let write = |names: &[&str], text| {
            names.iter().for_each(|name| fs::write(data.join(name), text).unwrap())
        };
        let after = |change| {
            files.apply(NODE, change).unwrap();
            let show = |file: FileName| {
                format!("{file}={}", fs::read_to_string(data.join(&file.0)).unwrap())
            };
            list(&data).unwrap().unwrap().files.into_iter().map(show).collect::<Vec<_>>().join(" ")
        };
        write(&["log/1", "meta"], "old");
        after(DataChange::Copy(DataDir::Older));
        write(&["log/1", "log/2", "meta"], "new");
        let undamaged = after(DataChange::Copy(DataDir::Undamaged));
        assert_eq!(
            after(DataChange::Rollback("log/*".to_string().try_into().ok())),
            "log/1=old meta=new"
        );
        assert_eq!(after(DataChange::Rollback(None)), "log/1=old meta=old");
        assert_eq!(
            after(DataChange::WriteByte(FileName("meta".into()), 1, b'd')),
            "log/1=old meta=odd"
        );
        assert_eq!(after(DataChange::Truncate(FileName("meta".into()), 1)), "log/1=old meta=o");
        assert_eq!(after(DataChange::RestoreUndamaged), undamaged);
    }
}
