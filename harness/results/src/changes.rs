//! Tells a thread when a node has written to its logs or its assertion files, so that nothing has
//! to poll them.

use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::directory::ASSERTIONS;

/// The number of directories that we watch for one node's assertions. A node chooses how many it
/// creates, and the user's watches are limited.
const DIRECTORIES_MAX: usize = 1_000;

/// Becomes readable when a watched file changes.
pub(crate) struct Changes {
    inotify: Inotify,
    /// The nodes' directories, which hold their logs.
    nodes: Vec<PathBuf>,
}

impl Changes {
    pub(crate) fn watch(nodes: Vec<PathBuf>) -> nix::Result<Changes> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        let changes = Changes { inotify, nodes };
        changes.watch_directories()?;
        Ok(changes)
    }

    /// Forgets the changes so far, and starts to watch any new directory of assertions. Fails if
    /// further changes could go unnoticed.
    pub(crate) fn clear(&self) -> nix::Result<()> {
        // Events that are left over only cause another look.
        let events = self.inotify.read_events().unwrap_or_default();
        let new_directory = AddWatchFlags::IN_ISDIR | AddWatchFlags::IN_Q_OVERFLOW;
        if events.iter().any(|event| event.mask.intersects(new_directory)) {
            self.watch_directories()?;
        }
        Ok(())
    }

    fn watch_directories(&self) -> nix::Result<()> {
        for node in &self.nodes {
            self.watch_directory(node)?;

            let mut unwatched = vec![node.join(ASSERTIONS)];
            for _ in 0..DIRECTORIES_MAX {
                let Some(directory) = unwatched.pop() else { break };
                match self.watch_directory(&directory) {
                    Err(nix::Error::ENOENT | nix::Error::ENOTDIR) => continue,
                    result => result?,
                }

                let entries = directory.read_dir().into_iter().flatten().flatten();
                let below = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
                unwatched.extend(below.map(|entry| entry.path()));
            }
        }
        Ok(())
    }

    fn watch_directory(&self, directory: &Path) -> nix::Result<()> {
        let changes =
            AddWatchFlags::IN_MODIFY | AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO;
        let only_directories = AddWatchFlags::IN_ONLYDIR | AddWatchFlags::IN_DONT_FOLLOW;
        self.inotify.add_watch(directory, changes | only_directories).map(drop)
    }
}

impl AsFd for Changes {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inotify.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_write_is_noticed_in_a_directory_of_assertions_that_was_created_later() {
        let node = tempfile::tempdir().unwrap();
        let changes = Changes::watch(vec![node.path().into()]).unwrap();
        let start = node.path().join(ASSERTIONS).join("2/nested");
        fs::create_dir_all(&start).unwrap();
        changes.clear().unwrap();
        assert!(changes.inotify.read_events().is_err());

        fs::write(start.join("sdk.jsonl"), "{}\n").unwrap();
        assert!(changes.inotify.read_events().is_ok());
    }
}
