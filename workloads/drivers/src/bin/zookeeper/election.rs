//! The leader election recipe from the ZooKeeper manual. Each candidate watches the node just
//! before its own, so that a deletion wakes only one candidate.
//!
//! For example, with candidates 1, 2 and 3, candidate 3 watches 2. If 2 gives up, 3 wakes up and
//! must list the candidates again, because 1 still leads. Skipping that step is a classic bug,
//! which `--election assume` reproduces.

use std::time::Duration;

use splitbrain_drivers::OpError;
use tokio::time::{Instant, timeout_at};
use zookeeper_client::{Client, Error, EventType};

use super::{lock_node, queue_up_to};

/// How long a candidate waits before it withdraws, so that the operation finishes within its
/// timeout.
const PATIENCE: Duration = Duration::from_secs(1);

/// What a candidate does when the node that it watches is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// List the candidates again, as the recipe says.
    Recheck,
    /// Assume that it's now the leader. This is wrong if its predecessor was also just waiting.
    Assume,
}

impl Election {
    /// Waits until the candidate with this token is the leader. Returns `false` if that takes too
    /// long.
    pub async fn wins(self, session: &Client, lock: &str, token: u64) -> Result<bool, OpError> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let queue = queue_up_to(session, lock, token).await?;
            let [.., previous, _own] = queue[..] else {
                return Ok(true);
            };

            // Unlike `exists`, a read leaves no watch behind if the node is already gone.
            let predecessor = lock_node(lock, previous.holder, previous.token);
            let watcher = match session.get_and_watch_data(&predecessor).await {
                Ok((_, _, watcher)) => watcher,
                Err(Error::NoNode) => continue,
                Err(error) => return Err(error.into()),
            };

            let Ok(event) = timeout_at(deadline, watcher.changed()).await else {
                return Ok(false);
            };
            // A renewal writes to the node, which fires the watch too.
            if self == Election::Assume && event.event_type == EventType::NodeDeleted {
                return Ok(true);
            }
        }
    }
}
