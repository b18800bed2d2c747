//! Holds back the reply to a request, so that a fault can hit while it is on its way.
//!
//! We know no protocol. A *request* is what the end that opened a connection has sent since it last
//! received anything, and the *reply* is whatever the other end sends next. For example, a worker
//! sends `RPUSH jobs 17`, and Redis replies `:1`. If we hold that reply and reset the connection, the
//! job is in the queue, but the worker can't know.

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Party;
use tokio::sync::{mpsc, oneshot};

/// How much of a request we keep, in bytes.
const START_MAX: usize = 512;

/// A request to which its server has begun to reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Who sent the request.
    pub caller: Party,
    /// The process that replies.
    pub server: NodeId,
    /// The request's first bytes.
    pub start: Vec<u8>,
    /// The first bytes of the previous request on its connection; empty if there was none.
    pub previous: Vec<u8>,
    /// The request's position on its connection, from 1.
    pub number: u64,
}

/// A reply that doesn't travel on until this is dropped.
pub struct HeldReply {
    /// What the server is replying to.
    pub request: Request,
    _release: oneshot::Sender<()>,
}

type Condition = Box<dyn Fn(&Request) -> bool + Send>;

/// The breakpoints on replies, which all of a machine's proxies and its switch consult.
#[derive(Default)]
pub struct ReplyBreakpoints(Mutex<Vec<(Condition, mpsc::UnboundedSender<HeldReply>)>>);

impl ReplyBreakpoints {
    /// Holds the reply to the next request that satisfies `condition`, unless the receiver is dropped
    /// first.
    pub fn set(
        &self,
        condition: impl Fn(&Request) -> bool + Send + 'static,
    ) -> mpsc::UnboundedReceiver<HeldReply> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.0.lock().push((Box::new(condition), sender));
        receiver
    }

    /// Offers a reply to the breakpoints. If one takes it, returns a channel that closes when the
    /// reply may go on.
    pub(super) fn hold(&self, request: Request) -> Option<oneshot::Receiver<()>> {
        let mut breakpoints = self.0.lock();
        breakpoints.retain(|(_, sender)| !sender.is_closed());
        let index = breakpoints.iter().position(|(condition, _)| condition(&request))?;
        let (_, sender) = breakpoints.remove(index);

        let (release, released) = oneshot::channel();
        sender.send(HeldReply { request, _release: release }).ok()?;
        Some(released)
    }
}

/// Splits one connection's traffic into requests.
#[derive(Default)]
pub(super) struct Conversation {
    /// The start of the request that has no reply yet; empty if there is none.
    pending: Vec<u8>,
    previous: Vec<u8>,
    replies: u64,
}

impl Conversation {
    /// Notes bytes from the end that opened the connection.
    pub(super) fn note_request(&mut self, bytes: &[u8]) {
        let room = START_MAX - self.pending.len();
        self.pending.extend(bytes.iter().take(room));
    }

    /// Notes bytes from the other end. Returns the request if they begin a reply.
    pub(super) fn note_reply(&mut self, caller: Party, server: NodeId) -> Option<Request> {
        if self.pending.is_empty() {
            return None;
        }
        self.replies += 1;
        let start = std::mem::take(&mut self.pending);
        let previous = std::mem::replace(&mut self.previous, start.clone());
        Some(Request { caller, server, start, previous, number: self.replies })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_bytes_after_a_request_begin_a_reply() {
        let mut conversation = Conversation::default();
        let reply = |conversation: &mut Conversation| {
            let request = conversation.note_reply(Party::Clients, NodeId(1));
            request.map(|request| (request.number, request.start))
        };

        assert_eq!(reply(&mut conversation), None, "a greeting replies to nothing");
        conversation.note_request(b"GET ");
        conversation.note_request(b"key");
        assert_eq!(reply(&mut conversation), Some((1, b"GET key".to_vec())));
        assert_eq!(reply(&mut conversation), None);
    }
}
