//! Implements the `request` trigger, which starts a fault while a reply is on its way.
//!
//! A bug often needs a fault at one particular request, such as the `COMMIT` of a migration. So unless
//! the trigger names its request, it takes a *kind* of request that no fault has hit yet. Requests are
//! of one kind if their first three words are the same. We ignore words with digits, which tend to be
//! IDs. For example, `RPUSH jobs 17` and `RPUSH jobs 18` are one kind.
//!
//! A single word says too little: every transaction ends in `COMMIT`. Its kind therefore also depends
//! on the request before it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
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
    /// The requests of one word that follow a request of this kind.
    After(String, Box<Kind>),
    /// The requests without words, such as prepared statements, at this position on their connection.
    Wordless(u64),
    /// The requests under TLS at this position on their connection.
    Encrypted(u64),
}

impl Kind {
    fn of(request: &Request) -> Kind {
        let own = Kind::from_bytes(&request.start, request.number);
        let Kind::Words(words) = &own else { return own };
        if words.len() > 1 || request.previous.is_empty() {
            return own;
        }

        match Kind::from_bytes(&request.previous, request.number - 1) {
            Kind::Words(earlier) if earlier.len() == 1 => own,
            previous => Kind::After(words[0].clone(), Box::new(previous)),
        }
    }

    fn from_bytes(start: &[u8], number: u64) -> Kind {
        // A TLS record begins with its type and the major version 3 (RFC 8446, section 5.1).
        if let [20..=23, 3, ..] = start {
            return Kind::Encrypted(number);
        }

        let mut words = words(start);
        words.truncate(WORDS_PER_KIND);
        if words.is_empty() { Kind::Wordless(number) } else { Kind::Words(words) }
    }

    /// Returns the first word, which is empty if there is none; `None` if we can't know.
    fn verb(&self) -> Option<&str> {
        match self {
            Kind::Words(words) => Some(&words[0]),
            Kind::After(word, _) => Some(word),
            Kind::Wordless(_) => Some(""),
            Kind::Encrypted(_) => None,
        }
    }

    fn is_new(&self, hit: &BTreeSet<Kind>) -> bool {
        let shares_verb = |other: &&Kind| self.verb().is_some() && other.verb() == self.verb();
        !hit.contains(self) && hit.iter().filter(shares_verb).count() < KINDS_PER_VERB
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kind::Words(words) => write!(f, "`{}`", words.join(" ")),
            Kind::After(word, previous) => write!(f, "`{word}` after {previous}"),
            Kind::Wordless(number) | Kind::Encrypted(number) => {
                write!(f, "request {number} on its connection")
            }
        }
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
    Kind::of(request).to_string()
}

/// Returns whether a request contains a pattern, either literally or among its words.
fn matches(request: &Request, pattern: &str) -> bool {
    String::from_utf8_lossy(&request.start).contains(pattern)
        || words(&request.start).join(" ").contains(pattern)
}

/// Returns the words without digits in a request, with the user's secrets left out.
fn words(start: &[u8]) -> Vec<String> {
    // A byte that follows three zeros is the end of a length, even if it looks like a letter.
    let mut bytes = start.to_vec();
    for (byte, before) in bytes.iter_mut().skip(3).zip(start.windows(3)) {
        if before == [0, 0, 0] {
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
        Request {
            caller: Party::Clients,
            server: NodeId(1),
            start: start.to_vec(),
            previous: Vec::new(),
            number: 4,
        }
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
    fn the_commits_of_different_transactions_are_different_kinds() {
        let commit =
            |previous: &[u8]| Request { previous: previous.to_vec(), ..request(b"COMMIT") };
        let hit = BTreeSet::from([Kind::of(&commit(b"INSERT INTO orders"))]);
        let refund = commit(b"INSERT INTO refunds");

        assert!(Kind::of(&refund).is_new(&hit));
        assert_eq!(describe(&refund), "`COMMIT` after `INSERT INTO refunds`");
    }

    #[test]
    fn random_keys_do_not_make_every_request_new() {
        let get = |letter: char| Kind::of(&request(format!("GET key{letter}").as_bytes()));
        let hit: BTreeSet<Kind> = ('a'..='h').map(get).collect();

        assert!(!get('z').is_new(&hit));
        assert!(Kind::of(&request(b"SET keya")).is_new(&hit));
    }
}
