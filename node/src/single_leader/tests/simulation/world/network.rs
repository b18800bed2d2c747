//! The simulated network: it loses, delays, reorders and duplicates messages.

use std::time::Duration;

use rand::RngExt;

use super::{Event, World};
use crate::single_leader::tests::*;

impl World {
    pub(super) fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        if !self.nodes.contains_key(&to) {
            return;
        }
        if let Message::Relayed { entries, .. } = &message {
            self.relayed += entries.len();
        }
        if self.cuts.contains(&(from, to)) {
            if self.holds {
                self.held.push((from, to, message));
            }
            return;
        }
        if self.chance(self.parameters.loss) {
            return;
        }
        // A link never sends a frame twice, and a forward is the one message that relies on it.
        let once = matches!(message, Message::Forward { .. }) && !self.parameters.doubles_forwards;
        if !once && self.chance(self.parameters.loss) {
            self.deliver(from, to, message.clone());
        }
        self.deliver(from, to, message);
    }

    pub(super) fn deliver(&mut self, from: NodeId, to: NodeId, message: Message) {
        let late = self.chance(2 * self.parameters.loss);
        let micros = self.random.random_range(if late { 1_000..400_000 } else { 50..1_500 });
        self.at(self.now + Duration::from_micros(micros), Event::Deliver { from, to, message });
    }
}

pub(super) fn brief(message: &Message) -> String {
    match message {
        Message::Append { leader_id, round, prev, entries, committed, .. } => format!(
            "append as {leader_id} round {round} after {} x{} committed {committed}",
            prev.index,
            entries.len()
        ),
        other => format!("{other:?}"),
    }
}
