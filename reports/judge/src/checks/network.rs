//! The `network` check: our network carried the nodes' traffic, and no traffic bypassed a fault.
//!
//! For example, if n1 connects straight to n2 instead of through our proxy, cutting the proxied
//! link doesn't partition them, so the run is undecided.

use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Bypass, Cause, Check, CheckName, Event, EventRecord, Link, NetworkFinding, NetworkPath,
    Outcome, Party, RunSetup,
};

/// The maximum number of findings to list in a message. They usually share one cause.
const LISTED_MAX: usize = 2;

/// How a run's network differed from a real network.
#[derive(Default)]
pub(crate) struct Network<'a> {
    findings: Vec<NetworkFinding>,
    /// Traffic that bypassed the proxies, where that matters to this run.
    bypasses: Vec<&'a Bypass>,
    /// The links that any fault affected.
    faulty_links: Vec<Link>,
}

impl<'a> Network<'a> {
    pub(crate) fn collect(setup: &RunSetup, events: &'a [EventRecord]) -> Network<'a> {
        let is_on_switch = setup.target.network == Some(NetworkPath::Switch);
        let mut network = Network::default();
        let mut has_regions = false;
        for record in events {
            match &record.event {
                // Only the switch gives nodes addresses that a store might reject.
                Event::Network(NetworkFinding::NoReplication) if !is_on_switch => {}
                Event::Network(finding) => network.findings.push(*finding),
                Event::Bypass(bypass) => network.bypasses.push(bypass),
                Event::FaultEnded(fault) => network.faulty_links.extend(&fault.links),
                Event::Regions(_) => has_regions = true,
                _ => {}
            }
        }

        // A bypass between two members shows that the target gets every link between nodes wrong.
        let links = &network.faulty_links;
        let uses_peer_links = has_regions || links.iter().any(Link::is_between_nodes);
        let members = setup.target.nodes + setup.spares;
        let is_member = |party| matches!(party, Party::Node(NodeId(number)) if number <= members);
        network.bypasses.retain(|bypass| {
            let (from, to) = bypass.parties();
            let is_between_members = is_member(Party::Node(to)) && from.is_none_or(is_member);
            bypass.evades(links) || (uses_peer_links && is_between_members)
        });
        network
    }

    /// Returns the check, or `None` if the network behaved like a real one.
    pub(crate) fn check(&self) -> Option<Check> {
        // A store may cope with other lost traffic, for example by falling back from UDP to TCP.
        let misses_node = |finding: &_| matches!(finding, NetworkFinding::UnreachableNode { .. });
        let outcome = if self.findings.iter().any(misses_node) {
            Outcome::Unknown(Cause::Setup, self.lost_traffic()?)
        } else if let Some(why) = self.bypassed().or_else(|| self.side_door()) {
            Outcome::Unknown(Cause::FaultMissed, why)
        } else {
            Outcome::Held(list(&self.findings)?)
        };
        Some(Check::new(CheckName::Network, "no traffic bypasses a fault", outcome))
    }

    /// Describes traffic that our network dropped but a real network would have carried, with a
    /// hint.
    pub(crate) fn lost_traffic(&self) -> Option<String> {
        let lost: Vec<_> =
            self.findings.iter().filter(|finding| finding.remedy().is_some()).collect();
        Some(format!("{}\n  = help: {}", list(&lost)?, lost[0].remedy()?))
    }

    /// Describes traffic that bypassed the proxies, with a hint.
    pub(crate) fn bypassed(&self) -> Option<String> {
        Some(format!("{}\n  = help: {}", list(&self.bypasses)?, self.bypasses[0].help()))
    }

    /// Describes traffic that bypassed a fault on these links.
    pub(crate) fn evading(&self, links: &[Link]) -> Option<String> {
        list(&self.bypasses.iter().filter(|bypass| bypass.evades(links)).collect::<Vec<_>>())
    }

    /// Describes a port or an address at which peers could have reached a node despite a fault.
    fn side_door(&self) -> Option<String> {
        self.findings.iter().find_map(|finding| {
            let (node, help) = match *finding {
                NetworkFinding::UnproxiedPort { node, .. } => (
                    node,
                    "declare it in `ports`, close it, or use the packet switch (docs/guides/ci.md)",
                ),
                NetworkFinding::AddedAddress { node, .. } => {
                    (node, "let the nodes use only the addresses that the engine assigns")
                }
                NetworkFinding::UncutCaller { node, .. } => {
                    (node, "a peer behind a load balancer, a node port or a gateway escapes the cut; make the peers use each other's own addresses")
                }
                _ => return None,
            };
            let mut peer_links = self.faulty_links.iter().filter(|link| link.is_between_nodes());
            let was_cut = peer_links.any(|link| [link.from, link.to].contains(&Party::Node(node)));
            was_cut.then(|| format!("{finding}\n  = help: {help}"))
        })
    }
}

/// Joins up to [`LISTED_MAX`] findings, and counts the rest. Returns `None` if there are no
/// findings.
fn list(findings: &[impl ToString]) -> Option<String> {
    let mut listed: Vec<_> = findings.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    if findings.len() > LISTED_MAX {
        listed.push(format!("{} more like this", findings.len() - LISTED_MAX));
    }
    (!listed.is_empty()).then(|| listed.join("; "))
}
