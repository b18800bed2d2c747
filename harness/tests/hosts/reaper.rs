//! Tests the reaper with real processes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_history::operation::NodeId;
use splitbrain_record::ExitCause;
use splitbrain_testbed::ExitStatus;
use splitbrain_testbed::linux::{ProcessStat, ProcessTable};
use splitbrain_testbed::process::{Process, ProcessError, ProcessSpec, Processes, Purpose, Reaper};
use tempfile::TempDir;

use crate::support::{process, program};

/// The timeout for every wait, generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn reaper() -> Processes {
    Reaper::start_program(Path::new(program::PATH)).unwrap().into_async().unwrap()
}

fn spec(dir: &Path, program: &str, args: &[&str]) -> ProcessSpec {
    ProcessSpec {
        purpose: Purpose::Node(NodeId(1)),
        program: PathBuf::from(program),
        args: args.iter().map(ToString::to_string).collect(),
        env: BTreeMap::from([("SPLITBRAIN_TEST".to_string(), "yes".to_string())]),
        cwd: dir.to_path_buf(),
        stdout: dir.join("stdout.log"),
        stderr: dir.join("stderr.log"),
    }
}

async fn shell(processes: &Processes, dir: &TempDir, script: &str) -> Process {
    processes.spawn(spec(dir.path(), "sh", &["-c", script])).await.unwrap()
}

/// Waits until a condition holds.
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "{what}: not within {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Waits until a script has written `count` process IDs, one per line, and returns those processes.
fn written_pids(file: &Path, count: usize) -> Vec<ProcessStat> {
    let read = || -> Vec<u32> {
        let text = fs::read_to_string(file).unwrap_or_default();
        text.lines().filter_map(|line| line.trim().parse().ok()).collect()
    };
    until("pids are written", || read().len() >= count);
    read().iter().map(|pid| ProcessStat::read(*pid).expect("a running process")).collect()
}

fn is_alive(process: &ProcessStat) -> bool {
    ProcessStat::read(process.pid)
        .is_some_and(|now| now.started == process.started && !now.is_dead())
}

#[tokio::test]
async fn a_process_gets_its_arguments_environment_directory_and_log_files() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let process =
        shell(&processes, &dir, "echo $SPLITBRAIN_TEST; pwd; echo loud >&2; exit 3").await;
    assert_eq!(process.wait(TIMEOUT).await.unwrap(), ExitStatus::Code(3));
    let here = fs::canonicalize(dir.path()).unwrap();
    let expected = format!("yes\n{}\n", here.display());
    assert_eq!(fs::read_to_string(dir.path().join("stdout.log")).unwrap(), expected);
    assert_eq!(fs::read_to_string(dir.path().join("stderr.log")).unwrap(), "loud\n");
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_prepared_process_has_an_id_and_does_not_run_until_released() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let mark = dir.path().join("ran");
    let prepared =
        processes.prepare(spec(dir.path(), "touch", &[mark.to_str().unwrap()])).await.unwrap();
    let pid = prepared.pid();
    assert!(ProcessStat::read(pid).is_some(), "the pid is that of a process");
    assert!(!mark.exists());
    let process = prepared.run().await.unwrap();
    assert_eq!(process.pid(), pid);
    assert_eq!(process.wait(TIMEOUT).await.unwrap(), ExitStatus::Code(0));
    assert!(mark.exists());
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_missing_program_is_named_in_the_error() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let refused = processes.spawn(spec(dir.path(), "no-such-program", &[])).await;
    let Err(ProcessError::Refused { reason, .. }) = refused else {
        panic!("the process was started")
    };
    assert!(reason.starts_with("exec no-such-program: "), "{reason}");
    let long = "x".repeat(2 << 20);
    let refused = processes.spawn(spec(dir.path(), "echo", &[&long])).await;
    assert!(matches!(refused, Err(ProcessError::Refused { .. })));
    let refused = processes.spawn(spec(Path::new("/no/such/folder"), "true", &[])).await;
    let Err(ProcessError::Refused { reason, .. }) = refused else {
        panic!("the process was started")
    };
    assert!(reason.contains("/no/such/folder"), "{reason}");
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_kill_returns_when_nothing_of_the_process_group_is_left() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let script = "sleep 1000 & echo $! > pids; echo $$ >> pids; wait";
    let process = shell(&processes, &dir, script).await;
    let family = written_pids(&dir.path().join("pids"), 2);
    assert_eq!(process.family().len(), 2);
    assert_eq!(process.kill().await.unwrap(), ExitStatus::Signal(Signal::SIGKILL as i32));
    for member in &family {
        assert!(ProcessStat::read(member.pid).is_none_or(|now| now.started != member.started));
    }
    assert_eq!(process.kill().await.unwrap(), ExitStatus::Signal(Signal::SIGKILL as i32));
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_pause_returns_when_the_kernel_reports_all_processes_stopped() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    // Two busy loops, which are always either running or stopped.
    let script = "(while :; do :; done) & echo $! > pids; echo $$ >> pids; while :; do :; done";
    let process = shell(&processes, &dir, script).await;
    let family = written_pids(&dir.path().join("pids"), 2);
    for _ in 0..20 {
        process.pause().await.unwrap();
        for member in &family {
            assert_eq!(ProcessStat::read(member.pid).unwrap().state, 'T');
        }
        process.resume().await.unwrap();
        assert_ne!(ProcessStat::read(process.pid()).unwrap().state, 'T');
    }
    process.pause().await.unwrap();
    assert_eq!(process.kill().await.unwrap(), ExitStatus::Signal(Signal::SIGKILL as i32));
    let Err(ProcessError::Ended { .. }) = process.pause().await else { panic!("paused the dead") };
    processes.shutdown().await.unwrap();
}

