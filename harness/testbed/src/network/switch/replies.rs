//! The replies that the switch holds for a trigger.
//!
//! We set a reply's frames aside as they arrive, before any fault has seen them. Once released, they
//! enter the switch again, and meet whichever fault has started in the meantime.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Party;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::connection::{Connection, Outbox};
use super::packet::{Packet, Segment};
use super::ports::Route;
use crate::network::ReplyBreakpoints;

pub(super) struct Replies {
    breakpoints: Arc<ReplyBreakpoints>,
    /// The held replies, by their source and destination.
    held: BTreeMap<(SocketAddr, SocketAddr), HeldFrames>,
}

/// A reply, and everything that its server has sent on the connection since.
pub(super) struct HeldFrames {
    pub(super) route: Route,
    pub(super) frames: Vec<Vec<u8>>,
    released: oneshot::Receiver<()>,
}

/// A TCP segment on its way into the switch.
pub(super) struct Arrival<'a> {
    pub(super) route: Route,
    pub(super) sender: NodeId,
    pub(super) receiver: NodeId,
    pub(super) packet: &'a Packet<'a>,
    pub(super) segment: &'a Segment<'a>,
}

impl Replies {
    pub(super) fn new(breakpoints: Arc<ReplyBreakpoints>) -> Replies {
        Replies { breakpoints, held: BTreeMap::new() }
    }

    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Follows a connection's requests, and returns whether we have set this segment aside.
    pub(super) fn intercept(
        &mut self,
        arrival: &Arrival<'_>,
        connection: &mut Connection,
        outbox: &mut Outbox,
    ) -> bool {
        let Arrival { route, sender, receiver, packet, segment } = *arrival;
        let ends = (segment.source, segment.destination);
        if let Some(held) = self.held.get_mut(&ends) {
            held.frames.push(packet.frame.to_vec());
            return true;
        }
        if !connection.along(route).has_new_bytes(segment) {
            return false;
        }
        if connection.is_opened_along(route) {
            connection.conversation.note_request(segment.payload);
            return false;
        }

        let request = connection.conversation.note_reply(Party::Node(receiver), sender);
        let Some(released) = request.and_then(|request| self.breakpoints.hold(request)) else {
            return false;
        };

        // Otherwise the caller's TCP would repeat the request, and so find a dead connection by itself.
        connection.along(route).forward_acknowledgement(segment, outbox);
        self.held.insert(ends, HeldFrames { route, frames: vec![packet.frame.to_vec()], released });
        true
    }

    /// Removes the replies that may go on.
    pub(super) fn take_released(&mut self) -> Vec<HeldFrames> {
        let is_released =
            |held: &mut HeldFrames| held.released.try_recv() != Err(TryRecvError::Empty);
        self.held.extract_if(.., |_, held| is_released(held)).map(|(_, held)| held).collect()
    }
}
