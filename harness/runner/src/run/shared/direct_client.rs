//! A client that connects directly, without a proxy, and records its operations as probes.

use crate::run::shared::recorder::Recorder;
use crate::run::shared::recorder::Route;

use std::sync::Arc;

use async_trait::async_trait;
use splitbrain_history::Origin;
use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_record::Invocation;
use splitbrain_targets::Client;

/// A client for one node, used by the preflight and for sampling replicas.
pub(crate) struct DirectClient {
    pub client: Box<dyn Client>,
    pub node: NodeId,
    pub recorder: Arc<Recorder>,
}

impl DirectClient {
    fn complete(&mut self, invocation: Invocation, outcome: Outcome) -> Outcome {
        let node = self.client.redirected_to().unwrap_or(self.node);
        self.recorder.complete(invocation.client, Route { node, ..Route::to(self.node) }, &outcome);
        self.recorder.exchanges.add(invocation, self.client.take_exchanges());
        outcome
    }

    /// Records the invocation. Each call gets its own ID, because a cancelled call stays open in
    /// the history.
    fn invoke(&self, op: &Op) -> Invocation {
        self.recorder.invoke(self.recorder.next_probe_id(), self.node, Origin::Probe, op)
    }
}

#[async_trait]
impl Client for DirectClient {
    async fn call(&mut self, op: &Op) -> Outcome {
        let invocation = self.invoke(op);
        let outcome = self.client.call(op).await;
        self.complete(invocation, outcome)
    }

    async fn call_final(&mut self, op: &Op) -> Outcome {
        let invocation = self.invoke(op);
        let outcome = self.client.call_final(op).await;
        self.complete(invocation, outcome)
    }

    fn redirected_to(&self) -> Option<NodeId> {
        self.client.redirected_to()
    }

    fn last_answer(&self) -> String {
        self.client.last_answer()
    }

    fn as_curl(&self, op: &Op) -> Option<String> {
        self.client.as_curl(op)
    }
}
