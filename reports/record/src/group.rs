//! Groups in a sharded store. A group is the set of replicas that share one log, such as a Raft
//! group or a partition.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;
use std::sync::Mutex;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::operation::NodeId;

use super::Role;

/// A group's name, as the store reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema)]
#[schemars(with = "String")]
pub struct GroupId(&'static str);

impl GroupId {
    /// The only group in a store that is not sharded. Its name is empty.
    pub const DEFAULT: GroupId = GroupId("");

    /// Returns the group with this name. Names are interned, because there are few of them.
    pub fn named(name: &str) -> GroupId {
        static NAMES: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
        let mut names = NAMES.lock().expect("no holder of this lock panics");
        let name = names.get(name).copied().unwrap_or_else(|| &*name.to_string().leak());
        names.insert(name);
        GroupId(name)
    }

    /// Returns whether this is [`GroupId::DEFAULT`].
    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns e.g. ` in group g1` to append to a sentence, or an empty string for the default
    /// group.
    pub fn suffix(self) -> String {
        if self.is_default() { String::new() } else { format!(" in group {self}") }
    }
}

/// Shorter names come first, so that `g2` is before `g10`.
impl Ord for GroupId {
    fn cmp(&self, other: &GroupId) -> Ordering {
        (self.0.len(), self.0).cmp(&(other.0.len(), other.0))
    }
}

impl PartialOrd for GroupId {
    fn partial_cmp(&self, other: &GroupId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.0)
    }
}

impl FromStr for GroupId {
    type Err = Infallible;

    fn from_str(name: &str) -> Result<GroupId, Infallible> {
        Ok(GroupId::named(name))
    }
}

serde_as_string!(GroupId);

/// A node's role in one group.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplicaRecord {
    /// The group.
    pub group: GroupId,
    /// The node's role in the group.
    pub role: Role,
    /// The node's epoch, if it reports one.
    pub epoch: Option<u64>,
    /// Who the node considers the leader.
    pub leader: Option<NodeId>,
}
