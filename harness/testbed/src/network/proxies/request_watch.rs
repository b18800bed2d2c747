//! Follows the requests on one proxied connection, once a trigger waits for any.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Party;

use crate::network::ReplyBreakpoints;
use crate::network::requests::Conversation;

pub(super) struct RequestWatch<'a> {
    pub(super) breakpoints: &'a OnceLock<Arc<ReplyBreakpoints>>,
    pub(super) caller: Party,
    pub(super) server: NodeId,
    pub(super) conversation: Mutex<Conversation>,
}

/// What one direction of a connection carries.
#[derive(Clone, Copy)]
pub(super) enum Carries<'a> {
    Requests(&'a RequestWatch<'a>),
    Replies(&'a RequestWatch<'a>),
}

impl Carries<'_> {
    /// Notes bytes that we have read. If they begin a reply that a trigger holds, waits for its release.
    pub(super) async fn note(self, bytes: &[u8]) {
        let (Carries::Requests(watch) | Carries::Replies(watch)) = self;
        let Some(breakpoints) = watch.breakpoints.get() else { return };
        if let Carries::Requests(_) = self {
            return watch.conversation.lock().note_request(bytes);
        }

        let request = watch.conversation.lock().note_reply(watch.caller, watch.server);
        if let Some(released) = request.and_then(|request| breakpoints.hold(request)) {
            released.await.ok();
        }
    }
}
