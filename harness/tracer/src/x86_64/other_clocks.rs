//! The less common ways to read the time. We shift some of them, such as times(2), to the false
//! time. Others, such as `/proc/uptime`, still show the real time, so we report when a node uses
//! them.

use std::ffi::{CStr, OsStr};
use std::mem::offset_of;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{fs, io};

use nix::libc;

use super::clocks::{Clocks, Nanos, SECOND};
use super::kernel::Tid;
use super::memory::Memory;
use super::registers::Registers;
use super::time_format::TimeFormat;
use crate::ClockKind;

/// The unit of times(2) on x86-64.
const TICK: Nanos = SECOND / 100;

/// A source of real time, and which clock it shows.
pub(super) type Unshifted = (&'static str, ClockKind);

const FILES: [Unshifted; 4] = [
    ("/proc/uptime", ClockKind::Steady),
    ("/proc/timer_list", ClockKind::Steady),
    ("/proc/driver/rtc", ClockKind::Wall),
    ("/dev/rtc0", ClockKind::Wall),
];

/// Returns whether a call's results include the time, so that [`shift`] must change them when it
/// returns.
pub(super) fn needs_shift(call: &Registers) -> bool {
    match call.call() {
        libc::SYS_times | libc::SYS_sysinfo | libc::SYS_adjtimex => true,
        libc::SYS_clock_adjtime => call.arguments()[0] as i32 == libc::CLOCK_REALTIME,
        _ => false,
    }
}

/// Puts the false time into a successful call's results. Returns the clock that the caller meant to
/// read, if any.
pub(super) fn shift(
    call: &mut Registers,
    memory: &Memory,
    clocks: &Clocks,
) -> io::Result<Option<ClockKind>> {
    let [first, second, ..] = call.arguments();
    let steady = clocks.now(ClockKind::Steady);

    match call.call() {
        // These ticks count from an arbitrary origin.
        libc::SYS_times => {
            call.set_result((steady / TICK) as i64);
            Ok(Some(ClockKind::Steady))
        }
        // Most callers only want the memory size, so this doesn't count as reading a clock.
        libc::SYS_sysinfo => {
            let uptime = first + offset_of!(libc::sysinfo, uptime) as u64;
            memory.write_words(uptime, &[(steady / SECOND + 1) as i64])?;
            Ok(None)
        }
        number => {
            let timex = if number == libc::SYS_adjtimex { first } else { second };
            let [status] = memory.read_words(timex + offset_of!(libc::timex, status) as u64)?;
            let format = if status as i32 & libc::STA_NANO == 0 {
                TimeFormat::Timeval
            } else {
                TimeFormat::Timespec
            };

            let time = timex + offset_of!(libc::timex, time) as u64;
            memory.write_words(time, &format.to_words(clocks.now(ClockKind::Wall)))?;
            Ok(Some(ClockKind::Wall))
        }
    }
}

/// Returns the unshifted time source that a call is about to read or open, if any.
pub(super) fn unshifted(thread: Tid, call: &Registers, memory: &Memory) -> Option<Unshifted> {
    let [first, second, ..] = call.arguments();
    match call.call() {
        libc::SYS_getitimer if first as i32 == libc::ITIMER_REAL => {
            Some(("getitimer()", ClockKind::Steady))
        }
        // The filter stops this call only if it asks for the remaining time.
        libc::SYS_setitimer if first as i32 == libc::ITIMER_REAL => {
            Some(("setitimer()", ClockKind::Steady))
        }
        libc::SYS_timer_gettime => Some(("timer_gettime()", ClockKind::Steady)),
        libc::SYS_timerfd_gettime => Some(("timerfd_gettime()", ClockKind::Steady)),
        libc::SYS_open => opened_file(thread, libc::AT_FDCWD, first, memory),
        libc::SYS_openat | libc::SYS_openat2 => opened_file(thread, first as i32, second, memory),
        _ => None,
    }
}

/// Returns the unshifted time sources that a process has open.
pub(super) fn held_open(process: Tid) -> Vec<Unshifted> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    descriptors.filter_map(|entry| by_path(&fs::read_link(entry.path()).ok()?)).collect()
}

fn opened_file(thread: Tid, directory: i32, address: u64, memory: &Memory) -> Option<Unshifted> {
    // Ignore a short read. It stops where the mapping ends, and the string must end before that.
    let mut bytes = [0; libc::PATH_MAX as usize];
    memory.read(address, &mut bytes).ok();
    let name = OsStr::from_bytes(CStr::from_bytes_until_nul(&bytes).ok()?.to_bytes());

    let base = match directory {
        libc::AT_FDCWD => format!("/proc/{thread}/cwd"),
        _ => format!("/proc/{thread}/fd/{directory}"),
    };
    by_path(&Path::new(&base).join(name).canonicalize().ok()?)
}

fn by_path(path: &Path) -> Option<Unshifted> {
    FILES.into_iter().find(|(name, _)| path == Path::new(name))
}
