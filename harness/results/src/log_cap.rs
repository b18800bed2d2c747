//! Limits a log's size on disk while it is being written.
//!
//! We keep the beginning and the end of a process's output, and the lines around each distinct
//! report of a crash. The rest becomes holes, so that every reader's offsets stay valid until
//! [`logs::trim_file`](crate::logs::trim_file) removes the holes after the run.
//!
//! For example, if a node prints 900 MB with one `panic: ` in the middle, its log takes about 17 MiB,
//! and the panic is in it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek as _, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use memchr::memmem;
use parking_lot::RwLock;
use rustix::fs::{FallocateFlags, fallocate};
use serde::{Deserialize, Serialize};
use splitbrain_record::log_line::template;

use super::nofollow::{self, Access};
use super::{logs, secret};

/// We keep or drop this many bytes at a time. A report keeps the blocks before and after its own.
const BLOCK: u64 = 32 << 10;

/// How many bytes we keep from the beginning of each process's output.
const HEAD: u64 = 1 << 20;

/// Once a log takes this much space, further processes only keep their last [`SHORT_TAIL`] bytes.
/// Otherwise every restart of a noisy node would cost as much as its first start.
const CROWDED: u64 = 64 << 20;
const SHORT_TAIL: u64 = 1 << 20;

/// How many distinct reports we keep for each marker.
const REPORTS_MAX: usize = 100;

/// How many bytes of a line tell two reports apart.
const LINE_MAX: usize = 2_000;

/// The texts that begin a report.
static MARKERS: RwLock<BTreeSet<String>> = RwLock::new(BTreeSet::new());

/// Makes the logs of all processes that start from now on keep the lines with `marker`.
pub fn keep_lines_with(marker: &str) {
    MARKERS.write().insert(secret::masked(marker));
}

/// What to keep of one process's output. It can be sent to the process that writes the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cap {
    head: u64,
    tail: u64,
    markers: BTreeSet<String>,
}

impl Cap {
    /// Keeps the beginning, the end, and the reports of crashes.
    pub fn for_log() -> Cap {
        Cap { head: HEAD, tail: logs::KEPT, markers: MARKERS.read().clone() }
    }

    /// Keeps little more than the last `tail` bytes.
    pub fn last(tail: u64) -> Cap {
        Cap { head: 0, tail, markers: BTreeSet::new() }
    }
}

/// Appends one process's output to a log.
#[derive(Debug)]
pub struct CappedLog {
    file: File,
    /// The same file, which can't be read through a descriptor for appending.
    reader: File,
    tail: u64,
    /// The first block that we have neither kept nor dropped yet.
    next: u64,
    /// Blocks before this offset are kept.
    kept_until: u64,
    markers: Vec<Marker>,
}

#[derive(Debug)]
struct Marker {
    text: String,
    /// The templates of the reports that we have kept.
    reports: BTreeSet<Option<String>>,
}

impl CappedLog {
    /// Opens or creates a log, without following a link.
    pub fn open(path: &Path, cap: &Cap) -> io::Result<CappedLog> {
        let file = nofollow::open(path, Access::Append)?;
        let reader = nofollow::open(path, Access::Read)?;

        let metadata = file.metadata()?;
        let is_crowded = metadata.blocks() * 512 >= CROWDED;
        let tail = if is_crowded { cap.tail.min(SHORT_TAIL) } else { cap.tail };

        // We only search the blocks after the next one, so the first two must stay.
        let next = (metadata.len() + cap.head).next_multiple_of(BLOCK);
        let marker = |text: &String| Marker { text: text.clone(), reports: BTreeSet::new() };
        let markers = cap.markers.iter().map(marker).collect();
        Ok(CappedLog { file, reader, tail, next, kept_until: next + 2 * BLOCK, markers })
    }

