//! Translates timers.
//!
//! A timerfd (timerfd_create(2)) follows the false clocks: the tracer sets it again whenever they change. It
//! cannot do that for timers that send signals, so those keep the right speed. A slow one would outlast its fault.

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

/// The call does not name the clock of a timer. But no machine has been up for this long, and the wall clock
/// has been past it since 2001.
const WALL_TIME_MIN: Nanos = 1_000_000_000 * SECOND;

/// The offset of `it_value` in `itimerspec`, after `it_interval`.
const VALUE_OFFSET: u64 = 16;

/// The timerfds that were set, each with the process that has set it.
#[derive(Default)]
pub(super) struct Timers(HashSet<(Tid, RawFd)>);

impl Timers {
    /// Translates a call of timerfd_settime(2) or timer_settime(2). The node gives times by its *false*
    /// clocks, which a fault may shift or run at another speed, but the kernel counts real time. Returns
    /// the registers of the changed call; `None` for any other call, or if it can stay as it is.
    pub(super) fn translate(
        &mut self,
        process: Tid,
        call: &Registers,
        memory: &Memory,
        clocks: &Clocks,
    ) -> io::Result<Option<Registers>> {
        let [timer, flags, setting, ..] = call.arguments();
        let is_timerfd = call.call() == libc::SYS_timerfd_settime;
        if is_timerfd {
            // The timerfd must be set again whenever the false clocks change.
            self.0.insert((process, timer as RawFd));
        } else if call.call() != libc::SYS_timer_settime {
            return Ok(None);
        }

        // `setting` points to an `itimerspec`: the interval, then the first expiry, where 0 disarms the timer.
        let expiry_address = setting.saturating_add(VALUE_OFFSET);
        let Some(interval) = Timespec.read(memory, setting) else { return Ok(None) };
        let Some(expiry @ 1..) = Timespec.read(memory, expiry_address) else { return Ok(None) };

        // Only a timerfd follows the speed of the false clock. Other timers cannot be set again at the
        // heal, so a slow one would outlast its fault.
        let steady = clocks.get(ClockKind::Steady);
        let real_span = |span: Nanos| if is_timerfd { steady.real_span(span) } else { span };
        let is_absolute = flags as i32 & libc::TIMER_ABSTIME != 0;
        if !is_absolute && real_span(expiry) == expiry {
            return Ok(None);
        }

        // The call does not name the clock of the timer. But only the wall clock has reached such a time.
        let clock = if expiry >= WALL_TIME_MIN { ClockKind::Wall } else { ClockKind::Steady };
        let time_left = if is_absolute { expiry - clocks.now(clock) } else { expiry };
        let real_setting = armed_setting(real_span(interval), real_span(time_left));

        // The new setting is relative, so `flags` (1) becomes 0. `setting` (2) points to the place on the
        // thread's stack at which `change_call` writes it.
        let mut arguments = call.arguments();
        arguments[1] = 0;
        arguments[2] = vdso::timeout_address(call);
        vdso::change_call(call, arguments, real_setting.as_flattened(), memory).map(Some)
    }

    /// Sets all timerfds again, after the steady clock has changed from `old` to `new`.
    pub(super) fn follow(&mut self, old: &FalseClock, new: &FalseClock) {
        let now = real_now(ClockKind::Steady);
        let difference = old.at(now + SECOND).abs_diff(new.at(now + SECOND));
        if difference > (SECOND / 1000) as u128 {
            self.0.retain(|(process, timer)| set_again(*process, *timer, old, new).is_some());
        }
    }
}

/// Returns the setting of a timer that expires after `left`, even if that time has passed: 0 would disarm it.
fn armed_setting(interval: Nanos, left: Nanos) -> TimerSetting {
    [Timespec.to_words(interval), Timespec.to_words(left.max(1))]
}

/// Makes a timerfd expire at the same false times by the `new` clock as it would have by the `old` one.
/// Returns `None` if the process or the timer is gone.
fn set_again(process: Tid, timer: RawFd, old: &FalseClock, new: &FalseClock) -> Option<()> {
    let timer = duplicate(process, timer)?;
    let [interval, left] = kernel::timer(timer.as_fd()).ok()?.map(|time| Timespec.to_nanos(time));
    let now = real_now(ClockKind::Steady);

    // A timer that is disarmed stays so.
    let Some(interval) = interval else { return Some(()) };
    let Some(left @ 1..) = left else { return Some(()) };

    let false_interval = old.at(now + interval) - old.at(now);
    let false_expiry = old.at(now + left);
    let setting =
        armed_setting(new.real_span(false_interval), new.reaches(false_expiry, now) - now);
    kernel::set_timer(timer.as_fd(), setting).ok()
}

/// Returns a descriptor of this process for the timerfd of another, unless that number means something else by now.
fn duplicate(process: Tid, timer: RawFd) -> Option<OwnedFd> {
    let target = std::fs::read_link(format!("/proc/{process}/fd/{timer}")).ok()?;
    if target.as_os_str() != "anon_inode:[timerfd]" {
        return None;
    }

    let pidfd = pidfd_open(Pid::from_raw(process as i32)?, PidfdFlags::empty()).ok()?;
    pidfd_getfd(pidfd, timer, PidfdGetfdFlags::empty()).ok()
}
