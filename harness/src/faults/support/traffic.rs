//! Evidence for network faults: the change in the traffic counters during the fault.

use std::collections::BTreeMap;

use splitbrain_reports::record::{Link, Party};
use splitbrain_workloads::operation::NodeId;

use crate::faults::FaultContext;
use crate::testbed::network::LinkEvidence;

/// A snapshot of the counters of some links.
#[derive(Default)]
pub(crate) struct LinkCounters(BTreeMap<Link, Option<LinkEvidence>>);

impl LinkCounters {
    /// Reads the current counters of `links`.
    pub(crate) fn read(ctx: &FaultContext<'_>, links: &[Link]) -> LinkCounters {
        LinkCounters(links.iter().map(|link| (*link, ctx.links().traffic(*link))).collect())
    }

    /// Reads the bytes that have passed again, and keeps the other counters.
    pub(crate) fn update_passed(&mut self, ctx: &FaultContext<'_>) {
        for (link, before) in &mut self.0 {
            let both = before.zip(ctx.links().traffic(*link));
            *before = both.map(|(before, now)| LinkEvidence { passed: now.passed, ..before });
        }
    }

    /// Returns the growth of each link's counters since the snapshot.
    pub(crate) fn since(
        &self,
        ctx: &FaultContext<'_>,
    ) -> Result<BTreeMap<Link, LinkEvidence>, String> {
        let since = self.0.iter().map(|(link, before)| {
            let (now, before) = ctx.links().traffic(*link).zip(*before).ok_or(link)?;
            Ok((*link, now.since(before)))
        });
        let since: Result<_, &Link> = since.collect();
        since.map_err(|link| format!("{link} has no counters"))
    }
}

/// Verifies that a fault affected traffic in each of its parts: between nodes, and for each victim
/// on its links to nodes and on its links to clients. `was_hit` returns whether traffic on a link
/// was affected. `nothing` starts the error message, such as "no connection was reset".
pub(crate) fn check_every_part(
    ctx: &FaultContext<'_>,
    links: &[Link],
    was_hit: impl Fn(Link) -> bool,
    nothing: &str,
) -> Result<(), String> {
    let is_missed = |is_part: &dyn Fn(&Link) -> bool| {
        let mut part = links.iter().filter(|link| is_part(link)).peekable();
        part.peek().is_some() && !part.any(|link| was_hit(*link))
    };
    if is_missed(&Link::is_between_nodes) {
        return Err(format!("{nothing} between nodes"));
    }
    for &victim in ctx.victims {
        let is_own = |link: &Link| [link.from, link.to].contains(&Party::Node(victim));
        if is_missed(&|link| is_own(link) && link.is_between_nodes())
            && !uses_spared_link(ctx, links, victim)
        {
            return Err(format!("{nothing} between {victim} and other nodes"));
        }
        if is_missed(&|link| is_own(link) && !link.is_between_nodes()) {
            return Err(format!("{nothing} between {victim} and its clients"));
        }
    }
    Ok(())
}

/// Returns whether `node` uses a link to a node on its own side of the fault. A follower
/// that is cut off together with its leader has no reason to contact the other side.
fn uses_spared_link(ctx: &FaultContext<'_>, links: &[Link], node: NodeId) -> bool {
    let own = (1..).map(|other| Link::peers(node, NodeId(other)));
    let mut own = own.map_while(|link| Some((link, ctx.links().traffic(link)?)));
    own.any(|(link, seen)| {
        let is_spared = !links.contains(&link) && !links.contains(&link.reverse());
        link.from != link.to && is_spared && (seen.passed > 0 || has_carried(ctx, link.reverse()))
    })
}

/// Returns whether `link` has ever carried a byte.
pub(crate) fn has_carried(ctx: &FaultContext<'_>, link: Link) -> bool {
    ctx.links().traffic(link).is_some_and(|seen| seen.passed > 0)
}

/// Sums a per-link count of connections. A connection counts on both of its links, but only once in
/// the sum.
pub(crate) fn connections(
    seen: &BTreeMap<Link, LinkEvidence>,
    count: impl Fn(&LinkEvidence) -> u64,
) -> u64 {
    let on = |link: &Link| seen.get(link).map_or(0, &count);
    let pairs =
        seen.keys().filter(|link| link.from < link.to || !seen.contains_key(&link.reverse()));
    pairs.map(|link| on(link).max(on(&link.reverse()))).sum()
}
