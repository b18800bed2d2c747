//! Imports Jepsen's and Knossos's lock histories.
//!
//! ```text
//! {:process 0, :type :ok, :f :acquire, :value nil}
//! {:process 0, :type :ok, :f :release, :value nil}
//! ```
//!
//! With several locks, `:key` names one, or the value is `[key value]`.
//!
//! A value may be a fencing token: a number, or a map with only `:fence` or `:token`. The model
//! doesn't check tokens, so if they're out of order, we don't let the history pass.

use consistency_checker::search::model::Calls;
use consistency_checker::search::model::mutex::{Action, Input, Mutex};
use rustc_hash::FxHashMap;
use splitbrain_history::HistoryError;

use super::{Keys, ModelCall, calls, initial};
use crate::answers::is_acknowledgement;
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

pub(super) fn history(
    raw: &[RawOperation<'_>],
    initial: Option<&str>,
    keys: &mut Keys,
) -> Result<Calls<Mutex>, HistoryError> {
    let held = match initial {
        None | Some("free") => false,
        Some("held") => true,
        Some(other) => return Err(initial::invalid_value("free or held, for a mutex", other)),
    };

    expect_clear_names(raw)?;
    let mut all = calls(Mutex { held }, raw, |raw| call(raw, keys))?;
    all.no_pass_reason = stale_token(raw)?;
    Ok(all)
}

fn call(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<ModelCall<Mutex>, HistoryError> {
    let action = match raw.function {
        "acquire" if raw.end == Completion::Ok(Edn::Bool(false)) => Action::RefusedAcquire,
        "acquire" => Action::Acquire,
        "release" => Action::Release,
        other => {
            let what =
                format!("expected acquire or release, the functions of a lock, got :{other}");
            return Err(raw.position.malformed(what));
        }
    };
    Ok(Some((Input { key: keys.or_only(lock_of(raw)), action }, raw.is_ok().then_some(()))))
}

/// Fails if only some operations name their lock, or if operations have different words as
/// arguments. We can't tell whether such words name locks or owners.
fn expect_clear_names(raw: &[RawOperation<'_>]) -> Result<(), HistoryError> {
    let mut words = raw
        .iter()
        .filter(|raw| matches!(raw.argument.split_key().1, Edn::Text(_) | Edn::Keyword(_)));
    let other_word = words.next().and_then(|first| {
        words.find(|raw| raw.argument.split_key().1 != first.argument.split_key().1)
    });
    let other_form =
        raw.iter().find(|other| lock_of(other).is_some() != lock_of(&raw[0]).is_some());

    let Some(unclear) = other_word.or(other_form) else { return Ok(()) };
    let error = unclear.malformed(
        "each operation to name its lock as :key or [key nil], or none",
        &unclear.argument,
    );
    Err(error.with_help("remove the names of owners, which the model mutex does not check"))
}

fn lock_of<'t>(raw: &RawOperation<'t>) -> Option<Edn<'t>> {
    raw.key.or(raw.argument.split_key().0).or(raw.answer().and_then(|answer| answer.split_key().0))
}

/// Describes the first acquire whose token is not greater than the previous holder's, or the first release
/// that succeeded with an older token than the holder's.
fn stale_token(raw: &[RawOperation<'_>]) -> Result<Option<String>, HistoryError> {
    // Successive holders complete their acquires in order. We place each release after the acquires
    // that ended before it began.
    let mut successful: Vec<_> = raw.iter().filter(|raw| raw.is_ok()).collect();
    successful
        .sort_by_key(|raw| if raw.function == "acquire" { raw.ended } else { Some(raw.began) });

    let mut holders = FxHashMap::default();
    for raw in successful {
        let Some(token) = token(raw)? else { continue };
        let newer = if raw.function == "acquire" {
            holders.insert(lock_of(raw), token).filter(|before| *before >= token)
        } else {
            holders.get(&lock_of(raw)).copied().filter(|holder| *holder > token)
        };

        if let Some(before) = newer {
            return Ok(Some(format!(
                "line {}: the lock was {}d with {token}, after it had been acquired with \
                 {before}; if these are fencing tokens, the order is broken, and this model does \
                 not support them",
                raw.position.line, raw.function
            )));
        }
    }
    Ok(None)
}

/// Returns an operation's token. Fails for a value that may name an owner, a lease or another lock.
fn token(raw: &RawOperation<'_>) -> Result<Option<i64>, HistoryError> {
    let parse = |value: Edn<'_>| match value.split_key().1 {
        Edn::Int(token) => Ok(Some(token)),
        Edn::Map([(name, Edn::Int(token))]) if name.is_named("fence") || name.is_named("token") => {
            Ok(Some(*token))
        }
        Edn::Nil | Edn::Bool(_) => Ok(None),
        Edn::Text(_) | Edn::Keyword(_) if value == raw.argument => Ok(None),
        word if is_acknowledgement(&word) => Ok(None),
        Edn::Map([(_, Edn::Bool(true))]) => Ok(None),
        _ => Err(raw.malformed(EXPECTED, &value)),
    };

    let sent = parse(raw.argument)?;
    if raw.function == "acquire" && sent.is_some() {
        let help = "if the number names a lock, write [number nil]";
        return Err(raw
            .malformed("no token before the lock is granted", &raw.argument)
            .with_help(help));
    }
    Ok(sent.or(parse(raw.answer().unwrap_or(Edn::Nil))?))
}

const EXPECTED: &str =
    "nil, a lock's name or a fencing token, as the model mutex has no owners or leases";
