//! Keeps track of which nodes are members. Clients, selectors, the audit and the judge follow it.

use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_targets::{Membership, Occasion};

use super::Cluster;
use crate::host::Signal;
use crate::host::files::{DataChange, DataDir};

impl Cluster {
    /// Returns the nodes that are members now.
    pub fn current_members(&self) -> Vec<NodeId> {
        self.nodes_that_are(Membership::Member)
    }

    /// Returns the members to which clients send operations.
    pub fn client_nodes(&self) -> Vec<NodeId> {
        let mut members = self.current_members();
        members.retain(|node| self.target.has_clients(*node));
        members
    }

    pub(super) fn nodes_that_are(&self, wanted: Membership) -> Vec<NodeId> {
        let mut nodes =
            self.shared.processes.borrow().select(|process| process.membership == wanted);
        nodes.retain(|node| self.target.is_node(*node));
        nodes
    }

    pub(super) fn set_membership(&self, node: NodeId, membership: Membership) {
        let before = self.current_members();
        self.shared
            .processes
            .send_modify(|list| list.update(node, |process| process.membership = membership));
        self.poller.set_member(node, membership == Membership::Member);

        let after = self.current_members();
        if after != before {
            self.role_events.emit(Event::Members(after));
        }
    }

    /// Starts a node with the same settings as the newest member. We don't wait for it, because it
    /// may not become ready until it has been added.
    pub(super) async fn join(&self, node: NodeId) -> anyhow::Result<()> {
        self.exits.forbid_exits(node);
        let has_run = self.starts.occasions.lock().contains_key(&node);
        if has_run && self.target.description().admin.rejoin_empty {
            self.change_data(node, DataChange::Delete(DataDir::Live)).await?;
            self.starts.occasions.lock().insert(node, Occasion::Join);
            self.prepare(node, &self.target.description().launch.before).await?;
        }

        if let Some(newest) = self.current_members().pop() {
            let settings = self.shared.processes.borrow()[newest].settings.clone();
            self.configure(node, settings).await?;
        }

        self.start_node(node).await?;
        self.set_membership(node, Membership::Joining);
        Ok(())
    }

    /// Starts a node that was removed. It is right to exit once it learns that.
    pub(super) async fn start_former_member(&self, node: NodeId) -> anyhow::Result<()> {
        self.exits.allow_exits(node);
        self.start_node(node).await?;
        self.set_membership(node, Membership::Joining);
        Ok(())
    }

    pub(super) async fn leave(&self, node: NodeId) -> anyhow::Result<()> {
        self.set_membership(node, Membership::Outside);
        self.signal(node, Signal::Kill).await
    }
}
