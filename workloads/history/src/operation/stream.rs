//! What watches and polls return, and how a client continues them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Key, Op, Reply, Value};

/// A change to a key, as a watch reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// The change's position. Revisions are unique, and increase with every change.
    pub revision: u64,
    /// The key that changed.
    pub key: Key,
    /// The new value; `None` if the key was deleted.
    pub value: Option<Value>,
}

/// What an [`Op::Watch`] returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Watched {
    /// The events in delivery order.
    pub events: Vec<Event>,
    /// If the store ended the watch because it already compacted away the next changes, this is the
    /// oldest revision that can still be watched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compacted: Option<u64>,
}

/// A log message, as a poll returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Message {
    /// The position in the log. Offsets may have gaps.
    pub offset: u64,
    /// The message.
    pub value: Value,
}

impl Op {
    /// Returns how long the store may keep the operation open, in addition to its timeout.
    pub fn wait(&self) -> Duration {
        match self {
            Op::Watch { wait_ms, .. } => Duration::from_millis(u64::from(*wait_ms)),
            _ => Duration::ZERO,
        }
    }

    /// Returns the watch or poll that continues this one after `reply`. Returns `None` if the reply made
    /// no progress, and for all other operations.
    pub fn continuation(&self, reply: &Reply) -> Option<Op> {
        let next = match reply {
            Reply::Watched(watched) => {
                let after = watched.events.iter().map(|event| event.revision.saturating_add(1));
                after.chain(watched.compacted).max()?
            }
            Reply::Polled(messages) => {
                messages.iter().map(|message| message.offset.saturating_add(1)).max()?
            }
            _ => return None,
        };
        let mut op = self.clone();
        match &mut op {
            Op::Watch { from, .. } | Op::Poll { from, .. } if next > *from => *from = next,
            _ => return None,
        }
        Some(op)
    }
}
