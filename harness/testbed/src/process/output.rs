//! Carries a process's output to its log through a pipe, as a container runtime does.
//!
//! If a process had the log file itself as its standard error, `echo >/dev/stderr` would truncate
//! the log. Each pipe has its own thread, so a process only ever waits for the disk, never for the
//! harness.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write};
use std::os::fd::AsFd as _;
use std::sync::Arc;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{Mode, fchmod};
use parking_lot::Mutex;

/// The pipe capacity that we ask for, in bytes. The kernel limits the total capacity across a
/// user's pipes.
const CAPACITY: usize = 256 << 10;

/// A pipe's reading end. Its thread copies the output until the last writer closes the pipe.
#[derive(Clone)]
pub(crate) struct OutputPipe(Arc<Shared>);

struct Shared {
    reader: PipeReader,
    log: Mutex<Log>,
}

struct Log {
    file: Box<dyn Write + Send>,
    is_in_line: bool,
}

impl OutputPipe {
    /// Opens a pipe to `log`. Also returns the writing end, for the process.
    pub(crate) fn open(log: impl Write + Send + 'static) -> io::Result<(OutputPipe, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        // If this fails, the default capacity works too, just with more context switches.
        fcntl(&reader, FcntlArg::F_SETPIPE_SZ(CAPACITY as i32)).ok();
        // A process that has switched to another user must still be able to open /dev/stderr.
        fchmod(&writer, Mode::from_bits_truncate(0o622)).ok();

        let log = Mutex::new(Log { file: Box::new(log), is_in_line: false });
        let pipe = OutputPipe(Arc::new(Shared { reader, log }));
        let copier = pipe.clone();
        std::thread::Builder::new().name("output".into()).spawn(move || copier.copy_all())?;
        Ok((pipe, writer))
    }

    fn copy_all(&self) {
        while self.drain() {
            let mut readable = [PollFd::new(self.0.reader.as_fd(), PollFlags::POLLIN)];
            poll(&mut readable, PollTimeout::NONE).ok();
        }
    }

    /// Copies everything that was written before this call to the log. Returns whether more may follow.
    pub(crate) fn drain(&self) -> bool {
        let mut log = self.0.log.lock();
        let mut buffer = [0; 64 << 10];

        // The limit keeps a fast writer from holding up the caller.
        let mut copied = 0;
        while copied <= CAPACITY {
            match (&self.0.reader).read(&mut buffer) {
                Ok(0) => {
                    log.end_line();
                    return false;
                }
                Ok(length) => {
                    log.append(&buffer[..length]);
                    copied += length;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
        true
    }
}

impl Log {
    /// Appends to the log. If the disk is full we drop the bytes; the cluster watches the free
    /// space and reports that.
    fn append(&mut self, bytes: &[u8]) {
        self.file.write_all(bytes).ok();
        self.is_in_line = !bytes.ends_with(b"\n");
    }

    /// Terminates a killed process's unfinished last line, so that the next process starts on a new
    /// line.
    fn end_line(&mut self) {
        if self.is_in_line {
            self.append(b"\n");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reopening_the_output_erases_nothing_and_the_last_line_is_ended() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let (pipe, writer) = OutputPipe::open(log.reopen().unwrap()).unwrap();

        let script = "echo first >&2; printf second >/dev/stderr";
        std::process::Command::new("sh").args(["-c", script]).stderr(writer).status().unwrap();
        while pipe.drain() {}

        assert_eq!(std::fs::read_to_string(log.path()).unwrap(), "first\nsecond\n");
    }
}
