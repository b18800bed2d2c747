//! Computes a node's false time from the real time. `vdso.s` computes the same function.
//!
//! A false clock shows `start + (real - since) * rate`, plus any strobe. For example, if we slow a
//! clock to 50% when it shows 100 s, it shows 105 s after ten real seconds.

use std::time::Duration;

use nix::libc::{self, clockid_t};
use nix::time::ClockId;

use crate::{ClockKind, Skew};

/// Nanoseconds. We need 128 bits, because a timeout that means "forever" doesn't fit into 64.
pub(super) type Nanos = i128;

pub(super) const SECOND: Nanos = 1_000_000_000;

/// Normal speed. Rates are fixed-point numbers with 32 fractional bits.
const RIGHT_RATE: Nanos = 1 << 32;

/// The clock_gettime(2) clock IDs that show the false wall clock; `STEADY_IDS` has the same for the
/// steady clock. All other clocks measure CPU time, and we leave them alone.
pub(super) const WALL_IDS: [clockid_t; 4] = [
    libc::CLOCK_REALTIME,
    libc::CLOCK_REALTIME_COARSE,
    libc::CLOCK_REALTIME_ALARM,
    libc::CLOCK_TAI,
];
pub(super) const STEADY_IDS: [clockid_t; 5] = [
    libc::CLOCK_MONOTONIC,
    libc::CLOCK_MONOTONIC_RAW,
    libc::CLOCK_MONOTONIC_COARSE,
    libc::CLOCK_BOOTTIME,
    libc::CLOCK_BOOTTIME_ALARM,
];

/// Returns the false clock for a system call's clock ID argument, if there is one.
pub(super) fn kind_of(id: u64) -> Option<ClockKind> {
    let id = id as clockid_t;
    if WALL_IDS.contains(&id) {
        Some(ClockKind::Wall)
    } else if STEADY_IDS.contains(&id) {
        Some(ClockKind::Steady)
    } else {
        None
    }
}

/// Returns the real clock that a false clock is based on.
pub(super) fn real_id(clock: ClockKind) -> clockid_t {
    match clock {
        ClockKind::Wall => libc::CLOCK_REALTIME,
        ClockKind::Steady => libc::CLOCK_MONOTONIC,
    }
}

pub(super) fn real_now(clock: ClockKind) -> Nanos {
    let now = ClockId::from_raw(real_id(clock)).now().expect("every kernel has this clock");
    nanos(now.into())
}

fn nanos(duration: Duration) -> Nanos {
    duration.as_nanos() as Nanos
}

/// One false clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FalseClock {
    /// The real time when the clock was last changed.
    since: Nanos,
    /// What the clock showed at `since`, without the strobe.
    start: Nanos,
    rate: Nanos,
    strobe: Option<Strobe>,
}

/// Puts a clock ahead in every other period, starting with the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Strobe {
    /// How far the clock is ahead.
    by: Nanos,
    /// The period's length in real time.
    period: Nanos,
}

impl FalseClock {
    fn right(since: Nanos) -> FalseClock {
        FalseClock { since, start: since, rate: RIGHT_RATE, strobe: None }
    }

    /// Returns what the clock shows at the real time `real`.
    pub(super) fn at(&self, real: Nanos) -> Nanos {
        let elapsed = real - self.since;
        let ahead = match self.strobe {
            Some(Strobe { by, period }) if elapsed / period % 2 == 0 => by,
            _ => 0,
        };
        self.start + elapsed * self.rate / RIGHT_RATE + ahead
    }

    /// Returns the first real time, from `now` on, at which the clock shows at least `time`.
    pub(super) fn reaches(&self, time: Nanos, now: Nanos) -> Nanos {
        let without_strobe =
            |time: Nanos| (self.since + self.real_span(time - self.start)).max(now);
        let Some(Strobe { by, period }) = self.strobe else { return without_strobe(time) };

        // While the strobe has the clock ahead, it reaches `time` earlier. If that moment falls in
        // a period where the clock isn't ahead, it gets there when the next period starts.
        let if_ahead = without_strobe(time - by);
        let periods = (if_ahead - self.since) / period;
        let when_ahead =
            if periods % 2 == 0 { if_ahead } else { self.since + (periods + 1) * period };
        when_ahead.min(without_strobe(time))
    }

