//! The ways in which a link can be cut, and what happens when several cuts overlap.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a cut does to a link's traffic.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum CutAction {
    /// Connections stay healthy, but their bytes arrive only after the heal. Datagrams are dropped.
    Stall,
    /// Every packet is dropped, so that connection attempts and keepalives time out.
    #[default]
    Drop,
    /// Like `drop`, but new connections are refused at once.
    Reject,
}

/// The active cuts on one link. The link opens once all of them are healed.
#[derive(Debug, Default)]
pub(super) struct Cuts(Vec<CutAction>);

impl Cuts {
    pub(super) fn add(&mut self, action: CutAction) {
        self.0.push(action);
    }

    pub(super) fn remove(&mut self, action: CutAction) {
        if let Some(index) = self.0.iter().position(|known| *known == action) {
            self.0.remove(index);
        }
    }

    /// Returns the action that applies, or `None` if the link is open. Among several cuts, the
    /// action listed last in [`CutAction`] wins.
    pub(super) fn action(&self) -> Option<CutAction> {
        self.0.iter().copied().max()
    }

    pub(super) fn drops_packets(&self) -> bool {
        matches!(self.action(), Some(CutAction::Drop | CutAction::Reject))
    }
}
