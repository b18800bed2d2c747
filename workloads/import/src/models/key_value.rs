//! Imports histories from Porcupine's key-value example, which is a map of strings.
//!
//! ```text
//! {:process 0, :type :ok, :f :append, :key "0", :value "a"}
//! {:process 1, :type :ok, :f :get,    :key "0", :value "a"}
//! ```

use std::sync::Arc;

use consistency_checker::search::model::Calls;
use consistency_checker::search::model::key_value::{Action, Input, KeyValue, Output};
use splitbrain_history::HistoryError;

use super::{Keys, ModelCall, calls, text};
use crate::edn::Edn;
use crate::events::RawOperation;

pub(super) fn history(
    raw: &[RawOperation<'_>],
    initial: Option<&str>,
    keys: &mut Keys,
) -> Result<Calls<KeyValue>, HistoryError> {
    let model = KeyValue { initial: Arc::from(initial.unwrap_or_default()) };
    calls(model, raw, |raw| call(raw, keys))
}

fn call(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<ModelCall<KeyValue>, HistoryError> {
    let malformed =
        |what: &str| raw.position.malformed(format!("expected {what}, got :{}", raw.function));
    let key = raw.key.as_ref().ok_or_else(|| malformed("an event with :key"))?;

    let action = match raw.function {
        "get" => Action::Get,
        "put" => Action::Put(string(&raw.argument)),
        "append" => Action::Append(string(&raw.argument)),
        "delete" => Action::Put(string(&Edn::Nil)),
        _ => return Err(malformed("a key-value function: get, put, append or delete")),
    };
    let output = raw.answer().map(|answer| match &action {
        Action::Get => Output::Got(string(&answer)),
        _ => Output::Done,
    });
    Ok(Some((Input { key: keys.intern(key), action }, output)))
}

/// Converts a value. An absent key holds the empty string.
fn string(edn: &Edn<'_>) -> Arc<str> {
    if *edn == Edn::Nil { Arc::from("") } else { text(edn) }
}
