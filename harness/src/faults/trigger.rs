//! Triggers: the events on which a fault can begin (`trigger`). `occurrences.rs` observes them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Feature, KINDS, Problem, Selector};
use crate::config::units::Time;
use crate::store::files::FilePattern;
use crate::testbed::FileCall;

/// The limit on `delay`. A held call blocks a thread of the node for that long.
const DELAY_MAX: Time = Time::from_secs(10);

/// The event on which a fault begins. The selector `source` names the node at which it happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The kind of event.
    pub event: EventKind,
    /// Which events of that kind count: a part of the log line, the kind of the other fault, or a glob
    /// pattern for the file, relative to the data directory.
    #[serde(default, rename = "match", skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Only events at this node count: `leader`, `follower`, or a name such as `n2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Selector>,
    /// The number of the event that fires, counted over all nodes. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nth: Option<u32>,
    /// The time between the event and the fault. A system call is held meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<Time>,
}

/// A kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    /// A node reports that it leads, and did not before.
    BecameLeader,
    /// A node reports that it follows, and did not before.
    BecameFollower,
    /// A node reports that it is a candidate, and did not before.
    BecameCandidate,
    /// A node reports a higher epoch than any node has before.
    NewEpoch,
    /// A node prints a line.
    LogLine,
    /// Another fault has become active.
    FaultActive,
    /// Another fault has been healed.
    FaultHealed,
    /// A client has received the acknowledgement of a write.
    AcknowledgedWrite,
    /// A node is about to write to a file.
    FileWrite,
    /// A node is about to sync a file or a directory.
    FileSync,
    /// A node is about to rename a file.
    FileRename,
    /// A node is about to delete a file.
    FileUnlink,
    /// A node is about to change the length of a file.
    FileTruncate,
}

impl EventKind {
    /// Returns the system calls that this event is about, if any.
    pub fn call(self) -> Option<FileCall> {
        match self {
            EventKind::FileWrite => Some(FileCall::Write),
            EventKind::FileSync => Some(FileCall::Sync),
            EventKind::FileRename => Some(FileCall::Rename),
            EventKind::FileUnlink => Some(FileCall::Unlink),
            EventKind::FileTruncate => Some(FileCall::Truncate),
            _ => None,
        }
    }

    fn is_about_roles(self) -> bool {
        use EventKind::{BecameCandidate, BecameFollower, BecameLeader, NewEpoch};
        matches!(self, BecameLeader | BecameFollower | BecameCandidate | NewEpoch)
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Trigger {
    /// Returns the features that the target needs for this event to be observed.
    pub(super) fn features(&self) -> impl Iterator<Item = Feature> {
        let names_role = self.node.as_ref().is_some_and(|node| Selector::ROLES.contains(node));
        let is_local = self.event == EventKind::LogLine || self.event.call().is_some();
        let needs = [
            (self.event.is_about_roles() || names_role, Feature::Leader),
            (is_local, Feature::OwnProcesses),
        ];
        needs.into_iter().filter(|(is_needed, _)| *is_needed).map(|(_, feature)| feature)
    }

    /// Returns `match` as a pattern of files.
    pub(super) fn files(&self) -> Result<Option<FilePattern>, String> {
        self.pattern.clone().map(FilePattern::try_from).transpose()
    }

    /// Validates the trigger for a cluster of `nodes` nodes.
    pub fn problems(&self, nodes: u16) -> Vec<Problem> {
        let (event, pattern) = (self.event, self.pattern.as_deref());
        let wrong_match = match (event, pattern) {
            (EventKind::LogLine, None | Some("")) => {
                Some("`log-line` needs a text in `match`".into())
            }
            (EventKind::LogLine, _) | (_, None) => None,
            (EventKind::FaultActive | EventKind::FaultHealed, Some(name)) => {
                let is_known = KINDS.iter().any(|kind| kind.name == name);
                (!is_known).then(|| format!("`{name}` is no kind of fault"))
            }
            _ if event.call().is_some() => self.files().err(),
            _ => Some(format!("`match` has no meaning for `{event}`")),
        };
        let is_one_node = |node: &Selector| {
            matches!(node, Selector::Node(_) | Selector::Leader | Selector::Follower)
        };
        let mut problems = Problem::found(&[
            (
                wrong_match.is_some(),
                if pattern.is_some() { &["match"] } else { &["event"] },
                wrong_match.as_deref().unwrap_or_default(),
                "`match` is a part of a log line, a kind of fault, or a pattern such as `wal/*`",
            ),
            (
                !self.node.iter().all(is_one_node),
                &["node"],
                "the `node` of an event must be `leader`, `follower` or a name such as `n2`",
                "remove it to count the events of all nodes",
            ),
            (self.nth == Some(0), &["nth"], "`nth` is zero", "the first event is `nth: 1`"),
            (
                self.delay.is_some_and(|delay| delay > DELAY_MAX),
                &["delay"],
                &format!("`delay` is out of range: 0s to {DELAY_MAX}"),
                "make it shorter",
            ),
        ]);
        problems.extend(self.node.iter().flat_map(|node| node.problems(nodes, &["node"])));
        problems
    }
}

impl fmt::Display for Trigger {
    /// Writes, for example, "15ms after file-sync `wal/*` at n2, number 3".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.delay {
            Some(delay) => write!(f, "{delay} after {}", self.event)?,
            None => write!(f, "on {}", self.event)?,
        }
        self.pattern.iter().try_for_each(|pattern| write!(f, " `{pattern}`"))?;
        self.node.iter().try_for_each(|node| write!(f, " at {node}"))?;
        self.nth.iter().try_for_each(|nth| write!(f, ", number {nth}"))
    }
}
