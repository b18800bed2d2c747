//! The thread that writes the log, with group commit.
//!
//! Records reach the disk in submission order, and we report tokens in the same order. For example,
//! if tokens 2, 3 and 4 are submitted while token 1 is syncing, we write all three as one frame,
//! sync once, and then report 2, 3 and 4.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};

use super::{BATCH_BYTES, Log, Record};
use splitbrain_disk::EXIT_DISK_FAILED;

/// The most submissions that share one sync. Without a limit, a flood of empty submissions might
/// never be reported.
const BATCH_TOKENS: usize = 4096;

/// Identifies a submission. The caller chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Token(pub(crate) u64);

/// A handle to the writer thread. Dropping it writes, syncs and reports all submissions, and joins
/// the thread.
#[derive(Debug)]
pub(crate) struct Writer {
    sender: Option<Sender<Work>>,
    thread: Option<JoinHandle<()>>,
}

enum Work {
    Write { records: Vec<Record>, token: Token },
    Purge { records: u64 },
    Run(Box<dyn FnOnce() -> anyhow::Result<()> + Send>),
}

impl Writer {
    /// Starts the thread. It calls `flushed` for each submission once its records are on disk.
    ///
    /// If a write or sync fails, the process exits with [`EXIT_DISK_FAILED`], because only a
    /// recovery can find out what is on disk.
    pub(crate) fn spawn(log: Log, flushed: impl FnMut(Token) + Send + 'static) -> Writer {
        Writer::spawn_with(log, flushed, end_process)
    }

    /// Like [`Writer::spawn`], but a failure calls `on_error` and ends only the thread.
    pub(crate) fn spawn_with(
        mut log: Log,
        mut flushed: impl FnMut(Token) + Send + 'static,
        on_error: impl FnOnce(io::Error) + Send + 'static,
    ) -> Writer {
        let (sender, receiver) = mpsc::channel();
        let body = move || {
            // We only borrow these, so that they outlive `on_error`. Otherwise another thread could
            // see a closed channel and exit the process first, with a less useful message.
            if let Err(error) = write_all(&mut log, &receiver, &mut flushed) {
                on_error(error);
            }
        };

        let thread = thread::Builder::new()
            .name("log-writer".into())
            .spawn(body)
            .expect("the system starts a thread");
        Writer { sender: Some(sender), thread: Some(thread) }
    }

    /// Queues records and returns immediately. The queue is unbounded, so the caller must limit it.
    /// A payload above [`Log::max_payload_bytes`] fails the log. Panics if the thread has stopped.
    pub(crate) fn submit(&self, records: Vec<Record>, token: Token) {
        self.send(Work::Write { records, token });
    }

    /// Queues a [`Log::purge`], which runs when all earlier submissions are on disk.
    pub(crate) fn purge(&self, records: u64) {
        self.send(Work::Purge { records });
    }

    /// Runs a job on the writer thread, after earlier submissions are on disk and before later ones
    /// are written. Returns immediately. If the job fails, we handle that like a log error.
    pub(crate) fn run(&self, job: impl FnOnce() -> anyhow::Result<()> + Send + 'static) {
        self.send(Work::Run(Box::new(job)));
    }

