//! Identifies histories that no checker may pass.

use splitbrain_history::History;
use splitbrain_history::names::counted;
use splitbrain_history::verdict::Judgement;

/// Returns an `Unknown` judgement for an empty or truncated history. Every checker calls this
/// first, so that a direct call cannot pass such a history either.
pub(crate) fn unjudged(name: &str, history: &History) -> Option<Judgement> {
    let count = history.operations.len();
    if !history.complete {
        let operations = counted(count as u64, "operation");
        let why = format!("the history is truncated after {operations}: its trailer is missing");
        return Some(Judgement::unknown(name, why));
    }
    if count == 0 {
        return Some(Judgement::unknown(name, "the history is empty: it has no operations"));
    }
    None
}
