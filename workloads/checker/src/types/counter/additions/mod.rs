//! Checks linearizability for imported counters, whose additions do not return the sum.
//!
//! If all additions to a counter have the same amount, a sum just counts additions, and [`super`]
//! decides it in O(n log n). With different amounts, the problem is NP-complete (subset sum), and
//! we use the general search.
//!
//! We explain a violation with two reads and the additions between them, no matter how many came
//! before:
//!
//! ```text
//!   read 5 |--|                          |--| read 6     more additions ended in between than the sum grew
//!               add 1 |--|  add 1 |--|
//!
//!   read 5    |--|              |--| read 8              fewer additions were open in between
//!          add 1 |------------------- ...
//! ```
//!
//! Every violation has such a pair (P. Hall, "On representatives of subsets", 1935). The check
//! fails if a range of sums has too few candidate additions, or a set of additions has too few
//! sums, and the pair is the reads at either end of that range.

use std::cmp::Reverse;

use splitbrain_history::OperationId;
use splitbrain_history::names::counted;

use super::{CounterHistory, CounterViolation, SumObservation};
use crate::search::model::counter::{Action, Counter, Output};
use crate::search::model::{CallOf, Model};
use crate::search::{self, Budget, DeadEnd, Decision};
use crate::support::findings::{Candidate, Findings};
use crate::support::time::{Interval, LogicalTime, NEVER};

#[cfg(test)]
pub(crate) mod tests;

type CounterCall = CallOf<Counter>;

/// Decides whether all counters are linearizable. A counter whose additions all have the same
/// amount is decided directly. Other counters get a quick bounds check, and then the general
/// search.
pub fn decide(model: &Counter, calls: &[CounterCall], budget: Budget<'_>) -> Decision {
    // The calls that we leave to the general search, by index.
    let mut undecided = Vec::new();
    for counter_calls in search::parts(model, calls) {
        let uniform = UniformCounter::new(model, calls, &counter_calls);
        let impossible_read = match &uniform {
            Some(counter) => counter.find_impossible_read(),
            None => find_unreachable_sum(model, calls, &counter_calls).map(|sum| sum.read),
        };

        if let Some(read) = impossible_read {
            // No search ran, so there are no states to list.
            let dead_end = DeadEnd { refused: read, since: None, last: Vec::new(), states: 0 };
            return Decision::Impossible(dead_end);
        }
        if uniform.is_none() {
            undecided.extend(counter_calls);
        }
    }

    undecided.sort_unstable();
    let remaining: Vec<CounterCall> = undecided.iter().map(|index| calls[*index].clone()).collect();
    match search::decide(model, &remaining, budget) {
        Decision::Impossible(dead_end) => {
            Decision::Impossible(dead_end.with_original_indices(&undecided))
        }
        decision => decision,
    }
}

/// A small counterexample with its explanation.
pub struct Contradiction {
    /// The counterexample's call indices, in invocation order.
    pub calls: Vec<usize>,
    /// The impossible read's index.
    pub refused: usize,
    /// The explanation.
    pub sentences: Vec<String>,
}

/// Explains a violation that [`decide`] found. Returns `None` if the general search found it.
pub fn explain(
    model: &Counter,
    calls: &[CounterCall],
    dead_end: &DeadEnd,
) -> Option<Contradiction> {
    let key = model.partition(&calls[dead_end.refused].input);
    let is_on_key = |index: &usize| model.partition(&calls[*index].input) == key;
    let part: Vec<usize> = (0..calls.len()).filter(is_on_key).collect();

    match UniformCounter::new(model, calls, &part) {
        Some(counter) => counter.find_contradiction(),
        None => find_unreachable_sum(model, calls, &part).map(|sum| sum.explain(calls)),
    }
}

/// How many earlier additions we show with an [`UnreachableSum`].
const ADDITIONS_SHOWN: usize = 6;

/// A read that returned a sum that no subset of the additions can produce.
struct UnreachableSum {
    read: usize,
    sum: i64,
    /// The bounds on the sum when the read ran.
    least: i128,
    most: i128,
}

