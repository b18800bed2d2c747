//! The key `regions`: simulated distances between groups of nodes.
//!
//! ```yaml
//! regions:
//!   nodes: { eu: [n1, n2], us: [n3], asia: [n4, n5] }
//!   round-trip: { eu-us: 80ms, eu-asia: 160ms, us-asia: 120ms }
//! ```
//!
//! Regions are not a fault: they apply for as long as the nodes run, and faults add to them.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{DistanceRecord, Link, Party, RegionsRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use crate::config::Problem;
use crate::config::units::Time;
use crate::faults::BytesPerSecond;
use crate::testbed::clock::micros;
use crate::testbed::network::LinkProfile;

/// The longest round trip, more than twice that between any two places on Earth.
const ROUND_TRIP_MAX: Time = Time::from_secs(2);

/// The regions of nodes and clients, and the distances between them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Regions {
    /// The nodes of each region.
    pub nodes: BTreeMap<String, Vec<NodeId>>,
    /// The round-trip time between each pair of regions, such as `eu-us: 80ms`.
    pub round_trip: BTreeMap<String, Time>,
    /// The bytes per second of each link between two regions, such as `eu-us: 10MB`. Unlimited by
    /// default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bandwidth: BTreeMap<String, BytesPerSecond>,
    /// The region of all clients. By default each client is in the region of its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<String>,
}

impl Regions {
    /// Returns each unordered pair of regions once.
    fn pairs(&self) -> Vec<(&String, &String)> {
        let later = |one| self.nodes.keys().filter(move |other| one < *other);
        self.nodes.keys().flat_map(|one| later(one).map(move |other| (one, other))).collect()
    }

    /// Returns the round-trip time of each pair of regions.
    pub fn round_trips(&self) -> Vec<((&String, &String), Time)> {
        let pairs = self.pairs().into_iter();
        pairs.filter_map(|pair| Some((pair, *between(&self.round_trip, pair)?))).collect()
    }

    /// Returns every link between two regions, with its delay and bandwidth.
    pub fn distances(&self) -> Vec<(Link, LinkProfile)> {
        let mut distances = Vec::new();
        for (pair, round_trip) in self.round_trips() {
            let bandwidth = between(&self.bandwidth, pair);
            let profile = LinkProfile {
                delay: round_trip.duration() / 2,
                bytes_per_second: bandwidth.map(BytesPerSecond::get),
                ..LinkProfile::default()
            };
            let there = self.links(pair.0, pair.1);
            distances.extend(
                there.iter().flat_map(|link| [(*link, profile), (link.reverse(), profile)]),
            );
        }
        distances
    }

    /// Returns the planned round trips together with the measured ones. `delay` gives the measured
    /// one-way delay of a set of links.
    pub fn record(&self, delay: &dyn Fn(&[Link]) -> Option<Micros>) -> RegionsRecord {
        let distance = |((one, other), asked): ((&String, &String), Time)| DistanceRecord {
            between: (one.clone(), other.clone()),
            planned: micros(asked.duration()),
            measured: delay(&self.links(one, other))
                .zip(delay(&self.links(other, one)))
                .map(|(out, back)| Micros(out.0 + back.0)),
        };
        RegionsRecord {
            nodes: self.nodes.clone(),
            distances: self.round_trips().into_iter().map(distance).collect(),
            clients: self.clients.clone(),
        }
    }

    /// Returns the links from one region to another.
    pub fn links(&self, from: &str, to: &str) -> Vec<Link> {
        let (from, to) = (self.parties(from), self.parties(to));
        from.iter().flat_map(|from| to.iter().map(|to| Link { from: *from, to: *to })).collect()
    }

    fn parties(&self, region: &str) -> Vec<Party> {
        let nodes = self.nodes.get(region).into_iter().flatten().map(|node| Party::Node(*node));
        let has_clients = self.clients.as_deref() == Some(region);
        nodes.chain(has_clients.then_some(Party::Clients)).collect()
    }

