//! Checks imported counters at the `eventual` level.
//!
//! Every read must return the sum of some additions that had been sent. All clients' last final
//! reads must agree, and must return the acknowledged additions plus some subset of those that got
//! no response. For example, if adding 5 was acknowledged and adding 3 timed out, a counter that
//! started at 0 must end at 5 or 8.

use std::collections::BTreeMap;

use splitbrain_history::operation::{ClientId, Key};
use splitbrain_history::verdict::AnomalyKind;

use crate::search::model::Calls;
use crate::search::model::counter::{Action, Counter, Output};
use crate::types::counter::additions::Contradiction;
use crate::types::counter::subset_sums::SubsetSums;

/// Why a history does not pass.
pub(crate) enum Objection {
    Violation(AnomalyKind, Contradiction),
    Undecided(String),
}

/// One counter's calls.
#[derive(Default)]
struct CounterCalls {
    /// Each addition's index and amount, in invocation order.
    additions: Vec<(usize, i64)>,
    /// Each successful read's index, and its sum minus the initial value.
    reads: Vec<(usize, i128)>,
}

/// Judges all counters. A violation takes precedence over an undecided result.
pub(crate) fn check(history: &Calls<Counter>) -> Result<(), Objection> {
    let mut doubt = history.final_doubt.clone();
    let is_acknowledged = |output| output == Some(Output::Done);
    if !history.calls.iter().any(|call| is_acknowledged(call.output)) {
        doubt = Some("no addition was acknowledged, so nothing can be checked".to_string());
    }

    for counter in counters(history).values() {
        for result in [counter.check_reads(history), counter.check_final_reads(history)] {
            match result {
                Ok(()) => {}
                Err(Objection::Undecided(why)) => doubt = doubt.or(Some(why)),
                violation @ Err(Objection::Violation(..)) => return violation,
            }
        }
    }
    doubt.map_or(Ok(()), |why| Err(Objection::Undecided(why)))
}

fn counters(history: &Calls<Counter>) -> BTreeMap<&Key, CounterCalls> {
    let mut counters: BTreeMap<&Key, CounterCalls> = BTreeMap::new();
    for (index, call) in history.calls.iter().enumerate() {
        match (call.input.action, call.output) {
            (Action::Add(amount), _) => {
                counters.entry(&call.input.key).or_default().additions.push((index, amount));
            }
            (Action::Read, Some(Output::Sum(sum))) => {
                let added = i128::from(sum) - i128::from(history.model.initial);
                counters.entry(&call.input.key).or_default().reads.push((index, added));
            }
            (Action::Read, _) => {}
        }
    }
    counters
}

impl CounterCalls {
    /// Checks that each read returns the sum of some additions that were sent before it ended.
    fn check_reads(&self, history: &Calls<Counter>) -> Result<(), Objection> {
        let mut reads = self.reads.clone();
        reads.sort_by_key(|(read, _)| history.calls[*read].ended);
        let mut additions = self.additions.iter().peekable();
        let mut sums = SubsetSums::new(self.additions.iter().map(|(_, amount)| *amount));
        let mut result = Ok(());

        // We visit reads in the order they ended, so the set of possible sums only grows. `added`
        // is the sum that a read returned, minus the initial value.
        for (read, added) in reads {
            let ended = history.calls[read].ended.unwrap_or(u64::MAX);
            while let Some((_, amount)) =
                additions.next_if(|(add, _)| history.calls[*add].began <= ended)
            {
                sums.include(*amount);
            }

            match sums.contains(added) {
                Some(true) => {}
                Some(false) => {
                    let sentence = format!(
                        "No additions that had been sent by then give the sum {}.",
                        added + i128::from(history.model.initial)
                    );
                    return Err(violation(AnomalyKind::Phantom, read, Vec::new(), sentence));
                }
                // This read is undecided. Keep going, because a later read may still prove a
                // violation.
                None => result = Err(too_many_sums()),
            }
        }
        result
    }

    /// Returns each client's last final read, in the same form as [`CounterCalls::reads`].
    fn last_final_reads(&self, history: &Calls<Counter>) -> BTreeMap<ClientId, (usize, i128)> {
        let mut last = BTreeMap::new();
        for (read, added) in self.reads.iter().copied() {
            if history.finals.binary_search(&read).is_ok() {
                last.insert(history.calls[read].client, (read, added));
            }
        }
        last
    }