/// dash starts programs with vfork(2), so many of these pauses catch it waiting for a stopped child.
#[tokio::test]
async fn a_shell_can_be_paused_while_it_starts_a_program() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let process = shell(&processes, &dir, "while :; do /bin/true; done").await;
    for _ in 0..100 {
        process.pause().await.unwrap();
        assert!(process.is_stopped());
        process.resume().await.unwrap();
    }
    processes.shutdown().await.unwrap();
}

/// Starts a thread that counts in the file `count`. Then the main thread or a third one stays in
/// vfork(2), because its child opens a FIFO that has no writer.
const STUCK_IN_VFORK: &str = r#"
import ctypes, os, sys, threading, time
libc = ctypes.CDLL(None)

def count():
    while True:
        with open("count", "a") as file:
            file.write("x")
        time.sleep(0.001)

def spawn():
    actions = ctypes.create_string_buffer(256)
    libc.posix_spawn_file_actions_init(actions)
    libc.posix_spawn_file_actions_addopen(actions, 9, b"fifo", os.O_RDONLY, 0)
    libc.posix_spawn(None, b"/bin/true", actions, None, (ctypes.c_char_p * 2)(b"true"), None)

os.mkfifo("fifo")
threading.Thread(target=count).start()
spawn() if sys.argv[1] == "main" else threading.Thread(target=spawn).start()
"#;

#[tokio::test]
async fn all_threads_are_paused_while_one_starts_a_program() {
    for thread in ["main", "other"] {
        let dir = TempDir::new_in("/dev/shm").unwrap();
        let processes = reaper();
        let python = spec(dir.path(), "python3", &["-c", STUCK_IN_VFORK, thread]);
        let process = processes.spawn(python).await.unwrap();
        let count = || fs::read(dir.path().join("count")).unwrap_or_default().len();
        until("the child exists", || count() > 0 && process.family().len() == 2);

        process.pause().await.unwrap();
        let paused = count();
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert_eq!(count(), paused, "a thread ran on beside the {thread} thread's vfork");

        process.resume().await.unwrap();
        until("the count goes on", || count() > paused);
        processes.shutdown().await.unwrap();
    }
}

