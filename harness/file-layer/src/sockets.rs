//! Detects connections to the program's Unix sockets from outside its mount, such as from another
//! node. We can't support them, so we report them as unsupported calls.
//!
//! The kernel finds a socket by its inode, and only processes inside the mount see that inode.
//! Other processes reach the real file underneath, so we listen there.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::health::record_unsupported;
use crate::layer::open_path;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Sockets {
    orders: PathBuf,
    /// Each listener with its file.
    listeners: Arc<Mutex<Vec<(UnixListener, File)>>>,
    watcher: Once,
}

impl Sockets {
    pub(crate) fn new(orders: &Path) -> Sockets {
        Sockets { orders: orders.into(), listeners: Arc::default(), watcher: Once::new() }
    }

    /// Creates the real file underneath a socket, and listens on it. Fails if `path` is too long
    /// for a socket address.
    pub(crate) fn create(&self, path: &Path) -> io::Result<()> {
        let listener = UnixListener::bind(path)?;
        listener.set_nonblocking(true)?;
        self.listeners.lock().push((listener, open_path(path)?));

        self.watcher.call_once(|| {
            let listeners = self.listeners.clone();
            let orders = self.orders.clone();
            thread::spawn(move || watch(&listeners, &orders));
        });
        Ok(())
    }
}

fn watch(listeners: &Mutex<Vec<(UnixListener, File)>>, orders: &Path) {
    loop {
        thread::sleep(POLL_INTERVAL);

        let mut listeners = listeners.lock();
        for (listener, _) in listeners.iter() {
            while let Ok(_connection) = listener.accept() {
                record_unsupported(
                    orders,
                    "connect() from outside the node to a Unix socket in `{data}`",
                );
            }
        }
        listeners.retain(|(_, file)| file.metadata().is_ok_and(|file| file.nlink() > 0));
    }
}
