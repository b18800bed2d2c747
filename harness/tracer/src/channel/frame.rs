//! A channel's wire format and heartbeat.
//!
//! A frame is a big-endian `u32` length, followed by a JSON message with that length. For example,
//! the message `null` is `00000004` followed by `null`. An empty frame is a heartbeat.
//!
//! Each direction has its own thread, so that a busy async runtime doesn't look like a lost
//! connection.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How long a sender may be idle before it sends a heartbeat.
const HEARTBEAT: Duration = Duration::from_millis(250);

/// Whether an idle sender shows that it is alive.
#[derive(Clone, Copy)]
pub enum Heartbeat {
    /// An idle channel sends heartbeats.
    On,
    /// An idle channel sends nothing.
    Off,
}

/// The sending end. Its thread exits when the last clone is dropped, or when a write fails.
#[derive(Clone)]
pub struct Sender(mpsc::Sender<Vec<u8>>);

impl Sender {
    /// Starts the thread that writes frames to `output`.
    pub fn start(output: impl Write + Send + 'static, heartbeat: Heartbeat) -> io::Result<Sender> {
        let interval = match heartbeat {
            Heartbeat::On => HEARTBEAT,
            Heartbeat::Off => Duration::MAX,
        };

        let (sender, frames) = mpsc::channel::<Vec<u8>>();
        std::thread::Builder::new()
            .name("channel-out".into())
            .spawn(move || write_frames(output, frames, interval))?;
        Ok(Sender(sender))
    }

    /// Queues a frame without blocking. Only the receiving end reports a lost connection.
    ///
    /// # Errors
    ///
    /// If [`encode`] fails.
    pub fn send(&self, message: &impl Serialize) -> io::Result<()> {
        self.0.send(encode(message)?).ok();
        Ok(())
    }
}

/// Writes a [`Sender`]'s frames, and a heartbeat whenever `interval` passes without one.
fn write_frames(
    mut output: impl Write,
    frames: mpsc::Receiver<Vec<u8>>,
    interval: Duration,
) -> io::Result<()> {
    loop {
        match frames.recv_timeout(interval) {
            Ok(frame) => output.write_all(&frame)?,
            Err(RecvTimeoutError::Timeout) => output.write_all(&[0; 4])?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        output.flush()?;
    }
}

/// Builds a frame.
///
/// # Errors
///
/// If a path is not UTF-8, or the message is longer than 4 GiB.
pub fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(message)?;
    let length = u32::try_from(json.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], &json].concat())
}

/// The prefix for the lines that an agent prints before its first frame. We need it because Compose
/// may print lines too.
pub const MARKER: &str = "splitbrain-agent: ";

/// Finds the next line with the marker, and returns the text after it. We must not read past that
/// line, because frames follow.
pub fn next_marked_line(mut input: impl Read) -> io::Result<String> {
    let mut line = Vec::new();
    loop {
        let mut byte = [0];
        input.read_exact(&mut byte)?;
        if byte != *b"\n" {
            line.extend(byte);
        } else if let Some((_, rest)) = String::from_utf8_lossy(&line).split_once(MARKER) {
            return Ok(rest.to_string());
        } else {
            line.clear();
        }
    }
}

/// An input whose reads time out if no byte arrives within the given duration.
pub struct Timed<R>(pub R, pub Duration);

impl<R: Read + AsFd> Read for Timed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let timeout = PollTimeout::try_from(self.1).unwrap_or(PollTimeout::NONE);
        let ready = poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)], timeout);
        match ready {
            Ok(0) => {
                let why = format!("it did not respond for {} s", self.1.as_secs_f64());
                Err(io::Error::new(ErrorKind::TimedOut, why))
            }
            Ok(_) => self.0.read(buffer),
            Err(Errno::EINTR) => Err(ErrorKind::Interrupted.into()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Reads the next frame that is not a heartbeat.
pub fn receive<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<T> {
    loop {
        let mut header = [0; 4];
        input.read_exact(&mut header)?;
        let length = u32::from_be_bytes(header);
        if length == 0 {
            continue;
        }

        let mut json = vec![0; length as usize];
        input.read_exact(&mut json)?;
        return Ok(serde_json::from_slice(&json)?);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn heartbeats_are_skipped_and_silence_is_an_error() {
        let (mut ours, theirs) = UnixStream::pair().unwrap();
        ours.write_all(&[0; 16]).unwrap();
        Sender::start(ours.try_clone().unwrap(), Heartbeat::On).unwrap().send(&"text").unwrap();
        let mut input = Timed(theirs, Duration::from_secs(60));
        assert_eq!(receive::<String>(&mut input).unwrap(), "text");
        input.1 = Duration::from_millis(10);
        assert_eq!(receive::<String>(&mut input).unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
