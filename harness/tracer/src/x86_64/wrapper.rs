//! The wrapper that starts a node's program. It signals the tracer, waits until the tracer
//! attaches, installs our seccomp filter, and then executes the program.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::kernel::{self, Tid};
use super::vdso::KernelVdso;
use super::{filter, processes};

/// The signal that the wrapper sends to ask the tracer to attach.
pub(super) const READY: Signal = Signal::SIGUSR1;

/// Runs the wrapper, whose arguments are the tracer's PID and a command line. Only returns on
/// failure.
pub(crate) fn exec_traced(arguments: &[OsString]) -> anyhow::Result<()> {
    let [tracer, program, arguments @ ..] = arguments else {
        bail!("expected a tracer and a program")
    };
    let tracer: Tid = tracer.to_string_lossy().parse()?;

    // We don't need a timeout: if the tracer fails, it tells the harness, which kills this process.
    kernel::allow_tracer(tracer);
    kill(Pid::from_raw(tracer as i32), READY).ok();
    while !processes::is_traced()? {
        std::thread::sleep(Duration::from_millis(1));
    }

    // Disable LeakSanitizer. It uses ptrace itself, so it would make a clean exit fail.
    let mut sanitizer = std::env::var_os("LSAN_OPTIONS").unwrap_or_default();
    sanitizer.push(":detect_leaks=0");

    kernel::install_filter(&mut filter::program()).context("cannot install the tracer's filter")?;
    let error = Command::new(program).args(arguments).env("LSAN_OPTIONS", sanitizer).exec();
    Err(error).with_context(|| format!("cannot run {}", program.display()))
}

/// Checks that this machine lets a process trace its own child, and supports everything that false
/// clocks need.
pub(crate) fn check_machine() -> anyhow::Result<()> {
    KernelVdso::read()?;
    let install = std::thread::spawn(|| kernel::install_filter(&mut filter::program()));
    install.join().expect("it does not panic").context("seccomp filters are forbidden here")?;

    // `cat` does nothing until its input closes.
    let mut child =
        Command::new("cat").stdin(Stdio::piped()).spawn().context("cannot run `cat`")?;
    let seized = kernel::seize(child.id());
    child.kill()?;
    child.wait()?;
    seized.context("ptrace(2) is forbidden here")
}
