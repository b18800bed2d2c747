//! Pauses and kills process 1 from inside its own PID namespace, such as a container. It ignores
//! SIGSTOP and SIGKILL from there (pid_namespaces(7)), so we use ptrace instead.
//!
//! One thread traces the processes. When that thread exits, for whatever reason, the kernel resumes
//! them.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use nix::errno::Errno;
use nix::libc;
use procfs::process::Process;

type Job = Box<dyn FnOnce() + Send>;

/// Keeps processes stopped until it is dropped.
pub struct Hold(Option<(mpsc::Sender<Job>, JoinHandle<()>)>);

impl Hold {
    /// Starts the tracing thread.
    pub fn start() -> Hold {
        let (sender, jobs) = mpsc::channel::<Job>();
        Hold(Some((sender, thread::spawn(|| jobs.into_iter().for_each(|job| job())))))
    }

    /// Asks all threads in these processes to stop. Returns how many threads weren't already held.
    pub fn add(&self, processes: Vec<u32>) -> usize {
        self.on_tracer(|| {
            let tasks = processes.into_iter().flat_map(|pid| Process::new(pid as i32)?.tasks());
            let seized =
                tasks.flatten().flatten().filter(|task| ptrace(Request::Seize, task.tid).is_ok());
            seized.filter(|task| ptrace(Request::Interrupt, task.tid).is_ok()).count()
        })
    }

    /// Makes the kernel send SIGKILL to a process. Fails unless the process is held and has stopped.
    pub fn kill(self, pid: u32) -> nix::Result<()> {
        self.on_tracer(move || ptrace(Request::KillOnExit, pid as i32))
    }

    fn on_tracer<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        let (jobs, _) = self.0.as_ref().expect("only `drop` takes it");
        let (sender, result) = mpsc::channel();
        jobs.send(Box::new(move || drop(sender.send(job())))).expect("the thread runs");
        result.recv().expect("the thread runs")
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if let Some((jobs, tracer)) = self.0.take() {
            drop(jobs);
            tracer.join().ok();
        }
    }
}

enum Request {
    Seize,
    Interrupt,
    KillOnExit,
}

#[allow(unsafe_code)]
fn ptrace(request: Request, thread: i32) -> nix::Result<()> {
    let (request, data) = match request {
        Request::Seize => (libc::PTRACE_SEIZE, 0),
        Request::Interrupt => (libc::PTRACE_INTERRUPT, 0),
        Request::KillOnExit => (libc::PTRACE_SETOPTIONS, libc::PTRACE_O_EXITKILL as usize),
    };
    // SAFETY: none of these requests takes a pointer.
    Errno::result(unsafe { libc::ptrace(request, thread, 0usize, data) }).map(drop)
}
