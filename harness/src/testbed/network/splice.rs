//! Bulk forwarding from socket to socket through a pipe: splice(2) moves pages instead of copying
//! bytes.
//!
//! It is used only while a link is neither cut nor slow. The pipe is always emptied before the pump
//! does anything else, so no bytes are left behind in it.

use std::io;
use std::os::fd::OwnedFd;

use nix::fcntl::{FcntlArg, OFlag, SpliceFFlags, fcntl, splice};
use nix::unistd::{pipe2, read};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The capacity of a pipe: two socket reads. More would only let the sender run further ahead of a
/// cut or a limit.
const CAPACITY: usize = 128 << 10;

/// A pipe between two sockets.
#[derive(Debug)]
pub(super) struct SplicePipe {
    read_end: OwnedFd,
    write_end: OwnedFd,
    /// The number of bytes in the pipe.
    length: usize,
}

impl SplicePipe {
    pub(super) fn new() -> io::Result<SplicePipe> {
        let (read_end, write_end) = pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)?;
        // This fails for a user with many pipes; the default size works too.
        let _ = fcntl(&write_end, FcntlArg::F_SETPIPE_SZ(CAPACITY as i32));
        Ok(SplicePipe { read_end, write_end, length: 0 })
    }

    /// Moves bytes from `source` into the pipe without blocking. Returns zero if it has closed.
    pub(super) fn fill(&mut self, source: &TcpStream) -> io::Result<usize> {
        let taken = source.try_io(Interest::READABLE, || {
            Ok(splice(source, None, &self.write_end, None, CAPACITY, flags())?)
        })?;
        self.length += taken;
        Ok(taken)
    }

    /// Moves bytes from the pipe to `sink` without blocking.
    pub(super) fn splice_to(&self, sink: &TcpStream) -> io::Result<usize> {
        sink.try_io(Interest::WRITABLE, || {
            Ok(splice(&self.read_end, None, sink, None, self.length, flags())?)
        })
    }

    /// Records that `bytes` were written to the sink.
    pub(super) fn consume(&mut self, bytes: usize) {
        self.length -= bytes.min(self.length);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Reads the remaining bytes out of the pipe.
    pub(super) fn drain(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length];
        let mut taken = 0;
        while taken < bytes.len() {
            match read(&self.read_end, &mut bytes[taken..])? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                more => taken += more,
            }
        }
        self.length = 0;
        Ok(bytes)
    }
}

fn flags() -> SpliceFFlags {
    SpliceFFlags::SPLICE_F_MOVE | SpliceFFlags::SPLICE_F_NONBLOCK
}
