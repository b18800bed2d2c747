//! The consequences of traffic that bypassed the proxies: the faults on those links count as having
//! had no effect, and the run cannot pass.

use std::collections::BTreeSet;

use splitbrain_workloads::operation::NodeId;

use super::result::Decision;
use crate::record::{Bypass, Effect, FaultRecord, Link, Party, RunResult};

/// The number of findings that a message lists. They usually have one cause.
const LISTED_MAX: usize = 2;

/// The traffic of a run that the proxies did not carry.
#[derive(Default)]
pub(super) struct UnproxiedTraffic<'a> {
    pub bypasses: Vec<&'a Bypass>,
}

impl UnproxiedTraffic<'_> {
    /// Discards the irrelevant bypasses, and withdraws the evidence of the faults that the others evade.
    ///
    /// A bypass between two `members` is relevant as soon as a fault or a region uses any link between
    /// nodes, because it shows that the description is wrong. A bypass that involves a service or the
    /// clients is relevant only to faults on that link.
    pub(super) fn apply(
        &mut self,
        members: &BTreeSet<NodeId>,
        has_regions: bool,
        faults: &mut [FaultRecord],
    ) {
        let links: Vec<Link> = faults.iter().flat_map(|fault| &fault.links).copied().collect();
        let uses_peer_links = has_regions || links.iter().any(Link::is_between_nodes);
        let is_member = |party| matches!(party, Party::Node(node) if members.contains(&node));
        self.bypasses.retain(|bypass| {
            let (from, to) = bypass.parties();
            let is_between_members = members.contains(&to) && from.is_none_or(is_member);
            bypass.evades(&links) || (uses_peer_links && is_between_members)
        });

        for fault in faults {
            let evading = self.bypasses.iter().filter(|bypass| bypass.evades(&fault.links));
            if let Some(why) = list(&evading.collect::<Vec<_>>()) {
                fault.effect = Effect::None(why);
            }
        }
    }

    /// Describes the findings, if there are any.
    pub(super) fn describe(&self) -> Option<String> {
        list(&self.bypasses)
    }

    /// Corrects a decision that does not rest on a proven violation or a crash.
    pub(super) fn correct(&self, decision: Decision) -> Decision {
        let Some(found) = self.describe() else { return decision };
        let help = self.bypasses[0].help();
        match decision.result {
            RunResult::Fail => decision,
            RunResult::Pass | RunResult::Undecided => {
                Decision::new(RunResult::Undecided, format!("{found}\n  = help: {help}"))
            }
            _ => decision.with_note(&found),
        }
    }
}

/// Joins at most [`LISTED_MAX`] findings, and counts the others. Returns `None` if there are none.
pub(super) fn list(findings: &[impl ToString]) -> Option<String> {
    let mut listed: Vec<_> = findings.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    if findings.len() > LISTED_MAX {
        listed.push(format!("{} more like this", findings.len() - LISTED_MAX));
    }
    (!listed.is_empty()).then(|| listed.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FaultId;

    /// Returns whether a bypass is relevant to a fault on `link`, and whether the fault still counts.
    fn against(bypass: Bypass, link: &str) -> (bool, bool) {
        let (links, effect) = (vec![link.parse().unwrap()], Effect::Seen("held".to_string()));
        let mut faults = [FaultRecord { links, effect, ..FaultRecord::pending(FaultId(1), "x") }];
        let mut unproxied = UnproxiedTraffic { bypasses: vec![&bypass] };
        unproxied.apply(&NodeId::first(3).collect(), false, &mut faults);
        (!unproxied.bypasses.is_empty(), faults[0].took_effect())
    }

    #[test]
    fn a_bypass_is_relevant_only_if_a_fault_uses_such_links() {
        let direct = |from, to| Bypass::Connection {
            from: NodeId(from),
            to: NodeId(to),
            way: "TCP".to_string(),
        };
        assert_eq!(against(direct(2, 1), "n1->n2"), (true, false));
        assert_eq!(against(direct(2, 3), "n1->n2"), (true, true));
        assert_eq!(against(direct(2, 1), "client->n1"), (false, true));
        assert_eq!(against(direct(1, 4), "n1->n2"), (false, true), "n4 is a service");
        assert_eq!(against(direct(1, 4), "n4->n1"), (true, false));
        assert_eq!(against(Bypass::Driver { to: NodeId(1) }, "n1->n2"), (false, true));
        assert_eq!(against(Bypass::Driver { to: NodeId(1) }, "n1->client"), (true, false));
    }
}
