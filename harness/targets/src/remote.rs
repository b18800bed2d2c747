//! Lets a target reach nodes that run on other machines.
//!
//! We send templates unexpanded and expand them on the other side, because paths, programs and
//! users differ between machines.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{Key, NodeId};

use super::description::request::Request;
use super::{RequestError, Target, Topology};

/// Executes requests on a node's machine.
#[async_trait]
pub trait RemoteNodes: Send + Sync {
    /// Calls [`Target::answer`] on the node's machine, and returns its result.
    async fn ask(&self, question: Question) -> Result<(u16, String), RequestError>;

    /// Expands a command line on the node's machine, runs it, and returns its exit code and output.
    async fn run(&self, node: NodeId, line: &str, limit: Duration)
    -> anyhow::Result<(u16, String)>;
}

/// A request to execute remotely, with its placeholder values.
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
    /// Returns whether the request must run on the node's machine: a command, a log search, or a
    /// test for an open port.
    pub(super) fn needs_host(&self) -> bool {
        self.driver.is_none() && self.line().is_none()
    }
}

impl Target {
    /// Executes a request that another machine sent us. On success, returns the response's status
    /// and text.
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
