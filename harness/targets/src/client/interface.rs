//! What a workload needs from a client, however that client reaches the store.

use async_trait::async_trait;
use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_record::Exchange;

/// One logical client's connection to one node.
#[async_trait]
pub trait Client: Send {
    /// Executes one operation, without retries. Every uncertain result is [`Outcome::Info`].
    async fn call(&mut self, op: &Op) -> Outcome;

    /// Executes a final read. Final reads decide what was lost, so this returns the newest value
    /// even if the target is configured for stale reads.
    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.call(op).await
    }

    /// Returns the node that the last operation ended up at, if the client followed a redirect.
    /// This is one of the `routes` passed to [`Target::client`](crate::Target::client).
    fn redirected_to(&self) -> Option<NodeId> {
        None
    }

    /// Returns the store's last response, for error messages.
    fn last_answer(&self) -> String {
        "no text".to_string()
    }

    /// Returns the last operation's requests and responses, once.
    fn take_exchanges(&mut self) -> Vec<Exchange> {
        Vec::new()
    }

    /// Returns whether the last operation was a listing whose keys changed between its pages.
    fn is_torn(&self) -> bool {
        false
    }

    /// Returns a `curl` command that sends the same request, if the store uses HTTP.
    fn as_curl(&self, _op: &Op) -> Option<String> {
        None
    }

    /// Returns this client's session position, in the store's own format.
    fn session_position(&self) -> Option<String> {
        None
    }

    /// Resumes a session at this position.
    fn resume_session(&mut self, _position: Option<String>) {}
}
