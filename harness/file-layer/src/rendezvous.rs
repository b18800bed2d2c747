//! A Unix socket that other processes find through an ordinary file in the run directory.
//!
//! The socket itself can't be there, because some file systems refuse sockets, such as a Windows drive in
//! WSL. Its path could also exceed the 108-byte limit (unix(7)).

use std::fs::{self, Permissions};
use std::io::{self, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};
use splitbrain_disk::nofollow::{Access, Dir};
use tempfile::{Builder, TempDir};

/// The name of each such socket.
pub const SOCKET_FILE: &str = "splitbrain.sock";

/// The file that holds the socket's path.
const ADDRESS_FILE: &str = "socket-address";

/// Where a socket is. Dropping this removes it.
pub struct Rendezvous {
    socket: PathBuf,
    directory: Dir,
    _private: TempDir,
}

impl Rendezvous {
    /// Listens for the processes that [`connect`] to `directory`.
    pub fn listen(directory: Dir) -> io::Result<(UnixListener, Rendezvous)> {
        let mut builder = Builder::new();
        builder.prefix("splitbrain-").permissions(Permissions::from_mode(0o700));
        let private = builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir())?;

        let socket = private.path().join(SOCKET_FILE);
        let listener = UnixListener::bind(&socket)?;
        directory.write(ADDRESS_FILE, socket.as_os_str().as_encoded_bytes())?;
        Ok((listener, Rendezvous { socket, directory, _private: private }))
    }

    /// Removes the socket's name now, so that nothing remains if this process is killed. While the
    /// returned descriptor is open, a process that may inspect this one can still connect (proc_pid_fd(5)).
    pub(crate) fn unlink(self) -> io::Result<OwnedFd> {
        let socket = open(&self.socket, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let process = fs::read_link("/proc/self")?;
        let address = format!("/proc/{}/fd/{}", process.display(), socket.as_raw_fd());
        self.directory.write(ADDRESS_FILE, address.as_bytes())?;
        Ok(socket)
    }

    /// Removes the socket, and the file that names it.
    pub fn close(self) -> io::Result<()> {
        self.directory.remove(ADDRESS_FILE)
    }
}

/// Connects to the process that listens for `directory`.
pub fn connect(directory: &Path) -> io::Result<UnixStream> {
    let mut address = String::new();
    Dir::trusted(directory)?.file(ADDRESS_FILE, Access::Read)?.read_to_string(&mut address)?;
    UnixStream::connect(address)
}
