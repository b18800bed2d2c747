//! Detects nodes that try to talk to each other over abstract Unix sockets (unix(7)).
//!
//! Each network namespace has its own abstract names, so these nodes can't replicate, and we must
//! not blame the store for that. A refused connection leaves no trace, so we use *decoys*. For
//! example, if only n1 has bound `@db-n1`, we bind that name in n2's and n3's namespaces. If
//! anything connects to a decoy, we know that a node tried to reach n1.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};

use anyhow::bail;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::net::{SocketAddrUnix, bind, listen};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Diagnostic;

use crate::linux::namespace::{Namespace, SocketKind};

/// A bound socket.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Listener {
    /// The name as the kernel prints it, with `@` for each null byte.
    name: String,
    kind: SocketKind,
}

impl Listener {
    /// Parses a line from `/proc/net/unix`. Returns `None` unless other processes could reach the
    /// socket by an abstract name.
    fn parse(line: &str) -> Option<Listener> {
        const LISTENING: &str = "00010000";
        let (fields, name) = line.split_once(" @")?;
        let mut fields = fields.split_whitespace().skip(3);

        let kind = match (fields.next()?, fields.next()?) {
            (LISTENING, "0001") => SocketKind::UnixStream,
            (LISTENING, "0005") => SocketKind::UnixSeqPacket,
            (_, "0002") => SocketKind::UnixDatagram,
            _ => return None,
        };
        Some(Listener { name: name.to_string(), kind })
    }

    /// Binds the same name in another namespace.
    fn imitate(&self, namespace: &Namespace) -> io::Result<OwnedFd> {
        // Some runtimes pad the name with null bytes.
        let mut name = self.name.trim_end_matches('@').as_bytes().to_vec();
        name.resize(self.name.len(), 0);

        let socket = namespace.socket(self.kind)?;
        bind(&socket, &SocketAddrUnix::new_abstract_name(&name)?)?;
        if self.kind != SocketKind::UnixDatagram {
            listen(&socket, 1)?;
        }
        Ok(socket)
    }
}

/// A socket in `caller`'s namespace, with the same name as one of `owner`'s sockets.
struct Decoy {
    socket: OwnedFd,
    caller: NodeId,
    owner: NodeId,
    name: String,
}

#[derive(Default)]
pub(super) struct Decoys(Vec<Decoy>);

impl Decoys {
    /// Places the decoys. The nodes must have started already, or a decoy could take a name that
    /// every node binds.
    pub(super) fn place(namespaces: &BTreeMap<NodeId, Namespace>) -> io::Result<Decoys> {
        let mut listeners = Vec::new();
        for (&node, namespace) in namespaces {
            let table = namespace.unix_sockets()?;
            listeners
                .extend(table.lines().filter_map(Listener::parse).map(|listener| (node, listener)));
        }

        let mut decoys = Vec::new();
        for &(owner, ref listener) in &listeners {
            if listeners.iter().any(|(node, other)| *node != owner && other == listener) {
                continue;
            }
            // This fails in the owner's namespace, where the name is taken.
            for (&caller, namespace) in namespaces {
                if let Ok(socket) = listener.imitate(namespace) {
                    let name = listener.name.trim_end_matches('@').to_string();
                    decoys.push(Decoy { socket, caller, owner, name });
                }
            }
        }
        Ok(Decoys(decoys))
    }

    /// Fails if a node has contacted a decoy.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        for Decoy { socket, caller, owner, name } in &self.0 {
            if poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO)
                == Ok(1)
            {
                bail!(Diagnostic::new(
                    format!(
                        "{caller} tried to reach {owner} at the abstract Unix socket @{name}, but each \
                         node has its own network namespace"
                    ),
                    "make the nodes talk over TCP or UDP, so that network faults reach them, or set \
                     `links: proxies`",
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reachable_abstract_sockets_are_listeners() {
        let parse = |rest| Listener::parse(&format!("0000: 00000002 00000000 {rest}"));

        let stream = Listener { name: "n 1".into(), kind: SocketKind::UnixStream };
        assert_eq!(parse("00010000 0001 01  731 @n 1"), Some(stream));
        assert_eq!(parse("00000000 0002 01  731 @n1").unwrap().kind, SocketKind::UnixDatagram);
        assert_eq!(parse("00000000 0001 03  731 @accepted"), None);
        assert_eq!(parse("00010000 0001 01  731 /run/n1"), None);
    }
}
