//! Refuses to check bounded staleness unless the file's times are in nanoseconds.
//!
//! For example, if `:time` were in milliseconds, a 60 s history would seem to last 60 µs. That's
//! shorter than the bound, so every stale read would pass.

use splitbrain_history::level::Level;
use splitbrain_history::operation::ClientId;
use splitbrain_history::{History, HistoryError, Micros};

use super::Remark;

/// No round trip to a store is faster than this.
const FASTEST: Micros = Micros(20);

/// Fails if the history's level has a time bound, and its times cannot be trusted.
pub(crate) fn expect_known(history: &History, remarks: &[Remark]) -> Result<(), HistoryError> {
    let Some(bound) = history.header.consistency.and_then(Level::max_age) else { return Ok(()) };
    let problem = if remarks.contains(&Remark::NoTimes) {
        "the file has no times in a known unit"
    } else if is_implausibly_fast(history, bound) {
        ":time does not look like nanoseconds"
    } else {
        return Ok(());
    };

    let error = HistoryError::incompatible(format!("{problem}, so staleness cannot be measured"));
    Err(error.with_help("give each invocation and completion a :time in nanoseconds"))
}

fn is_implausibly_fast(history: &History, bound: Micros) -> bool {
    let client_operations = history.operations.iter().filter(|op| op.client != ClientId::INITIAL);
    let times: Vec<_> =
        client_operations.filter_map(|op| Some((op.invoked.at, op.completed?.at))).collect();
    let first = times.iter().map(|(began, _)| *began).min().unwrap_or_default();

    let too_fast = times.iter().filter(|(began, ended)| *ended < *began + FASTEST).count();
    2 * too_fast > times.len()
        && times.iter().all(|(_, ended)| ended.saturating_sub(first) <= bound)
}
