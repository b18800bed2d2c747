//! Timestamps the nodes' log lines as they arrive, whatever their format, and merges the logs by
//! time.
//!
//! The reaper writes the log files, so that a slow harness never blocks a node. A thread waits for
//! a file to grow, and records the time in microseconds and the new length in `log-index.txt`:
//!
//! ```text
//! log-index 1
//! 3804112 n2 stderr.log 18211
//! ```
//!
//! This says that n2's `stderr.log` was 18,211 bytes long 3.8 s into the run. All lines added since
//! that file's previous entry get this timestamp.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, PipeReader, PipeWriter, Read as _, Write as _};
use std::ops::RangeInclusive;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use splitbrain_disk::is_zeros;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

use super::changes::Changes;
use super::directory::RunDirectory;
use super::logs::{self, LOGS};
use super::nofollow::{self, Access};

const HEADER: &str = "log-index 1";

/// The shortest time between two looks at the logs. This also limits how accurate a line's timestamp
/// is.
const PAUSE_MS: u8 = 20;

/// Lines longer than this are split.
const LINE_MAX: u64 = 64 << 10;

/// Writes the index until it is dropped.
pub struct Indexer {
    /// Closing this pipe stops the thread.
    stop: Option<PipeWriter>,
    result: mpsc::Receiver<io::Result<()>>,
}

impl Indexer {
    /// Starts following the logs of `nodes`. `now` reads the run's clock. `on_change` is called
    /// whenever a node's logs or assertions may have changed.
    pub fn start(
        run: &RunDirectory,
        nodes: &[NodeId],
        now: impl Fn() -> Micros + Send + 'static,
        on_change: impl Fn() + Send + 'static,
    ) -> io::Result<Indexer> {
        nofollow::write(&run.log_index(), format!("{HEADER}\n"))?;
        let index = nofollow::open(&run.log_index(), Access::Append)?;
        let logs = nodes.iter().flat_map(|node| {
            LOGS.map(|log| Log {
                name: format!("{node} {log}"),
                path: run.node(*node).join(log),
                length: 0,
            })
        });

        let (stopped, stop) = io::pipe()?;
        let changes = Changes::watch(nodes.iter().map(|node| run.node(*node)).collect()).ok();
        let mut follower = Follower { index, logs: logs.collect(), changes, stopped };

        // Closing an inotify instance takes milliseconds, so we wait for the result and not for the
        // thread.
        let (sender, result) = mpsc::channel();
        let follow = move || sender.send(follower.run(now, on_change)).ok();
        thread::Builder::new().name("log-index".into()).spawn(follow)?;
        Ok(Indexer { stop: Some(stop), result })
    }
}

impl Drop for Indexer {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Ok(Err(error)) = self.result.recv() {
            tracing::warn!(
                "cannot write the log index, so `splitbrain logs` will be incomplete: {error}"
            );
        }
    }
}

struct Log {
    /// The node and the file, as the index has them.
    name: String,
    path: PathBuf,
    /// The length in the file's latest entry.
    length: u64,
}

/// The indexing thread's state.
struct Follower {
    index: File,
    logs: Vec<Log>,
    /// `None` if the user has run out of inotify instances or watches. We then look after every pause.
    changes: Option<Changes>,
    stopped: PipeReader,
}

impl Follower {
    fn run(&mut self, now: impl Fn() -> Micros, on_change: impl Fn()) -> io::Result<()> {
        // The others depend on `on_change`, so we carry on if the index can't be written.
        let mut written = Ok(());
        loop {
            written = written.and_then(|()| self.record_growth(now()));
            on_change();
            if await_readable(&[self.stopped.as_fd()], PAUSE_MS.into()) {
                return written.and_then(|()| self.record_growth(now()));
            }

            if let Some(changes) = &self.changes {
                await_readable(&[changes.as_fd(), self.stopped.as_fd()], PollTimeout::NONE);
                if changes.clear().is_err() {
                    self.changes = None;
                }
            }
        }
    }

    fn record_growth(&mut self, Micros(at): Micros) -> io::Result<()> {
        let mut grown = Vec::new();
        for Log { name, path, length } in &mut self.logs {
            if let Ok(file) = path.metadata()
                && file.len() > *length
            {
                *length = file.len();
                grown.push((file.modified().ok(), format!("{at} {name} {length}\n")));
            }
        }

        grown.sort();
        let entries: String = grown.into_iter().map(|(_, entry)| entry).collect();
        self.index.write_all(entries.as_bytes())
    }
}

