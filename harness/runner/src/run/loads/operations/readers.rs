//! Clients that only read, so that every node keeps getting reads even if its writes hang.
//!
//! For example, a leader that is cut off can't commit anything, so its clients soon all wait for a
//! write. Nobody would notice that it still serves reads after a new leader has overwritten its
//! data. Jepsen reserves some clients for reads for the same reason (`gen/reserve`).
//!
//! Each node has one reader. It only steps in while another client is stuck at that node, so a
//! healthy cluster gets just the load that the suite asks for. It reads the key that was written
//! last, because that is the one a deposed leader is sure to have missed.

use crate::run::shared::clients::ClientPool;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use splitbrain_history::operation::{Key, NodeId, Op, Outcome};
use splitbrain_history::{Micros, Origin};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// A reader's pause between reads. Also how long another client must be stuck before it begins.
const INTERVAL: Duration = Duration::from_millis(100);

/// One workload's readers.
pub(crate) struct Readers {
    clients: Arc<ClientPool>,
    pub(super) nodes: Vec<NodeId>,
    pub(super) activity: Mutex<Activity>,
}

/// What the ordinary clients are doing.
#[derive(Default)]
pub(super) struct Activity {
    /// The requests that clients are waiting for, by the client's slot.
    pending: BTreeMap<usize, Request>,
    latest_read: Option<Op>,
    /// The key of the most recently acknowledged write.
    latest_written: Option<Key>,
}

struct Request {
    node: NodeId,
    sent: Instant,
}

impl Readers {
    pub(super) fn new(clients: Arc<ClientPool>, nodes: Vec<NodeId>) -> Readers {
        Readers { clients, nodes, activity: Mutex::default() }
    }

    /// Runs the reader at `node` until `stop` becomes true.
    pub(super) async fn read_at(
        &self,
        node: NodeId,
        mut stop: watch::Receiver<bool>,
    ) -> anyhow::Result<()> {
        let mut connection = None;
        while timeout(INTERVAL, stop.wait_for(|stop| *stop)).await.is_err() {
            let Some(read) = self.activity.lock().due_read(node, Instant::now()) else { continue };
            let reader = match &mut connection {
                Some(reader) => reader,
                None => connection.insert(self.clients.worker(node).await?),
            };
            reader.call(&read, Origin::Load(Micros(0))).await;
        }
        Ok(())
    }
}

impl Activity {
    /// Notes that the client in `slot` is sending `op` to `node`.
    pub(super) fn sent(&mut self, slot: usize, node: NodeId, op: &Op, now: Instant) {
        // A watch or a poll may wait on a healthy node. It also continues from one client's
        // position, so no other client can repeat it.
        if matches!(op, Op::Watch { .. } | Op::Poll { .. }) {
            return;
        }

        self.pending.insert(slot, Request { node, sent: now });
        if op.is_read() {
            self.latest_read = Some(op.clone());
        }
    }

    /// Notes that the client in `slot` is no longer waiting for `op`.
    pub(super) fn completed(&mut self, slot: usize, op: &Op, outcome: &Outcome) {
        self.pending.remove(&slot);

        if let Op::Write { key, .. } | Op::CompareAndSet { key, .. } = op
            && op.is_acknowledged_write(outcome)
        {
            self.latest_written = Some(key.clone());
        }
    }

    /// Returns a read for `node`, if a client is stuck there.
    fn due_read(&mut self, node: NodeId, now: Instant) -> Option<Op> {
        let is_stuck = |request: &Request| request.node == node && now - request.sent >= INTERVAL;
        if !self.pending.values().any(is_stuck) {
            return None;
        }

        match (self.latest_read.as_ref()?, &self.latest_written) {
            (Op::Read { consistency, .. }, Some(key)) => {
                Some(Op::Read { key: key.clone(), consistency: *consistency })
            }
            // A list returns the whole set, so we repeat it only once to keep the history small.
            (Op::List { .. }, _) => self.latest_read.take(),
            (read, _) => Some(read.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Consistency, Reply, Value};

    use super::*;

    const WRITTEN: Outcome = Outcome::Ok(Reply::Written);

    fn read(key: &str) -> Op {
        Op::Read { key: Key::new(key), consistency: Consistency::Linearizable }
    }

    fn write(key: &str) -> Op {
        Op::Write { key: Key::new(key), value: Value(1) }
    }

    #[test]
    fn a_reader_only_reads_while_a_client_is_stuck_at_its_node() {
        let start = Instant::now();
        let mut activity = Activity::default();
        activity.sent(0, NodeId(1), &write("r0"), start);
        activity.sent(1, NodeId(2), &read("r1"), start);

        assert_eq!(activity.due_read(NodeId(1), start), None);
        assert_eq!(activity.due_read(NodeId(1), start + INTERVAL), Some(read("r1")));
        assert_eq!(activity.due_read(NodeId(3), start + INTERVAL), None);

        activity.completed(0, &write("r0"), &WRITTEN);
        assert_eq!(activity.due_read(NodeId(1), start + INTERVAL), None);
    }

    #[test]
    fn a_reader_asks_for_the_key_that_another_node_just_wrote() {
        let start = Instant::now();
        let mut activity = Activity::default();
        activity.sent(0, NodeId(1), &read("r0"), start);
        activity.sent(1, NodeId(2), &write("r1-7"), start);
        activity.completed(1, &write("r1-7"), &WRITTEN);

        assert_eq!(activity.due_read(NodeId(1), start + INTERVAL), Some(read("r1-7")));
    }
}
