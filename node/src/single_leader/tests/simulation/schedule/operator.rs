//! A simulated operator that keeps adding and removing random members.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use super::{CLIENT_PATIENCE, Event, LOAD, Schedule};
use crate::single_leader::tests::*;

/// With fewer voters a schedule would not test majorities.
const VOTERS_MIN: usize = 2;

impl Schedule {
    /// Requests a random membership change. We ignore the response, because the log shows what
    /// happened.
    pub(super) fn operate(&mut self) {
        if self.world.now() >= LOAD {
            return;
        }
        let pause = Duration::from_millis(self.world.random.random_range(5..200));
        self.world.after(pause, Event::Operator);

        let to = self.world.any_node();
        let node = self.world.any_node();
        let Some(core) = self.core(to) else { return };
        let members = core.membership.configuration();
        let change = if members.member(node).is_none() {
            ConfigurationChange::Add { node, address: SocketAddr::from(([127, 0, 0, 1], node.0)) }
        } else if members.voters().count() > VOTERS_MIN {
            ConfigurationChange::Remove { node }
        } else {
            return;
        };

        self.world.note(|| format!("OPERATOR asks {to}: {change:?}"));
        self.world.request(to, self.next_request, Request::Configure(change), CLIENT_PATIENCE);
        self.next_request += 1;
    }
}
