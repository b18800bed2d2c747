//! Implements the `acknowledged-write` trigger, which starts a fault right after a write is
//! acknowledged.
//!
//! For example, a test may kill the leader after the 100th write. The client that made that write
//! waits here until the kill is active, so it can't send another operation in between. The
//! acknowledgement is already in the history by then, so the wait adds no latency and hides no
//! violation.

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use tokio::sync::{mpsc, watch};

/// Connects a run's clients to its `acknowledged-write` triggers, and to all who count writes.
#[derive(Default)]
pub struct Acknowledgements {
    /// One channel for each trigger that waits for an acknowledged write.
    triggers: Mutex<Vec<mpsc::UnboundedSender<HeldClient>>>,
    reports: watch::Sender<()>,
}

/// A client that sends no further operation until this is dropped.
pub(super) struct HeldClient {
    /// The node that acknowledged the write.
    pub node: NodeId,
    _release: mpsc::Sender<()>,
}

impl Acknowledgements {
    /// Holds every client after an acknowledged write, until the receiver is dropped.
    pub(super) fn hold(&self) -> mpsc::UnboundedReceiver<HeldClient> {
        let (trigger, clients) = mpsc::unbounded_channel();
        self.triggers.lock().push(trigger);
        clients
    }

    /// Returns a receiver that is notified of each later write. It holds no client.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.reports.subscribe()
    }

    /// Reports that `node` acknowledged a write, and waits until no trigger holds the client. Count
    /// the write first, because the subscribers then read the counts.
    pub async fn report(&self, node: NodeId) {
        self.reports.send_replace(());

        let mut released = {
            let mut triggers = self.triggers.lock();
            if triggers.is_empty() {
                return;
            }
            let (release, released) = mpsc::channel(1);
            let client = || HeldClient { node, _release: release.clone() };
            triggers.retain(|trigger| trigger.send(client()).is_ok());
            released
        };
        // Nothing is ever sent: this returns when every `HeldClient` has been dropped.
        released.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_subscriber_learns_of_a_write_without_holding_its_client() {
        let acknowledgements = Acknowledgements::default();
        let writes = acknowledgements.subscribe();
        assert!(!writes.has_changed().unwrap());

        assert!(acknowledgements.report(NodeId(1)).now_or_never().is_some());
        assert!(writes.has_changed().unwrap());
    }

    #[tokio::test]
    async fn a_client_waits_only_while_a_trigger_holds_it() {
        let acknowledgements = Acknowledgements::default();
        let mut clients = acknowledgements.hold();
        let mut client = pin!(acknowledgements.report(NodeId(2)));
        assert!(client.as_mut().now_or_never().is_none());
        let held = clients.recv().await.unwrap();
        drop(clients);
        assert_eq!(held.node, NodeId(2));
        assert!(client.as_mut().now_or_never().is_none());
        assert!(acknowledgements.report(NodeId(1)).now_or_never().is_some(), "another client");
        drop(held);
        assert!(client.now_or_never().is_some());
    }
}
