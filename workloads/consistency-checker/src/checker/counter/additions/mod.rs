//! Linearizability of imported counters, whose additions return no sum.
//!
//! If all additions to a counter have the same amount, a sum is a number of additions, and
//! [`super`] decides in O(n log n). With different amounts the problem is NP-complete (subset sum),
//! and the general search is used.
//!
//! A violation is explained by two reads and the additions between them, however many came before:
//!
//! ```text
//!   read 5 |--|                          |--| read 6     more additions ended in between than the sum grew
//!               add 1 |--|  add 1 |--|
//!
//!   read 5    |--|              |--| read 8              fewer additions were open in between
//!          add 1 |------------------- ...
//! ```
//!
//! Such a pair exists for every violation (P. Hall, "On representatives of subsets", 1935): the check
//! fails if a range of sums has too few candidate additions, or a set of additions too few sums, and
//! the reads at the ends of that range are the pair.

use std::cmp::Reverse;

use super::{CounterHistory, CounterViolation, SumObservation};
use crate::checker::search::{self, Budget, DeadEnd, Decision};
use crate::checker::support::findings::{Candidate, Findings};
use crate::checker::support::time::{Interval, LogicalTime, NEVER};
use crate::history::OperationId;
use crate::model::counter::{Action, Counter, Output};
use crate::model::{CallOf, Model};
use crate::names::counted;

#[cfg(test)]
pub(in crate::checker) mod tests;

type Call = CallOf<Counter>;

/// Decides whether all counters are linearizable.
pub fn decide(model: &Counter, calls: &[Call], budget: Budget<'_>) -> Decision {
    let mut searched = Vec::new();
    for part in search::parts(model, calls) {
        match UniformCounter::of(model, calls, &part) {
            None => match find_unreachable_sum(model, calls, &part) {
                Some(UnreachableSum { read, .. }) => {
                    let dead_end =
                        DeadEnd { refused: read, since: None, last: Vec::new(), states: 0 };
                    return Decision::Impossible(dead_end);
                }
                None => searched.extend(part),
            },
            Some(part) => {
                if let Some(refused) = part.refused() {
                    let dead_end = DeadEnd { refused, since: None, last: Vec::new(), states: 0 };
                    return Decision::Impossible(dead_end);
                }
            }
        }
    }
    searched.sort_unstable();
    let remaining: Vec<Call> = searched.iter().map(|index| calls[*index].clone()).collect();
    match search::decide(model, &remaining, budget) {
        Decision::Impossible(dead_end) => Decision::Impossible(dead_end.of(&searched)),
        decision => decision,
    }
}

/// A small counterexample with its explanation.
pub struct Contradiction {
    /// The indices of its calls, in order of invocation.
    pub calls: Vec<usize>,
    /// The index of the impossible read.
    pub refused: usize,
    /// The explanation.
    pub sentences: Vec<String>,
}

/// Explains a violation that [`decide`] found. Returns `None` if the general search found it.
pub fn explain(model: &Counter, calls: &[Call], dead_end: &DeadEnd) -> Option<Contradiction> {
    let key = model.partition(&calls[dead_end.refused].input);
    let of_it = |index: &usize| model.partition(&calls[*index].input) == key;
    let part: Vec<usize> = (0..calls.len()).filter(of_it).collect();
    let Some(part) = UniformCounter::of(model, calls, &part) else {
        return Some(find_unreachable_sum(model, calls, &part)?.explain(calls));
    };
    part.contradiction()
}

/// The number of earlier additions that are shown with an [`UnreachableSum`].
const ADDITIONS_SHOWN: usize = 6;

/// A read of a sum that no subset of the additions can produce.
struct UnreachableSum {
    read: usize,
    sum: i64,
    /// The bounds on the sum at the time of the read.
    least: i128,
    most: i128,
}

