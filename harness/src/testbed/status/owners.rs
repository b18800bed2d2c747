//! Which group of a sharded store owns each key.
//!
//! Keys can move, and a workload can have thousands. So the store is asked about a key when a client
//! uses it, unless the last answer is recent. Each new answer is an event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use splitbrain_reports::record::Event;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{Key, NodeId};
use tokio::sync::watch;

use super::ClusterStatus;
use super::poller::INTERVAL;
use crate::store::{GroupId, Target, Topology};
use crate::testbed::clock::micros;
use crate::testbed::events::EventLog;

/// The time for which an answer counts as recent.
const RECENT: Duration = Duration::from_millis(200);

/// The latest known owner of each key.
#[derive(Debug, Default)]
pub struct Owners(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The last answer for each key, and when it was requested.
    known: BTreeMap<Key, (GroupId, Instant)>,
    /// The keys to ask about next.
    due: BTreeSet<Key>,
    /// The keys that are asked about even if no client uses them.
    watched: BTreeSet<Key>,
    /// Why the last request without an answer failed.
    error: Option<String>,
}

impl State {
    fn request(&mut self, key: &Key) {
        if self.known.get(key).is_none_or(|(_, asked)| asked.elapsed() >= RECENT) {
            self.due.insert(key.clone());
        }
    }
}

impl Owners {
    /// Returns the last known owner of a key.
    pub fn of(&self, key: &Key) -> Option<GroupId> {
        self.state().known.get(key).map(|(group, _)| *group)
    }

    /// Returns the groups that are known to own a key.
    pub fn groups(&self) -> BTreeSet<GroupId> {
        self.state().known.values().map(|(group, _)| *group).collect()
    }

    /// Makes the poller ask about a key, unless the last answer is recent.
    pub fn request(&self, key: &Key) {
        self.state().request(key);
    }

    /// Makes the poller ask again about every key whose owner is known.
    pub fn request_all(&self) {
        let State { known, due, .. } = &mut *self.state();
        due.extend(known.keys().cloned());
    }

    /// Makes the poller ask about a key regularly from now on.
    pub fn watch(&self, key: &Key) {
        self.state().watched.insert(key.clone());
    }

    /// Asks about these keys, and waits until all have a recent answer, at most `bound` for each.
    ///
    /// # Errors
    ///
    /// A message with the first key that has none, and the last error.
    pub async fn refresh(&self, keys: &[&Key], bound: Duration) -> Result<(), String> {
        keys.iter().for_each(|key| self.request(key));
        // In the order in which they are asked.
        for key in BTreeSet::from_iter(keys) {
            let began = Instant::now();
            while self.state().due.contains(*key) {
                if began.elapsed() >= bound {
                    let why = self.state().error.clone().unwrap_or("no node has a replica".into());
                    return Err(format!("the owner of {key} is unknown: {why}"));
                }
                tokio::time::sleep(INTERVAL / 10).await;
            }
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder of this lock panics")
    }

    /// Asks about the keys that are due, one at a time. Never returns.
    pub(super) async fn poll(
        self: Arc<Self>,
        target: Arc<Target>,
        topology: Arc<Topology>,
        mut status: watch::Receiver<ClusterStatus>,
        events: Arc<EventLog>,
    ) {
        let timeout = target.description().timeouts().status;
        let mut failures = BTreeMap::<Key, usize>::new();
        loop {
            let due = {
                let mut state = self.state();
                state.watched.clone().iter().for_each(|key| state.request(key));
                state.due.clone()
            };
            for key in due {
                let nodes = informed_first(&status.borrow(), &key);
                let attempt = failures.remove(&key).unwrap_or(0);
                let Some(node) = attempt.checked_rem(nodes.len()).map(|index| nodes[index]) else {
                    break;
                };
                let asked = Instant::now();
                // A node that has just been paused must not hold up the questions about all other keys.
                let answer = tokio::select! {
                    answer = target.owner(&topology, node, &key, timeout) => answer,
                    _ = status.wait_for(|status| !status.answers(node)) => Err("no answer".to_string()),
                };
                let mut state = self.state();
                match answer {
                    Ok(group) => {
                        state.due.remove(&key);
                        let before = state.known.insert(key.clone(), (group, asked));
                        if before.is_none_or(|(before, _)| before != group) {
                            let age = before.map(|(_, asked)| micros(asked.elapsed()));
                            let moved_after =
                                age.map(|age| Micros(events.now().0.saturating_sub(age.0)));
                            events.emit(Event::Owner { key, group, moved_after });
                        }
                    }
                    Err(why) => {
                        state.error = Some(format!("`owner` at {node}: {why}"));
                        failures.insert(key, attempt + 1);
                    }
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Returns the nodes that answer and hold data. The leader of the key's last owner is first, because
/// other nodes can learn of a move much later.
fn informed_first(status: &ClusterStatus, key: &Key) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = status.all_replicas().map(|(node, _)| node).collect();
    nodes.dedup();
    let leader = status.leader_of(key);
    nodes.sort_by_key(|node| Some(*node) != leader);
    nodes
}
