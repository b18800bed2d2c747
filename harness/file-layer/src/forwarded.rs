//! Handles the system calls that the kernel doesn't pass on to a FUSE file system. The harness
//! intercepts them, and forwards them to the FUSE server over a socket in its control directory.
//!
//! For example, if a store calls syncfs(2), the harness sends us `SyncAll`. We make all changes
//! durable and respond with 0, and only then does the store's call return.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use nix::errno::Errno;
use serde::{Deserialize, Serialize};
use splitbrain_disk::nofollow::Dir;

use crate::inodes::path_to;
use crate::layer::{Layer, is_killed};
use crate::recording::Change;

/// The name of the Unix socket on which a node's layer listens.
pub const SOCKET_FILE: &str = "layer.sock";

/// A system call that one of the program's threads made.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum LayerCall {
    /// syncfs(2) or sync(2).
    SyncAll {
        /// The caller's thread ID.
        thread: u32,
    },
    /// mkdir(2) on the mount point.
    CreateRoot {
        /// The caller's thread ID.
        thread: u32,
        /// The permissions, before the umask.
        mode: u32,
    },
}

impl LayerCall {
    /// Sends the call to the layer, and blocks until it is executed. The outer error means that the
    /// layer's server is gone; the inner error is the call's own result.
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

/// Starts serving forwarded calls. Each call gets its own thread, because a sync may be stalled.
pub(crate) fn serve(orders: &Path, layer: Arc<Layer>) -> io::Result<()> {
    let orders = Dir::open(orders)?;
    fs::remove_file(socket_in(orders.as_file())).ok();
    let listener = UnixListener::bind(socket_in(orders.as_file()))?;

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

/// Returns the socket's path. We go through `/proc/self/fd`, because the direct path could exceed
/// the 108-byte limit (unix(7)).
fn socket_in(orders: &File) -> PathBuf {
    path_to(orders).join(SOCKET_FILE)
}
