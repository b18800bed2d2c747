//! The recipe for leader election in the manual: each candidate watches the node just before its own,
//! so that a deletion wakes only one of them.

use std::time::Duration;

use splitbrain_drivers::OpError;
use tokio::time::{Instant, timeout_at};
use zookeeper_client::{Client, Error, EventType};

use super::{lock_node, queue_up_to};

/// How long a candidate waits before it withdraws. An operation must end within its timeout.
const PATIENCE: Duration = Duration::from_secs(1);

/// What a candidate does when the node that it watches is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// It lists the candidates again, as the recipe says.
    Recheck,
    /// It takes itself for the leader. That is wrong if its predecessor was waiting too.
    Assume,
}

impl Election {
    /// Waits until the candidate with this token leads. Returns `false` if that takes too long.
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