    /// Validates the regions for a cluster of `nodes` nodes. Spares and services, numbered up to
    /// `last`, may have a region but need none.
    pub fn problems(&self, nodes: u16, last: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        let mut add = |key, message: String, help: &str| {
            problems.extend(Problem::found(&[(true, &[key], &message, help)]));
        };
        if self.nodes.len() < 2 {
            let help = "name two regions or more, such as `{ eu: [n1, n2], us: [n3] }`";
            add("nodes", "there is only one region, so nothing is far away".to_string(), help);
        }
        let named: Vec<NodeId> = self.nodes.values().flatten().copied().collect();
        for node in NodeId::first(nodes.max(last)) {
            let times = named.iter().filter(|other| **other == node).count();
            if times > 1 || times == 0 && node.0 <= nodes {
                let message = match times {
                    0 => format!("`{node}` is in no region"),
                    _ => format!("`{node}` is in several regions"),
                };
                add("nodes", message, "name every node once");
            }
        }
        if let Some(node) = named.iter().find(|node| node.0 > last) {
            let help = format!("the cluster has `n1` to `n{last}`");
            add("nodes", format!("the cluster has no node `{node}`"), &help);
        }
        for (one, other) in self.pairs() {
            if between(&self.round_trip, (one, other)).is_none() {
                let help = format!("add for example `{one}-{other}: 80ms`");
                let message = format!("the round trip between `{one}` and `{other}` is missing");
                add("round-trip", message, &help);
            }
        }
        let keys = self.round_trip.keys().map(|key| ("round-trip", key));
        for (map, key) in keys.chain(self.bandwidth.keys().map(|key| ("bandwidth", key))) {
            let names = |(one, other): &(&String, &String)| is_pair(key, one, other);
            if !self.pairs().iter().any(names) {
                let help = "write two regions with a hyphen between them, such as `eu-us`";
                add(map, format!("`{key}` does not name two regions"), help);
            }
        }
        for (pair, time) in &self.round_trip {
            if time.is_zero() || *time > ROUND_TRIP_MAX {
                let message = format!("a round trip `{pair}` of {time} is out of range");
                add("round-trip", message, &format!("write 1ms to {ROUND_TRIP_MAX}"));
            }
        }
        if let Some(region) = self.clients.as_ref().filter(|name| !self.nodes.contains_key(*name)) {
            let help = "name one of `nodes`, or remove it: then each client is where its node is";
            add("clients", format!("there is no region `{region}`"), help);
        }
        problems
    }
}

impl fmt::Display for Regions {
    /// Formats the regions as "eu n1+n2, us n3; eu-us 80ms".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names =
            |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join("+");
        let nodes = self.nodes.iter().map(|(region, nodes)| format!("{region} {}", names(nodes)));
        let distances = self.round_trips().into_iter();
        let distances = distances.map(|((one, other), time)| format!("{one}-{other} {time}"));
        let (nodes, distances): (Vec<_>, Vec<_>) = (nodes.collect(), distances.collect());
        write!(f, "{}; {}", nodes.join(", "), distances.join(", "))
    }
}

fn is_pair(key: &str, one: &str, other: &str) -> bool {
    key == format!("{one}-{other}") || key == format!("{other}-{one}")
}

/// Looks up a pair of regions in either order.
fn between<'m, T>(map: &'m BTreeMap<String, T>, (one, other): (&String, &String)) -> Option<&'m T> {
    map.iter().find(|(key, _)| is_pair(key, one, other)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn regions(text: &str) -> Regions {
        crate::config::parse("regions", text).unwrap().0
    }

    #[test]
    fn a_link_between_regions_takes_half_the_round_trip() {
        let regions = regions(
            "{ nodes: { eu: [n1, n2], us: [n3] }, round-trip: { us-eu: 81ms }, clients: eu }",
        );
        assert_eq!(regions.problems(3, 3), []);
        let distances: BTreeMap<Link, LinkProfile> = regions.distances().into_iter().collect();
        let late = |link: &str| Some(distances.get(&link.parse().unwrap())?.delay);
        let half = Some(Duration::from_micros(40_500));
        assert_eq!([late("n1->n3"), late("n3->n2"), late("n3->client")], [half; 3]);
        assert_eq!([late("n1->n2"), late("client->n1")], [None; 2]);
        assert_eq!(distances.len(), 6);
    }

    #[test]
    fn a_forgotten_node_and_a_forgotten_distance_are_found() {
        let regions = regions(
            "{ nodes: { eu: [n1, n4], us: [n2], asia: [n2] }, round-trip: { eu-us: 5s, eu: 1ms }, \
             clients: mars }",
        );
        let found: Vec<String> =
            regions.problems(3, 3).into_iter().map(|problem| problem.message).collect();
        assert_eq!(
            found,
            [
                "`n2` is in several regions",
                "`n3` is in no region",
                "the cluster has no node `n4`",
                "the round trip between `asia` and `eu` is missing",
                "the round trip between `asia` and `us` is missing",
                "`eu` does not name two regions",
                "a round trip `eu-us` of 5s is out of range",
                "there is no region `mars`",
            ]
        );
    }
}