/// Finds a read outside the bounds that the additions allow. An addition that ended before the read
/// must be included, and one that had begun may be.
fn find_unreachable_sum(model: &Counter, calls: &[Call], part: &[usize]) -> Option<UnreachableSum> {
    let additions = part.iter().filter_map(|index| match calls[*index].input.action {
        Action::Add(amount) => Some((&calls[*index], i128::from(amount))),
        Action::Read => None,
    });
    let (mut begun, mut ended) = (Vec::new(), Vec::new());
    for (call, amount) in additions {
        begun.push((call.began, amount));
        ended.extend(call.ended.map(|end| (end, amount)));
    }
    // Prefix sums of the positive and of the negative amounts, by time.
    let sums = |mut moments: Vec<(LogicalTime, i128)>| {
        moments.sort_unstable();
        let mut sums = vec![(0, 0, 0)];
        for (moment, amount) in moments {
            let (_, up, down) = sums[sums.len() - 1];
            sums.push((moment, up + amount.max(0), down + amount.min(0)));
        }
        move |before: LogicalTime| {
            sums[sums.partition_point(|(moment, ..)| *moment < before).max(1) - 1]
        }
    };
    let (begun, ended) = (sums(begun), sums(ended));
    part.iter().find_map(|index| {
        let call = &calls[*index];
        let (Action::Read, Some(Output::Sum(sum)), Some(end)) =
            (call.input.action, &call.output, call.ended)
        else {
            return None;
        };
        let ((_, may_up, may_down), (_, must_up, must_down)) = (begun(end + 1), ended(call.began));
        let initial = i128::from(model.initial);
        let (least, most) = (initial + must_up + may_down, initial + may_up + must_down);
        let is_out = i128::from(*sum) < least || i128::from(*sum) > most;
        is_out.then_some(UnreachableSum { read: *index, sum: *sum, least, most })
    })
}

impl UnreachableSum {
    fn explain(self, calls: &[Call]) -> Contradiction {
        let UnreachableSum { read, sum, least, most } = self;
        let client = calls[read].client;
        let sentence = match i128::from(sum) > most {
            true => format!(
                "All additions that {client}'s read can have seen make at most {most}. It read {sum}."
            ),
            false => format!(
                "The additions that {client}'s read must have seen make at least {least}. It read {sum}."
            ),
        };

        let is_missed = |index: &usize| {
            let call = &calls[*index];
            call.input.key == calls[read].input.key
                && matches!(call.input.action, Action::Add(_))
                && call.ended.is_some_and(|ended| ended < calls[read].began)
        };
        let mut shown: Vec<usize> = (0..calls.len()).filter(is_missed).collect();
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
    calls: &'c [Call],
    initial: i64,
    /// The amount of each addition; never zero.
    amount: i64,
    additions: Vec<Interval>,
    reads: Vec<SumRead>,
}

#[derive(Clone, Copy)]
struct SumRead {
    time: Interval,
    /// The number of additions that produce the sum that was read; `None` if no number does.
    additions: Option<i64>,
}

impl<'c> UniformCounter<'c> {
    /// Returns `None` if the amounts differ.
    fn of(model: &Counter, calls: &'c [Call], part: &[usize]) -> Option<Self> {
        let initial = model.initial;
        let mut counter =
            UniformCounter { calls, initial, amount: 0, additions: Vec::new(), reads: Vec::new() };
        let mut seen = Vec::new();
        for index in part.iter().copied() {
            let call = &calls[index];
            let time = Interval {
                begin: call.began,
                end: call.ended.unwrap_or(NEVER),
                by: OperationId(index as u32),
            };
            match (call.input.action, &call.output) {
                (Action::Add(0), _) => {}
                (Action::Add(amount), _) if counter.amount == 0 || counter.amount == amount => {
                    counter.amount = amount;
                    counter.additions.push(time);
                }
                (Action::Add(_), _) => return None,
                (Action::Read, Some(Output::Sum(sum))) if call.ended.is_some() => {
                    seen.push((time, *sum));
                }
                (Action::Read, _) => {}
            }
        }
        // Without additions any amount shows that the sum cannot change.
        counter.amount = if counter.amount == 0 { 1 } else { counter.amount };
        let reads = seen
            .into_iter()
            .map(|(time, sum)| SumRead { time, additions: counter.additions_for(sum) });
        counter.reads = reads.collect();
        Some(counter)
    }

    /// Returns the number of additions that produce `sum`, if there is one.
    fn additions_for(&self, sum: i64) -> Option<i64> {
        let grown = i128::from(sum) - i128::from(self.initial);
        let count = grown / i128::from(self.amount);
        let is_whole = grown % i128::from(self.amount) == 0 && count >= 0;
        i64::try_from(count).ok().filter(|_| is_whole)
    }

