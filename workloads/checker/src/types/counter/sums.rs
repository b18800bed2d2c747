//! The durability rule for counters: the final total must include all acknowledged adds and
//! increments.
//!
//! For example, if 10 adds were acknowledged and all replicas end at 8, at least two were lost. A
//! total does not say which adds are missing, so each counter has at most one anomaly.

use std::collections::BTreeMap;

use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation, OperationId};

use crate::final_state::final_reads::FinalReads;
use crate::final_state::tally::Tally;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::{Undecidable, explanation};
use crate::types::counter::totals::total;

/// This checker's name in judgements.
pub const NAME: &str = "final-total";

/// One counter's updates.
#[derive(Default)]
struct Counter<'h> {
    acknowledged: Vec<&'h Operation>,
    /// Whether an add without a sum has an unknown outcome. If it took effect, it can hide a lost
    /// add.
    has_unanswered_add: bool,
}

/// Checks that each counter's final total includes all acknowledged updates, which must all add
/// one. An update is either an increment, which returns the new sum, or an add, which doesn't.
pub(crate) fn check(history: &History) -> Judgement {
    let counters = match counters(history) {
        Ok(counters) => counters,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let finals = FinalReads::for_durability(history);
    let mut tally = Tally::default();
    let mut findings = Findings::new();
    for (key, Counter { acknowledged, has_unanswered_add }) in counters {
        let reads = finals.reads_of(key.as_str());
        // Without usable final reads, the tally counts these updates as unjudged.
        let Some(reads) = tally.admit(&acknowledged, reads) else { continue };

        // The final total must be at least the highest sum that an update returned, and at least
        // the number of acknowledged updates.
        let last = acknowledged.iter().max_by_key(|add| sum(add)).expect("an add was admitted");
        let least = sum(last).unwrap_or(0).max(acknowledged.len() as i64);

        let is_total_reached = reads.iter().any(|read| total(read) >= least);
        let replicas_agree = reads.iter().all(|read| total(read) == total(reads[0]));
        if is_total_reached && has_unanswered_add {
            // The add with no response may have made up for a lost add, so the total verifies no
            // update. `superseded` counts the writes that are neither verified nor proven lost.
            tally.superseded += acknowledged.len() as u64;
        } else if is_total_reached {
            tally.observed += acknowledged.len() as u64;
        } else if replicas_agree {
            // At least one update is lost, even if the total only falls short of a returned sum,
            // and matches the number of updates.
            let shortfall = acknowledged.len() as i64 - total(reads[0]).max(0);
            tally.lost += shortfall.max(1) as u64;
            tally.is_loss_inexact = true;
            let proof = LeastTotal { least, last: last.id };
            findings.add(AnomalyKind::LostWrite, reads[0].id, Rank::operations(2), proof);
        } else {
            // Each add may still be on some replica, so none is proven lost.
            tally.skip(acknowledged.len(), format!("the replicas of {key} have different totals"));
        }
    }

    tally.judge(NAME, findings, |candidate| explain(history, candidate))
}

/// The total that a counter must have at the end.
#[derive(Clone, Copy)]
struct LeastTotal {
    least: i64,
    /// The increment that returned the highest sum, or else the last add.
    last: OperationId,
}

fn explain(history: &History, candidate: &Candidate<LeastTotal>) -> Anomaly {
    let LeastTotal { least, last } = candidate.proof;
    let read = history.operation(candidate.culprit);
    let sentence = format!(
        "{} of 1 to {} had taken effect, but at the end {}.",
        counted(least as u64, "add"),
        read.op.key(),
        explanation::saw(read),
    );
    candidate.anomaly(read.op.key(), [last], vec![sentence])
}

/// Returns the updates by counter, or the reason why the history cannot be judged.
fn counters(history: &History) -> Result<BTreeMap<&Key, Counter<'_>>, Undecidable> {
    let mut counters: BTreeMap<&Key, Counter<'_>> = BTreeMap::new();
    for update in history.operations.iter().filter(|update| !update.op.is_read()) {
        let (Op::Add { key, by: 1 } | Op::Increment { key, by: 1 }) = &update.op else {
            return Err(Undecidable::unexpected("only reads and adds of 1", &update.op));
        };

        let counter = counters.entry(key).or_default();
        match update.outcome {
            Outcome::Ok(_) => counter.acknowledged.push(update),
            Outcome::Info(_) => counter.has_unanswered_add |= matches!(update.op, Op::Add { .. }),
            Outcome::Fail(_) => {}
        }
    }
    Ok(counters)
}

/// Returns the sum that an increment returned.
fn sum(update: &Operation) -> Option<i64> {
    match update.reply()? {
        Reply::Incremented(sum) => Some(sum.0),
        _ => None,
    }
}
