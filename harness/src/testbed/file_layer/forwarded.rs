//! Executes the [`LayerCall`]s that the harness forwards.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::thread;

use splitbrain_disk::FaultyDisk;

use super::fuse::{errno, is_killed};
use super::root::Root;
use crate::store::layer_call::{LayerCall, socket_in};

/// Starts to serve. Each call gets a thread, because a sync may be stalled.
pub(super) fn serve(orders: &Path, disk: Arc<FaultyDisk>, root: Arc<Root>) -> io::Result<()> {
    let orders = File::open(orders)?;
    fs::remove_file(socket_in(&orders)).ok();
    let listener = UnixListener::bind(socket_in(&orders))?;

    thread::spawn(move || {
        for harness in listener.incoming().map_while(Result::ok) {
            let disk = disk.clone();
            let root = root.clone();
            thread::spawn(move || answer(harness, &disk, &root));
        }
    });
    Ok(())
}

fn answer(mut harness: UnixStream, disk: &FaultyDisk, root: &Root) -> io::Result<()> {
    let result = match serde_json::from_reader(&harness)? {
        LayerCall::SyncAll { thread } => disk.sync_everything(|| is_killed(thread)),
        LayerCall::CreateRoot { thread, mode } => root.create(thread, mode),
    };
    write!(harness, "{}", errno(result).err().unwrap_or(0))
}