    /// Returns the smallest violation that the algorithm of `super` finds.
    fn violation(&self) -> Option<Candidate<CounterViolation>> {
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
    fn refused(&self) -> Option<usize> {
        let impossible = self.reads.iter().find(|read| read.additions.is_none());
        let impossible = impossible.map(|read| read.time.by.0 as usize);
        impossible.or_else(|| Some(self.violation()?.culprit.0 as usize))
    }

    fn contradiction(&self) -> Option<Contradiction> {
        if let Some(impossible) = self.reads.iter().find(|read| read.additions.is_none()) {
            let refused = impossible.time.by.0 as usize;
            let sentence = format!(
                "The counter began with {}, and every addition to it is of {}: they never make {}.",
                self.initial,
                self.amount,
                self.sum(impossible)
            );
            return Some(Contradiction {
                calls: vec![refused],
                refused,
                sentences: vec![sentence],
            });
        }
        let violation = self.violation()?;
        let read = |id: OperationId| self.reads.iter().find(|read| read.time.by == id).copied();
        match violation.proof {
            CounterViolation::Decrease { earlier, later } => {
                self.explain_too_low(read(later)?, Some(read(earlier)?))
            }
            CounterViolation::MissedIncrement { seen } => self.explain_too_low(read(seen)?, None),
            CounterViolation::TooHigh { seen, .. } => self.explain_too_high(read(seen)?),
            // Only reads return sums here, and none of them is negative.
            CounterViolation::SameSum { .. } | CounterViolation::TooLow { .. } => None,
        }
    }

    /// Explains a read that misses additions that ended after an earlier read, or after the start.
    fn explain_too_low(&self, late: SumRead, early: Option<SumRead>) -> Option<Contradiction> {
        let is_before = |time: &Interval| time.end < late.time.begin;
        let mut reads: Vec<SumRead> =
            self.reads.iter().filter(|read| is_before(&read.time)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.time.end));
        let mut additions: Vec<Interval> =
            self.additions.iter().filter(|addition| is_before(addition)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.begin));
        let since = |read: &Option<SumRead>| read.map_or(0, |read| read.time.end);
        // Find the nearest read after which more additions ended than the sum grew. The start comes
        // last.
        let candidates = match early {
            Some(early) => vec![Some(early)],
            None => reads.into_iter().map(Some).chain([None]).collect(),
        };
        let mut inside = 0;
        for early in candidates {
            while additions
                .get(inside)
                .is_some_and(|addition| early.is_none() || addition.begin > since(&early))
            {
                inside += 1;
            }
            let grown = late.additions? - early.map_or(Some(0), |early| early.additions)?;
            if (inside as i64) <= grown {
                continue;
            }
            // One more than the sum grew is enough.
            let needed = usize::try_from(grown + 1).unwrap_or(0);
            let between = additions[..needed].to_vec();
            let sentence = match needed {
                0 => format!(
                    "{} After that, {} read {}, but no addition can undo another.",
                    self.describe_start(early),
                    self.client(late),
                    self.sum(&late)
                ),
                _ => format!(
                    "{} After that, {} of {} ended before {}'s read began, so it must have seen them \
                     all. It read {}.",
                    self.describe_start(early),
                    counted(needed as u64, "addition"),
                    self.amount,
                    self.client(late),
                    self.sum(&late),
                ),
            };
            return Some(self.contradiction_of(early, between, late, sentence));
        }
        None
    }

    /// Explains a read that exceeds what can have been added since an earlier read, or since the
    /// start.
    fn explain_too_high(&self, late: SumRead) -> Option<Contradiction> {
        let has_begun = |time: &Interval| time.begin <= late.time.end;
        let mut reads: Vec<SumRead> =
            self.reads.iter().filter(|read| has_begun(&read.time)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.time.begin));
        let mut additions: Vec<Interval> =
            self.additions.iter().filter(|addition| has_begun(addition)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.end));
        for early in reads.into_iter().map(Some).chain([None]) {
            let from = early.map_or(0, |early| early.time.begin);
            let open = additions.partition_point(|addition| addition.end >= from);
            let grown = late.additions? - early.map_or(Some(0), |early| early.additions)?;
            if grown <= open as i64 {
                continue;
            }
            let between = additions[..open].to_vec();
            let sentence = format!(
                "{} Until {}'s read ended, {} of {} can have been added to that. It read {}.",
                self.describe_start(early),
                self.client(late),
                match open {
                    0 => "no addition".to_string(),
                    open => format!("at most {}", counted(open as u64, "addition")),
                },
                self.amount,
                self.sum(&late),
            );
            return Some(self.contradiction_of(early, between, late, sentence));
        }
        None
    }

    fn contradiction_of(
        &self,
        early: Option<SumRead>,
        between: Vec<Interval>,
        late: SumRead,
        sentence: String,
    ) -> Contradiction {
        let ends = early.into_iter().chain([late]).map(|read| read.time);
        let mut times: Vec<Interval> = ends.chain(between).collect();
        times.sort_unstable_by_key(|time| (time.begin, time.by));
        let calls = times.into_iter().map(|time| time.by.0 as usize).collect();
        Contradiction { calls, refused: late.time.by.0 as usize, sentences: vec![sentence] }
    }

    /// States the counter's value at an earlier read, or at the start.
    fn describe_start(&self, read: Option<SumRead>) -> String {
        match read {
            Some(read) => {
                format!("The counter was {} when {} read it.", self.sum(&read), self.client(read))
            }
            None => format!("The counter began with {}.", self.initial),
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
