//! Regions: which nodes are far from each other, and how far, for the whole of a run.
//!
//! ```yaml
//! regions:
//!   nodes: { eu: [n1, n2], us: [n3], asia: [n4, n5] }
//!   round-trip: { eu-us: 80ms, eu-asia: 160ms, us-asia: 120ms }
//! ```
//!
//! This is no fault: it is there from the start of the nodes to their end, and faults come on top.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{DistanceRecord, RegionsRecord};
use splitbrain_reports::record::{Link, Party};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use crate::config::Problem;
use crate::config::units::Time;
use crate::faults::BytesPerSecond;
use crate::testbed::clock::micros;
use crate::testbed::network::LinkProfile;

/// The longest way there and back. No two places on Earth are half as far from each other.
const ROUND_TRIP_MAX: Time = Time::from_secs(2);

/// Where nodes and clients are, and how far it is from one region to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Regions {
    /// The nodes of each region.
    pub nodes: BTreeMap<String, Vec<NodeId>>,
    /// How long bytes take from one region to another and back, such as `eu-us: 80ms`.
    pub round_trip: BTreeMap<String, Time>,
    /// How many bytes each link between two regions carries in a second; as many as come where it
    /// is not said.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bandwidth: BTreeMap<String, BytesPerSecond>,
    /// The region of all clients. Without it each client is where its node is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<String>,
}

impl Regions {
    /// The regions two by two, each pair once.
    fn pairs(&self) -> Vec<(&String, &String)> {
        let behind = |one| self.nodes.keys().filter(move |other| one < *other);
        self.nodes.keys().flat_map(|one| behind(one).map(move |other| (one, other))).collect()
    }

    /// How far it is from one region to another and back, pair by pair.
    pub fn round_trips(&self) -> Vec<((&String, &String), Time)> {
        let pairs = self.pairs().into_iter();
        pairs.filter_map(|pair| Some((pair, *between(&self.round_trip, pair)?))).collect()
    }

    /// Every link between two regions, and how slow it is.
    pub fn distances(&self) -> Vec<(Link, LinkProfile)> {
        let mut distances = Vec::new();
        for (pair, round_trip) in self.round_trips() {
            let bandwidth = between(&self.bandwidth, pair);
            let shape = LinkProfile {
                delay: round_trip.duration() / 2,
                bytes_per_second: bandwidth.map(BytesPerSecond::get),
                ..LinkProfile::default()
            };
            let there = self.links(pair.0, pair.1);
            distances.extend(there.iter().flat_map(|it| [(*it, shape), (it.reverse(), shape)]));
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

    /// The links from one region to another.
    pub fn links(&self, from: &str, to: &str) -> Vec<Link> {
        let (from, to) = (self.parties(from), self.parties(to));
        from.iter().flat_map(|from| to.iter().map(|to| Link { from: *from, to: *to })).collect()
    }

    fn parties(&self, region: &str) -> Vec<Party> {
        let nodes = self.nodes.get(region).into_iter().flatten().map(|node| Party::Node(*node));
        let has_clients = self.clients.as_deref() == Some(region);
        nodes.chain(has_clients.then_some(Party::Clients)).collect()
    }

    /// What makes no sense in a cluster of so many nodes, and `last`, which may be a spare node or a
    /// process that all nodes share.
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
                let message = format!("it is not said how far it is from `{one}` to `{other}`");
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
        if let Some(region) = self.clients.as_ref().filter(|it| !self.nodes.contains_key(*it)) {
            let help = "name one of `nodes`, or remove it: then each client is where its node is";
            add("clients", format!("there is no region `{region}`"), help);
        }
        problems
    }
}

impl fmt::Display for Regions {
    /// Such as "eu n1+n2, us n3; eu-us 80ms".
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

/// What is said of two regions, in whichever order.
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
    fn links_between_regions_take_half_of_a_round_trip_and_others_none() {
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
                "it is not said how far it is from `asia` to `eu`",
                "it is not said how far it is from `asia` to `us`",
                "`eu` does not name two regions",
                "a round trip `eu-us` of 5s is out of range",
                "there is no region `mars`",
            ]
        );
    }
}
