//! Triggers, which start a fault on an event instead of at a fixed time. `occurrences.rs` watches
//! for the events.
//!
//! For example, `kill: { node: source, trigger: { event: file-sync, node: leader, nth: 3 } }` kills
//! the leader just before its third sync.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_config::{Step, is_default};
use splitbrain_history::InvalidValue;
use splitbrain_targets::description::FilePattern;
use splitbrain_testbed::FileCall;

use super::{Feature, KINDS, Problem, Selector};

/// The maximum `delay` for a system call, which blocks one of the node's threads for that long.
const DELAY_MAX: Time = Time::from_secs(10);

/// The event that starts a fault. The selector `source` names the node where it happened.
// We repeat `Awaited`'s fields, because `flatten` cannot be combined with `deny_unknown_fields`.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The kind of event.
    pub event: EventKind,
    /// Which events count: a substring of the log line, words of the request, the other fault's kind, or
    /// a glob pattern for the file, relative to the data directory.
    #[serde(rename = "match")]
    pub pattern: Option<String>,
    /// With `fault-active` and `fault-healed`: only the fault with this label counts, even if its
    /// event came before the wait. If that fault is skipped, the wait ends at once.
    pub label: Option<String>,
    /// Only events at this node count: `leader`, `follower`, or a name such as `n2` or `commands`.
    /// It can be `source`: with `after` the previous event's node, and in a step the previous victim.
    pub node: Option<Selector>,
    /// Which occurrence of the event fires the trigger, counted across all nodes. Default: 1.
    pub nth: Option<u32>,
    /// The time between the event and the fault; none by default. A system call or a reply is held
    /// meanwhile. The delay for a system call can be at most 10s.
    pub delay: Option<Time>,
    /// Events that must happen first, in this order. Only then are the trigger's own events
    /// counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<Awaited>,
    /// Another fault's label. Events only count while that fault is active, and the wait ends with it.
    pub within: Option<String>,
    /// The phase of the run in which the trigger can fire; by default the load.
    #[serde(default, skip_serializing_if = "is_default")]
    pub during: During,
}

/// An event that a trigger waits for. Its keys have the same meaning as a trigger's.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Awaited {
    /// The kind of event.
    pub event: EventKind,
    /// Which events of that kind count.
    #[serde(rename = "match")]
    pub pattern: Option<String>,
    /// For fault events: only the fault with this label counts.
    pub label: Option<String>,
    /// Only events at this node count. From the second event on, `source` is the previous event's
    /// node.
    pub node: Option<Selector>,
    /// Which occurrence of the event ends the wait. Default: 1.
    pub nth: Option<u32>,
    /// The delay before waiting for the next event.
    pub delay: Option<Time>,
}

/// The phase of a run in which a trigger can fire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum During {
    /// While the clients run.
    #[default]
    Load,
    /// From when the nodes first start until the load begins.
    FirstStart,
}

/// A kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    /// A node reports that it has become the leader.
    BecameLeader,
    /// A node reports that it has become a follower.
    BecameFollower,
    /// A node reports that it has become a candidate.
    BecameCandidate,
    /// The store lists a node that is joining as a voter for the first time.
    BecameVoter,
    /// A node reports a higher epoch than any node has before.
    NewEpoch,
    /// A node, a service or one of your commands prints a line.
    LogLine,
    /// A node has received a byte from another node. With `nth`, this measures how far a catch-up has got.
    ByteReceived,
    /// Another fault has become active.
    FaultActive,
    /// Another fault has been healed.
    FaultHealed,
    /// A node has acknowledged a write. Its client waits until the fault is active.
    AcknowledgedWrite,
    /// A request has reached a node or a service, whose reply waits until the fault is active. Without
    /// `match`, only a kind of request that no fault has hit yet counts.
    Request,
    /// A node is about to write to a file.
    FileWrite,
    /// A node is about to sync a file or a directory.
    FileSync,
    /// A node is about to rename a file.
    FileRename,
    /// A node is about to delete a file.
    FileUnlink,
    /// A node is about to change a file's length.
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

    /// Returns the event kind for a family of system calls.
    pub fn for_call(call: FileCall) -> EventKind {
        match call {
            FileCall::Write => EventKind::FileWrite,
            FileCall::Sync => EventKind::FileSync,
            FileCall::Rename => EventKind::FileRename,
            FileCall::Unlink => EventKind::FileUnlink,
            FileCall::Truncate => EventKind::FileTruncate,
        }
    }

    pub(super) fn is_about_roles(self) -> bool {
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
    /// Returns the final event, which fires the trigger.
    fn last(&self) -> Awaited {
        let Trigger { event, pattern, label, node, nth, delay, .. } = self.clone();
        Awaited { event, pattern, label, node, nth, delay }
    }

    /// Returns all events in the order that we wait for them.
    pub fn sequence(&self) -> impl Iterator<Item = Awaited> {
        self.after.iter().cloned().chain([self.last()])
    }

    /// Returns the labels of the faults that the trigger refers to.
    pub fn labels(&self) -> impl Iterator<Item = String> {
        self.sequence().filter_map(|awaited| awaited.label).chain(self.within.clone())
    }

    /// Returns the target features that we need to observe these events.
    pub(super) fn features(&self) -> impl Iterator<Item = Feature> {
        self.sequence().flat_map(|awaited| awaited.features())
    }

    /// Validates the trigger for a cluster of `nodes` nodes. `has_source` is whether `source` means
    /// something before the first event, as it does after another fault in the steps.
    pub fn problems(&self, nodes: u16, has_source: bool) -> Vec<Problem> {
        let mut problems = self.last().problems(nodes, has_source || !self.after.is_empty());
        for (index, awaited) in self.after.iter().enumerate() {
            for mut problem in awaited.problems(nodes, has_source || index > 0) {
                // Make the path relative to the trigger.
                problem.path.0.splice(..0, [Step::Key("after".into()), Step::Index(index)]);
                problems.push(problem);
            }
        }

        let is_on_calls = self.sequence().all(|awaited| awaited.event.call().is_some());
        if self.during == During::FirstStart && !is_on_calls {
            let message = "only system calls can be awaited during the first start";
            let help = "choose events that start with `file-`, or remove `during`";
            problems.push(Problem::at(&["during"], message).with_help(help));
        }
        if self.during == During::FirstStart && self.within.is_some() {
            let message = "`within` cannot be used during the first start";
            problems
                .push(Problem::at(&["within"], message).with_help("remove `within` or `during`"));
        }
        problems
    }
}

