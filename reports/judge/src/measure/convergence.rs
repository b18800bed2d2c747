//! Convergence: how long the nodes took to reach the same data, after the load ended and the last
//! fault was healed.
//!
//! The harness compares the nodes in rounds. A round is not a snapshot, and nodes that keep
//! exchanging values can be equal for a moment. So an agreement only counts once no response has
//! changed for [`QUIET_MIN`]. If the store previously paused for longer between two changes, we
//! know it can replicate that slowly, so we wait that long instead.
//!
//! The result is an interval, since the nodes converged at some point between two rounds. For
//! example, if the round that starts 0.5 s after the heal finds a difference, and all rounds agree
//! from the one that ends at 1.1 s, convergence took between 0.5 s and 1.1 s.

use splitbrain_history::Micros;
use splitbrain_record::{Convergence, Event, EventRecord, Phase, ReplicaComparison, Window};

use super::serving::time_of;

/// The minimum time that an agreement must last.
pub const QUIET_MIN: Micros = Micros(1_000_000);

/// An agreement between all nodes that still held in the latest round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Agreement {
    /// When the first round that showed the agreement ended.
    pub since: Micros,
    /// Whether the agreement lasted long enough to count.
    pub is_stable: bool,
}

/// Returns the agreement that `rounds` end with, if any. `from` is the heal time.
pub fn agreement(from: Micros, rounds: &[ReplicaComparison]) -> Option<Agreement> {
    let equal_since =
        rounds.iter().rposition(|round| round.differing > 0).map_or(0, |index| index + 1);
    let unchanged_since = rounds.iter().rposition(|round| round.changed).unwrap_or(0);
    let agreeing = &rounds[equal_since.max(unchanged_since)..];

    // A round only shows agreement if every node responded.
    let mut complete = agreeing.iter().filter(|round| round.silent.is_empty());
    let first = complete.next()?;

    let quiet = required_quiet(from, rounds);
    let is_stable = complete.next_back().is_some_and(|last| last.began >= first.ended + quiet);
    Some(Agreement { since: first.ended, is_stable })
}

/// Returns how long an agreement must last: the longest pause before a change since the heal at `from`,
/// and at least [`QUIET_MIN`].
fn required_quiet(from: Micros, rounds: &[ReplicaComparison]) -> Micros {
    let mut quiet = QUIET_MIN;
    let mut previous = from;
    for round in rounds.iter().filter(|round| round.changed) {
        quiet = quiet.max(Window { from: previous, to: round.began }.length());
        previous = round.began;
    }
    quiet
}

/// Returns the time from which convergence is measured, once the audit has begun. The audit must use
/// the same time, or it could stop comparing just before an agreement counts as stable.
pub fn heal_time(events: &[EventRecord]) -> Option<Micros> {
    time_of(events, Phase::Quiesce)
}

/// Measures a run's convergence. Returns `None` if the comparisons never finished.
pub fn measure(events: &[EventRecord]) -> Option<Convergence> {
    let from = time_of(events, Phase::FinalReads).and(heal_time(events))?;
    let rounds: Vec<_> = rounds(events).filter(|round| round.began >= from).cloned().collect();
    let last = rounds.last()?;

    let since_heal = |at: Micros| at.saturating_sub(from);
    // A change happened some time after the previous round, so the nodes hadn't converged by then.
    let changed = rounds.windows(2).filter(|pair| pair[1].changed).map(|pair| &pair[0]);
    let unfinished = rounds.iter().filter(|round| round.differing > 0).chain(changed);
    let at_least = since_heal(unfinished.map(|round| round.began).max().unwrap_or(from));

    Some(match agreement(from, &rounds) {
        Some(Agreement { since, is_stable: true }) => {
            Convergence::After { from, at_least, at_most: since_heal(since) }
        }
        _ if !last.silent.is_empty() => Convergence::Unknown { silent: last.silent.clone() },
        _ => Convergence::Never { from, at_least, differing: last.differing, of: last.compared },
    })
}

/// Returns all comparisons in a run, including the samples taken during the load.
pub fn rounds(events: &[EventRecord]) -> impl Iterator<Item = &ReplicaComparison> {
    events.iter().filter_map(|record| match &record.event {
        Event::Compared(round) => Some(round),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::NodeId;

    use super::*;

    /// Measures convergence with one round every half second after a heal at 0 s. Each character is
    /// a round: `d` differs, `=` agrees, `?` has a node not responding, `D` differs after a change,
    /// and `!` agrees after a change.
    fn measured(rounds: &str) -> String {
        let round = |(index, sign): (u64, char)| {
            Event::Compared(ReplicaComparison {
                began: Micros(index * 500_000),
                ended: Micros(index * 500_000 + 100_000),
                compared: 8,
                differing: "dD".contains(sign).into(),
                silent: (sign == '?').then_some(NodeId(2)).into_iter().collect(),
                changed: "D!".contains(sign),
            })
        };
        let phases = [Phase::Quiesce, Phase::FinalReads].map(Event::Phase);
        let events = (0..).zip(rounds.chars()).map(round).chain(phases);
        let events: Vec<_> = events.map(|event| EventRecord { us: Micros(0), event }).collect();
        match measure(&events) {
            Some(Convergence::After { at_least, at_most, .. }) => {
                format!("{} to {}", at_least.as_secs_f64(), at_most.as_secs_f64())
            }
            Some(Convergence::Never { .. }) => "never".to_string(),
            Some(Convergence::Unknown { .. }) => "unknown".to_string(),
            None => "not measured".to_string(),
        }
    }

    #[test]
    fn the_nodes_converged_between_two_rounds() {
        assert_eq!(measured("===="), "0 to 0.1");
        assert_eq!(measured("dd!==="), "0.5 to 1.1");
        assert_eq!(measured(""), "not measured");
    }

    #[test]
    fn an_agreement_that_ends_does_not_count() {
        assert_eq!(measured("dD!D!D!"), "never");
        assert_eq!(measured("!!!!!!!"), "never", "the nodes change in step");
        assert_eq!(measured("==!==="), "0.5 to 1.1", "a queued write reached all nodes at once");
    }

    #[test]
    fn a_slow_store_must_agree_for_longer() {
        assert_eq!(measured("dddddd!==="), "never");
        assert_eq!(measured("dddddd!======="), "2.5 to 3.1");
    }

    #[test]
    fn a_silent_node_neither_shows_nor_ends_an_agreement() {
        assert_eq!(measured("=?=="), "0 to 0.1");
        assert_eq!(measured("??===="), "0 to 1.1");
        assert_eq!(measured("=????"), "unknown");
    }
}
