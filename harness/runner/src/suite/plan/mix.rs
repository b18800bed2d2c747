//! Draws a mix's faults from the seed, and keeps them out of its quiet windows.
//!
//! For example, with a 3 s quiet window every 10 s, a 2 s fault that's drawn for 9 s would run into
//! the window at 10 s. We postpone it until that window ends at 13 s.

use rand::RngExt;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;

use super::{PlannedFault, Start, longest};
use crate::suite::fault::FaultSpec;
use crate::suite::limits;
use crate::suite::mix::{Mix, Quiet, weight};

/// Returns a mix's faults in time order. The pause before each fault is uniformly distributed
/// between zero and twice the mean. We stop at the first fault that wouldn't end before the run's
/// tail.
pub(super) fn draw(mix: &Mix, nodes: u16, duration: Time, rng: &mut Stream) -> Vec<PlannedFault> {
    let last = duration.minus(limits::TAIL);
    let mut faults = Vec::new();
    let mut previous_end = limits::LEAD_IN;

    for _ in 0..mix.at_most {
        let pause = rng.random_range(0..=mix.pause.as_millis().saturating_mul(2));
        let Some(FaultSpec { fault, schedule }) = weighted_choice(mix, rng) else { break };
        let fault = fault.randomized(nodes, rng);

        let earliest = previous_end.plus(Time::from_millis(pause));
        let (at, before) = place(earliest, longest(schedule), mix.quiet);
        previous_end = at.plus(longest(schedule));
        if previous_end > last {
            break;
        }

        let planned = super::plan_fault(fault, Start::At(at), schedule);
        faults.push(PlannedFault { before, optional: true, ..planned });
    }
    faults
}

fn weighted_choice<'m>(mix: &'m Mix, rng: &mut Stream) -> Option<&'m FaultSpec> {
    let all: u32 = mix.faults.iter().map(weight).sum();
    if all == 0 {
        return None;
    }

    let mut drawn = rng.random_range(0..all);
    for spec in &mix.faults {
        if drawn < weight(spec) {
            return Some(spec);
        }
        drawn -= weight(spec);
    }
    None
}

/// Returns the earliest time at or after `from` when a fault lasting `span` avoids all quiet
/// windows. Also returns when its heal must start in order to finish before the next window.
fn place(from: Time, span: Time, quiet: Option<Quiet>) -> (Time, Option<Time>) {
    let Some(Quiet { every, lasts }) = quiet else { return (from, None) };
    let begins = |number: u32| Time::from_millis(every.as_millis().saturating_mul(number));

    // If we're inside a window, wait for it to end. There's no window 0 at time zero.
    let number = from.as_millis() / every.as_millis().max(1);
    let ends = begins(number).plus(lasts);
    let at = if number > 0 && from < ends { ends } else { from };
    let before = begins(number + 1).minus(limits::QUIET_HEAL);
    if at.plus(span) <= before {
        return (at, Some(before));
    }

    // Validation ensures that the fault fits between two windows.
    let at = begins(number + 1).plus(lasts);
    (at, Some(begins(number + 2).minus(limits::QUIET_HEAL)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_would_touch_a_quiet_window_waits_for_its_end() {
        let quiet = Some(Quiet { every: Time::from_secs(10), lasts: Time::from_secs(3) });
        let place = |from, span| {
            let (at, before) = place(Time::from_secs(from), Time::from_secs(span), quiet);
            (at.as_millis() / 1000, before.unwrap().as_millis() / 1000)
        };
        assert_eq!(place(2, 3), (2, 9), "long before the first window");
        assert_eq!(place(6, 3), (6, 9), "healed just in time");
        assert_eq!(place(7, 3), (13, 19), "its heal would reach into the window");
        assert_eq!(place(11, 3), (13, 19), "in the window");
        assert_eq!(place(13, 3), (13, 19));
        assert_eq!(place(17, 3), (23, 29));
    }
}