/// Finds a read outside the bounds that the additions allow. Its sum must include each addition
/// that ended before the read began, and may include any addition that had begun when the read
/// ended. `part` holds one counter's call indices.
fn find_unreachable_sum(
    model: &Counter,
    calls: &[CounterCall],
    part: &[usize],
) -> Option<UnreachableSum> {
    let mut invocations = Vec::new();
    let mut completions = Vec::new();
    for call in part.iter().map(|index| &calls[*index]) {
        let Action::Add(amount) = call.input.action else { continue };
        invocations.push((call.began, i128::from(amount)));
        completions.extend(call.ended.map(|end| (end, i128::from(amount))));
    }
    let begun = PrefixSums::new(invocations);
    let ended = PrefixSums::new(completions);

    let initial = i128::from(model.initial);
    for &read in part {
        let call = &calls[read];
        let (Action::Read, Some(Output::Sum(sum)), Some(end)) =
            (call.input.action, &call.output, call.ended)
        else {
            continue;
        };

        // The sum is lowest with the positive amounts that must be included, plus all negative
        // amounts that may be. It is highest the other way around.
        let possible = begun.before(end + 1);
        let certain = ended.before(call.began);
        let least = initial + certain.positive + possible.negative;
        let most = initial + possible.positive + certain.negative;
        if !(least..=most).contains(&i128::from(*sum)) {
            return Some(UnreachableSum { read, sum: *sum, least, most });
        }
    }
    None
}

/// The positive and the negative amounts among some additions, summed separately.
#[derive(Clone, Copy, Default)]
struct SignedSums {
    positive: i128,
    negative: i128,
}

/// Running sums of the amounts up to each time, in time order. The first entry is the empty sum.
struct PrefixSums(Vec<(LogicalTime, SignedSums)>);

impl PrefixSums {
    fn new(mut amounts: Vec<(LogicalTime, i128)>) -> PrefixSums {
        amounts.sort_unstable();

        let mut sums = SignedSums::default();
        let mut entries = vec![(0, sums)];
        for (time, amount) in amounts {
            sums.positive += amount.max(0);
            sums.negative += amount.min(0);
            entries.push((time, sums));
        }
        PrefixSums(entries)
    }

    /// Returns the sums of the amounts strictly before `time`.
    fn before(&self, time: LogicalTime) -> SignedSums {
        let count = self.0.partition_point(|(other, _)| *other < time);
        self.0[count.saturating_sub(1)].1
    }
}

impl UnreachableSum {
    /// Says which bound the read exceeds, and shows it with the last additions that ended before it.
    fn explain(self, calls: &[CounterCall]) -> Contradiction {
        let UnreachableSum { read, sum, least, most } = self;
        let client = calls[read].client;
        let sentence = if i128::from(sum) > most {
            format!(
                "All additions that {client}'s read can have seen sum to at most {most}. It read \
                 {sum}."
            )
        } else {
            format!(
                "The additions that {client}'s read must have seen sum to at least {least}. It \
                 read {sum}."
            )
        };

        let is_earlier_addition = |index: &usize| {
            let call = &calls[*index];
            call.input.key == calls[read].input.key
                && matches!(call.input.action, Action::Add(_))
                && call.ended.is_some_and(|ended| ended < calls[read].began)
        };
        let mut shown: Vec<usize> = (0..calls.len()).filter(is_earlier_addition).collect();
        let mut sentences = vec![sentence];
        if shown.len() > ADDITIONS_SHOWN {
            let all = shown.len();
            sentences.push(format!("Only the last of the {all} additions before it are shown."));
            shown.drain(..all - ADDITIONS_SHOWN);
        }

        shown.push(read);
        Contradiction { calls: shown, refused: read, sentences }
    }
}

/// A counter whose additions all have the same amount.
struct UniformCounter<'c> {
    calls: &'c [CounterCall],
    initial: i64,
    /// The amount of each addition; never zero.
    amount: i64,
    additions: Vec<Interval>,
    reads: Vec<SumRead>,
}

/// A read that got a response. The operation ID in its interval is its call index.
#[derive(Clone, Copy)]
struct SumRead {
    time: Interval,
    /// The number of additions that produce the sum that was read; `None` if no number does.
    additions: Option<i64>,
}

