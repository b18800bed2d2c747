//! The outage of a fault (RTO): the longest time without a successful write, in the store or in any group.
//!
//! It counts from the start of the injection, and includes gaps that begin after the heal but before the
//! next fault. Reads do not count, because a store without a leader may still serve them.

use splitbrain_history::{History, Micros};
use splitbrain_record::{FaultRecord, GroupId, Interval};

use super::doubt::Doubt;
use super::gaps::{self, Gap, OUTAGE_MIN};
use super::groups::Groups;
use super::{END, Window};

/// The store must be seen to serve for this long before it counts as back. A node that rejoins with a higher
/// term can still make the leader step down.
pub(super) const STABLE: Micros = Micros(500_000);

/// The gaps in the writes of the whole store, and of each group.
pub struct Outages(pub(super) Vec<(GroupId, Vec<Gap>)>);

impl Outages {
    /// Finds the gaps in `period`, which lasts from the start of the load to the final restart.
    pub fn new(history: &History, groups: &Groups, period: Window) -> Outages {
        let mut all = gaps::by_group(history, groups, period);
        all.push((GroupId::DEFAULT, gaps::in_writes(&history.operations, period)));
        Outages(all)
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
        for (group, gaps) in &self.0 {
            let own = gaps.iter().filter(|gap| gap.possible.to > since.from);
            for gap in own.filter(|gap| gap.possible.from < next_fault) {
                if is_caused_at(gap, next_fault) {
                    continue;
                }

                let possible = if is_end_of_load(gap, healed) { gap.waited } else { gap.possible };
                let outage = doubt.interval(gap.certain.within(since), possible.within(since));
                if outage.at_least > longest.at_least {
                    hardest_hit = *group;
                }
                longest = longest.longer(outage);
            }
        }
        Some((longest, hardest_hit))
    }
}

/// Returns whether a gap is only the end of the load, on a store that was seen to serve after the heal.
fn is_end_of_load(gap: &Gap, healed: Micros) -> bool {
    gap.possible.to == END
        && gap.certain.length() < OUTAGE_MIN
        && gap.possible.from.saturating_sub(healed) >= STABLE
}

/// Returns whether a gap includes the start of a fault, and no request had waited unusually long by then.
pub(super) fn is_caused_at(gap: &Gap, start: Micros) -> bool {
    gap.possible.contains(start) && start.saturating_sub(gap.waited.from) < OUTAGE_MIN
}
