//! Implements the `request` trigger, which starts a fault while a reply is on its way.
//!
//! A bug often needs a fault at one particular request, such as the `COMMIT` of a migration. So unless
//! the trigger names its request, it takes a *kind* of request that no fault has hit yet. Requests are
//! of one kind if their first three words are the same. We ignore words with digits, which tend to be
//! IDs. For example, `RPUSH jobs 17` and `RPUSH jobs 18` are one kind.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Party;
use splitbrain_results::secret;
use splitbrain_testbed::network::{HeldReply, Links, ReplyBreakpoints, Request};
use tokio::sync::mpsc;

/// How many words decide a request's kind.
const WORDS_PER_KIND: usize = 3;

/// The length limits for a word. Shorter ones are mostly binary data that happens to be printable.
const WORD_LENGTH: std::ops::RangeInclusive<usize> = 3..=40;

/// How many kinds may begin with the same word. Otherwise, random keys would crowd out rare requests.
const KINDS_PER_VERB: usize = 8;

/// Connects a run's network to its `request` triggers.
#[derive(Default)]
pub struct Requests {
    breakpoints: Arc<ReplyBreakpoints>,
    /// The kinds of request that have been hit, by the nodes of the cluster that serves them.
    hit: Arc<Mutex<BTreeMap<Vec<NodeId>, BTreeSet<Kind>>>>,
}

/// Requests that we treat alike.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The requests that begin with these words.
    Words(Vec<String>),
    /// The unreadable requests at this position on their connection.
    Number(u64),
}

impl Kind {
    fn of(request: &Request) -> Kind {
        let mut words = words(request);
        words.truncate(WORDS_PER_KIND);
        if words.is_empty() { Kind::Number(request.number) } else { Kind::Words(words) }
    }

    fn is_new(&self, hit: &BTreeSet<Kind>) -> bool {
        let shares_verb = |other: &&Kind| match (self, other) {
            (Kind::Words(own), Kind::Words(other)) => own[0] == other[0],
            _ => false,
        };
        !hit.contains(self) && hit.iter().filter(shares_verb).count() < KINDS_PER_VERB
    }
}

impl Requests {
    /// Holds the reply to one request that reaches `servers` from outside their cluster. The request
    /// must contain `pattern`, or be of a new kind if there is no pattern. `is_due` is then asked about
    /// its server.
    pub(super) fn hold_reply(
        &self,
        links: &dyn Links,
        servers: Vec<NodeId>,
        pattern: Option<String>,
        is_due: impl Fn(NodeId) -> bool + Send + 'static,
    ) -> mpsc::UnboundedReceiver<HeldReply> {
        links.watch_requests(&self.breakpoints);

        let hit = self.hit.clone();
        self.breakpoints.set(move |request| {
            let is_from_peer =
                matches!(request.caller, Party::Node(caller) if servers.contains(&caller));
            if is_from_peer || !servers.contains(&request.server) {
                return false;
            }
            if let Some(pattern) = &pattern {
                return matches(request, pattern) && is_due(request.server);
            }

            let mut hit = hit.lock();
            let hit = hit.entry(servers.clone()).or_default();
            let kind = Kind::of(request);
            kind.is_new(hit) && is_due(request.server) && hit.insert(kind)
        })
    }
}

/// Names a request for a report: "`RPUSH jobs`", or "request 3 on its connection".
pub(super) fn describe(request: &Request) -> String {
    match Kind::of(request) {
        Kind::Words(words) => format!("`{}`", words.join(" ")),
        Kind::Number(number) => format!("request {number} on its connection"),
    }
}

/// Returns whether a request contains a pattern, either literally or among its words.
fn matches(request: &Request, pattern: &str) -> bool {
    String::from_utf8_lossy(&request.start).contains(pattern)
        || words(request).join(" ").contains(pattern)
}

/// Returns the words without digits in a request, with the user's secrets left out.
fn words(request: &Request) -> Vec<String> {
    // A TLS record begins with its type and the major version 3 (RFC 8446, section 5.1).
    if let [20..=23, 3, ..] = request.start[..] {
        return Vec::new();
    }

    // A byte that follows two zeros is the end of a length, even if it looks like a letter.
    let mut bytes = request.start.clone();
    for (byte, before) in bytes.iter_mut().skip(2).zip(request.start.windows(2)) {
        if before == [0, 0] {
            *byte = b' ';
        }
    }

    let text = secret::masked(&String::from_utf8_lossy(&bytes));
    let words = text.split(|next: char| !next.is_ascii_alphanumeric() && !"_-".contains(next));
    words
        .filter(|word| WORD_LENGTH.contains(&word.len()))
        .filter(|word| !word.contains(|next: char| next.is_ascii_digit()))
        .map(String::from)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(start: &[u8]) -> Request {
        Request { caller: Party::Clients, server: NodeId(1), start: start.to_vec(), number: 4 }
    }

    #[test]
    fn a_request_is_named_by_its_first_words_without_digits() {
        let redis = b"*3\r\n$5\r\nRPUSH\r\n$4\r\njobs\r\n$8\r\n5f0c-a9e\r\n";
        let postgres = b"Q\0\0\0\x37create table orders (id int)\0";
        let tls = b"\x17\x03\x03\x00\x10 looks like words";

        assert_eq!(describe(&request(redis)), "`RPUSH jobs`");
        assert_eq!(describe(&request(postgres)), "`create table orders`");
        assert_eq!(describe(&request(tls)), "request 4 on its connection");
    }

    #[test]
    fn random_keys_do_not_make_every_request_new() {
        let get = |letter: char| Kind::of(&request(format!("GET key{letter}").as_bytes()));
        let hit: BTreeSet<Kind> = ('a'..='h').map(get).collect();

        assert!(!get('z').is_new(&hit));
        assert!(Kind::of(&request(b"SET keya")).is_new(&hit));
    }
}
