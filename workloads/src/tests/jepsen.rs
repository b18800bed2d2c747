//! Helpers for random histories in Jepsen's log format.

use crate::import::{ModelName, ParsedHistory, ReadOptions, open};
use crate::long_tests;
use crate::seed::{Seed, Stream};
use crate::testing::notation::jepsen_events;
use crate::verdict::Judgement;

/// Runs `case`, which returns whether its random history is illegal, many times. Asserts that both
/// results are common.
pub(crate) fn try_all(name: &str, mut case: impl FnMut(&mut Stream) -> bool) {
    let mut stream = Seed(11).stream(name);
    let cases = long_tests::cases(20_000);
    let impossible = (0..cases).filter(|_| case(&mut stream)).count();
    assert!(
        impossible > cases / 8 && impossible < cases * 9 / 10,
        "{impossible} of {cases} are impossible"
    );
}

/// Imports and judges a history, which must be of `model`.
pub(crate) fn judge(line: &str, model: ModelName) -> (ParsedHistory, Judgement) {
    let events = jepsen_events(line);
    let (parsed, _) = open(&mut events.as_bytes(), &ReadOptions::default())
        .unwrap_or_else(|error| panic!("{error}\n{events}"));
    assert_eq!(parsed.model(), model, "{events}");
    let judgement = crate::import::tests::assess(&parsed).judgements.remove(0);
    (parsed, judgement)
}
