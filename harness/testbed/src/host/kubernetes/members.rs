//! Maps pods to nodes, and turns pod statuses into starts and exits. This module does no I/O.
//!
//! A node keeps its pod until the pod is gone. For example, if n1 is the pod `db-0` and we delete
//! it, n1 gets the new `db-0` that the StatefulSet creates. If there is no new pod with that name,
//! as with a Deployment or an operator, n1 gets any new pod.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_record::ExitCause;

use super::pod::{Pod, Terminated};
use crate::host::ExitStatus;

pub(super) const KILLED: ExitStatus = ExitStatus::Signal(nix::libc::SIGKILL);

/// One node.
#[derive(Clone, Default)]
pub(super) struct Member {
    pub(super) pod: Pod,
    /// The runtime's ID for the store's latest container.
    container: String,
    /// How many containers the node has had.
    pub(super) starts: u64,
    /// How the latest container exited; `None` while it runs.
    pub(super) exit: Option<ExitStatus>,
    /// The start that a fault killed or stopped. We keep this until the heal, though the kubelet
    /// may restart the container sooner.
    pub(super) stopped: Option<Stopped>,
}

#[derive(Clone, Copy)]
pub(super) struct Stopped {
    pub(super) start: u64,
    pub(super) exit: Option<ExitStatus>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Started,
    Exited(ExitStatus, ExitCause),
}

pub(super) struct Members {
    pub(super) nodes: BTreeMap<NodeId, Member>,
    /// All matching pods, by UID.
    pub(super) pods: BTreeMap<String, Pod>,
    /// Whether any fault has begun. If so, a liveness probe or an operator may react to it.
    pub(super) had_fault: bool,
    container: String,
}

impl Members {
    pub(super) fn new(pods: &[Pod], container: &str) -> Members {
        let members = pods.iter().map(|pod| Member { pod: pod.clone(), ..Member::default() });
        Members {
            nodes: (1..).map(NodeId).zip(members).collect(),
            pods: by_uid(pods.to_vec()),
            had_fault: false,
            container: container.into(),
        }
    }

    /// Brings the nodes up to date with `pods`, and returns what has changed.
    pub(super) fn update(&mut self) -> Vec<(NodeId, Change)> {
        let mut changes = Vec::new();
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            let successor = self.successor(node).cloned();
            let member = self.nodes.get_mut(&node).expect("it is a key");
            let mut own = Vec::new();

            if let Some(pod) = self.pods.get(&member.pod.metadata.uid) {
                own.extend(member.observe(pod.clone(), &self.container, self.had_fault));
            } else {
                own.extend(member.ended(None, self.had_fault));
                own.extend(
                    successor
                        .into_iter()
                        .flat_map(|pod| member.observe(pod, &self.container, self.had_fault)),
                );
            }
            changes.extend(own.into_iter().map(|change| (node, change)));
        }
        changes
    }

    fn successor(&self, node: NodeId) -> Option<&Pod> {
        let live = || self.pods.values().filter(|pod| !pod.is_terminating());
        let namesake = live().find(|pod| pod.name() == self.nodes[&node].pod.name());
        namesake.or_else(|| {
            live().find(|pod| self.nodes.values().all(|member| member.pod.name() != pod.name()))
        })
    }
}

pub(super) fn by_uid(pods: Vec<Pod>) -> BTreeMap<String, Pod> {
    pods.into_iter().map(|pod| (pod.metadata.uid.clone(), pod)).collect()
}

impl Member {
    /// Returns whether the node's container number `start` is still running.
    pub(super) fn runs(&self, start: u64) -> bool {
        self.starts == start && self.exit.is_none()
    }

    fn observe(&mut self, pod: Pod, container: &str, had_fault: bool) -> Vec<Change> {
        self.pod = pod;
        let Some(status) = self.pod.container(container).cloned() else { return Vec::new() };
        let end_of = |id: &str| {
            [&status.state, &status.last_state]
                .into_iter()
                .filter_map(|state| state.terminated.as_ref())
                .find(|end| end.id == id)
        };

        // One update can report an exit, a start and the next exit.
        let mut changes = Vec::new();
        let has_started = status.state.running.is_some() || end_of(&status.id).is_some();
        if has_started && !status.id.is_empty() && status.id != self.container {
            changes.extend(self.ended(end_of(&self.container), had_fault));
            self.container.clone_from(&status.id);
            self.starts += 1;
            self.exit = None;
            changes.push(Change::Started);
        }
        if let Some(end) = end_of(&self.container) {
            changes.extend(self.ended(Some(end), had_fault));
        }
        changes
    }

    /// Notes that the latest container exited, unless we already know. If the kubelet gave no
    /// details, we assume it was killed.
    pub(super) fn ended(&mut self, end: Option<&Terminated>, had_fault: bool) -> Option<Change> {
        if self.starts == 0 || self.exit.is_some() {
            return None;
        }
        let status = end.map_or(KILLED, |end| ExitStatus::Code(end.exit_code).behind_shell());
        self.exit = Some(status);

        let is_shutdown = self.pod.is_terminating()
            || [ExitStatus::Code(0), ExitStatus::Signal(nix::libc::SIGTERM), KILLED]
                .contains(&status);
        let cause = match self.stopped.as_mut().filter(|stopped| stopped.start == self.starts) {
            Some(stopped) => {
                stopped.exit = Some(status);
                ExitCause::Requested
            }
            None if end.is_some_and(|end| end.reason == "OOMKilled") => ExitCause::Environment,
            None if is_shutdown && had_fault => ExitCause::Fault,
            None if is_shutdown => ExitCause::Environment,
            None => ExitCause::Crash,
        };
        Some(Change::Exited(status, cause))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a pod that is running container `id`, after container `a` exited with this code.
    fn pod(name: &str, uid: &str, id: &str, code: Option<i32>) -> Pod {
        let end = code.map(|code| json!({ "containerID": "a", "exitCode": code }));
        let status = json!({ "name": "db", "containerID": id, "state": { "running": {} }, "lastState": { "terminated": end } });
        serde_json::from_value(json!({ "metadata": { "name": name, "uid": uid }, "status": { "containerStatuses": [status] } })).unwrap()
    }

    fn started(pods: &[Pod]) -> Members {
        let mut members = Members::new(pods, "db");
        assert_eq!(members.update().len(), pods.len());
        members
    }

    #[test]
    fn a_replacement_goes_to_its_namesake_or_to_a_node_without_a_pod() {
        let mut members = started(&[pod("db-0", "1", "a", None), pod("db-1", "2", "b", None)]);
        members.pods = by_uid(vec![pod("db-1", "3", "c", None)]);
        members.update();
        assert!(members.nodes[&NodeId(1)].exit.is_some() && members.nodes[&NodeId(2)].runs(2));

        members.pods.extend(by_uid(vec![pod("db-7", "4", "d", None)]));
        assert_eq!(members.update(), [(NodeId(1), Change::Started)]);
        assert_eq!(members.nodes[&NodeId(1)].pod.name(), "db-7");
    }

    #[test]
    fn only_an_error_is_a_crash() {
        for (code, had_fault, cause) in [
            (2, true, ExitCause::Crash),
            (137, true, ExitCause::Fault),
            (137, false, ExitCause::Environment),
        ] {
            let mut members = Members { had_fault, ..started(&[pod("db-0", "1", "a", None)]) };
            members.pods = by_uid(vec![pod("db-0", "1", "b", Some(code))]);

            let exit = Change::Exited(ExitStatus::Code(code).behind_shell(), cause);
            assert_eq!(members.update(), [(NodeId(1), exit), (NodeId(1), Change::Started)]);
        }
    }
}
