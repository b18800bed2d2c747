//! Write latency by region, and the lower bound that the distances between regions impose on it.
//!
//! We group successful writes by the leader's region when they completed, and by the receiving
//! node's region. Writes that complete without exactly one leader are left out.
//!
//! For example, if three nodes are in three regions, each 50 ms from the others, a write sent to
//! the leader from its own region takes at least one 50 ms round trip. Sent through a follower, it
//! takes at least 100 ms.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::RegionsRecord;

use super::cluster::ClusterHistory;
use super::latency::{Latencies, latency};

/// The writes for one pair of leader region and receiving region.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// The number of writes.
    pub count: u64,
    /// The writes' latencies.
    pub latencies: Latencies,
}

/// Groups a history's writes by (leader's region, receiving node's region).
pub fn writes<'r>(
    history: &History,
    cluster: &ClusterHistory,
    regions: &'r RegionsRecord,
) -> BTreeMap<(&'r str, &'r str), Writes> {
    let mut all: BTreeMap<(&str, &str), Writes> = BTreeMap::new();
    for operation in history.operations.iter().filter(|op| !op.op.is_read()) {
        let Some(latency) = latency(operation) else { continue };
        let Some(completed) = operation.completed else { continue };

        let leaders = cluster.in_group(cluster.group_of(operation)).leaders(completed.at);
        let [leader] = leaders[..] else { continue };
        let asked = operation.first_node().and_then(|node| region_of(regions, node));
        let Some(between) = region_of(regions, leader).zip(asked) else { continue };

        let writes = all.entry(between).or_default();
        writes.count += 1;
        writes.latencies.add(latency);
    }
    all
}

fn region_of(regions: &RegionsRecord, node: NodeId) -> Option<&str> {
    let home = regions.nodes.iter().find(|(_, nodes)| nodes.contains(&node));
    home.map(|(region, _)| region.as_str())
}

/// Returns the configured round-trip time between two regions.
fn round_trip(regions: &RegionsRecord, from: &str, to: &str) -> Micros {
    let is_between = |(first, second): &(String, String)| {
        (first == from && second == to) || (first == to && second == from)
    };
    let distance = regions.distances.iter().find(|distance| is_between(&distance.between));
    distance.map_or(Micros(0), |distance| distance.planned)
}

/// Returns the lower bound on a write's latency: the round trips from the client to the receiving
/// node, from there to the leader, and from the leader to the nearest majority.
pub fn at_least(regions: &RegionsRecord, (leader, asked): (&str, &str), nodes: u16) -> Micros {
    let homes = NodeId::first(nodes).filter_map(|node| region_of(regions, node));
    let mut distances: Vec<Micros> =
        homes.map(|region| round_trip(regions, leader, region)).collect();
    distances.sort_unstable();
    let majority = distances.get(usize::from(nodes / 2)).copied().unwrap_or_default();

    let clients = regions.clients.as_deref().unwrap_or(asked);
    let round_trips =
        [round_trip(regions, clients, asked), round_trip(regions, asked, leader), majority];
    Micros(round_trips.iter().map(|time| time.0).sum())
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{Events, HistoryBuilder};
    use splitbrain_record::{DistanceRecord, Role};

    use super::*;

    fn regions() -> RegionsRecord {
        let distance = |one: &str, other: &str, asked| DistanceRecord {
            between: (one.into(), other.into()),
            planned: Micros(asked),
            measured: None,
        };
        RegionsRecord {
            nodes: BTreeMap::from([
                ("asia".to_string(), vec![NodeId(3)]),
                ("eu".to_string(), vec![NodeId(1)]),
                ("us".to_string(), vec![NodeId(2)]),
            ]),
            distances: vec![
                distance("asia", "eu", 160_000),
                distance("asia", "us", 120_000),
                distance("eu", "us", 80_000),
            ],
            clients: None,
        }
    }

    #[test]
    fn writes_are_grouped_by_the_regions_of_leader_and_receiver() {
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(0, 3, Role::Follower);
        events.role(500_000, 1, Role::Follower).role(500_000, 3, Role::Leader);
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000, 83_000);
        builder.write(0, 2, "r0", 2, 100_000, 184_000);
        builder.write(0, 1, "r0", 3, 499_000, 630_000);
        builder.read(1, 2, "r0", Some(1), 100_000, 101_000);
        let regions = regions();
        let cluster = ClusterHistory::reconstruct(3, &events.records(), &[]);
        let writes = writes(&builder.history(), &cluster, &regions);
        let medians: Vec<_> = writes
            .iter()
            .map(|(between, writes)| {
                (*between, writes.count, writes.latencies.record().p50.unwrap().0 / 1000)
            })
            .collect();
        assert_eq!(
            medians,
            [(("asia", "eu"), 1, 131), (("eu", "eu"), 1, 82), (("eu", "us"), 1, 84)]
        );
    }

    #[test]
    fn a_write_goes_to_the_leader_and_from_there_to_the_nearest_majority() {
        let regions = regions();
        let far = ["asia", "eu", "us"].map(|leader| at_least(&regions, (leader, leader), 3).0);
        assert_eq!(far, [120_000, 80_000, 80_000]);
        assert_eq!(at_least(&regions, ("eu", "asia"), 3).0, 240_000);
        let far = RegionsRecord { clients: Some("us".to_string()), ..regions };
        assert_eq!(at_least(&far, ("eu", "asia"), 3).0, 360_000);
    }
}