/// A node with daemons, like many databases have: one in its own session, one orphan that works in
/// another directory, and one orphan that cleared its environment. Each forks constantly and writes
/// a counter to a file.
const DAEMONS: &str = "
    count='echo $$ >> $1/pids; while :; do i=$((i+1)); echo $i > $1/$0; /bin/true; done'
    setsid sh -c \"$count\" session \"$PWD\" &
    (cd /; setsid sh -c \"$count\" elsewhere \"$OLDPWD\" &)
    (setsid env -i sh -c \"$count\" forgetful \"$PWD\" &)
    exec sleep 1000
";

#[tokio::test]
async fn a_pause_and_a_kill_reach_daemons() {
    // Use tmpfs, because a disk may still complete a stopped process's writes.
    let dir = TempDir::new_in("/dev/shm").unwrap();
    let processes = reaper();
    let node = shell(&processes, &dir, DAEMONS).await;
    let daemons = written_pids(&dir.path().join("pids"), 3);
    let counters = ["session", "elsewhere", "forgetful"].map(|name| dir.path().join(name));
    let read = || counters.each_ref().map(|file| fs::read_to_string(file).unwrap_or_default());
    for _ in 0..10 {
        node.pause().await.unwrap();
        assert!(node.family().len() >= 4);
        assert!(daemons.iter().all(|daemon| ProcessStat::read(daemon.pid).unwrap().is_stopped()));
        let stopped = read();
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!(read(), stopped);
        node.resume().await.unwrap();
        until("all count again", || read().iter().zip(&stopped).all(|(now, then)| now != then));
    }
    node.kill().await.unwrap();
    assert_eq!(working_in(dir.path()), Vec::<PathBuf>::new());
    assert!(!daemons.iter().any(is_alive), "a daemon outlived the kill");
    assert_eq!(node.family(), []);
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_sidecar_that_works_in_the_directory_of_a_node_is_not_part_of_it() {
    let (dir, own) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let processes = reaper();
    let node = shell(&processes, &dir, "exec sleep 1000").await;
    // Like a program that overwrites its environment with a process title.
    let script = format!("cd {}; echo $$ > pids; exec env -i sleep 1000", dir.path().display());
    let sidecar = shell(&processes, &own, &script).await;
    written_pids(&dir.path().join("pids"), 1);
    until("the sidecar has cleared its environment", || {
        fs::read(format!("/proc/{}/environ", sidecar.pid())).unwrap().is_empty()
    });
    assert_eq!(node.family().len(), 1);
    node.kill().await.unwrap();
    assert_eq!(sidecar.exit_status(), None);
    assert_eq!(sidecar.kill().await.unwrap(), ExitStatus::Signal(Signal::SIGKILL as i32));
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_exit_is_classified_by_its_cause() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let (tell, mut exits) = tokio::sync::mpsc::unbounded_channel();
    processes.on_exit(move |exit| drop(tell.send(exit)));
    let mut next = async || tokio::time::timeout(TIMEOUT, exits.recv()).await.unwrap().unwrap();

    let crashed = shell(&processes, &dir, "exit 7").await;
    let exit = next().await;
    assert_eq!(
        (exit.pid, exit.status, exit.cause),
        (crashed.pid(), ExitStatus::Code(7), ExitCause::Crash)
    );

    let killed = shell(&processes, &dir, "sleep 1000").await;
    killed.kill().await.unwrap();
    let exit = next().await;
    assert_eq!((exit.pid, exit.cause), (killed.pid(), ExitCause::Requested));

    let foreign = shell(&processes, &dir, "exec sleep 1000").await;
    kill(Pid::from_raw(foreign.pid() as i32), Signal::SIGKILL).unwrap();
    let exit = next().await;
    assert_eq!((exit.pid, exit.cause), (foreign.pid(), ExitCause::Environment));

    let aborted = shell(&processes, &dir, "kill -ABRT $$").await;
    let exit = next().await;
    assert_eq!((exit.pid, exit.cause), (aborted.pid(), ExitCause::Crash));
    assert_eq!(exit.status.to_string(), "signal SIGABRT");

    let polite = shell(&processes, &dir, "exec sleep 1000").await;
    polite.terminate(Signal::SIGTERM, &[], TIMEOUT).await.unwrap();
    assert_eq!(next().await.cause, ExitCause::Requested);
    processes.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_shutdown_leaves_nothing_behind() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    shell(&processes, &dir, ESCAPEES).await;
    let left = written_pids(&dir.path().join("pids"), 4);
    let reaper = processes.reaper_pid();
    processes.shutdown().await.unwrap();
    assert!(left.iter().all(|process| !is_alive(process)), "a process outlived the shutdown");
    assert!(ProcessStat::read(reaper).is_none_or(|process| process.is_dead()));
    let late = processes.spawn(spec(dir.path(), "true", &[])).await;
    assert!(matches!(late, Err(ProcessError::ReaperLost)));
}

#[tokio::test]
async fn a_process_dies_with_its_reaper() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let process = shell(&processes, &dir, "exec sleep 1000").await;
    let stat = ProcessStat::read(process.pid()).unwrap();
    kill(Pid::from_raw(processes.reaper_pid() as i32), Signal::SIGKILL).unwrap();
    until("the process is dead", || !is_alive(&stat));
    let lost = process.wait(TIMEOUT).await;
    assert!(matches!(lost, Err(ProcessError::ReaperLost)), "{lost:?}");
}

#[tokio::test]
async fn signals_to_the_reaper_itself_change_nothing() {
    let dir = TempDir::new().unwrap();
    let processes = reaper();
    let process = shell(&processes, &dir, "exec sleep 1000").await;
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGPIPE] {
        kill(Pid::from_raw(processes.reaper_pid() as i32), signal).unwrap();
    }
    // The reaper still responds to requests, and its children don't inherit its blocked signals.
    let other = shell(&processes, &dir, "exec sleep 1000").await;
    let ended = other.terminate(Signal::SIGTERM, &[], TIMEOUT).await.unwrap();
    assert_eq!(ended, ExitStatus::Signal(Signal::SIGTERM as i32));
    assert!(process.exit_status().is_none());
    processes.shutdown().await.unwrap();
}

/// Processes that are hard to clean up: a background child, a child in its own session, an orphan,
/// and a stopped process.
const ESCAPEES: &str = "
    sleep 1000 & echo $! >> pids
    setsid sh -c 'echo $$ >> pids; exec sleep 1000' &
    (setsid sh -c 'setsid sh -c \"echo \\$\\$ >> pids; exec sleep 1000\" &' &)
    sh -c 'echo $$ >> pids; kill -STOP $$' &
    exec sleep 1000
";

/// Not a test, but the harness that the tests below kill. It starts a reaper and nodes, records
/// their IDs, and waits.
#[test]
#[ignore = "started by `a_killed_harness_leaves_nothing`"]
fn harness_to_be_killed() {
    let Some(dir) = std::env::var_os("SPLITBRAIN_TEST_DIR") else { return };
    let dir = PathBuf::from(dir);
    let reaper = Reaper::start_program(Path::new(program::PATH)).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let processes = reaper.into_async().unwrap();
        fs::write(dir.join("reaper"), format!("{}\n", processes.reaper_pid())).unwrap();
        let nasty = processes.spawn(spec(&dir, "sh", &["-c", ESCAPEES])).await.unwrap();
        // Every node needs its own directory, because that is how we tell which node an orphan
        // belongs to.
        let other = dir.join("other");
        fs::create_dir(&other).unwrap();
        let paused = processes.spawn(spec(&other, "sleep", &["1000"])).await.unwrap();
        paused.pause().await.unwrap();
        // Prepared and never run.
        let prepared = processes.prepare(spec(&dir, "sleep", &["1000"])).await.unwrap();
        let roots = [nasty.pid(), paused.pid(), prepared.pid()];
        fs::write(dir.join("roots"), roots.map(|pid| format!("{pid}\n")).concat()).unwrap();
        std::future::pending::<()>().await;
    });
}

