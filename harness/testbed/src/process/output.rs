//! Carries a process's output to its log through a pipe, as a container runtime does. On the way, we
//! mask its secrets and cap its size.
//!
//! If a process had the log file itself as its standard error, `echo >/dev/stderr` would truncate
//! the log. Each pipe has its own thread, so a process only ever waits for the disk, never for the
//! harness.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::Arc;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::{Mode, fchmod};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use splitbrain_results::log_cap::{Cap, CappedLog};
use splitbrain_results::secret::{self, Masker, Secrets};

/// The pipe capacity that we ask for, in bytes. The kernel limits the total capacity across a
/// user's pipes.
const CAPACITY: usize = 256 << 10;

/// How to save a process's output. The harness sends it to the process that has the pipe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Capture {
    /// `None` for output that we parse, and that has no name in the run directory.
    secrets: Option<Arc<Secrets>>,
    cap: Cap,
}

impl Capture {
    /// Masks the secrets that this process knows by now.
    pub fn masked(cap: Cap) -> Capture {
        Capture { secrets: Some(secret::known()), cap }
    }

    /// Masks nothing. The caller must unlink the file before the process runs.
    pub(crate) fn verbatim(cap: Cap) -> Capture {
        Capture { secrets: None, cap }
    }

    /// Opens a pipe to the log at `path`. Also returns the writing end, for the process.
    pub(crate) fn open(&self, path: &Path) -> io::Result<(OutputPipe, PipeWriter)> {
        self.open_through(path, |log| log)
    }

    /// Like [`Capture::open`], but the masked output goes to the writer that `wrap` makes of the log.
    pub(crate) fn open_through<W: Write + Send + 'static>(
        &self,
        path: &Path,
        wrap: impl FnOnce(CappedLog) -> W,
    ) -> io::Result<(OutputPipe, PipeWriter)> {
        let file = Box::new(wrap(CappedLog::open(path, &self.cap)?));
        let masker = self.secrets.clone().map(Masker::for_output);
        OutputPipe::open(Log { file, masker, is_in_line: false })
    }
}

/// A pipe's reading end. Its thread copies the output until the last writer closes the pipe.
#[derive(Clone)]
pub(crate) struct OutputPipe(Arc<Shared>);

struct Shared {
    reader: PipeReader,
    log: Mutex<Log>,
}

struct Log {
    file: Box<dyn Write + Send>,
    masker: Option<Masker>,
    is_in_line: bool,
}

impl OutputPipe {
    fn open(log: Log) -> io::Result<(OutputPipe, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        // If this fails, the default capacity works too, just with more context switches.
        fcntl(&reader, FcntlArg::F_SETPIPE_SZ(CAPACITY as i32)).ok();
        // A process that has switched to another user must still be able to open /dev/stderr.
        fchmod(&writer, Mode::from_bits_truncate(0o622)).ok();

        let pipe = OutputPipe(Arc::new(Shared { reader, log: Mutex::new(log) }));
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
                    log.end();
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
    fn append(&mut self, bytes: &[u8]) {
        let masked = self.masker.as_mut().map(|masker| masker.push(bytes));
        self.write(masked.as_deref().unwrap_or(bytes));
    }

    /// Terminates a killed process's unfinished last line, so that the next process starts on a new
    /// line.
    fn end(&mut self) {
        let rest = self.masker.as_mut().map(Masker::finish);
        self.write(&rest.unwrap_or_default());
        if self.is_in_line {
            self.write(b"\n");
        }
    }

    /// If the disk is full we drop the bytes; the cluster watches the free space and reports that.
    fn write(&mut self, bytes: &[u8]) {
        if let Some(last) = bytes.last() {
            self.file.write_all(bytes).ok();
            self.is_in_line = *last != b'\n';
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reopening_the_output_erases_nothing_and_the_last_line_is_ended() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let (pipe, writer) = Capture::masked(Cap::for_log()).open(log.path()).unwrap();

        let script = "echo first >&2; printf second >/dev/stderr";
        std::process::Command::new("sh").args(["-c", script]).stderr(writer).status().unwrap();
        while pipe.drain() {}

        assert_eq!(std::fs::read_to_string(log.path()).unwrap(), "first\nsecond\n");
    }
}