    fn send(&self, work: Work) {
        self.sender
            .as_ref()
            .expect("the sender is taken only by drop")
            .send(work)
            .unwrap_or_else(|_| panic!("the log's writer thread has ended"));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.sender.take());
        if let Some(Err(panic)) = self.thread.take().map(JoinHandle::join) {
            // A second panic while unwinding would hide the first.
            if !thread::panicking() {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

/// Repeatedly writes everything that is queued as one frame, syncs once, and reports it. The next
/// batch builds up during the sync, so batching adds no delay.
fn write_all(
    log: &mut Log,
    receiver: &Receiver<Work>,
    flushed: &mut impl FnMut(Token),
) -> io::Result<()> {
    let mut tokens = Vec::new();
    while let Some(first) = wait_for_work(log, receiver)? {
        let after_batch = stage_batch(log, receiver, first, &mut tokens)?;

        log.write()?;
        log.sync()?;
        for token in tokens.drain(..) {
            flushed(token);
        }

        match after_batch {
            Some(Work::Purge { records }) => log.purge(records)?,
            Some(Work::Run(job)) => {
                job().map_err(|error| io::Error::other(format!("{error:#}")))?
            }
            Some(Work::Write { .. }) | None => {}
        }
    }
    Ok(())
}

/// Blocks until work is queued, and meanwhile syncs the log when that is due. Returns `None` when
/// the [`Writer`] is dropped.
fn wait_for_work(log: &mut Log, receiver: &Receiver<Work>) -> io::Result<Option<Work>> {
    while let Some(wait) = log.sync_due() {
        match receiver.recv_timeout(wait) {
            Ok(work) => return Ok(Some(work)),
            Err(RecvTimeoutError::Timeout) => log.sync()?,
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
        }
    }
    Ok(receiver.recv().ok())
}

/// Stages the queued writes from `first` on and collects their tokens, until the queue is empty or
/// the batch is full. Other work also ends the batch; it is returned, and must run after the sync.
fn stage_batch(
    log: &mut Log,
    receiver: &Receiver<Work>,
    first: Work,
    tokens: &mut Vec<Token>,
) -> io::Result<Option<Work>> {
    let mut bytes = 0;
    let mut next = Some(first);
    while let Some(work) = next.take() {
        let Work::Write { records, token } = work else { return Ok(Some(work)) };

        bytes += records.iter().map(|record| record.payload.len()).sum::<usize>();
        log.stage(&records)?;
        tokens.push(token);

        if bytes < BATCH_BYTES && tokens.len() < BATCH_TOKENS {
            next = receiver.try_recv().ok();
        }
    }
    Ok(None)
}

fn end_process(error: io::Error) {
    // Bypass the logger, whose filter could drop this message. If stderr is closed, there is still
    // the exit code.
    let _ = writeln!(
        io::stderr(),
        "the write-ahead log failed: {error}; help: the node stops, because the content of the \
         disk is unknown after a failed write; free space or replace the disk, then start the node \
         again"
    );
    std::process::exit(EXIT_DISK_FAILED.into());
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::path::Path;
    use std::process::{Command, Stdio};
    use std::sync::mpsc;
    use std::sync::{Arc, Barrier, Mutex};

    use super::super::tests::full_disk;
    use super::super::{Bugs, Fsync, Identity, Options, open};
    use super::*;

    const US: Identity = Identity { cluster: 1, node: 1 };
    const OPTIONS: Options =
        Options { segment_bytes: 64 * 1024, fsync: Fsync::Always, bugs: Bugs::NONE };
    /// The environment variable that marks a test's child process. Its value is the log directory.
    const CHILD: &str = "SPLITBRAIN_LOG_TEST_CHILD";

    fn numbered(token: u64) -> Vec<Record> {
        vec![Record { kind: 0, payload: token.to_le_bytes().to_vec() }]
    }

    fn recovered_numbers(dir: &Path) -> Vec<u64> {
        let (_, recovered) = open(dir, US, &OPTIONS).unwrap();
        let payload = |record: &Record| record.payload[..8].try_into().unwrap();
        recovered.records.iter().map(|record| u64::from_le_bytes(payload(record))).collect()
    }

    #[test]
    fn tokens_of_many_threads_are_reported_in_the_order_on_disk() {
        const THREADS: u64 = 8;
        const EACH: u64 = 500;
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = open(dir.path(), US, &OPTIONS).unwrap();
        let reported = Arc::new(Mutex::new(Vec::new()));
        let report = reported.clone();
        let writer = Writer::spawn(log, move |Token(token)| report.lock().unwrap().push(token));
        thread::scope(|scope| {
            for thread in 0..THREADS {
                let writer = &writer;
                scope.spawn(move || {
                    for token in (0..EACH).map(|i| thread * EACH + i) {
                        writer.submit(numbered(token), Token(token));
                    }
                });
            }
        });
        drop(writer);
        let reported = reported.lock().unwrap();
        assert_eq!(reported.len() as u64, THREADS * EACH);
        assert_eq!(*reported, recovered_numbers(dir.path()));
        for thread in 0..THREADS {
            let own = reported.iter().filter(|&&token| token / EACH == thread);
            assert!(own.is_sorted(), "the submissions of one thread keep their order");
        }
    }

    #[test]
    fn a_job_runs_between_earlier_and_later_submissions_without_blocking_the_caller() {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = open(dir.path(), US, &OPTIONS).unwrap();
        let (events, order) = mpsc::channel();
        let flushes = events.clone();
        let writer = Writer::spawn(log, move |Token(token)| flushes.send(token).unwrap());
        let (resume, paused) = mpsc::channel();
        writer.submit(numbered(1), Token(1));
        writer.run(move || Ok(events.send(paused.recv()?)?));
        writer.submit(numbered(3), Token(3));
        resume.send(2).unwrap();
        drop(writer);
        assert_eq!(order.iter().collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn submissions_during_a_report_share_one_frame() {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = open(dir.path(), US, &OPTIONS).unwrap();
        let (first_report, released) = (Arc::new(Barrier::new(2)), Arc::new(Barrier::new(2)));
        let (inside, outside) = (first_report.clone(), released.clone());
        let writer = Writer::spawn(log, move |token| {
            if token == Token(0) {
                inside.wait();
                outside.wait();
            }
        });
        writer.submit(numbered(0), Token(0));
        first_report.wait();
        (1..=100).for_each(|token| writer.submit(numbered(token), Token(token)));
        released.wait();
        drop(writer);
        let (log, recovered) = open(dir.path(), US, &OPTIONS).unwrap();
        assert_eq!(recovered.records.len(), 101);
        assert_eq!(log.sequence, 2, "one frame for the first record, one for the hundred");
    }

    #[test]
    fn a_submission_without_records_is_reported_after_earlier_ones() {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = open(dir.path(), US, &OPTIONS).unwrap();
        let (sender, tokens) = mpsc::channel();
        let writer = Writer::spawn(log, move |token| sender.send(token).unwrap());
        writer.submit(numbered(5), Token(5));
        writer.submit(Vec::new(), Token(6));
        drop(writer);
        assert_eq!(tokens.iter().collect::<Vec<_>>(), [Token(5), Token(6)]);
    }

    #[test]
    fn a_failed_write_or_sync_reaches_the_hook_and_reports_no_token() {
        // One device fails writes, the other fails syncs.
        let null = std::fs::File::options().write(true).open("/dev/null").unwrap().into();
        for (file, failed) in [(full_disk(), "cannot write"), (null, "cannot sync")] {
            let dir = tempfile::tempdir().unwrap();
            let (mut log, _) = open(dir.path(), US, &OPTIONS).unwrap();
            log.active.file = file;
            let (sender, tokens) = mpsc::channel();
            let (errors, error) = mpsc::channel();
            let flushed = move |token| sender.send(token).unwrap();
            let writer = Writer::spawn_with(log, flushed, move |error| errors.send(error).unwrap());
            writer.submit(numbered(1), Token(1));
            drop(writer);
            let error = error.recv().unwrap().to_string();
            assert!(error.starts_with(failed), "{error}");
            assert_eq!(tokens.iter().count(), 0);
            assert_eq!(recovered_numbers(dir.path()), [0_u64; 0]);
        }
    }

    #[test]
    #[should_panic(expected = "the core is gone")]
    fn a_panic_in_the_report_is_passed_on_and_not_swallowed() {
        let dir = tempfile::tempdir().unwrap();
        let (log, _) = open(dir.path(), US, &OPTIONS).unwrap();
        let writer = Writer::spawn(log, |_| panic!("the core is gone"));
        writer.submit(numbered(1), Token(1));
        drop(writer);
    }

    /// Runs one of this file's tests in a child process, after the shell commands in `shell`.
    fn child(test: &str, dir: &Path, shell: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(format!("{shell} exec \"$0\" \"$@\""))
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", &format!("storage::wal::writer::tests::{test}"), "--nocapture"])
            .env(CHILD, dir)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// In the child: submits far more than the parent waits for, and prints each reported token.
    fn write_until_stopped(dir: &Path) -> ! {
        let (log, _) = open(dir, US, &OPTIONS).unwrap();
        let (sender, flushed) = mpsc::sync_channel(64);
        let writer = Writer::spawn(log, move |Token(token)| {
            let mut out = io::stdout().lock();
            writeln!(out, "flushed {token}").unwrap();
            out.flush().unwrap();
            sender.send(()).unwrap();
        });
        for token in 0..100_000 {
            let mut records = numbered(token);
            records[0].payload.resize(300, 0xEE);
            writer.submit(records, Token(token));
            if token >= 32 {
                flushed.recv().unwrap();
            }
        }
        panic!("the parent did not stop the child");
    }

    fn tokens(lines: impl Iterator<Item = String>) -> Vec<u64> {
        let number = |line: String| line.rsplit_once("flushed ")?.1.parse().ok();
        lines.filter_map(number).collect()
    }

    #[test]
    fn a_killed_process_has_all_reported_records_on_disk() {
        if let Some(dir) = std::env::var_os(CHILD) {
            write_until_stopped(Path::new(&dir));
        }
        let dir = tempfile::tempdir().unwrap();
        let name = "a_killed_process_has_all_reported_records_on_disk";
        let mut child = child(name, dir.path(), "").stderr(Stdio::null()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut reported = tokens(lines.by_ref().take(500));
        child.kill().unwrap();
        reported.extend(tokens(lines));
        assert_eq!(child.wait().unwrap().signal(), Some(9));
        assert!(reported.len() > 400, "{} tokens", reported.len());
        let found = recovered_numbers(dir.path());
        assert!(found.len() >= reported.len());
        assert!(found.iter().copied().eq(0..found.len() as u64), "a prefix of what was submitted");
        assert_eq!(reported, found[..reported.len()]);
    }

    #[test]
    fn a_process_at_its_file_size_limit_exits_with_a_message_and_keeps_reported_records() {
        if let Some(dir) = std::env::var_os(CHILD) {
            write_until_stopped(Path::new(&dir));
        }
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path(), US, &OPTIONS).unwrap());
        let name =
            "a_process_at_its_file_size_limit_exits_with_a_message_and_keeps_reported_records";
        // The limit is 64 blocks of 512 bytes, half a segment.
        let limit = "trap '' XFSZ; ulimit -f 64;";
        let output = child(name, dir.path(), limit).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(EXIT_DISK_FAILED.into()), "{stderr}");
        assert!(stderr.contains("the write-ahead log failed: cannot write segment"), "{stderr}");
        assert!(stderr.contains("help: "), "{stderr}");
        let reported = tokens(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned));
        assert!(!reported.is_empty());
        let found = recovered_numbers(dir.path());
        assert_eq!(reported, found[..reported.len()]);
    }
}
