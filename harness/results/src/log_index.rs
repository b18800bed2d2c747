//! Timestamps the nodes' log lines as they arrive, whatever their format, and merges the logs by
//! time.
//!
//! The reaper writes the log files, so that a slow harness never blocks a node. A thread records
//! each file's growth in `log-index.txt`, with the time in microseconds and the new length:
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
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use splitbrain_disk::is_zeros;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

use super::directory::RunDirectory;
use super::logs::{self, LOGS};
use super::nofollow::{self, Access};

const HEADER: &str = "log-index 1";

/// How often we check the logs. This also limits how accurate a line's timestamp is.
const INTERVAL: Duration = Duration::from_millis(20);

/// Lines longer than this are split.
const LINE_MAX: u64 = 64 << 10;

/// Writes the index until it is dropped.
pub struct Indexer {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Indexer {
    /// Starts following the logs of `nodes`. `now` reads the run's clock.
    pub fn start(
        run: &RunDirectory,
        nodes: &[NodeId],
        now: impl Fn() -> Micros + Send + 'static,
    ) -> io::Result<Indexer> {
        nofollow::write(&run.log_index(), format!("{HEADER}\n"))?;
        let mut index = nofollow::open(&run.log_index(), Access::Append)?;
        let logs = nodes.iter().flat_map(|node| {
            LOGS.map(|log| (format!("{node} {log}"), run.node(*node).join(log), 0))
        });
        let mut logs: Vec<_> = logs.into_iter().collect();

        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().name("log-index".into()).spawn(move || {
            loop {
                let is_last = stopped.recv_timeout(INTERVAL) != Err(RecvTimeoutError::Timeout);
                let at = now().0;

                let mut grown = Vec::new();
                for (name, path, length) in &mut logs {
                    if let Ok(file) = path.metadata()
                        && file.len() > *length
                    {
                        *length = file.len();
                        grown.push((file.modified().ok(), format!("{at} {name} {length}\n")));
                    }
                }
                grown.sort();
                index.write_all(
                    grown.into_iter().map(|(_, entry)| entry).collect::<String>().as_bytes(),
                )?;

                if is_last {
                    return Ok(());
                }
            }
        })?;
        Ok(Indexer { stop, thread: Some(thread) })
    }
}

impl Drop for Indexer {
    fn drop(&mut self) {
        self.stop.send(()).ok();
        if let Some(Ok(Err(error))) = self.thread.take().map(JoinHandle::join) {
            tracing::warn!(
                "cannot write the log index, so `splitbrain logs` will be incomplete: {error}"
            );
        }
    }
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

    use super::*;
    use crate::directory::SuiteDirectory;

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
