//! The interface through which a target reaches the machines of its nodes, if they are not on this one.
//!
//! Templates cross it unexpanded, because paths, programs and users differ between machines.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{Key, NodeId};

use super::description::request::Request;
use super::{RequestError, Target, Topology};

/// Executes requests on the machine of a node.
#[async_trait]
pub trait RemoteNodes: Send + Sync {
    /// Returns the result of [`Target::answer`] on that machine.
    async fn ask(&self, question: Question) -> Result<(u16, String), RequestError>;

    /// Expands a command line on that machine, runs it, and returns its exit code and output.
    async fn run(&self, node: NodeId, line: &str, limit: Duration)
    -> anyhow::Result<(u16, String)>;
}

/// A request with the values of its placeholders.
#[derive(Debug, Serialize, Deserialize)]
pub struct Question {
    /// The node to ask.
    pub node: NodeId,
    pub(super) request: Request,
    pub(super) member: Option<NodeId>,
    pub(super) key: Option<String>,
    pub(super) limit: Duration,
}

impl Request {
    /// Returns whether only the node's machine can answer: for a command, a log, or a test whether a port
    /// is open.
    pub(super) fn needs_host(&self) -> bool {
        self.driver.is_none() && self.line().is_none()
    }
}

impl Target {
    /// Executes a request from another machine, and returns the status and the text of a successful answer.
    pub async fn answer(
        &self,
        topology: &Topology,
        question: &Question,
    ) -> Result<(u16, String), RequestError> {
        let Question { node, request, member, key, limit } = question;
        let key = key.as_deref().map(Key::new);
        let answer =
            self.ask_about(key.as_ref(), request, topology, *node, *member, *limit).await?;
        Ok((answer.status, answer.text))
    }
}
