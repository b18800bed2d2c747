//! Evidence for network faults: how the traffic counters changed during the fault. For example, a
//! partition that also cuts off n1's clients must have affected both n1's peer traffic and its
//! client traffic.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, Party};
use splitbrain_testbed::network::LinkEvidence;

use crate::{FaultContext, NoEffect};

/// A snapshot of some links' counters.
#[derive(Default)]
pub(crate) struct LinkCounters(BTreeMap<Link, Option<LinkEvidence>>);

impl LinkCounters {
    /// Reads the current counters of `links`.
    pub(crate) fn read(ctx: &FaultContext<'_>, links: &[Link]) -> LinkCounters {
        LinkCounters(links.iter().map(|link| (*link, ctx.links().traffic(*link))).collect())
    }

    /// Rereads the `passed` counters, and leaves the other counters as they are.
    pub(crate) fn update_passed(&mut self, ctx: &FaultContext<'_>) {
        for (link, before) in &mut self.0 {
            let both = before.zip(ctx.links().traffic(*link));
            *before = both.map(|(before, now)| LinkEvidence { passed: now.passed, ..before });
        }
    }

    /// Returns how much each link's counters grew since the snapshot.
    pub(crate) fn since(
        &self,
        ctx: &FaultContext<'_>,
    ) -> Result<BTreeMap<Link, LinkEvidence>, NoEffect> {
        let mut growth = BTreeMap::new();
        for (&link, &before) in &self.0 {
            let Some((now, before)) = ctx.links().traffic(link).zip(before) else {
                return Err(NoEffect(format!("{link} has no counters")));
            };
            growth.insert(link, now.since(before));
        }
        Ok(growth)
    }
}

/// Verifies that every part of a fault hit some traffic. The parts are all links between nodes,
/// each victim's peer links, and each victim's client links. `was_hit` returns whether traffic on a
/// link was affected. `nothing` starts the error message, such as "no connection was reset".
pub(crate) fn check_every_part(
    ctx: &FaultContext<'_>,
    links: &[Link],
    was_hit: impl Fn(Link) -> bool,
    nothing: &str,
) -> Result<(), NoEffect> {
    // We missed a part if it has links, but none of them had traffic affected.
    let is_missed = |part: &[Link]| !part.is_empty() && !part.iter().any(|link| was_hit(*link));

    let (peer_links, client_links): (Vec<Link>, Vec<Link>) =
        links.iter().copied().partition(Link::is_between_nodes);
    if is_missed(&peer_links) {
        return Err(NoEffect(format!("{nothing} between nodes")));
    }

    for &victim in ctx.victims {
        if is_missed(&links_of(victim, &peer_links)) && !uses_spared_link(ctx, links, victim) {
            return Err(NoEffect(format!("{nothing} between {victim} and other nodes")));
        }
        if is_missed(&links_of(victim, &client_links)) {
            return Err(NoEffect(format!("{nothing} between {victim} and its clients")));
        }
    }
    Ok(())
}

/// Returns the links in `links` that start or end at `node`.
fn links_of(node: NodeId, links: &[Link]) -> Vec<Link> {
    let party = Party::Node(node);
    links.iter().copied().filter(|link| link.from == party || link.to == party).collect()
}

/// Returns whether `node` talks to another node on its own side of the fault. If so, its cut links
/// may be idle: a follower that is cut off together with its leader has no reason to contact the
/// other side.
fn uses_spared_link(ctx: &FaultContext<'_>, links: &[Link], node: NodeId) -> bool {
    // Nodes are numbered from one, so the first link without counters ends the search.
    for other in 1.. {
        let link = Link::peers(node, NodeId(other));
        let Some(seen) = ctx.links().traffic(link) else { break };

        let is_spared = !links.contains(&link) && !links.contains(&link.reverse());
        if link.from != link.to
            && is_spared
            && (seen.passed > 0 || has_carried(ctx, link.reverse()))
        {
            return true;
        }
    }
    false
}

/// Returns whether `link` has ever carried a byte.
pub(crate) fn has_carried(ctx: &FaultContext<'_>, link: Link) -> bool {
    ctx.links().traffic(link).is_some_and(|seen| seen.passed > 0)
}

/// Sums a per-link connection count. A connection shows up on both of its directed links, but we
/// count it only once.
pub(crate) fn connections(
    seen: &BTreeMap<Link, LinkEvidence>,
    count: impl Fn(&LinkEvidence) -> u64,
) -> u64 {
    let on = |link: &Link| seen.get(link).map_or(0, &count);
    let pairs =
        seen.keys().filter(|link| link.from < link.to || !seen.contains_key(&link.reverse()));
    pairs.map(|link| on(link).max(on(&link.reverse()))).sum()
}
