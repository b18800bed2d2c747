//! What traffic past the proxies means for a run: the faults that it evades had no effect, and the
//! run does not pass.

use std::collections::BTreeSet;

use splitbrain_reports::record::{Bypass, DroppedUdp, Effect, FaultRecord, Link, Party, RunResult};
use splitbrain_workloads::operation::NodeId;

use crate::run::result::Decision;
use crate::suite::plan::PlannedRun;

/// How many findings are named. They usually have one cause.
const NAMED: usize = 2;

/// The traffic of a run that the proxies did not carry.
#[derive(Debug, Default)]
pub struct Unproxied {
    /// What went past them and matters to the faults of the run; `None` if nothing was watched.
    pub bypasses: Option<Vec<Bypass>>,
    /// What arrived at them and was lost.
    pub dropped: Vec<DroppedUdp>,
}

/// Whether a plan relies on the proxies to change traffic.
pub(super) fn needs_proxies(plan: &PlannedRun) -> bool {
    plan.regions.is_some()
        || plan.faults.iter().any(|planned| planned.fault.needs().links.is_some())
}

fn links(fault: &FaultRecord) -> impl Iterator<Item = Link> {
    fault.links.iter().filter_map(|link| link.parse().ok())
}

/// Keeps the bypasses that matter, and withdraws the evidence of the faults that they evade.
///
/// A bypass between two `members` matters as soon as any link between nodes is used for a fault or a
/// distance, because it shows that the description is wrong. One that involves a shared process, such as
/// a name service, or the clients matters only to faults on that very link.
pub(super) fn apply(
    mut bypasses: Vec<Bypass>,
    members: &BTreeSet<NodeId>,
    has_regions: bool,
    faults: &mut [FaultRecord],
) -> Vec<Bypass> {
    let all: Vec<Link> = faults.iter().flat_map(links).collect();
    let relies_on_peer_links = has_regions || all.iter().any(Link::is_between_nodes);
    let is_member = |party| matches!(party, Party::Node(node) if members.contains(&node));
    bypasses.retain(|bypass| {
        let (from, to) = bypass.parties();
        all.iter().any(|link| bypass.evades(*link))
            || relies_on_peer_links && members.contains(&to) && from.is_none_or(is_member)
    });
    for fault in faults {
        let evading = bypasses.iter().filter(|bypass| links(fault).any(|link| bypass.evades(link)));
        let evading: Vec<&Bypass> = evading.collect();
        if !evading.is_empty() {
            fault.effect = Effect::None(named(&evading));
        }
    }
    bypasses
}

impl Unproxied {
    /// The findings in words, if there are any.
    pub fn found(&self) -> Option<String> {
        let bypasses = self.bypasses.as_deref().unwrap_or_default();
        let parts = [named(bypasses), named(&self.dropped)];
        let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Corrects a decision that no proven violation or crash stands behind.
    ///
    /// A store may pass without its datagrams, as one that falls back on TCP does. If it does not pass,
    /// their loss is the likely cause, and is not the store's fault.
    pub(super) fn correct(&self, (result, why): Decision) -> Decision {
        let Some(found) = self.found() else { return (result, why) };
        let bypass = self.bypasses.iter().flatten().next();
        let help = bypass.map_or("make the nodes use TCP between each other", Bypass::help);
        match result {
            RunResult::Pass if bypass.is_none() => (result, why),
            RunResult::Fail if self.dropped.is_empty() => (result, why),
            RunResult::Pass | RunResult::Undecided | RunResult::Fail => {
                (RunResult::Undecided, format!("{found}\n  = help: {help}"))
            }
            _ => (result, format!("{why}\n  = note: {found}")),
        }
    }
}

fn named(findings: &[impl ToString]) -> String {
    let mut named: Vec<String> = findings.iter().take(NAMED).map(ToString::to_string).collect();
    if findings.len() > NAMED {
        named.push(format!("{} more like this", findings.len() - NAMED));
    }
    named.join("; ")
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::FaultId;

    use super::*;

    /// Whether a bypass matters to a fault on one link of n1 to n3, and whether that keeps its evidence.
    fn against(bypass: Bypass, link: &str) -> (bool, bool) {
        let (links, effect) = (vec![link.to_string()], Effect::Seen("held".to_string()));
        let mut faults = [FaultRecord { links, effect, ..FaultRecord::to_come(FaultId(1), "x") }];
        let kept = apply(vec![bypass], &NodeId::first(3).collect(), false, &mut faults);
        (!kept.is_empty(), matches!(faults[0].effect, Effect::Seen(_)))
    }

    #[test]
    fn a_bypass_matters_only_where_a_fault_relies_on_such_links() {
        let direct = |from, to| Bypass::Connection {
            from: NodeId(from),
            to: NodeId(to),
            way: "TCP".to_string(),
        };
        assert_eq!(against(direct(2, 1), "n1->n2"), (true, false));
        assert_eq!(against(direct(2, 3), "n1->n2"), (true, true));
        assert_eq!(against(direct(2, 1), "client->n1"), (false, true));
        assert_eq!(against(direct(1, 4), "n1->n2"), (false, true), "n4 is a shared process");
        assert_eq!(against(direct(1, 4), "n4->n1"), (true, false));
        assert_eq!(against(Bypass::Driver { to: NodeId(1) }, "n1->n2"), (false, true));
        assert_eq!(against(Bypass::Driver { to: NodeId(1) }, "n1->client"), (true, false));
    }
}
