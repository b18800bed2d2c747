//! The single entry point for checking a history.
//!
//! Runs, imported files and the library all call [`check`]. It looks up the history's data type and
//! the level in [`table`], and runs the checkers in that row.
//!
//! For example, a register history at the strongest level gets the checkers `linearizable`,
//! `lost-write` and `agreement`. If one fails, the history fails. If none fails but one is
//! undecided, so is the history.

mod assessment;
mod calls;
pub(crate) mod level;
mod models;
pub(crate) mod responses;
pub mod summary;
pub mod table;
mod truncated;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use self::assessment::Assessment;
use self::assessment::CAVEAT;
pub use self::models::{ExplainedCall, Explanation, ModelHistory};
pub use self::summary::LevelSummary;
use splitbrain_history::level::Level;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind, OperationId};

use self::table::{Checker, Role, Unsupported};
use crate::final_state::eventual::check_values;
use crate::final_state::unlisted::unlisted_keys;
use crate::final_state::{agreement, batches};
use crate::listings::{self, CutSets};
use crate::search::Budget;
use crate::support::{Undecidable, unjudged};
use crate::transactions::{self, Analysis, rw_register};

/// A history of any data type.
#[derive(Clone, Copy, Debug)]
pub enum AnyHistory<'h> {
    /// A history whose data type Splitbrain's own operations can express.
    Operations(&'h History),
    /// A history of any other data type.
    Model(&'h ModelHistory),
}

impl<'h> From<&'h History> for AnyHistory<'h> {
    fn from(history: &'h History) -> Self {
        AnyHistory::Operations(history)
    }
}

/// Controls how much work [`check`] does.
#[derive(Clone, Copy, Default)]
pub struct Options<'b> {
    /// Also compute [`Assessment::levels`]. After a violation, this can take longer than finding
    /// the verdict.
    pub summarize_levels: bool,
    /// The limits on searches.
    pub budget: Budget<'b>,
}

/// Checks a history at a consistency level. If `level` is `None`, uses the level that the history
/// declares. The default is the strongest level.
///
/// An empty or truncated history never passes, and a checker that panics leaves the verdict
/// unknown.
///
/// # Errors
///
/// Fails if no checker supports this level for the history's data type.
pub fn check<'h>(
    history: impl Into<AnyHistory<'h>>,
    level: Option<Level>,
    options: Options<'_>,
) -> Result<Assessment, Unsupported> {
    let assess = || match history.into() {
        AnyHistory::Operations(history) => check_operations(&declaring(history, level), options),
        AnyHistory::Model(history) => check_model(history, level, options),
    };
    without_panic(assess).unwrap_or_else(|why| Ok(Assessment::undecided(why.to_string())))
}

/// Calls [`check`] with the default options. A run declares its level and was validated before it
/// started, so the level can only be unsupported if another Splitbrain version recorded the run. In
/// that case, the verdict is unknown.
pub fn check_run(history: &History) -> Assessment {
    check(history, None, Options::default())
        .unwrap_or_else(|error| Assessment::undecided(error.to_string()))
}

/// Returns the keys whose final reads so far show a violation or only part of a batch, or `None`
/// if there are none. This lets a run in progress give the store more time, and then read those keys
/// again. The set is empty if the checker cannot name the keys.
pub fn failing_final_state(mut history: History) -> Option<BTreeSet<Key>> {
    history.complete = true;
    // The missing elements may only be late, or their keys may be gone by now.
    if listings::has_cut_lists(&history) {
        return Some(unlisted_keys(&history).into_iter().collect());
    }
    let failed = failed_final_checks(&history);
    let mut keys = batches::unsettled_keys(&history);
    if failed.is_empty() && keys.is_empty() {
        return None;
    }

    let culprits = failed.iter().flat_map(|judgement| judgement.culprits.values().flatten());
    keys.extend(keys_of(culprits, &history));
    Some(keys)
}

/// Like [`failing_final_state`], but only for lost writes.
pub fn keys_with_lost_writes(mut history: History) -> BTreeSet<Key> {
    history.complete = true;
    let failed = failed_final_checks(&history);

    let lost =
        failed.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    keys_of(lost.flatten(), &history)
}

fn failed_final_checks(history: &History) -> Vec<Judgement> {
    let checkers =
        table::checkers(&history.header.kind, history.header.consistency).unwrap_or_default();
    let final_state_checkers = checkers.iter().filter(|checker| checker.role == Role::FinalState);
    let judgements = final_state_checkers.map(|checker| run(checker, history, Budget::default()));
    judgements.filter(|judgement| judgement.verdict == Verdict::Fail).collect()
}