impl Awaited {
    /// Returns the target features that we need to observe this event.
    fn features(&self) -> Vec<Feature> {
        let names_role = self.node.as_ref().is_some_and(|node| Selector::ROLES.contains(node));

        // The target's features say nothing about a service or the commands.
        let mut features = Vec::new();
        if self.node.as_ref().is_some_and(|node| node.name().is_some()) {
            return features;
        }
        if self.event.is_about_roles() || names_role {
            features.push(Feature::Leader);
        }
        if self.event == EventKind::BecameVoter {
            features.push(Feature::Membership);
        }
        if self.event == EventKind::LogLine {
            features.push(Feature::Supervision);
        }
        if self.event.call().is_some() {
            features.push(Feature::OwnProcesses);
        }
        features
    }

    /// Parses `match` as a file pattern.
    pub(super) fn files(&self) -> Result<Option<FilePattern>, InvalidValue> {
        self.pattern.clone().map(FilePattern::try_from).transpose()
    }

    /// Returns an error message if `match` is invalid for this kind of event.
    fn match_error(&self) -> Option<String> {
        match (self.event, self.pattern.as_deref()) {
            (EventKind::LogLine, None | Some("")) => {
                Some("`log-line` needs a string in `match`".into())
            }
            (EventKind::LogLine | EventKind::Request, _) | (_, None) => None,
            (EventKind::FaultActive | EventKind::FaultHealed, Some(name)) => {
                let is_known = KINDS.iter().any(|kind| kind.name == name);
                if is_known { None } else { Some(format!("`{name}` is not a kind of fault")) }
            }
            (event, _) if event.call().is_some() => {
                self.files().err().map(|error| error.to_string())
            }
            (event, _) => Some(format!("`match` has no meaning for `{event}`")),
        }
    }

    /// Validates the event for a cluster with `nodes` nodes. `has_previous` is whether another
    /// event or fault comes before this one, so that `source` can refer to its node.
    fn problems(&self, nodes: u16, has_previous: bool) -> Vec<Problem> {
        let event = self.event;
        let is_about_faults = matches!(event, EventKind::FaultActive | EventKind::FaultHealed);
        let is_node_valid = match &self.node {
            None | Some(Selector::Node(_) | Selector::Leader | Selector::Follower) => true,
            Some(Selector::Named(_)) => true,
            Some(Selector::Within(_, inner)) => {
                matches!(**inner, Selector::Node(_) | Selector::Leader | Selector::Follower)
            }
            Some(Selector::Source) => has_previous,
            Some(_) => false,
        };

        let mut problems = Vec::new();
        if let Some(message) = self.match_error() {
            let key = if self.pattern.is_some() { "match" } else { "event" };
            let help = "`match` is a part of a log line or a request, a kind of fault, or a pattern such as `wal/*`";
            problems.push(Problem::at(&[key], message).with_help(help));
        }
        if !is_node_valid {
            let message =
                "the `node` of an event must be `leader`, `follower` or a name such as `n2`";
            let help = "remove it to count the events of all nodes";
            problems.push(Problem::at(&["node"], message).with_help(help));
        }
        if self.label.is_some() && !is_about_faults {
            let message = format!("`label` has no meaning for `{event}`");
            let help = "it selects the fault of `fault-active` or `fault-healed`";
            problems.push(Problem::at(&["label"], message).with_help(help));
        }

        if self.nth == Some(0) {
            let message = "`nth` is zero";
            problems.push(Problem::at(&["nth"], message).with_help("the first event is `nth: 1`"));
        }
        // We only limit `delay` for system calls, because there it blocks one of the node's
        // threads.
        if event.call().is_some() && self.delay.is_some_and(|delay| delay > DELAY_MAX) {
            let message = format!("`delay` is out of range: 0s to {DELAY_MAX}");
            problems.push(Problem::at(&["delay"], message).with_help("make it shorter"));
        }

        if let Some(node) = self.node.as_ref().filter(|node| node.name().is_none()) {
            problems.extend(node.problems(nodes, &["node"]));
        }
        problems
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.during == During::FirstStart {
            f.write_str("during the first start, ")?;
        }
        for awaited in &self.after {
            write!(f, "{awaited}, then ")?;
        }
        self.last().fmt(f)?;
        self.within.as_ref().map_or(Ok(()), |label| write!(f, ", while `{label}` is active"))
    }
}

impl fmt::Display for Awaited {
    /// Writes, for example, "15ms after file-sync `wal/*` at n2, number 3".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.delay {
            Some(delay) => write!(f, "{delay} after {}", self.event)?,
            None => write!(f, "on {}", self.event)?,
        }
        for text in self.pattern.iter().chain(&self.label) {
            write!(f, " `{text}`")?;
        }
        if let Some(node) = &self.node {
            write!(f, " at {node}")?;
        }
        if let Some(nth) = self.nth {
            write!(f, ", number {nth}")?;
        }
        Ok(())
    }
}
