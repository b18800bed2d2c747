//! Handles the system calls that the kernel doesn't pass on to a FUSE file system. The harness
//! intercepts them, and forwards them to the FUSE server over a Unix socket.
//!
//! For example, if a store calls syncfs(2), the harness sends us `SyncAll`. We make all changes
//! durable and respond with 0, and only then does the store's call return.

use std::io::{self, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use nix::errno::Errno;
use serde::{Deserialize, Serialize};
use splitbrain_disk::nofollow::Dir;

use crate::layer::{Layer, is_killed};
use crate::recording::Change;
use crate::rendezvous::{self, Rendezvous};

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
        let mut server = rendezvous::connect(orders)?;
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
    let (listener, rendezvous) = Rendezvous::listen(Dir::open(orders)?)?;
    let socket = rendezvous.unlink()?;

    thread::spawn(move || {
        let _socket = socket;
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
