//! Clients that only read, so that every node keeps getting reads even if its writes hang.
//!
//! For example, a leader that is cut off can't commit anything, so its clients soon all wait for a
//! write. Nobody would notice that it still serves reads after a new leader has overwritten its
//! data. Jepsen reserves some clients for reads for the same reason (`gen/reserve`).
//!
//! Each node has one reader. It only steps in while the node's other clients are stuck, so a
//! healthy cluster gets just the load that the suite asks for. It repeats the workload's latest
//! read, which is for a key that is still being written.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use splitbrain_history::operation::{NodeId, Op};
use splitbrain_history::{Micros, Origin};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::clients::ClientPool;

/// A reader's pause between reads. Also how long the other clients must be stuck before it begins.
const INTERVAL: Duration = Duration::from_millis(100);

/// One workload's readers.
pub(in crate::run) struct Readers {
    clients: Arc<ClientPool>,
    pub(super) nodes: Vec<NodeId>,
    pub(super) activity: Mutex<Activity>,
}

/// What the ordinary clients are doing.
#[derive(Default)]
pub(super) struct Activity {
    /// Each client's state, by its slot.
    clients: BTreeMap<usize, ClientState>,
    latest_read: Option<Op>,
}

struct ClientState {
    node: NodeId,
    /// When the client sent the operation that it is waiting for.
    waiting_since: Option<Instant>,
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
        self.clients.insert(slot, ClientState { node, waiting_since: Some(now) });

        // A watch or a poll continues from one client's position, so no other client can repeat it.
        if op.is_read() && !matches!(op, Op::Watch { .. } | Op::Poll { .. }) {
            self.latest_read = Some(op.clone());
        }
    }

    /// Notes that the client in `slot` is no longer waiting.
    pub(super) fn completed(&mut self, slot: usize) {
        self.clients.entry(slot).and_modify(|client| client.waiting_since = None);
    }

    /// Returns a read for `node`, if it has clients and all of them are stuck.
    fn due_read(&mut self, node: NodeId, now: Instant) -> Option<Op> {
        let own = self.clients.values().filter(|client| client.node == node);
        let last_sent = own.map(|client| client.waiting_since.unwrap_or(now)).max()?;
        if now - last_sent < INTERVAL {
            return None;
        }

        // A list returns the whole set, so we repeat it only once to keep the history small.
        let list = self.latest_read.take_if(|read| matches!(read, Op::List { .. }));
        list.or_else(|| self.latest_read.clone())
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Consistency, Key, Value};

    use super::*;

    #[test]
    fn a_reader_repeats_the_latest_read_while_all_clients_at_its_node_are_stuck() {
        let write = Op::Write { key: Key::new("r0"), value: Value(1) };
        let read = Op::Read { key: Key::new("r0"), consistency: Consistency::Linearizable };
        let start = Instant::now();

        let mut activity = Activity::default();
        activity.sent(0, NodeId(1), &write, start);
        activity.sent(1, NodeId(1), &write, start);
        activity.sent(2, NodeId(2), &read, start);
        assert_eq!(activity.due_read(NodeId(1), start), None);
        assert_eq!(activity.due_read(NodeId(1), start + INTERVAL), Some(read));

        activity.completed(1);
        assert_eq!(activity.due_read(NodeId(1), start + INTERVAL), None);
    }
}
