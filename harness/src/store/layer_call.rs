//! The system calls that the kernel does not pass on to a FUSE file system. The harness intercepts them,
//! and forwards them to the server of the file layer over a socket beside its orders.

use std::fs::File;
use std::io::{self, Write as _};
use std::net::Shutdown;
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use serde::{Deserialize, Serialize};

/// One call of a node's thread. The server answers with an error number, or 0.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum LayerCall {
    /// syncfs(2) or sync(2).
    SyncAll { thread: u32 },
    /// mkdir(2) of the mount point.
    CreateRoot { thread: u32, mode: u32 },
}

impl LayerCall {
    /// Blocks until the layer has executed the call. The outer error means that its server is gone.
    pub(crate) fn send(self, orders: &Path) -> io::Result<Result<(), Errno>> {
        let mut server = UnixStream::connect(socket_in(&File::open(orders)?))?;
        server.write_all(&serde_json::to_vec(&self)?)?;
        server.shutdown(Shutdown::Write)?;

        Ok(match serde_json::from_reader(server)? {
            0 => Ok(()),
            number => Err(Errno::from_raw(number)),
        })
    }
}

/// Returns the path of the socket. A direct one could exceed the limit of 108 bytes (unix(7)).
pub(crate) fn socket_in(orders: &File) -> PathBuf {
    format!("/proc/self/fd/{}/layer.sock", orders.as_raw_fd()).into()
}