impl<'c> UniformCounter<'c> {
    /// Collects one counter's additions and successful reads. `part` holds the counter's call
    /// indices. Returns `None` if the amounts differ, not counting additions of zero.
    fn new(model: &Counter, calls: &'c [CounterCall], part: &[usize]) -> Option<Self> {
        let initial = model.initial;
        let mut counter =
            UniformCounter { calls, initial, amount: 0, additions: Vec::new(), reads: Vec::new() };
        let mut sums_read = Vec::new();

        for index in part.iter().copied() {
            let call = &calls[index];
            let time = Interval {
                begin: call.began,
                end: call.ended.unwrap_or(NEVER),
                // Calls have no operation IDs, so we use the index instead.
                by: OperationId(index as u32),
            };
            match (call.input.action, &call.output) {
                (Action::Add(0), _) => {}
                // `counter.amount` is zero until the first addition sets it.
                (Action::Add(amount), _) if counter.amount == 0 || counter.amount == amount => {
                    counter.amount = amount;
                    counter.additions.push(time);
                }
                (Action::Add(_), _) => return None,
                (Action::Read, Some(Output::Sum(sum))) if call.ended.is_some() => {
                    sums_read.push((time, *sum));
                }
                (Action::Read, _) => {}
            }
        }

        // Convert each sum to a number of additions. That divides by the amount, so it must not
        // stay zero. If there are no additions, any amount will do, because only the initial sum is
        // possible.
        if counter.amount == 0 {
            counter.amount = 1;
        }
        for (time, sum) in sums_read {
            let additions = counter.additions_for(sum);
            counter.reads.push(SumRead { time, additions });
        }
        Some(counter)
    }

    /// Returns the number of additions that produce `sum`, if there is one.
    fn additions_for(&self, sum: i64) -> Option<i64> {
        let grown = i128::from(sum) - i128::from(self.initial);
        let count = grown / i128::from(self.amount);
        let is_whole = grown % i128::from(self.amount) == 0 && count >= 0;
        if is_whole { i64::try_from(count).ok() } else { None }
    }

    /// Returns the smallest violation that the parent module's algorithm finds.
    fn find_violation(&self) -> Option<Candidate<CounterViolation>> {
        let mut history = CounterHistory::default();
        for read in &self.reads {
            let seen = SumObservation { time: read.time, is_read: true, is_final: false };
            history.by_sum.entry(read.additions?).or_default().push(seen);
        }
        history.unnumbered.clone_from(&self.additions);

        let mut findings = Findings::new();
        history.check(&mut findings);
        findings.clearest()
    }

    /// Returns the index of a read that no order explains.
    fn find_impossible_read(&self) -> Option<usize> {
        let read = match self.find_impossible_sum() {
            Some(read) => read.time.by,
            None => self.find_violation()?.culprit,
        };
        Some(read.0 as usize)
    }

    /// Returns the first read whose sum no number of additions can produce.
    fn find_impossible_sum(&self) -> Option<&SumRead> {
        self.reads.iter().find(|read| read.additions.is_none())
    }

    /// Returns the counterexample, if the counter is not linearizable.
    fn find_contradiction(&self) -> Option<Contradiction> {
        if let Some(&impossible) = self.find_impossible_sum() {
            let sentence = format!(
                "The counter started at {}, and every addition to it is {}: they never sum to {}.",
                self.initial,
                self.amount,
                self.sum(&impossible)
            );
            return Some(Contradiction::new(None, &[], impossible, sentence));
        }

        let violation = self.find_violation()?;
        let read = |id: OperationId| self.reads.iter().find(|read| read.time.by == id).copied();
        match violation.proof {
            CounterViolation::Decrease { earlier, later } => {
                self.explain_too_low(read(later)?, Some(read(earlier)?))
            }
            CounterViolation::MissedIncrement { seen } => self.explain_too_low(read(seen)?, None),
            CounterViolation::TooHigh { seen, .. } => self.explain_too_high(read(seen)?),
            // Only reads return sums here, and none of those sums is negative.
            CounterViolation::SameSum { .. } | CounterViolation::TooLow { .. } => None,
        }
    }