/// Returns whether one of `sources` had data or was closed in time.
fn await_readable(sources: &[BorrowedFd<'_>], timeout: PollTimeout) -> bool {
    let mut polled: Vec<_> =
        sources.iter().map(|source| PollFd::new(*source, PollFlags::POLLIN)).collect();
    poll(&mut polled, timeout).is_ok_and(|ready| ready > 0)
}

/// Calls `visit` with each line that `nodes` logged during `period`, in time order and without the
/// newline. Uses constant memory.
///
/// # Errors
///
/// If the index or a log can't be read, or `visit` fails.
pub fn merge(
    run: &RunDirectory,
    nodes: &[NodeId],
    period: RangeInclusive<Micros>,
    mut visit: impl FnMut(Micros, NodeId, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut index = BufReader::new(nofollow::open(&run.log_index(), Access::Read)?).lines();
    if index.next().transpose()?.as_deref() != Some(HEADER) {
        return Err(io::Error::other(format!("the log index does not start with `{HEADER}`")));
    }

    let mut readers = BTreeMap::new();
    for (node, log) in nodes.iter().flat_map(|node| LOGS.map(|log| (*node, log))) {
        match LogReader::open(&run.node(node).join(log)) {
            Ok(reader) => _ = readers.insert((node, log), reader),
            // A spare node may never have started.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }

    let mut line = Vec::new();
    for entry in index {
        // A killed harness can leave half an entry.
        let Some((at, node, log, length)) = parse_entry(&entry?) else { continue };
        let Some(reader) = readers.get_mut(&(node, log)) else { continue };
        if at < *period.start() {
            reader.skip_to(length)?;
        } else if at > *period.end() {
            break;
        }

        while reader.position < length && reader.read_line(&mut line)? {
            // After a killed run, a log still has the holes from its cap.
            if !is_zeros(&line) {
                visit(at, node, line.trim_ascii_end())?;
            }
        }
    }
    Ok(())
}

fn parse_entry(entry: &str) -> Option<(Micros, NodeId, &'static str, u64)> {
    let [at, node, log, length] = entry.split(' ').collect::<Vec<_>>()[..] else { return None };
    let log = LOGS.into_iter().find(|known| *known == log)?;
    Some((Micros(at.parse().ok()?), node.parse().ok()?, log, length.parse().ok()?))
}

struct LogReader {
    file: BufReader<File>,
    /// The next line's offset in the original, untrimmed log.
    position: u64,
}

impl LogReader {
    fn open(path: &Path) -> io::Result<LogReader> {
        let mut file = BufReader::with_capacity(64 << 10, nofollow::open(path, Access::Read)?);
        let position = logs::trimmed_bytes(file.fill_buf()?);
        if position.is_some() {
            file.skip_until(b'\n')?;
        }
        Ok(LogReader { file, position: position.unwrap_or(0) })
    }

    /// Skips all lines that start before the offset `length`.
    fn skip_to(&mut self, length: u64) -> io::Result<()> {
        let mut line = Vec::new();
        while self.position < length && self.read_line(&mut line)? {}
        Ok(())
    }

    /// Reads the next line. Returns `false` at end of file.
    fn read_line(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        line.clear();
        self.position += (&mut self.file).take(LINE_MAX).read_until(b'\n', line)? as u64;
        self.position = logs::offset_after_gap(line).unwrap_or(self.position);
        Ok(!line.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::FileExt as _;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::directory::SuiteDirectory;

    #[test]
    fn a_log_is_indexed_whenever_it_grows() {
        let suite = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(suite.path()).run("run");
        run.create(1).unwrap();
        let _indexer = Indexer::start(&run, &[NodeId(1)], || Micros(7), || {}).unwrap();

        let mut log = File::create(run.node(NodeId(1)).join(LOGS[0])).unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        for length in [4, 8, 12] {
            log.write_all(b"one\n").unwrap();
            let entry = format!("7 n1 stdout.log {length}\n");
            while !fs::read_to_string(run.log_index()).unwrap().ends_with(&entry) {
                assert!(Instant::now() < deadline, "the index lacks {entry}");
                thread::sleep(Duration::from_millis(1));
            }
        }
    }

    #[test]
    fn lines_after_a_gap_keep_their_times() {
        let suite = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(suite.path()).run("run");
        run.create(1).unwrap();
        let log = File::create(run.node(NodeId(1)).join(LOGS[0])).unwrap();
        log.write_all_at(b"one\n", 0).unwrap();
        log.write_all_at(b"two\nend\n", 1 << 20).unwrap();
        run.trim_logs(u64::MAX).unwrap();
        let index = "log-index 1\n1 n1 stdout.log 1048580\n2 n1 stdout.log 1048584\n";
        fs::write(run.log_index(), index).unwrap();

        let mut lines = Vec::new();
        merge(&run, &[NodeId(1)], Micros(2)..=Micros(2), |_, _, line| {
            lines.push(line.to_vec());
            Ok(())
        })
        .unwrap();
        assert_eq!(lines, [b"end"]);
    }

    #[test]
    fn lines_keep_their_times_if_they_arrive_in_pieces_or_the_log_is_trimmed() {
        let suite = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(suite.path()).run("run");
        run.create(3).unwrap();
        fs::write(run.node(NodeId(1)).join(LOGS[0]), "one\ntwo\nend").unwrap();
        fs::write(run.node(NodeId(2)).join(LOGS[1]), "old\nnew\n").unwrap();
        logs::trim_file(&run.node(NodeId(2)), LOGS[1], 4).unwrap();
        let index = "log-index 1\n1 n2 stderr.log 4\n2 n1 stdout.log 6\n3 n2 stderr.log 8\n4 n1 stdout.log 11\n5 n";
        fs::write(run.log_index(), index).unwrap();

        let between = |from, to| {
            let mut lines = Vec::new();
            let nodes: Vec<_> = NodeId::first(3).collect();
            merge(&run, &nodes, Micros(from)..=Micros(to), |at, node, line| {
                lines.push(format!("{} {node} {}", at.0, String::from_utf8_lossy(line)));
                Ok(())
            })
            .unwrap();
            lines
        };
        assert_eq!(between(0, 9), ["2 n1 one", "2 n1 two", "3 n2 new", "4 n1 end"]);
        assert_eq!(between(3, 4), ["3 n2 new", "4 n1 end"]);
        assert_eq!(between(3, 3), ["3 n2 new"]);
    }
}
