//! The client for stores with a protocol of their own, which sends its operations through a [`Driver`].
//!
//! docs/reference/drivers.md defines the protocol. If a response violates it, we blame the driver
//! and record the outcome as unknown. We hold the store responsible for the contents of a
//! successful response.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::{NodeId, Op, Outcome, Reason};
use splitbrain_record::Exchange;

use super::interface::Client;
use super::protocol::{decode_answer, encode_operation};
use super::transcript::{Transcript, abridged};
use crate::driver::{Driver, DriverNode, excerpt};
use crate::topology::Topology;

impl Driver {
    /// Returns a client for the node at `address` that doesn't follow redirects. `limit` is the
    /// timeout per operation.
    pub fn client(self: &Arc<Self>, address: SocketAddr, limit: Duration) -> Box<dyn Client> {
        Box::new(DriverClient::new(self.clone(), address, None, limit))
    }

    /// Executes one operation at `address`, which is a node or its proxy. `is_final` marks a final
    /// read, which must return the newest value.
    pub async fn ask(
        &self,
        address: SocketAddr,
        op: &Op,
        is_final: bool,
        limit: Duration,
    ) -> Outcome {
        let request = encode_operation(op, is_final, 0);
        let answer = self.exchange(address, request, None, limit + op.wait()).await;
        self.outcome(op, answer)
    }

    /// Converts the driver's response to `op` into an outcome. `None` means that it didn't respond.
    fn outcome(&self, op: &Op, answer: Option<Json>) -> Outcome {
        let Some(answer) = answer else {
            return Outcome::Info(Reason::new("driver-silent"));
        };

        let text = answer.to_string();
        decode_answer(op, answer, &text).unwrap_or_else(|| {
            self.blame(format!("it returned {} for `{op}`", excerpt(&text)));
            Outcome::Info(Reason::new("driver-broken"))
        })
    }
}

impl DriverNode {
    /// Builds the table, with one entry for each of the client's routes.
    pub(crate) fn table(
        topology: &Topology,
        routes: &BTreeMap<NodeId, SocketAddr>,
    ) -> Vec<DriverNode> {
        let mut table = Vec::new();
        for (&name, &proxy) in routes {
            let endpoints = &topology.nodes[&name];
            let mut addresses = BTreeSet::from([endpoints.client, endpoints.peer]);
            addresses.extend(endpoints.advertised);
            addresses
                .extend(endpoints.ports.values().flat_map(|port| [port.listen, port.advertised]));
            table.push(DriverNode { name, addresses, proxy });
        }
        table
    }
}

/// One logical client that sends its operations through a driver.
pub(crate) struct DriverClient {
    driver: Arc<Driver>,
    address: SocketAddr,
    /// `None` unless the driver follows redirects.
    nodes: Option<Vec<DriverNode>>,
    limit: Duration,
    /// The node that the last response named in `by`.
    redirected_to: Option<NodeId>,
    /// The start and the end of the driver's response to the last operation.
    last: Option<String>,
    transcript: Transcript,
    /// The highest position that this client has seen in a response. Session reads send it back.
    seen: u64,
}

#[async_trait]
impl Client for DriverClient {
    fn session_position(&self) -> Option<String> {
        (self.seen > 0).then(|| self.seen.to_string())
    }

    fn resume_session(&mut self, position: Option<String>) {
        self.seen = position.and_then(|position| position.parse().ok()).unwrap_or(0);
    }

    async fn call(&mut self, op: &Op) -> Outcome {
        self.ask(op, false).await
    }

    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.ask(op, true).await
    }

    fn redirected_to(&self) -> Option<NodeId> {
        self.redirected_to
    }

    fn last_answer(&self) -> String {
        self.last.as_ref().map_or("nothing".to_string(), |answer| format!("{answer:.300}"))
    }

    fn take_exchanges(&mut self) -> Vec<Exchange> {
        self.transcript.take()
    }
}

impl DriverClient {
    /// Creates a client for the node at `address`. If `nodes` is given, the driver follows
    /// redirects.
    pub(crate) fn new(
        driver: Arc<Driver>,
        address: SocketAddr,
        nodes: Option<Vec<DriverNode>>,
        limit: Duration,
    ) -> DriverClient {
        DriverClient {
            driver,
            address,
            nodes,
            limit,
            redirected_to: None,
            last: None,
            transcript: Transcript::default(),
            seen: 0,
        }
    }

    async fn ask(&mut self, op: &Op, is_final: bool) -> Outcome {
        let request = encode_operation(op, is_final, self.seen);
        let limit = self.limit + op.wait();
        let sent = abridged(&request.to_string());
        let answer =
            self.driver.exchange(self.address, request, self.nodes.as_deref(), limit).await;

        self.last = answer.as_ref().map(|answer| abridged(&answer.to_string()));
        self.transcript = Transcript::default();
        self.transcript.add(sent, self.last.clone());

        let seen = answer.as_ref().and_then(|answer| answer["seen"].as_u64());
        self.seen = self.seen.max(seen.unwrap_or(0));

        let by = answer.as_ref().and_then(|answer| answer.get("by")).filter(|by| !by.is_null());
        self.redirected_to = by.and_then(|by| self.node_named(by));
        if let (Some(by), None) = (by, self.redirected_to) {
            let what =
                format!("it responded to `{op}` with \"by\":{by}, which is not a name in `nodes`");
            self.driver.blame(what);
            return Outcome::Info(Reason::new("driver-broken"));
        }

        self.driver.outcome(op, answer)
    }

    fn node_named(&self, name: &Json) -> Option<NodeId> {
        self.nodes.iter().flatten().map(|node| node.name).find(|node| *name == json!(node))
    }
}