    /// Checks that all clients' last final reads agree, and include every acknowledged addition.
    fn check_final_reads(&self, history: &Calls<Counter>) -> Result<(), Objection> {
        let last = self.last_final_reads(history);
        let last_addition =
            self.additions.iter().filter_map(|(add, _)| history.calls[*add].ended).max();
        let are_late =
            last.values().all(|(read, _)| Some(history.calls[*read].began) > last_addition);
        if last.is_empty() || !are_late {
            let why = "a counter has no final reads that all began after its last addition";
            return Err(Objection::Undecided(why.to_string()));
        }

        let finals: Vec<(usize, i128)> = last.into_values().collect();
        self.check_agreement(history, &finals)?;
        for (read, added) in finals.iter().copied() {
            self.check_final_sum(history, read, added)?;
        }

        if finals.iter().any(|(_, added)| *added != finals[0].1) {
            let why = "an addition with no response may have taken effect between the final reads";
            return Err(Objection::Undecided(why.to_string()));
        }
        Ok(())
    }

    /// Checks that final reads (in the same form as [`CounterCalls::reads`]) only differ by
    /// additions that got no response, and could have taken effect between them.
    fn check_agreement(
        &self,
        history: &Calls<Counter>,
        finals: &[(usize, i128)],
    ) -> Result<(), Objection> {
        let additions = self.additions.iter();
        let unanswered = additions.filter(|(add, _)| history.calls[*add].ended.is_none());
        let amounts: Vec<i64> = unanswered.map(|(_, amount)| *amount).collect();
        let sums = SubsetSums::from_amounts(&amounts);
        let can_grow = |from: usize, to: usize, growth: i128| {
            let may_be_later = history.calls[to].ended >= Some(history.calls[from].began);
            may_be_later && sums.contains(growth) != Some(false)
        };

        let initial = i128::from(history.model.initial);
        for (index, (read, added)) in finals.iter().copied().enumerate() {
            for (other, differing) in finals[index + 1..].iter().copied() {
                let growth = differing - added;
                if growth == 0 || can_grow(read, other, growth) || can_grow(other, read, -growth) {
                    continue;
                }

                let sentence = format!(
                    "This is a divergence: the final reads return {} and {}.",
                    initial + added,
                    initial + differing
                );
                return Err(violation(AnomalyKind::Divergence, read, vec![other], sentence));
            }
        }
        Ok(())
    }

    /// Checks that `added` (the sum that the call `read` returned, minus the initial value)
    /// consists of the additions that were acknowledged before the read began, plus some subset of
    /// the others.
    fn check_final_sum(
        &self,
        history: &Calls<Counter>,
        read: usize,
        added: i128,
    ) -> Result<(), Objection> {
        let mut acknowledged = 0;
        let mut unanswered = Vec::new();
        for (add, amount) in self.additions.iter().copied() {
            if history.calls[add].ended.is_some_and(|ended| ended < history.calls[read].began) {
                acknowledged += i128::from(amount);
            } else {
                unanswered.push(amount);
            }
        }

        let sums = SubsetSums::from_amounts(&unanswered);
        if sums.contains(added - acknowledged).ok_or_else(too_many_sums)? {
            return Ok(());
        }

        let initial = i128::from(history.model.initial);
        let sum = initial + added;
        let certain = initial + acknowledged;
        let (least, greatest) = sums.bounds();
        let expected = if least == greatest {
            format!("the additions give {certain}")
        } else {
            format!(
                "the acknowledged additions give {certain}, and no subset of the unacknowledged \
                 ones makes up the difference; with them it is {} to {}",
                certain + least,
                certain + greatest
            )
        };
        let sentence = format!("The final reads return {sum}, but {expected}.");
        Err(violation(self.classify_wrong_sum(added), read, Vec::new(), sentence))
    }

    /// Names the anomaly for a wrong final sum. `added` is that sum minus the initial value. If no
    /// subset of the additions has that sum, lost writes can't explain it, so it is a phantom.
    fn classify_wrong_sum(&self, added: i128) -> AnomalyKind {
        let amounts: Vec<i64> = self.additions.iter().map(|(_, amount)| *amount).collect();
        let is_phantom = SubsetSums::from_amounts(&amounts).contains(added) == Some(false);
        if is_phantom { AnomalyKind::Phantom } else { AnomalyKind::LostWrite }
    }
}

fn too_many_sums() -> Objection {
    Objection::Undecided("the additions have too many possible sums to list them".to_string())
}

fn violation(kind: AnomalyKind, read: usize, mut calls: Vec<usize>, sentence: String) -> Objection {
    calls.push(read);
    calls.sort_unstable();
    Objection::Violation(kind, Contradiction { calls, refused: read, sentences: vec![sentence] })
}