    /// Returns how much real time the clock needs to advance by `span`, rounded up.
    pub(super) fn real_span(&self, span: Nanos) -> Nanos {
        (span * RIGHT_RATE + self.rate - 1).div_euclid(self.rate)
    }

    pub(super) fn has_right_rate(&self) -> bool {
        self.rate == RIGHT_RATE
    }

    pub(super) fn is_right(&self) -> bool {
        *self == FalseClock::right(self.since)
    }

    /// Returns the clock's fields in the order that `vdso.s` expects. A period of 0 means no
    /// strobe.
    pub(super) fn to_words(self) -> [i64; 5] {
        let Strobe { by, period } = self.strobe.unwrap_or(Strobe { by: 0, period: 0 });
        [self.since, self.start, self.rate, by, period].map(|word| word as i64)
    }
}

/// A node's two false clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clocks {
    pub skew: Skew,
    /// An even number that grows with each change.
    pub sequence: i64,
    wall: FalseClock,
    steady: FalseClock,
}

impl Clocks {
    pub(super) fn right() -> Clocks {
        Clocks {
            skew: Skew::None,
            sequence: 2,
            wall: FalseClock::right(0),
            steady: FalseClock::right(0),
        }
    }

    pub(super) fn get(&self, clock: ClockKind) -> &FalseClock {
        match clock {
            ClockKind::Wall => &self.wall,
            ClockKind::Steady => &self.steady,
        }
    }

    pub(super) fn now(&self, clock: ClockKind) -> Nanos {
        self.get(clock).at(real_now(clock))
    }

    /// Replaces the skew. `real` returns a clock's real time.
    pub(super) fn set(&mut self, skew: Skew, real: impl Fn(ClockKind) -> Nanos) {
        let since = real(ClockKind::Steady);
        let mut steady = FalseClock { start: self.steady.at(since), ..FalseClock::right(since) };
        let mut wall = FalseClock::right(real(ClockKind::Wall));

        let rate = |percent: u16| RIGHT_RATE * Nanos::from(percent) / 100;
        match skew {
            Skew::None => {}
            Skew::WallOffset(millis) => wall.start += Nanos::from(millis) * SECOND / 1000,
            Skew::SteadyJump(by) => steady.start += nanos(by),
            Skew::WallRate(percent) => wall.rate = rate(percent),
            Skew::Rate(percent) => {
                wall.rate = rate(percent);
                steady.rate = rate(percent);
            }
            Skew::Strobe { by, period } => {
                wall.strobe = Some(Strobe { by: nanos(by), period: nanos(period) });
            }
        }
        *self = Clocks { skew, sequence: self.sequence + 2, wall, steady };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steady_clock_continues_after_a_drift_and_the_wall_clock_is_set_right() {
        let mut clocks = Clocks::right();
        clocks.set(Skew::Rate(25), |_| 100 * SECOND);
        assert_eq!(clocks.steady.at(108 * SECOND), 102 * SECOND);
        assert_eq!(clocks.steady.reaches(102 * SECOND, 100 * SECOND), 108 * SECOND);

        clocks.set(Skew::None, |_| 108 * SECOND);
        assert_eq!(clocks.steady.at(109 * SECOND), 103 * SECOND);
        assert!(clocks.wall.is_right() && !clocks.steady.is_right());
    }

    #[test]
    fn a_strobing_clock_reaches_a_time_when_it_first_shows_it() {
        let clock =
            FalseClock { strobe: Some(Strobe { by: 25, period: 10 }), ..FalseClock::right(0) };

        for (now, time) in (0..40).flat_map(|now| (0..90).map(move |time| (now, time))) {
            let first = (now..).find(|real| clock.at(*real) >= time).unwrap();
            assert_eq!(clock.reaches(time, now), first, "{time} from {now} on");
        }
    }

    #[test]
    fn the_longest_timeout_does_not_overflow() {
        let mut clocks = Clocks::right();
        clocks.set(Skew::Rate(1), |_| SECOND);

        let longest = Nanos::from(i64::MAX) * SECOND;
        assert!(clocks.steady.reaches(longest, SECOND) > longest);
    }
}
