//! The file layer: a FUSE file system that passes every call through to a real directory, and can
//! simulate a power failure, a full disk or I/O errors under any program.
//!
//! ```text
//! kernel --> fuse.rs --> layer/ --> FaultyDisk --> real files
//!                          |        (faults and the undo journal)
//!                       inodes.rs
//! ```
//!
//! For example, when a store appends to its log, we write to the real file and note in the undo
//! journal how to take that back. An fsync of the log makes the append permanent. If the power
//! fails first, we undo the append before the store starts again.
//!
//! We follow ext4 and XFS where both guarantee more than POSIX. For example, syncing a new file also
//! makes its name and all earlier names durable, because their metadata logs are written in order.
//!
//! Start with [`serve`]; the harness mounts the file system. For crash images, the layer also
//! writes a [`recording`].

mod forwarded;
mod fuse;
pub mod health;
mod inodes;
mod ioctl;
mod layer;
pub mod recording;
pub mod rendezvous;
mod root;
mod sockets;
mod write_back;

use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use fuser::{Config, Session, SessionACL};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use splitbrain_disk::FaultyDisk;

pub use forwarded::LayerCall;
use fuse::Adapter;
use layer::Layer;
use recording::{Change, Recorder};
pub use rendezvous::SOCKET_FILE;
use root::Root;
pub use root::belongs_to_layer;
pub use splitbrain_disk::{JOURNAL_FILE, KEPT_DIRECTORY};
use write_back::{COMMIT_INTERVAL, WriteBack};

/// How many threads handle the kernel's requests. A sync that has to wait gets an extra thread.
const THREADS: usize = 4;

/// After a restart, how long we wait for the previous server to exit.
const PREVIOUS_SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the directory `data` through `device`, a mount's open `/dev/fuse`, until it is unmounted.
/// This changes our process's umask and resource limits. The mount must not be visible to this
/// process.
///
/// `orders` is the [`FaultyDisk`] control directory. If `is_absent` is set, the root appears not to
/// exist until [`LayerCall::CreateRoot`] arrives. If `recording` is given, we append all changes to
/// that file.
pub fn serve(
    device: OwnedFd,
    data: &Path,
    orders: &Path,
    is_absent: bool,
    recording: Option<&Path>,
) -> Result<()> {
    // Our own files are private. The program's files get their modes after we create them.
    umask(rustix::fs::Mode::from(0o077));
    let descriptors = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: descriptors, maximum: descriptors })?;

    let disk = open_disk(orders, data)?;
    let root = Root::new(data.into(), !is_absent);
    let recorder = recording.map(|path| Recorder::start(path, data, root.exists())).transpose();
    let recorder = recorder.context("cannot begin the recording")?.unwrap_or_default();

    let layer = Arc::new(Layer::new(disk, root, recorder, orders)?);
    forwarded::serve(orders, layer.clone()).context("cannot listen for forwarded calls")?;
    let adapter = Adapter(layer.clone());
    thread::spawn(move || write_back(&layer));

    let mut config = Config::default();
    config.n_threads = Some(THREADS);
    match Session::from_fd(adapter, device, SessionACL::All, config) {
        // The program was killed just after the mount.
        Err(error) if error.kind() == ErrorKind::NotConnected => Ok(()),
        session => session.and_then(Session::run).context("cannot serve the file system"),
    }
}

/// Opens the disk as soon as the previous server exits. That server must first write out whatever
/// the program left in mapped memory.
fn open_disk(orders: &Path, data: &Path) -> Result<FaultyDisk> {
    let is_locked = |error: &anyhow::Error| {
        error
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() == ErrorKind::WouldBlock)
    };

    let deadline = Instant::now() + PREVIOUS_SERVER_TIMEOUT;
    loop {
        match FaultyDisk::open(orders, data) {
            Err(error) if is_locked(&error) && Instant::now() < deadline => {
                thread::sleep(Duration::from_millis(1));
            }
            opened => return opened,
        }
    }
}

/// Periodically makes old changes durable, as the kernel's writeback does.
fn write_back(layer: &Layer) {
    let mut write_back = WriteBack::default();
    loop {
        thread::sleep(COMMIT_INTERVAL);
        let commit = || {
            // Ignore errors: if we can't write to the disk, the program's own calls fail too.
            write_back.commit(|old| layer.disk.write_back(old).unwrap_or(old));
            Ok(())
        };
        layer.recorder.change(commit, |recording, ()| recording.add(Change::WriteBack)).ok();
    }
}
