//! The system calls that the kernel does not pass on to a FUSE file system. The harness intercepts them,
//! and forwards them to the server over a socket in its control directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use nix::errno::Errno;
use serde::{Deserialize, Serialize};

use crate::inodes::path_to;
use crate::layer::{Layer, is_killed};
use crate::recording::Change;

/// One call of a program's thread.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum LayerCall {
    /// syncfs(2) or sync(2).
    SyncAll {
        /// The caller's thread ID.
        thread: u32,
    },
    /// mkdir(2) of the mount point.
    CreateRoot {
        /// The caller's thread ID.
        thread: u32,
        /// The permissions, before the umask.
        mode: u32,
    },
}

impl LayerCall {
    /// Blocks until the layer has executed the call. The outer error means that its server is gone.
    pub fn send(self, orders: &Path) -> io::Result<Result<(), Errno>> {
        let mut server = UnixStream::connect(socket_in(&File::open(orders)?))?;
        server.write_all(&serde_json::to_vec(&self)?)?;
        server.shutdown(Shutdown::Write)?;

        Ok(match serde_json::from_reader(server)? {
            0 => Ok(()),
            number => Err(Errno::from_raw(number)),
        })
    }
}

/// Starts to serve. Each call gets a thread, because a sync may be stalled.
pub(crate) fn serve(orders: &Path, layer: Arc<Layer>) -> io::Result<()> {
    let orders = File::open(orders)?;
    fs::remove_file(socket_in(&orders)).ok();
    let listener = UnixListener::bind(socket_in(&orders))?;

    thread::spawn(move || {
        for harness in listener.incoming().map_while(Result::ok) {
            let layer = layer.clone();
            thread::spawn(move || answer(harness, &layer));
        }
    });
    Ok(())
}

/// Executes one call, and responds with its error number, or 0.
fn answer(mut harness: UnixStream, layer: &Layer) -> io::Result<()> {
    let result = match serde_json::from_reader(&harness)? {
        LayerCall::SyncAll { thread } => layer.recorder.change(
            || layer.disk.sync_everything(|| is_killed(thread)),
            |recording, ()| recording.add(Change::SyncAll),
        ),
        LayerCall::CreateRoot { thread, mode } => layer.recorder.change(
            || layer.root.create(thread, mode),
            |recording, ()| recording.add_new(&layer.root.path),
        ),
    };
    write!(harness, "{}", result.err().map_or(0, |error| i32::from(layer.errno(error))))
}

/// Returns the path of the socket. A direct one could exceed the limit of 108 bytes (unix(7)).
fn socket_in(orders: &File) -> PathBuf {
    path_to(orders).join("layer.sock")
}
