//! Gives a crash image the files next to a node's data, such as its configuration.
//!
//! A recording doesn't cover these files, so an image gets each as the recorded run left it. But a store
//! may replace one after the crash, as ZooKeeper does at each membership change. The image then gets
//! the file that the node first started with.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::path::Path;
use std::time::SystemTime;

use splitbrain_history::operation::NodeId;

use super::directory::{ASSERTIONS, DAMAGED, DATA, DISK, FROZEN, RunDirectory};
use super::logs::LOGS;
use super::nofollow::Dir;
use super::sparse;

impl RunDirectory {
    /// Saves a node's configuration with the recordings, unless it has started before.
    pub fn keep_first_configuration(&self, node: NodeId) -> io::Result<()> {
        if self.first_configuration(node).is_ok() {
            return Ok(());
        }

        let copy = self.recordings().open_dir()?.create_dir_all(Path::new(&node.to_string()))?;
        sparse::copy_some(&self.open_node(node)?, &copy, |name, _| is_configuration(name))
    }

    /// Copies a node's configuration at `time` into `to`.
    pub fn copy_configuration(
        &self,
        node: NodeId,
        time: SystemTime,
        to: &RunDirectory,
    ) -> io::Result<()> {
        let to = to.open_node(node)?;
        let existed = |name: &OsStr, file: &Metadata| {
            let created = file.created().or(file.modified());
            is_configuration(name) && created.is_ok_and(|created| created < time)
        };
        sparse::copy_some(&self.open_node(node)?, &to, existed)?;

        let present: BTreeSet<_> = to.list()?.into_iter().map(|(name, _)| name).collect();
        let last: BTreeSet<_> =
            self.open_node(node)?.list()?.into_iter().map(|(name, _)| name).collect();
        let is_replaced =
            |name: &OsStr, _: &Metadata| last.contains(name) && !present.contains(name);
        match self.first_configuration(node) {
            Ok(first) => sparse::copy_some(&first, &to, is_replaced),
            // The node may never have started.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn first_configuration(&self, node: NodeId) -> io::Result<Dir> {
        self.recordings().open_dir()?.dir(node.to_string())
    }
}

fn is_configuration(name: &OsStr) -> bool {
    ![DATA, DISK, FROZEN, ASSERTIONS].iter().chain(&LOGS).any(|ours| name == *ours)
        && !name.to_string_lossy().starts_with(DAMAGED)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::directory::SuiteDirectory;

    #[test]
    fn a_file_that_was_replaced_after_the_crash_has_its_first_contents() {
        let suite = tempfile::tempdir().unwrap();
        let [run, image] = ["run", "image"].map(|name| SuiteDirectory::at(suite.path()).run(name));
        let node = NodeId(1);
        run.create(1).unwrap();
        run.recordings().create(0).unwrap();
        image.create(1).unwrap();

        let write = |name: &str, text: &str| fs::write(run.node(node).join(name), text).unwrap();
        write("store.cfg", "first");
        run.keep_first_configuration(node).unwrap();
        write("store.cfg", "second");
        write("later.cfg", "");
        run.keep_first_configuration(node).unwrap();

        run.copy_configuration(node, SystemTime::UNIX_EPOCH, &image).unwrap();
        assert_eq!(fs::read_to_string(image.node(node).join("store.cfg")).unwrap(), "first");
        assert!(!image.node(node).join("later.cfg").exists());
    }
}