    /// Keeps or drops the next block, which has left the tail.
    fn settle_block(&mut self) -> io::Result<()> {
        let block = self.next;
        self.next += BLOCK;

        // A report may begin in one block, and name its error in the next.
        let mut following = vec![0; 2 * BLOCK as usize];
        self.reader.read_exact_at(&mut following, self.next)?;
        for marker in &mut self.markers {
            if marker.note_new_reports(&following) {
                self.kept_until = self.next + 2 * BLOCK;
            }
        }

        if block >= self.kept_until {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            fallocate(&self.file, flags, block, BLOCK)?;
        }
        Ok(())
    }
}

impl Write for CappedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;

        let length = self.file.stream_position()?;
        while self.next + 3 * BLOCK + self.tail <= length {
            // If the file system has no holes, the log is only trimmed after the run.
            self.settle_block().ok();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Marker {
    /// Returns whether a report that we haven't kept yet begins in the first block of `text`.
    fn note_new_reports(&mut self, text: &[u8]) -> bool {
        let before = self.reports.len();
        let searched = &text[..text.len().min(BLOCK as usize + self.text.len())];

        let mut previous = String::new();
        for at in memmem::find_iter(searched, &self.text) {
            if self.reports.len() == REPORTS_MAX {
                break;
            }
            let report = report_at(text, at);
            if report != previous {
                self.reports.insert(template(&report));
                previous = report;
            }
        }
        self.reports.len() > before
    }
}

/// Returns the line around the offset `at`. If that is a heading, such as Python's `Traceback`, adds
/// the next line that isn't indented, which names the error.
fn report_at(text: &[u8], at: usize) -> String {
    let earliest = at.saturating_sub(LINE_MAX);
    let start =
        memchr::memrchr(b'\n', &text[earliest..at]).map_or(earliest, |end| earliest + end + 1);
    let mut lines = text[start..].split(|byte| *byte == b'\n');

    let first = lines.next().unwrap_or_default().trim_ascii_end();
    let is_heading = first.ends_with(b":");
    let error = if is_heading { lines.find(|line| !line.starts_with(b" ")) } else { None };

    let parts =
        [first, error.unwrap_or_default()].map(|line| &line[..line.len().min(2 * LINE_MAX)]);
    String::from_utf8_lossy(&parts.join(&b' ')).into_owned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn traceback(error: &str) -> String {
        format!("Traceback (most recent call last):\n  File \"kv.py\"\n{error}\n")
    }

    #[test]
    fn a_flood_keeps_its_ends_and_each_distinct_report() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("stderr.log");
        let cap = Cap { head: 0, tail: BLOCK, markers: ["Traceback".to_string()].into() };
        let mut log = CappedLog::open(&path, &cap).unwrap();

        // The same error is repeated more often than we keep reports.
        writeln!(log, "first").unwrap();
        for number in 0..3 * REPORTS_MAX {
            log.write_all("noise\n".repeat(10_000).as_bytes()).unwrap();
            let error =
                if number == 250 { "OSError: gone".into() } else { format!("KeyError: {number}") };
            log.write_all(traceback(&error).as_bytes()).unwrap();
        }
        writeln!(log, "last").unwrap();
        assert!(path.metadata().unwrap().blocks() * 512 < 20 * BLOCK);

        logs::trim_file(directory.path(), "stderr.log", u64::MAX).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!((text.len() as u64) < 20 * BLOCK && !text.contains('\0'));
        assert!(text.starts_with("first\n") && text.ends_with("last\n"));
        assert!(text.contains(&traceback("OSError: gone")) && text.contains("[splitbrain removed"));
    }

    #[test]
    fn a_report_is_kept_whole_wherever_a_block_ends() {
        let report = format!("12:00 {}", traceback("OSError: gone"));
        for shift in 0..=report.len() {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("stderr.log");
            let cap = Cap { head: 0, tail: 0, markers: ["Traceback".to_string()].into() };
            let noise = "\n".repeat(6 * BLOCK as usize);

            let text = format!("{}{report}{noise}", &noise[shift..]);
            CappedLog::open(&path, &cap).unwrap().write_all(text.as_bytes()).unwrap();

            let kept = fs::read_to_string(&path).unwrap();
            assert!(kept.contains(&report) && kept.contains('\0'), "{shift}");
        }
    }
}
