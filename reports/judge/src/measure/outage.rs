//! A fault's outage (RTO): the longest time without a successful write, in the whole store or in
//! any one group.
//!
//! We count from when the injection starts, and include gaps that begin after the heal but before
//! the next fault. For example, if the leader is killed at 3 s and the next write succeeds at 4.2
//! s, the outage is at most 1.2 s. Reads don't count, because a store without a leader may still
//! serve them.

use splitbrain_history::{History, Micros};
use splitbrain_record::{FaultRecord, GroupId, Interval, Window};

use super::END;
use super::doubt::Doubt;
use super::gaps::{self, Gap, OUTAGE_MIN};
use super::groups::Groups;

/// How long the store must serve requests before we consider it back. A node that rejoins with a
/// higher term can still make the leader step down.
pub(super) const STABLE: Micros = Micros(500_000);

/// The gaps in writes, for the whole store and for each group.
pub struct Outages {
    pub(super) gaps: Vec<(GroupId, Vec<Gap>)>,
    load_end: Micros,
}

impl Outages {
    /// Finds the gaps in `period`, which runs from the load's start to the final restart.
    pub fn new(history: &History, groups: &Groups, period: Window, load_end: Micros) -> Outages {
        let mut all = gaps::by_group(history, groups, period);
        all.push((GroupId::DEFAULT, gaps::in_writes(&history.operations, period)));
        Outages { gaps: all, load_end }
    }

    /// Returns the outage of `fault`, which is one of `faults`, and the group that it hit hardest.
    /// Returns `None` if the fault never began.
    pub fn longest(
        &self,
        fault: &FaultRecord,
        faults: &[FaultRecord],
        doubt: &Doubt,
    ) -> Option<(Interval, GroupId)> {
        let since = Window { from: fault.began()?, to: END };
        let healed = fault.healed.unwrap_or(END);
        let starts =
            faults.iter().filter(|other| other.is_blocking()).filter_map(FaultRecord::began);
        let next_fault = starts.filter(|start| *start > healed).min().unwrap_or(END);

        let mut longest = Interval::ZERO;
        let mut hardest_hit = GroupId::DEFAULT;
        for (group, gaps) in &self.gaps {
            let own = gaps.iter().filter(|gap| gap.possible.to > since.from);
            for gap in own.filter(|gap| gap.possible.from < next_fault) {
                if is_caused_at(gap, next_fault) {
                    continue;
                }

                let is_idle = self.is_end_of_load(gap, healed);
                let possible = if is_idle { gap.waited } else { gap.possible };
                let outage = doubt.interval(gap.certain.within(since), possible.within(since));
                if outage.at_least > longest.at_least {
                    hardest_hit = *group;
                }
                longest = longest.longer(outage);
            }
        }
        Some((longest, hardest_hit))
    }

    /// Returns whether a gap only began because we stopped sending writes, to a store that we saw
    /// serving after the heal. The next write may be one of the audit's, much later.
    fn is_end_of_load(&self, gap: &Gap, healed: Micros) -> bool {
        let was_serving = if gap.possible.to == END {
            gap.certain.length() < OUTAGE_MIN
        } else {
            gap.waited.from >= self.load_end
        };
        was_serving && gap.possible.from.saturating_sub(healed) >= STABLE
    }
}

/// Returns whether a fault at `start` caused a gap: the gap includes `start`, and no request had
/// waited unusually long by then.
pub(super) fn is_caused_at(gap: &Gap, start: Micros) -> bool {
    gap.possible.contains(start) && start.saturating_sub(gap.waited.from) < OUTAGE_MIN
}
