//! Copies the files of nodes from their host into the run directory: logs as they grow, so that they
//! survive the host, and everything else at the end.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Mutex;

use splitbrain_workloads::operation::NodeId;

use super::message::Report;
use crate::results::directory::RunDirectory;
use crate::results::nofollow::{Access, Dir};
use crate::results::sparse;
use crate::store::LOGS;
use crate::testbed::channel::Message;
use crate::testbed::channel::frame::Sender;

/// The most bytes that are copied for a node, besides its logs and blocks of zeros.
const BYTES_MAX: usize = 256 << 20;

/// The sending side, on the host.
pub(super) struct Copier {
    directory: RunDirectory,
    sender: Sender,
    /// How many bytes of each log have been sent.
    sent: Mutex<BTreeMap<(NodeId, &'static str), u64>>,
}

impl Copier {
    pub(super) fn new(directory: RunDirectory, nodes: &[NodeId], sender: Sender) -> Copier {
        let logs = nodes.iter().flat_map(|node| LOGS.map(|log| ((*node, log), 0)));
        Copier { directory, sender, sent: Mutex::new(logs.collect()) }
    }

    /// Sends what the nodes have printed since the last call.
    pub(super) fn send_logs(&self) -> anyhow::Result<()> {
        let mut sent = self.sent.lock().expect("no holder of this lock panics");
        for (&(node, log), offset) in sent.iter_mut() {
            // A node that was never started has no log.
            let Ok(mut file) = self.directory.open_node(node)?.file(log, Access::Read) else {
                continue;
            };
            let mut added = Vec::new();
            file.seek(SeekFrom::Start(*offset))?;
            if file.read_to_end(&mut added)? > 0 {
                self.sender.send(&Message::Report(Report::Log(node, log.into())), &added)?;
                *offset += added.len() as u64;
            }
        }
        Ok(())
    }

    /// Sends the other regular files of a node that has exited.
    pub(super) fn send_files(&self, node: NodeId) -> io::Result<()> {
        self.send_tree(node, &self.directory.open_node(node)?, Path::new(""), &mut 0)
    }

    fn send_tree(
        &self,
        node: NodeId,
        root: &Dir,
        below: &Path,
        sent: &mut usize,
    ) -> io::Result<()> {
        let send = |report, bytes: &[u8]| self.sender.send(&Message::Report(report), bytes);
        for (name, kind) in root.dir(below)?.list()? {
            let name = below.join(name);
            if kind.is_dir() {
                self.send_tree(node, root, &name, sent)?;
            } else if kind.is_file() && !LOGS.iter().any(|log| name == Path::new(log)) {
                let file = root.file(&name, Access::Read)?;
                let (length, mode) =
                    file.metadata().map(|at| (at.len(), at.permissions().mode()))?;
                send(Report::File { node, name: name.clone(), length, mode }, &[])?;
                sparse::for_each_data_block(&file, |offset, bytes| {
                    *sent += bytes.len();
                    if *sent > BYTES_MAX {
                        return Err(io::Error::other(format!("they exceed {BYTES_MAX} bytes")));
                    }
                    send(Report::Block(node, name.clone(), offset), bytes)
                })?;
            }
        }
        Ok(())
    }
}

/// Writes a report of a [`Copier`] into the run directory. No name leads out of the node's directory.
pub(super) fn receive(directory: &RunDirectory, report: Report, bytes: &[u8]) -> io::Result<()> {
    match report {
        Report::Log(node, name) => {
            directory.open_node(node)?.file(name, Access::Append)?.write_all(bytes)
        }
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
    use crate::results::directory::SuiteDirectory;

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