/// Returns all processes whose working directory is below `dir`, whatever their parents are.
fn working_in(dir: &Path) -> Vec<PathBuf> {
    let dir = fs::canonicalize(dir).unwrap();
    let processes = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
    processes
        .filter(|path| fs::read_link(path.join("cwd")).is_ok_and(|cwd| cwd.starts_with(&dir)))
        .collect()
}

#[test]
fn a_harness_killed_while_it_starts_processes_leaves_nothing() {
    for delay in 0..12 {
        let dir = TempDir::new().unwrap();
        let mut harness = process::command(std::env::current_exe().unwrap())
            .args(["hosts::reaper::harness_to_be_killed", "--exact", "--ignored", "--nocapture"])
            .env("SPLITBRAIN_TEST_DIR", dir.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let reaper = written_pids(&dir.path().join("reaper"), 1);
        // Kill the harness at a different point in its startup each time.
        std::thread::sleep(Duration::from_micros(500 * delay));
        harness.kill().unwrap();
        harness.wait().unwrap();
        until("the reaper is gone", || !reaper.iter().any(is_alive));
        assert_eq!(working_in(dir.path()), Vec::<PathBuf>::new());
    }
}

#[test]
fn a_killed_harness_leaves_nothing() {
    for _ in 0..5 {
        let dir = TempDir::new().unwrap();
        let mut harness = process::command(std::env::current_exe().unwrap())
            .args(["hosts::reaper::harness_to_be_killed", "--exact", "--ignored", "--nocapture"])
            .env("SPLITBRAIN_TEST_DIR", dir.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut left = written_pids(&dir.path().join("roots"), 3);
        left.extend(written_pids(&dir.path().join("reaper"), 1));
        left.extend(written_pids(&dir.path().join("pids"), 4));
        left.extend(
            left.clone().iter().flat_map(|process| ProcessTable::read().family(process.pid)),
        );
        harness.kill().unwrap();
        harness.wait().unwrap();
        until("nothing is left", || !left.iter().any(is_alive));
    }
}
