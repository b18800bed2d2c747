//! Copies node files from a host into the run directory. We copy the logs as they grow, so that we
//! still have them if the host is lost, and everything else at the end.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::nofollow::{Access, Dir};
use splitbrain_results::{logs, sparse};
use splitbrain_targets::LOGS;
use splitbrain_tracer::channel::Message;
use splitbrain_tracer::channel::frame::Sender;

use super::message::Report;
use crate::assertions::files::NodeTails;

/// The most bytes we copy per node, not counting logs and blocks of zeros.
const BYTES_MAX: usize = 256 << 20;

/// The sending side, on the host.
pub(super) struct Copier {
    directory: RunDirectory,
    sender: Sender,
    /// How many bytes of each log have been sent.
    sent: Mutex<BTreeMap<(NodeId, &'static str), u64>>,
    assertions: Mutex<BTreeMap<NodeId, NodeTails>>,
}

impl Copier {
    pub(super) fn new(directory: RunDirectory, nodes: &[NodeId], sender: Sender) -> Copier {
        let logs = nodes.iter().flat_map(|node| LOGS.map(|log| ((*node, log), 0)));
        let tails =
            nodes.iter().map(|node| (*node, NodeTails::new(directory.node(*node)))).collect();
        Copier {
            directory,
            sender,
            sent: Mutex::new(logs.collect()),
            assertions: Mutex::new(tails),
        }
    }

    /// Sends what the nodes have printed since the last call.
    pub(super) fn send_logs(&self) -> anyhow::Result<()> {
        let mut sent = self.sent.lock();
        for (&(node, log), offset) in sent.iter_mut() {
            // A node that was never started has no log.
            let Ok(mut file) = self.directory.open_node(node)?.file(log, Access::Read) else {
                continue;
            };
            let length = file.metadata()?.len();
            file.seek(SeekFrom::Start(*offset))?;
            while *offset < length {
                let mut added = Vec::new();
                if (&file).take(logs::CHUNK).read_to_end(&mut added)? == 0 {
                    break;
                }
                self.send(Report::Log(node, log.into()), &added)?;
                *offset += added.len() as u64;
            }
        }
        Ok(self.send_assertions()?)
    }

    fn send_assertions(&self) -> io::Result<()> {
        for (node, tails) in self.assertions.lock().iter_mut() {
            // It is fine to send a partial line, because whoever reads the copy waits for the rest.
            while let Some((file, bytes)) = tails.next_chunk() {
                self.send(Report::Assertions(*node, file), &bytes)?;
            }
        }
        Ok(())
    }

    /// Sends a node's remaining regular files, after it has exited.
    pub(super) fn send_files(&self, node: NodeId) -> io::Result<()> {
        self.send_tree(node, &self.directory.open_node(node)?, Path::new(""), &mut 0)
    }

    /// Recursively sends the files in `below`, a directory relative to `root`. `sent` counts the
    /// bytes sent for this node so far.
    fn send_tree(
        &self,
        node: NodeId,
        root: &Dir,
        below: &Path,
        sent: &mut usize,
    ) -> io::Result<()> {
        for (entry, kind) in root.dir(below)?.list()? {
            let name = below.join(entry);
            let is_log = LOGS.iter().any(|log| name == Path::new(log));
            if kind.is_dir() && name != Path::new(splitbrain_results::directory::ASSERTIONS) {
                self.send_tree(node, root, &name, sent)?;
            } else if kind.is_file() && !is_log {
                self.send_file(node, root, &name, sent)?;
            }
        }
        Ok(())
    }

    /// Announces a file, and sends its data blocks.
    fn send_file(&self, node: NodeId, root: &Dir, name: &Path, sent: &mut usize) -> io::Result<()> {
        let file = root.file(name, Access::Read)?;
        let metadata = file.metadata()?;
        let length = metadata.len();
        let mode = metadata.permissions().mode();
        self.send(Report::File { node, name: name.into(), length, mode }, &[])?;

        sparse::for_each_data_block(&file, |offset, bytes| {
            *sent += bytes.len();
            if *sent > BYTES_MAX {
                return Err(io::Error::other(format!("they exceed {BYTES_MAX} bytes")));
            }
            self.send(Report::Block(node, name.into(), offset), bytes)
        })
    }

    fn send(&self, report: Report, bytes: &[u8]) -> io::Result<()> {
        self.sender.send(&Message::Report(report), bytes)
    }
}

/// Writes a [`Copier`]'s report into the run directory. File names can't escape the node's
/// directory.
pub(super) fn receive(directory: &RunDirectory, report: Report, bytes: &[u8]) -> io::Result<()> {
    match report {
        Report::Log(node, name) => {
            directory.open_node(node)?.file(name, Access::Append)?.write_all(bytes)
        }
        Report::Assertions(node, file) => file.append(&directory.open_node(node)?, bytes),
        Report::File { node, name, length, mode } => {
            let root = directory.open_node(node)?;
            root.create_dir_all(name.parent().unwrap_or(Path::new("")))?;
            root.replace(&name, |file| {
                file.set_permissions(Permissions::from_mode((mode & 0o755) | 0o600))?;
                file.set_len(length)
            })
        }
        Report::Block(node, name, offset) => {
            directory.open_node(node)?.file(name, Access::Update)?.write_all_at(bytes, offset)
        }
        _ => Err(io::Error::other("expected a part of a file")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use splitbrain_results::directory::SuiteDirectory;

    #[test]
    fn a_host_cannot_write_outside_the_directory_of_a_node() {
        let out = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(out.path()).run("run");
        run.create(1).unwrap();
        let file =
            |name: &Path| Report::File { node: NodeId(1), name: name.into(), length: 1, mode: 0 };
        receive(&run, file("data/a/b".as_ref()), &[]).unwrap();
        for name in [Path::new("../../plan.yaml"), &out.path().join("file")] {
            assert!(receive(&run, file(name), &[]).is_err());
            assert!(receive(&run, Report::Log(NodeId(1), name.into()), b"text").is_err());
        }
    }
}
