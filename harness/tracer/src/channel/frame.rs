//! A channel's wire format and heartbeat.
//!
//! A frame starts with two big-endian `u32` lengths, followed by a JSON message and then raw bytes
//! with those lengths. For example, the message `null` without raw bytes is `00000004 00000000`
//! followed by `null`. An empty frame is a heartbeat.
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
    pub fn send(&self, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
        self.0.send(encode(message, bytes)?).ok();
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
            Err(RecvTimeoutError::Timeout) => output.write_all(&[0; 8])?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        output.flush()?;
    }
}

/// Builds a frame.
///
/// # Errors
///
/// If a path is not UTF-8, or a part is longer than 4 GiB.
pub fn encode(message: &impl Serialize, bytes: &[u8]) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(message)?;
    let json_length = u32::try_from(json.len()).map_err(io::Error::other)?;
    let bytes_length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    Ok([&json_length.to_be_bytes()[..], &bytes_length.to_be_bytes(), &json, bytes].concat())
}

/// The prefix for the lines that an agent prints before its first frame. We need it because a login
/// script or Compose may print lines too.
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
pub fn receive<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<(T, Vec<u8>)> {
    loop {
        let mut header = [0; 8];
        input.read_exact(&mut header)?;
        let lengths = u64::from_be_bytes(header);
        if lengths == 0 {
            continue;
        }

        // The upper half is the JSON's length, and the lower half is the raw bytes' length.
        let mut json = vec![0; (lengths >> 32) as usize];
        let mut bytes = vec![0; lengths as u32 as usize];
        input.read_exact(&mut json)?;
        input.read_exact(&mut bytes)?;
        return Ok((serde_json::from_slice(&json)?, bytes));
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
        Sender::start(ours.try_clone().unwrap(), Heartbeat::On)
            .unwrap()
            .send(&"text", &[1, 2])
            .unwrap();
        let mut input = Timed(theirs, Duration::from_secs(60));
        assert_eq!(receive::<String>(&mut input).unwrap(), ("text".to_string(), vec![1, 2]));
        input.1 = Duration::from_millis(10);
        assert_eq!(receive::<String>(&mut input).unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
