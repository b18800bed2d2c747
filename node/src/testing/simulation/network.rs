//! The simulated network, which loses, delays, reorders, duplicates and damages frames.

use std::collections::BTreeSet;

use rand::RngExt;

use super::{Event, Simulated, World};
use crate::replica::Input;
use crate::types::NodeId;

/// The address for a service outside the cluster. No node has this number.
pub(crate) const SERVICE: NodeId = NodeId(0);

pub(super) struct Network<E> {
    /// The directed links that are cut.
    pub(super) cuts: BTreeSet<(NodeId, NodeId)>,
    /// Whether cut links deliver their frames after the heal, as TCP does, instead of losing them.
    pub(super) holds: bool,
    held: Vec<Event<E>>,
}

impl<E> Network<E> {
    pub(super) fn new() -> Self {
        Network { cuts: BTreeSet::new(), holds: false, held: Vec::new() }
    }
}

impl<S: Simulated, E> World<S, E> {
    /// Sends a replica's frame, which may be damaged, duplicated or reported as unsent.
    pub(super) fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        mut payload: Vec<u8>,
        receipt: Option<u64>,
    ) {
        if !self.nodes.contains_key(&to) {
            return;
        }

        // A receipt asks for a report if the frame is dropped before being sent. That only happens
        // if the sender has noticed that its connection is down.
        let is_broken = self.replica(to).is_none() || self.network.cuts.contains(&(from, to));
        if let Some(receipt) = receipt
            && is_broken
            && self.chance(50)
        {
            return self.input(from, Input::Unsent(receipt));
        }

        if self.conditions.damages_frames && self.chance(20) {
            let at = self.random.random_range(0..payload.len());
            let replacements: [u8; 4] = [0, 1, 0xff, self.random.random()];
            payload[at] = replacements[self.random.random_range(0..4)];
        }

        // We duplicate frames at the same rate as we lose them. The loss itself happens in
        // `transmit`.
        if self.chance(self.conditions.loss) && self.model.may_repeat(&payload, receipt.is_some()) {
            let again = Input::Frame { from, payload: payload.clone() };
            self.transmit(from, to, Event::Input(to, again));
        }
        self.transmit(from, to, Event::Input(to, Input::Frame { from, payload }));
    }

    /// Sends a test event over a link, for example to or from the [`SERVICE`].
    pub(crate) fn send_own(&mut self, from: NodeId, to: NodeId, event: E) {
        self.transmit(from, to, Event::Own(event));
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, event: Event<E>) {
        if self.network.cuts.contains(&(from, to)) {
            if self.network.holds {
                self.network.held.push(event);
            }
        } else if !self.chance(self.conditions.loss) {
            self.deliver(event);
        }
    }

    fn deliver(&mut self, event: Event<E>) {
        let delay = if self.chance(2 * self.conditions.loss) {
            self.conditions.longest_fault.mul_f64(self.random.random_range(0.001..0.27))
        } else {
            self.conditions.network.draw(&mut self.random)
        };
        self.schedule(delay, event);
    }

    /// Tells a node that its connections to and from a peer have broken.
    pub(super) fn break_connections(&mut self, at: NodeId, peer: NodeId) {
        for input in [Input::Closed(peer), Input::LinkLost(peer)] {
            let delay = self.micros(50..5_000);
            self.schedule(delay, Event::Input(at, input));
        }
    }

    pub(super) fn heal(&mut self) {
        self.note(|| "HEAL".to_string());
        self.network.cuts.clear();
        for event in std::mem::take(&mut self.network.held) {
            self.deliver(event);
        }
    }
}