fn keys_of<'a>(ids: impl Iterator<Item = &'a OperationId>, history: &History) -> BTreeSet<Key> {
    ids.flat_map(|id| history.operation(*id).op.keys()).cloned().collect()
}

/// Returns the history with `level` in its header, which is where the checkers look for it.
fn declaring(history: &History, level: Option<Level>) -> Cow<'_, History> {
    let declared = history.header.level_for(level);
    let mut history = Cow::Borrowed(history);
    if history.header.consistency != declared {
        history.to_mut().header.consistency = declared;
    }
    history
}

fn check_operations(history: &History, options: Options<'_>) -> Result<Assessment, Unsupported> {
    let Options { summarize_levels, budget } = options;
    let checkers = table::checkers(&history.header.kind, history.header.consistency)?;
    let cut = CutSets::find(history);
    let masked = cut.masked(history);
    let prefix = truncated::as_whole(&masked);

    let (mut judgements, analysis) = analyze_transactions(history, &checkers, budget);
    for checker in checkers[judgements.len()..].iter().filter(|checker| applies(checker, history)) {
        let check = |history: &History| (checker.check)(history, budget);
        // The final-state checkers handle lists that were cut short themselves.
        let judged = if checker.role == Role::FinalState { history } else { &*masked };
        judgements.push(guarded(checker.name, judged, prefix.as_ref(), check));
    }
    judgements.splice(..0, cut.judge(history, check_values));
    judgements.extend(responses::check(history));
    if let Some(why) = &history.header.no_pass_reason {
        judgements.insert(0, Judgement::unknown(CAVEAT, why));
    }

    let levels = if summarize_levels {
        summary::summarize(history, &judgements, analysis, budget)
    } else {
        None
    };
    Ok(Assessment::new(judgements, levels))
}

fn check_model(
    history: &ModelHistory,
    level: Option<Level>,
    options: Options<'_>,
) -> Result<Assessment, Unsupported> {
    let judgement = table::model_checker(history, level)?(options.budget);
    let levels = match judgement.anomalies.first() {
        Some(anomaly) if options.summarize_levels => {
            summary::weaker_level(history, anomaly.kind, options.budget)
        }
        _ => None,
    };
    Ok(Assessment::new(vec![judgement], levels))
}

/// Returns whether a checker from the history's table row applies to this history. A run always
/// ends with final reads, and `eventual` is meaningless without them, so both always get the
/// final-state checkers. Other histories may have no final reads.
fn applies(checker: &Checker, history: &History) -> bool {
    if checker.role != Role::FinalState {
        return true;
    }

    let is_run = history.header.nodes > 0;
    let is_eventual =
        history.header.consistency.is_some_and(|level| level.name() == Level::EVENTUAL.name());
    let has_final_state = is_run || is_eventual || history.has_final_reads();
    has_final_state && (checker.name != agreement::NAME || agreement::is_asked(history))
}

/// Returns the judgements for the leading `checkers`, if they decide strict serializability. The
/// transaction analysis takes most of the time, so we share it between these checkers and the level
/// summary.
fn analyze_transactions<'h>(
    history: &'h History,
    checkers: &[Checker],
    budget: Budget<'h>,
) -> (Vec<Judgement>, Option<Analysis<'h>>) {
    if !history.complete || checkers.iter().all(|checker| checker.name != transactions::NAME) {
        return (Vec::new(), None);
    }

    let analyze = || {
        if history.header.kind == Kind::Append {
            return transactions::check_lists(history, budget);
        }
        let (judgement, analysis) = rw_register::check_and_keep(history, budget);
        (vec![judgement], analysis)
    };
    // After a panic, each checker runs separately, so that the others can still prove a violation.
    without_panic(analyze).unwrap_or_default()
}

/// Runs one checker on a complete history.
pub(crate) fn run(checker: &Checker, history: &History, budget: Budget<'_>) -> Judgement {
    guarded(checker.name, history, None, |history| (checker.check)(history, budget))
}

/// Runs a checker, handling empty and truncated histories and panics. `prefix` is the result of
/// [`truncated::as_whole`].
fn guarded(
    name: &str,
    history: &History,
    prefix: Option<&History>,
    check: impl Fn(&History) -> Judgement,
) -> Judgement {
    let check = |history: &History| {
        without_panic(|| check(history)).unwrap_or_else(|why| Judgement::unknown(name, why))
    };

    if !history.complete {
        return truncated::judge(name, history, prefix, check);
    }
    unjudged(name, history).unwrap_or_else(|| check(history))
}

/// Runs `check`, and converts a panic to an error message.
fn without_panic<T>(check: impl FnOnce() -> T) -> Result<T, Undecidable> {
    catch_unwind(AssertUnwindSafe(check)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Undecidable::Crashed(text.unwrap_or("no message").to_string())
    })
}
