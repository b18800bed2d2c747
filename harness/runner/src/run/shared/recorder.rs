//! Writes the history. Every invocation and completion gets its sequence number here, under a
//! single lock.
//!
//! For example, if client 1's write completes before client 2 starts a read, the completion gets
//! the lower number, so the checkers know that the write came first.
//!
//! We write the file during the run, so that a killed run still leaves a history, but clients never
//! wait for the disk. The checkers read the file back, so they judge exactly what's on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use splitbrain_history::jsonl::{self, Writer};
use splitbrain_history::operation::{ClientId, Key, NodeId, Op, Outcome};
use splitbrain_history::{History, Micros, Operation, Origin, Timestamp};
use splitbrain_record::Invocation;
use splitbrain_results::write_behind::WriteBehind;
use splitbrain_testbed::clock::Clock;

use crate::exchanges::ExchangeLog;

/// The first client ID for probes. This leaves the small IDs, which appear in reports, for the
/// load's clients.
const FIRST_PROBE_ID: u32 = 1_000_000_000;

/// Writes a history, and keeps counters for the progress display and for fault conditions.
pub(crate) struct Recorder {
    clock: Clock,
    file: Mutex<HistoryFile>,
    pub(crate) exchanges: ExchangeLog,
    load: Mutex<LoadCounts>,
    probes: AtomicU32,
    /// The first client ID that the history has not used.
    pub(crate) first_client: u32,
}

/// What the load has done so far.
#[derive(Default)]
struct LoadCounts {
    succeeded: u64,
    writes_sent: u64,
    is_exhausted: bool,
    acknowledged: BTreeMap<NodeId, u64>,
    written: BTreeSet<Key>,
}

/// The nodes that one operation went through.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    /// The node recorded in the invocation.
    pub invoked_at: NodeId,
    /// The node that the request ended up at.
    pub node: NodeId,
    /// The node that redirected the client.
    pub via: Option<NodeId>,
}

impl Route {
    /// Returns the route for an operation that wasn't redirected.
    pub(crate) fn to(node: NodeId) -> Route {
        Route { invoked_at: node, node, via: None }
    }
}

/// The history file and its sequence counter. They share a lock, so that lines are written in
/// sequence order.
struct HistoryFile {
    next_seq: u64,
    /// `None` once the history is finished.
    writer: Option<Writer<WriteBehind>>,
}

impl Recorder {
    /// Creates a history file that continues from `past`, which must have no open operations.
    pub(crate) fn create(
        path: &Path,
        exchanges: ExchangeLog,
        past: &History,
        clock: Clock,
    ) -> io::Result<Recorder> {
        let operations = &past.operations;
        let next_seq =
            operations.iter().filter_map(|operation| Some(operation.completed?.seq + 1)).max();
        let ordinary = operations.iter().filter(|operation| !operation.is_standing());
        let first_client = ordinary.map(|operation| operation.client.0 + 1).max();

        let writer = jsonl::resume(past, WriteBehind::create(path)?)?;
        let recorder = Recorder {
            clock,
            file: Mutex::new(HistoryFile { next_seq: next_seq.unwrap_or(0), writer: Some(writer) }),
            exchanges,
            load: Mutex::default(),
            probes: AtomicU32::new(0),
            first_client: first_client.unwrap_or(0),
        };
        for Operation { node, op, outcome, .. } in operations {
            recorder.count(node.unwrap_or(NodeId(1)), op, outcome);
        }
        Ok(recorder)
    }

    /// Allocates a client ID for a probe.
    pub(crate) fn next_probe_id(&self) -> ClientId {
        ClientId(FIRST_PROBE_ID + self.probes.fetch_add(1, Ordering::Relaxed))
    }

    /// Records an invocation, just before the client sends its first byte.
    pub(crate) fn invoke(
        &self,
        client: ClientId,
        node: NodeId,
        origin: Origin,
        op: &Op,
    ) -> Invocation {
        let us =
            self.write(None, |writer, stamp| writer.invoke(stamp, client, Some(node), origin, op));
        Invocation { client, us }
    }

    /// Records a completion, once the client has read the whole response or given up.
    pub(crate) fn complete(&self, client: ClientId, route: Route, outcome: &Outcome) {
        let Route { invoked_at, node, via } = route;
        // Take the time before waiting for the lock.
        let answered = self.clock.now();
        let other = (node != invoked_at).then_some(node);
        self.write(Some(answered), |writer, stamp| {
            writer.complete_at(stamp, client, other, via, outcome)
        });
    }

    /// Counts a completed load operation that `node` responded to.
    pub(crate) fn count(&self, node: NodeId, op: &Op, outcome: &Outcome) {
        let mut load = self.load.lock();
        load.succeeded += u64::from(matches!(outcome, Outcome::Ok(_)));
        *load.acknowledged.entry(node).or_default() += u64::from(op.is_acknowledged_write(outcome));
        load.writes_sent += u64::from(!op.is_read());
        load.written.extend(op.written_keys(outcome).into_iter().cloned());
    }

