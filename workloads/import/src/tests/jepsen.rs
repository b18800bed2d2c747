//! Helpers for random histories in Jepsen's log format.

use splitbrain_history::testing::notation::jepsen_events;
use splitbrain_history::verdict::Judgement;

use crate::{ModelName, ParsedHistory, ReadOptions, open};

/// Imports and checks a history, asserting that its model is `model`.
pub(crate) fn judge(line: &str, model: ModelName) -> (ParsedHistory, Judgement) {
    let events = jepsen_events(line);
    let (parsed, _) = open(&mut events.as_bytes(), &ReadOptions::default())
        .unwrap_or_else(|error| panic!("{error}\n{events}"));
    assert_eq!(parsed.model(), model, "{events}");
    let judgement = crate::tests::assess(&parsed).judgements.remove(0);
    (parsed, judgement)
}
