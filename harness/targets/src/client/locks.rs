//! Locks that have a holder and no token, such as `SET key holder NX PX ttl`.
//!
//! Users of such a lock choose a new holder name for each acquire, so that a late release can't free
//! their next grant. We do the same: an acquire gets a [label](Token::label), which becomes a part of
//! `{holder}`, and which the history records in place of a token.

use std::sync::atomic::{AtomicU32, Ordering};

use splitbrain_history::operation::{ClientId, Outcome, Reason, Reply, Token, lock};

use super::answer::Answer;

pub(super) fn new_label() -> Token {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    Token::label(NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Returns the value of `{holder}`, such as `c3`, or `c3-17` with the label 17.
pub(super) fn holder_name(holder: ClientId, token: Option<Token>) -> String {
    let name = lock::holder_name(holder);
    match token.and_then(Token::as_label) {
        Some(label) => format!("{name}-{label}"),
        None => name,
    }
}

/// Returns an acquire's outcome. A refusal does not say who holds the lock.
pub(super) fn outcome_without_token(answer: &Answer, label: Token) -> Outcome {
    if answer.done == Some(true.into()) {
        Outcome::Ok(Reply::Granted { token: label })
    } else {
        Outcome::Fail(Reason::new(Reason::MISMATCH))
    }
}