    /// Counts a successful driver command as one write acknowledged by `node`.
    pub(crate) fn count_command(&self, node: NodeId) {
        let mut load = self.load.lock();
        load.succeeded += 1;
        *load.acknowledged.entry(node).or_default() += 1;
    }

    /// Returns how many load writes `node` acknowledged, or all nodes together if `None`.
    pub(crate) fn acknowledged(&self, node: Option<NodeId>) -> u64 {
        let acknowledged = &self.load.lock().acknowledged;
        match node {
            Some(node) => acknowledged.get(&node).copied().unwrap_or(0),
            None => acknowledged.values().sum(),
        }
    }

    /// Returns how many load operations succeeded.
    pub(crate) fn succeeded(&self) -> u64 {
        self.load.lock().succeeded
    }

    /// Returns the number of writes that the load has sent.
    pub(crate) fn writes_sent(&self) -> u64 {
        self.load.lock().writes_sent
    }

    /// Notes that the workload has reached its limit.
    pub(crate) fn note_exhausted(&self) {
        self.load.lock().is_exhausted = true;
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.load.lock().is_exhausted
    }

    /// Returns the keys that the load has tried to change.
    pub(crate) fn written_keys(&self) -> BTreeSet<Key> {
        self.load.lock().written.clone()
    }

    /// Waits until the file has all operations so far.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        file.writer.as_mut().map_or(Ok(()), Writer::flush)
    }

    /// Writes the trailer, waits for the disk, and returns the first write error, if any.
    /// Operations recorded after this are dropped.
    pub(crate) fn finish(&self) -> io::Result<()> {
        self.exchanges.flush();
        let writer = self.file.lock().writer.take();
        writer.map_or(Ok(()), |writer| writer.finish().map(drop))
    }

    /// Writes a line with the next sequence number, timestamped with `at` (by default, now).
    /// Returns that time.
    fn write(
        &self,
        at: Option<Micros>,
        line: impl FnOnce(&mut Writer<WriteBehind>, Timestamp) -> io::Result<()>,
    ) -> Micros {
        let mut file = self.file.lock();
        let stamp = Timestamp { seq: file.next_seq, at: at.unwrap_or_else(|| self.clock.now()) };
        file.next_seq += 1;
        if let Some(writer) = &mut file.writer {
            // `finish` reports the first error.
            line(writer, stamp).ok();
        }
        stamp.at
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{File, OpenOptions};
    use std::io::BufReader;
    use std::sync::{Arc, mpsc};
    use std::thread;
    use std::time::Duration;

    use nix::sys::stat::Mode;
    use nix::unistd::mkfifo;
    use splitbrain_history::Header;
    use splitbrain_history::operation::{Reply, Value};

    use super::*;

    fn recorder(path: &Path) -> Recorder {
        let header = Header::new("set", 3);
        let past = History { header, operations: Default::default(), complete: false };
        let exchanges = ExchangeLog::create(Path::new("/dev/null")).unwrap();
        Recorder::create(path, exchanges, &past, Clock::start()).unwrap()
    }

    fn record(recorder: &Recorder, elements: i64) {
        for element in 0..elements {
            let op = Op::Write { key: Key::new(format!("s/{element}")), value: Value(element) };
            recorder.invoke(ClientId(1), NodeId(1), Origin::Load(Micros(0)), &op);
            recorder.complete(ClientId(1), Route::to(NodeId(1)), &Outcome::Ok(Reply::Written));
        }
    }

    #[test]
    fn recording_does_not_wait_for_a_stalled_disk_and_loses_nothing() {
        let directory = tempfile::tempdir().unwrap();
        // An unread pipe acts as a stalled disk once it holds 64 KiB.
        let path = directory.path().join("history.jsonl");
        mkfifo(&path, Mode::S_IRWXU).unwrap();
        let held = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let recorder = recorder(&path);
        let recorder = Arc::new(recorder);
        let (done, recorded) = mpsc::channel();
        let stalled = recorder.clone();
        thread::spawn(move || {
            record(&stalled, 10_000);
            done.send(()).unwrap();
        });
        recorded.recv_timeout(Duration::from_secs(60)).expect("recording does not block");

        let reader = File::open(&path).unwrap();
        drop(held);
        let reader = thread::spawn(move || jsonl::read(BufReader::new(reader)).unwrap());
        recorder.finish().unwrap();
        drop(recorder);
        let history = reader.join().unwrap();
        assert_eq!((history.operations.len(), history.complete), (10_000, true));
    }

    #[test]
    fn finish_reports_a_full_disk() {
        let recorder = recorder(Path::new("/dev/full"));
        record(&recorder, 10);
        let error = recorder.finish().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }
}
