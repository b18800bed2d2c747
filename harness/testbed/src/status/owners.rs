//! Tracks which group owns each key in a sharded store.
//!
//! Keys can move, and a workload can have thousands, so we can't poll them all. Instead, we ask the
//! store about a key when a client uses it, unless we asked recently. For example, if a client
//! writes `k7` and the store now names group 2 instead of group 1, we emit an event that says the
//! key moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};
use splitbrain_record::Event;
use splitbrain_targets::{GroupId, RequestError, Target, Topology};
use tokio::sync::watch;

use super::ClusterStatus;
use super::poller::INTERVAL;
use crate::clock::micros;
use crate::events::EventLog;

/// How long a response counts as recent.
const RECENT: Duration = Duration::from_millis(200);

/// The latest known owner of each key.
#[derive(Debug, Default)]
pub struct Owners {
    table: Mutex<OwnerTable>,
}

#[derive(Debug, Default)]
struct OwnerTable {
    /// The last response for each key.
    known: BTreeMap<Key, Answer>,
    /// The keys to ask about next.
    due: BTreeSet<Key>,
    /// The keys that we ask about even if no client uses them.
    watched: BTreeSet<Key>,
    /// The error from the last failed request.
    error: Option<String>,
}

/// The owner that the store named for a key.
#[derive(Clone, Copy, Debug)]
struct Answer {
    group: GroupId,
    /// When the request was sent.
    asked: Instant,
}

impl OwnerTable {
    fn request(&mut self, key: &Key) {
        if self.known.get(key).is_none_or(|answer| answer.asked.elapsed() >= RECENT) {
            self.due.insert(key.clone());
        }
    }

    /// Requests the watched keys, and returns all keys that are due.
    fn collect_due(&mut self) -> BTreeSet<Key> {
        for key in self.watched.clone() {
            self.request(&key);
        }
        self.due.clone()
    }

    /// Stores a response, and emits an event if it is the first for this key or the key has moved.
    fn record(&mut self, key: Key, answer: Answer, events: &EventLog) {
        self.due.remove(&key);
        let previous = self.known.insert(key.clone(), answer);
        if previous.is_some_and(|previous| previous.group == answer.group) {
            return;
        }

        // The key moved at some point after the previous request.
        let age = previous.map(|previous| micros(previous.asked.elapsed()));
        let moved_after = age.map(|age| Micros(events.now().0.saturating_sub(age.0)));
        events.emit(Event::Owner { key, group: answer.group, moved_after });
    }
}

impl Owners {
    /// Returns the last known owner of a key.
    pub fn get(&self, key: &Key) -> Option<GroupId> {
        self.table.lock().known.get(key).map(|answer| answer.group)
    }

    /// Returns the groups that are known to own a key.
    pub fn groups(&self) -> BTreeSet<GroupId> {
        self.table.lock().known.values().map(|answer| answer.group).collect()
    }

    /// Makes the poller ask about a key, unless the last response is recent.
    pub fn request(&self, key: &Key) {
        self.table.lock().request(key);
    }

    /// Makes the poller ask again about every key whose owner is known.
    pub fn request_all(&self) {
        let OwnerTable { known, due, .. } = &mut *self.table.lock();
        due.extend(known.keys().cloned());
    }

    /// Makes the poller ask about a key regularly from now on.
    pub fn watch(&self, key: &Key) {
        self.table.lock().watched.insert(key.clone());
    }

    /// Asks about these keys, and waits until each has a recent response. Waits at most `bound` per
    /// key.
    ///
    /// # Errors
    ///
    /// If a key gets no response in time. The message names the first such key, and the last error.
    pub async fn refresh(&self, keys: &[&Key], bound: Duration) -> anyhow::Result<()> {
        for key in keys {
            self.request(key);
        }

        // Wait in sorted order, which is the order the poller asks in.
        for key in keys.iter().collect::<BTreeSet<_>>() {
            let began = Instant::now();
            while self.table.lock().due.contains(*key) {
                if began.elapsed() >= bound {
                    let last_error = self.table.lock().error.clone();
                    let why = last_error.unwrap_or("no node has a replica".into());
                    bail!("the owner of {key} is unknown: {why}");
                }
                tokio::time::sleep(INTERVAL / 10).await;
            }
        }
        Ok(())
    }

    /// Keeps a sharded store's owner table up to date. For each key that is "due", we ask a node
    /// which group owns it, one key at a time. A key stays due until a node responds. Never
    /// returns.
    pub(super) async fn poll(
        self: Arc<Self>,
        target: Arc<Target>,
        topology: Arc<Topology>,
        mut status: watch::Receiver<ClusterStatus>,
        events: Arc<EventLog>,
    ) {
        let timeout = target.description().timeouts().status;
        // The number of failed requests for each key. Each attempt goes to the next node.
        let mut failures = BTreeMap::<Key, usize>::new();

        loop {
            let due = self.table.lock().collect_due();
            for key in due {
                // The responding nodes, starting with the node that is most likely to know.
                let nodes = informed_first(&status.borrow(), &key);
                let attempt = failures.remove(&key).unwrap_or(0);
                if nodes.is_empty() {
                    break;
                }
                let node = nodes[attempt % nodes.len()];

                let asked = Instant::now();
                // A node that was just paused must not hold up the requests for all other keys.
                let owner = tokio::select! {
                    owner = target.owner(&topology, node, &key, timeout) => owner,
                    _ = status.wait_for(|status| !status.answers(node)) => Err(RequestError::Transient("no response".to_string())),
                };

                match owner {
                    Ok(group) => self.table.lock().record(key, Answer { group, asked }, &events),
                    Err(why) => {
                        self.table.lock().error = Some(format!("`owner` at {node}: {why}"));
                        failures.insert(key, attempt + 1);
                    }
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Returns the responding nodes that hold data. The leader for the key's last known owner comes
/// first, because other nodes may learn about a move much later.
fn informed_first(status: &ClusterStatus, key: &Key) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = status.all_replicas().map(|(node, _)| node).collect();
    nodes.dedup();
    let leader = status.leader_of(key);
    nodes.sort_by_key(|node| Some(*node) != leader);
    nodes
}
