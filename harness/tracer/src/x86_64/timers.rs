//! Translates timers from false time to real time.
//!
//! A timerfd (timerfd_create(2)) follows the false clocks, because we re-arm it whenever they
//! change. For example, if a timerfd has 4 s left when its clock slows to 50%, we re-arm it for 8
//! s.
//!
//! We can't re-arm timers that send signals, so those keep running at normal speed. If we slowed
//! one down, it would outlast its fault.

use std::collections::HashSet;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd, RawFd};

use nix::libc;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use super::clocks::{Clocks, FalseClock, Nanos, SECOND, real_now};
use super::kernel::{self, Tid, TimerSetting};
use super::memory::Memory;
use super::registers::Registers;
use super::time_format::TimeFormat::Timespec;
use super::vdso;
use crate::ClockKind;

/// We treat absolute times from here on as wall-clock times, since the call doesn't say which clock
/// its timer uses. No machine has been up this long, and the wall clock passed this value in 2001.
const WALL_TIME_MIN: Nanos = 1_000_000_000 * SECOND;

/// The offset of `it_value` in `itimerspec`, after `it_interval`.
const VALUE_OFFSET: u64 = 16;

/// The timerfds that were armed, each with the process that armed it.
#[derive(Default)]
pub(super) struct Timers(HashSet<(Tid, RawFd)>);

impl Timers {
    /// Translates a timerfd_settime(2) or timer_settime(2) call. The node specifies times on its
    /// *false* clocks, which a fault may shift or run at another speed, but the kernel counts real
    /// time. Returns the changed call's registers, or `None` if this is another call or needs no
    /// change.
    pub(super) fn translate(
        &mut self,
        process: Tid,
        call: &Registers,
        memory: &Memory,
        clocks: &Clocks,
    ) -> io::Result<Option<Registers>> {
        let [timer, flags, setting, ..] = call.arguments();
        if ![libc::SYS_timerfd_settime, libc::SYS_timer_settime].contains(&call.call()) {
            return Ok(None);
        }

        // Remember a timerfd, so that we can re-arm it whenever the false clocks change. That needs
        // pidfd_getfd(2), which Docker forbids by default.
        let timerfd = (process, timer as RawFd);
        let can_rearm = call.call() == libc::SYS_timerfd_settime
            && (self.0.contains(&timerfd) || duplicate(process, timerfd.1).is_some());
        if can_rearm {
            self.0.insert(timerfd);
        }

        // `setting` points to an `itimerspec`: the interval, then the first expiry, where 0 disarms the timer.
        let expiry_address = setting.saturating_add(VALUE_OFFSET);
        let Some(interval) = Timespec.read(memory, setting) else { return Ok(None) };
        let Some(expiry @ 1..) = Timespec.read(memory, expiry_address) else { return Ok(None) };

        // Only such a timer follows the false clock's speed. We can't re-arm other timers at the heal,
        // so a slowed timer would outlast its fault.
        let steady = clocks.get(ClockKind::Steady);
        let real_span = |span: Nanos| if can_rearm { steady.real_span(span) } else { span };
        let is_absolute = flags as i32 & libc::TIMER_ABSTIME != 0;
        if !is_absolute && real_span(expiry) == expiry {
            return Ok(None);
        }

        // The call doesn't say which clock the timer uses, but only the wall clock gets this large.
        let clock = if expiry >= WALL_TIME_MIN { ClockKind::Wall } else { ClockKind::Steady };
        let time_left = if is_absolute { expiry - clocks.now(clock) } else { expiry };
        let real_setting = armed_setting(real_span(interval), real_span(time_left));

        // The new setting is relative, so we clear `flags` (argument 1). We point `setting`
        // (argument 2) at the spot on the thread's stack where `change_call` writes it.
        let mut arguments = call.arguments();
        arguments[1] = 0;
        arguments[2] = vdso::timeout_address(call);
        vdso::change_call(call, arguments, real_setting.as_flattened(), memory).map(Some)
    }

    /// Re-arms all timerfds after the steady clock changes from `old` to `new`.
    pub(super) fn follow(&mut self, old: &FalseClock, new: &FalseClock) {
        let now = real_now(ClockKind::Steady);
        let difference = old.at(now + SECOND).abs_diff(new.at(now + SECOND));
        if difference > (SECOND / 1000) as u128 {
            self.0.retain(|(process, timer)| set_again(*process, *timer, old, new).is_some());
        }
    }
}

/// Returns the setting for a timer that expires after `left`. We use at least 1 ns, because 0 would
/// disarm the timer.
fn armed_setting(interval: Nanos, left: Nanos) -> TimerSetting {
    [Timespec.to_words(interval), Timespec.to_words(left.max(1))]
}

/// Re-arms a timerfd so that it still expires at the same false times after the clock changes from
/// `old` to `new`. Returns `None` if the process or the timer is gone.
fn set_again(process: Tid, timer: RawFd, old: &FalseClock, new: &FalseClock) -> Option<()> {
    let timer = duplicate(process, timer)?;
    let [interval, left] = kernel::timer(timer.as_fd()).ok()?.map(|time| Timespec.to_nanos(time));
    let now = real_now(ClockKind::Steady);

    // Leave a disarmed timer alone.
    let Some(interval) = interval else { return Some(()) };
    let Some(left @ 1..) = left else { return Some(()) };

    let false_interval = old.at(now + interval) - old.at(now);
    let false_expiry = old.at(now + left);
    let setting =
        armed_setting(new.real_span(false_interval), new.reaches(false_expiry, now) - now);
    kernel::set_timer(timer.as_fd(), setting).ok()
}

/// Duplicates another process's timerfd into our process. Returns `None` if that descriptor is no
/// longer a timerfd.
fn duplicate(process: Tid, timer: RawFd) -> Option<OwnedFd> {
    let target = std::fs::read_link(format!("/proc/{process}/fd/{timer}")).ok()?;
    if target.as_os_str() != "anon_inode:[timerfd]" {
        return None;
    }

    let pidfd = pidfd_open(Pid::from_raw(process as i32)?, PidfdFlags::empty()).ok()?;
    pidfd_getfd(pidfd, timer, PidfdGetfdFlags::empty()).ok()
}
