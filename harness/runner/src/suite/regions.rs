//! The `regions` key: simulated distances between groups of nodes.
//!
//! ```yaml
//! regions:
//!   nodes: { eu: [n1, n2], us: [n3], asia: [n4, n5] }
//!   round-trip: { eu-us: 80ms, eu-asia: 160ms, us-asia: 120ms }
//! ```
//!
//! Here, a message from n1 to n3 is delayed by 40 ms, half the round trip. Regions aren't a fault:
//! they apply for as long as the nodes run, and faults come on top.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problem, Problems};
use splitbrain_faults::BytesPerSecond;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{DistanceRecord, Link, Party, RegionsRecord};
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::network::LinkProfile;

/// The longest round trip that we allow, more than twice the latency between any two places on
/// Earth.
const ROUND_TRIP_MAX: Time = Time::from_secs(2);

/// The regions of nodes and clients, and the distances between them.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Regions {
    /// The nodes of each region. Every node is in one region.
    pub nodes: BTreeMap<String, Vec<NodeId>>,
    /// The round-trip time between each pair of regions, such as `eu-us: 80ms`, from 1ms to 2s. Each
    /// direction takes half of it.
    pub round_trip: BTreeMap<String, Time>,
    /// The bytes per second of each link between two regions, such as `eu-us: 10MB`. Unlimited by
    /// default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bandwidth: BTreeMap<String, BytesPerSecond>,
    /// The region of all clients. By default each client is in the region of its node.
    pub clients: Option<String>,
}

impl Regions {
    /// Returns each unordered pair of regions once.
    fn pairs(&self) -> Vec<(&String, &String)> {
        let mut pairs = Vec::new();
        for (index, first) in self.nodes.keys().enumerate() {
            for second in self.nodes.keys().skip(index + 1) {
                pairs.push((first, second));
            }
        }
        pairs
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
            for link in self.links(pair.0, pair.1) {
                distances.push((link, profile));
                distances.push((link.reverse(), profile));
            }
        }
        distances
    }

    /// Returns the planned round trips together with the measured ones. `delay` gives the measured
    /// one-way delay for a set of links.
    pub fn record(&self, delay: &dyn Fn(&[Link]) -> Option<Micros>) -> RegionsRecord {
        let mut distances = Vec::new();
        for ((first, second), planned) in self.round_trips() {
            let out = delay(&self.links(first, second));
            let back = delay(&self.links(second, first));
            distances.push(DistanceRecord {
                between: (first.clone(), second.clone()),
                planned: micros(planned.duration()),
                measured: out.zip(back).map(|(out, back)| Micros(out.0 + back.0)),
            });
        }
        RegionsRecord { nodes: self.nodes.clone(), distances, clients: self.clients.clone() }
    }

    /// Returns the links from one region to another.
    pub fn links(&self, from: &str, to: &str) -> Vec<Link> {
        let receivers = self.parties(to);
        let mut links = Vec::new();
        for from in self.parties(from) {
            links.extend(receivers.iter().map(|&to| Link { from, to }));
        }
        links
    }

    fn parties(&self, region: &str) -> Vec<Party> {
        let nodes = self.nodes.get(region).into_iter().flatten();
        let mut parties: Vec<Party> = nodes.map(|node| Party::Node(*node)).collect();
        if self.clients.as_deref() == Some(region) {
            parties.push(Party::Clients);
        }
        parties
    }

    /// Validates the regions for a cluster of `nodes` nodes. Spares and services, numbered up to
    /// `last`, may have a region but don't need one.
    pub fn problems(&self, nodes: u16, last: u16) -> Vec<Problem> {
        let mut problems = Problems::default();
        self.check_nodes(&mut problems, nodes, last);
        self.check_distances(&mut problems);

        if let Some(region) = &self.clients
            && !self.nodes.contains_key(region)
        {
            problems
                .add(Path::root().key("clients"), format!("there is no region `{region}`"))
                .help(
                    "name one of `nodes`, or remove it: then each client is in its node's region",
                );
        }
        problems.0
    }

    /// Checks that there are several regions, and that each node is in one of them.
    fn check_nodes(&self, problems: &mut Problems, nodes: u16, last: u16) {
        let path = Path::root().key("nodes");
        if self.nodes.len() < 2 {
            problems
                .add(path.clone(), "there is only one region, so there is no distance to simulate")
                .help("name two regions or more, such as `{ eu: [n1, n2], us: [n3] }`");
        }

        let named: Vec<NodeId> = self.nodes.values().flatten().copied().collect();
        for node in NodeId::first(nodes.max(last)) {
            let message = match named.iter().filter(|other| **other == node).count() {
                0 if node.0 <= nodes => format!("`{node}` is in no region"),
                0 | 1 => continue,
                _ => format!("`{node}` is in several regions"),
            };
            problems.add(path.clone(), message).help("name every node once");
        }

        if let Some(node) = named.iter().find(|node| node.0 > last) {
            problems
                .add(path, format!("the cluster has no node `{node}`"))
                .help(format!("the cluster has `n1` to `n{last}`"));
        }
    }

    /// Checks that each pair of regions has a valid round trip, and that each key names such a pair.
    fn check_distances(&self, problems: &mut Problems) {
        let path = Path::root().key("round-trip");
        let pairs = self.pairs();
        for &(first, second) in &pairs {
            if between(&self.round_trip, (first, second)).is_none() {
                let message = format!("the round trip between `{first}` and `{second}` is missing");
                problems
                    .add(path.clone(), message)
                    .help(format!("for example, add `{first}-{second}: 80ms`"));
            }
        }

        let round_trips = self.round_trip.keys().map(|key| ("round-trip", key));
        let bandwidths = self.bandwidth.keys().map(|key| ("bandwidth", key));
        for (map, key) in round_trips.chain(bandwidths) {
            if !pairs.iter().any(|(first, second)| is_pair(key, first, second)) {
                problems
                    .add(Path::root().key(map), format!("`{key}` does not name two regions"))
                    .help("write two regions with a hyphen between them, such as `eu-us`");
            }
        }

        for (pair, time) in &self.round_trip {
            if time.is_zero() || *time > ROUND_TRIP_MAX {
                problems
                    .add(path.clone(), format!("a round trip `{pair}` of {time} is out of range"))
                    .help(format!("write 1ms to {ROUND_TRIP_MAX}"));
            }
        }
    }
}

impl fmt::Display for Regions {
    /// Formats the regions as "eu n1+n2, us n3; eu-us 80ms".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut regions = Vec::new();
        for (region, nodes) in &self.nodes {
            let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
            regions.push(format!("{region} {}", names.join("+")));
        }

        let mut distances = Vec::new();
        for ((first, second), time) in self.round_trips() {
            distances.push(format!("{first}-{second} {time}"));
        }
        write!(f, "{}; {}", regions.join(", "), distances.join(", "))
    }
}

fn is_pair(key: &str, first: &str, second: &str) -> bool {
    key == format!("{first}-{second}") || key == format!("{second}-{first}")
}

/// Looks up a pair of regions in either order.
fn between<'m, T>(map: &'m BTreeMap<String, T>, pair: (&String, &String)) -> Option<&'m T> {
    map.iter().find(|(key, _)| is_pair(key, pair.0, pair.1)).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn regions(text: &str) -> Regions {
        splitbrain_config::parse("regions", text).unwrap().0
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