    /// Explains why the read `late` returned too low a sum: since an earlier read (or the start),
    /// more additions began and ended than the sum grew. For example, a client read 5, two
    /// additions of 1 followed, and then `late` returned 6. `early` is that earlier read, if we
    /// already know it.
    fn explain_too_low(&self, late: SumRead, early: Option<SumRead>) -> Option<Contradiction> {
        let is_before = |time: &Interval| time.end < late.time.begin;
        let mut reads: Vec<SumRead> =
            self.reads.iter().filter(|read| is_before(&read.time)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.time.end));
        let mut additions: Vec<Interval> =
            self.additions.iter().filter(|addition| is_before(addition)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.begin));

        // Try the earlier reads, nearest first, and finally the start, which is `None`.
        let candidates = match early {
            Some(early) => vec![Some(early)],
            None => reads.into_iter().map(Some).chain([None]).collect(),
        };
        for early in candidates {
            // The additions are sorted latest first, so the additions that began after `early` form
            // a prefix.
            let completed_between = match early {
                Some(early) => {
                    additions.partition_point(|addition| addition.begin > early.time.end)
                }
                None => additions.len(),
            };
            // We measure growth in additions. The caller already ruled out `None`, which would mean
            // that no number of additions produces the sum.
            let grown = growth_in_additions(early, late)?;

            if completed_between as i64 > grown {
                // To show the contradiction, we only need one more addition than the sum grew. If
                // the sum shrank, the two reads alone show it.
                let needed = usize::try_from(grown + 1).unwrap_or(0);
                let sentence = self.describe_too_low(early, needed, late);
                return Some(Contradiction::new(early, &additions[..needed], late, sentence));
            }
        }
        None
    }

    /// Says that `late` must have seen this many `additions` after `early`.
    fn describe_too_low(&self, early: Option<SumRead>, additions: usize, late: SumRead) -> String {
        let start = self.describe_start(early);
        let client = self.client(late);
        let sum = self.sum(&late);
        if additions == 0 {
            return format!(
                "{start} After that, {client} read {sum}, but no addition can undo another."
            );
        }

        format!(
            "{start} After that, {} of {} ended before {client}'s read began, so it must have seen them \
             all. It read {sum}.",
            counted(additions as u64, "addition"),
            self.amount,
        )
    }

    /// Explains a read that exceeds what could have been added since an earlier read, or since the
    /// start.
    fn explain_too_high(&self, late: SumRead) -> Option<Contradiction> {
        let has_begun = |time: &Interval| time.begin <= late.time.end;
        let mut reads: Vec<SumRead> =
            self.reads.iter().filter(|read| has_begun(&read.time)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.time.begin));
        let mut additions: Vec<Interval> =
            self.additions.iter().filter(|addition| has_begun(addition)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.end));

        // Find the nearest read since which fewer additions were open than the sum grew. The start
        // comes last.
        for early in reads.into_iter().map(Some).chain([None]) {
            let from = early.map_or(0, |early| early.time.begin);
            let open = additions.partition_point(|addition| addition.end >= from);
            if growth_in_additions(early, late)? > open as i64 {
                let sentence = self.describe_too_high(early, open, late);
                return Some(Contradiction::new(early, &additions[..open], late, sentence));
            }
        }
        None
    }

    /// Says that `late` could have seen at most this many `additions` after `early`.
    fn describe_too_high(&self, early: Option<SumRead>, additions: usize, late: SumRead) -> String {
        let at_most = match additions {
            0 => "no addition".to_string(),
            _ => format!("at most {}", counted(additions as u64, "addition")),
        };
        format!(
            "{} Until {}'s read ended, {at_most} of {} can have been added to that. It read {}.",
            self.describe_start(early),
            self.client(late),
            self.amount,
            self.sum(&late),
        )
    }

    /// States the counter's value at an earlier read, or at the start.
    fn describe_start(&self, read: Option<SumRead>) -> String {
        match read {
            Some(read) => {
                format!("The counter was {} when {} read it.", self.sum(&read), self.client(read))
            }
            None => format!("The counter started at {}.", self.initial),
        }
    }

    fn client(&self, read: SumRead) -> String {
        self.calls[read.time.by.0 as usize].client.to_string()
    }

    fn sum(&self, read: &SumRead) -> String {
        match &self.calls[read.time.by.0 as usize].output {
            Some(Output::Sum(sum)) => sum.to_string(),
            _ => "nothing".to_string(),
        }
    }
}

/// Returns the number of additions by which the sum grew from `early`, or from the start, to `late`.
fn growth_in_additions(early: Option<SumRead>, late: SumRead) -> Option<i64> {
    match early {
        Some(early) => Some(late.additions? - early.additions?),
        None => late.additions,
    }
}

impl Contradiction {
    /// Combines the impossible read `late` with an earlier read and the additions between them.
    fn new(early: Option<SumRead>, between: &[Interval], late: SumRead, sentence: String) -> Self {
        let reads = early.into_iter().chain([late]).map(|read| read.time);
        let mut times: Vec<Interval> = reads.chain(between.iter().copied()).collect();
        times.sort_unstable_by_key(|time| (time.begin, time.by));

        let calls = times.into_iter().map(|time| time.by.0 as usize).collect();
        Contradiction { calls, refused: late.time.by.0 as usize, sentences: vec![sentence] }
    }
}
