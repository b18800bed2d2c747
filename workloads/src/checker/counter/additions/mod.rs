//! Counters of other tools: additions that are answered without a sum, and reads.
//!
//! If all additions to a counter add the same, the sums are numbers of additions, and [`super`] decides
//! in O(n log n). Which additions of different amounts make up a sum is a puzzle that is NP-complete
//! (subset sum); such counters are searched. Called by `recording`.
//!
//! A violation is told by two reads and the additions between them, however much was added before:
//!
//! ```text
//!   read 5 |--|                          |--| read 6     more additions ended in between than the sum grew
//!               add 1 |--|  add 1 |--|
//!
//!   read 5    |--|              |--| read 8              fewer additions were open in between
//!          add 1 |------------------- ...
//! ```
//!
//! Such a pair exists for every violation (P. Hall, "On representatives of subsets", 1935): `super` fails
//! when several neighbouring sums have too few additions to choose from, or several additions too few
//! sums, and the reads at the borders of these sums are the pair.

use std::cmp::Reverse;

use super::{Counter as Steps, Proof, Seen, Unnumbered};
use crate::checker::search::{self, Budget, Decision, Refusal};
use crate::checker::support::findings::{Candidate, Findings};
use crate::checker::support::time::{LogicalTime, NEVER};
use crate::history::OperationId;
use crate::model::counter::{Action, Counter, Output};
use crate::model::{CallOf, Model};
use crate::names::counted;

#[cfg(test)]
pub(in crate::checker) mod tests;

type Call = CallOf<Counter>;

/// Whether some order explains every answer of all counters.
pub fn decide(model: &Counter, calls: &[Call], budget: Budget) -> Decision {
    let mut searched = Vec::new();
    for part in search::parts(model, calls) {
        match Part::of(model, calls, &part) {
            None => match out_of_reach(model, calls, &part) {
                Some(Reach { read, .. }) => {
                    let nothing =
                        Refusal { refused: read, since: None, last: Vec::new(), states: 0 };
                    return Decision::Impossible(nothing);
                }
                None => searched.extend(part),
            },
            Some(part) => {
                if let Some(refused) = part.refused() {
                    let nothing = Refusal { refused, since: None, last: Vec::new(), states: 0 };
                    return Decision::Impossible(nothing);
                }
            }
        }
    }
    searched.sort_unstable();
    let few: Vec<Call> = searched.iter().map(|index| calls[*index].clone()).collect();
    match search::decide(model, &few, budget) {
        Decision::Impossible(refusal) => Decision::Impossible(refusal.of(&searched)),
        decision => decision,
    }
}

/// Why no order exists: a few calls, and sentences about them.
pub struct Contradiction {
    /// The calls by index, in order of beginning.
    pub calls: Vec<usize>,
    /// The read that is wrong.
    pub refused: usize,
    /// What is wrong.
    pub sentences: Vec<String>,
}

/// Explains what [`decide`] refused. `None` for a counter that was searched.
pub fn explain(model: &Counter, calls: &[Call], refusal: &Refusal) -> Option<Contradiction> {
    let key = model.partition(&calls[refusal.refused].input);
    let of_it = |index: &usize| model.partition(&calls[*index].input) == key;
    let part: Vec<usize> = (0..calls.len()).filter(of_it).collect();
    let Some(part) = Part::of(model, calls, &part) else {
        return Some(out_of_reach(model, calls, &part)?.told(calls));
    };
    part.contradiction()
}

/// A read of what additions of different amounts can never make, whatever their order.
struct Reach {
    read: usize,
    sum: i64,
    /// The least and the most that there can have been.
    least: i128,
    most: i128,
}

/// Looks for a read beyond what all additions until then can add up to: those that had ended must have been
/// added, and those that had begun may have been.
fn out_of_reach(model: &Counter, calls: &[Call], part: &[usize]) -> Option<Reach> {
    let additions = part.iter().filter_map(|index| match calls[*index].input.action {
        Action::Add(amount) => Some((&calls[*index], i128::from(amount))),
        Action::Read => None,
    });
    let (mut begun, mut ended) = (Vec::new(), Vec::new());
    for (call, amount) in additions {
        begun.push((call.began, amount));
        ended.extend(call.ended.map(|end| (end, amount)));
    }
    // The sums of what only adds and of what only takes away, up to each place.
    let sums = |mut places: Vec<(LogicalTime, i128)>| {
        places.sort_unstable();
        let mut sums = vec![(0, 0, 0)];
        for (place, amount) in places {
            let (_, up, down) = sums[sums.len() - 1];
            sums.push((place, up + amount.max(0), down + amount.min(0)));
        }
        move |before: LogicalTime| {
            sums[sums.partition_point(|(place, ..)| *place < before).max(1) - 1]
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
        is_out.then_some(Reach { read: *index, sum: *sum, least, most })
    })
}

impl Reach {
    fn told(self, calls: &[Call]) -> Contradiction {
        let Reach { read, sum, least, most } = self;
        let client = calls[read].client;
        let text = match i128::from(sum) > most {
            true => format!(
                "All additions that {client}'s read can have seen make at most {most}. It read {sum}."
            ),
            false => format!(
                "The additions that {client}'s read must have seen make at least {least}. It read {sum}."
            ),
        };
        Contradiction { calls: vec![read], refused: read, sentences: vec![text] }
    }
}

/// One counter to which every addition adds the same.
struct Part<'c> {
    calls: &'c [Call],
    initial: i64,
    /// What each addition adds; never zero.
    amount: i64,
    additions: Vec<Span>,
    reads: Vec<Read>,
}

/// The time of a call.
#[derive(Clone, Copy)]
struct Span {
    begin: LogicalTime,
    end: LogicalTime,
    index: usize,
}

#[derive(Clone, Copy)]
struct Read {
    span: Span,
    /// How many additions make the sum that it saw; `None` if no number does.
    additions: Option<i64>,
}

impl<'c> Part<'c> {
    /// `None` if the additions differ.
    fn of(model: &Counter, calls: &'c [Call], part: &[usize]) -> Option<Self> {
        let initial = model.initial;
        let mut it = Part { calls, initial, amount: 0, additions: Vec::new(), reads: Vec::new() };
        let mut seen = Vec::new();
        for index in part.iter().copied() {
            let call = &calls[index];
            let span = Span { begin: call.began, end: call.ended.unwrap_or(NEVER), index };
            match (call.input.action, &call.output) {
                (Action::Add(0), _) => {}
                (Action::Add(amount), _) if it.amount == 0 || it.amount == amount => {
                    it.amount = amount;
                    it.additions.push(span);
                }
                (Action::Add(_), _) => return None,
                (Action::Read, Some(Output::Sum(sum))) if call.ended.is_some() => {
                    seen.push((span, *sum));
                }
                (Action::Read, _) => {}
            }
        }
        // Without an addition, any amount will do to say that the sum cannot have changed.
        it.amount = if it.amount == 0 { 1 } else { it.amount };
        let reads = seen.into_iter().map(|(span, sum)| Read { span, additions: it.number(sum) });
        it.reads = reads.collect();
        Some(it)
    }

    /// How many additions make a sum.
    fn number(&self, sum: i64) -> Option<i64> {
        let grown = i128::from(sum) - i128::from(self.initial);
        let number = grown / i128::from(self.amount);
        let is_whole = grown % i128::from(self.amount) == 0 && number >= 0;
        i64::try_from(number).ok().filter(|_| is_whole)
    }

    /// The clearest violation that `super` finds.
    fn violation(&self) -> Option<Candidate<Proof>> {
        let mut steps = Steps::default();
        for read in &self.reads {
            let Span { begin, end, index } = read.span;
            let by = OperationId(index as u32);
            let seen = Seen { begin, end, by, is_read: true, is_final: false };
            steps.seen.entry(read.additions?).or_default().push(seen);
        }
        let unnumbered = self.additions.iter().map(|it| {
            let by = OperationId(it.index as u32);
            Unnumbered { begin: it.begin, end: it.end, by }
        });
        steps.unnumbered = unnumbered.collect();
        let mut findings = Findings::new();
        steps.check(&mut findings);
        findings.clearest()
    }

    /// A read that no order explains.
    fn refused(&self) -> Option<usize> {
        let odd = self.reads.iter().find(|read| read.additions.is_none());
        let odd = odd.map(|read| read.span.index);
        odd.or_else(|| Some(self.violation()?.culprit.0 as usize))
    }

    fn contradiction(&self) -> Option<Contradiction> {
        if let Some(odd) = self.reads.iter().find(|read| read.additions.is_none()) {
            let refused = odd.span.index;
            let text = format!(
                "The counter began with {}, and every addition to it is of {}: they never make {}.",
                self.initial,
                self.amount,
                self.sum(odd)
            );
            return Some(Contradiction { calls: vec![refused], refused, sentences: vec![text] });
        }
        let violation = self.violation()?;
        let read = |id: OperationId| {
            self.reads.iter().find(|read| read.span.index == id.0 as usize).copied()
        };
        match violation.proof {
            Proof::Back { earlier, later } => self.too_little(read(later)?, Some(read(earlier)?)),
            Proof::Missed { seen } => self.too_little(read(seen)?, None),
            Proof::TooMuch { seen, .. } => self.too_much(read(seen)?),
            // Nothing was answered with a sum but reads, and none of them saw less than nothing.
            Proof::Same { .. } | Proof::TooLittle { .. } => None,
        }
    }

    /// Tells a read that saw less than what had ended since an earlier read, or since the beginning.
    fn too_little(&self, late: Read, early: Option<Read>) -> Option<Contradiction> {
        let is_before = |span: &Span| span.end < late.span.begin;
        let mut reads: Vec<Read> =
            self.reads.iter().filter(|read| is_before(&read.span)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.span.end));
        let mut additions: Vec<Span> =
            self.additions.iter().filter(|it| is_before(it)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.begin));
        let since = |read: &Option<Read>| read.map_or(0, |read| read.span.end);
        // The nearest read after which more additions ended than the sum grew; at last the beginning.
        let candidates = match early {
            Some(early) => vec![Some(early)],
            None => reads.into_iter().map(Some).chain([None]).collect(),
        };
        let mut inside = 0;
        for early in candidates {
            while additions
                .get(inside)
                .is_some_and(|it| early.is_none() || it.begin > since(&early))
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
            let text = match needed {
                0 => format!(
                    "{} After that, {} read {}, but no addition can undo another.",
                    self.known(early),
                    self.client(late),
                    self.sum(&late)
                ),
                _ => format!(
                    "{} After that, {} of {} ended before {}'s read began, so it must have seen them \
                     all. It read {}.",
                    self.known(early),
                    counted(needed as u64, "addition"),
                    self.amount,
                    self.client(late),
                    self.sum(&late),
                ),
            };
            return Some(self.told(early, between, late, text));
        }
        None
    }

    /// Tells a read that saw more than what can have been added since an earlier read, or since the
    /// beginning.
    fn too_much(&self, late: Read) -> Option<Contradiction> {
        let has_begun = |span: &Span| span.begin <= late.span.end;
        let mut reads: Vec<Read> =
            self.reads.iter().filter(|read| has_begun(&read.span)).copied().collect();
        reads.sort_unstable_by_key(|read| Reverse(read.span.begin));
        let mut additions: Vec<Span> =
            self.additions.iter().filter(|it| has_begun(it)).copied().collect();
        additions.sort_unstable_by_key(|addition| Reverse(addition.end));
        for early in reads.into_iter().map(Some).chain([None]) {
            let from = early.map_or(0, |early| early.span.begin);
            let open = additions.partition_point(|it| it.end >= from);
            let grown = late.additions? - early.map_or(Some(0), |early| early.additions)?;
            if grown <= open as i64 {
                continue;
            }
            let between = additions[..open].to_vec();
            let text = format!(
                "{} Until {}'s read ended, {} of {} can have been added to that. It read {}.",
                self.known(early),
                self.client(late),
                match open {
                    0 => "no addition".to_string(),
                    open => format!("at most {}", counted(open as u64, "addition")),
                },
                self.amount,
                self.sum(&late),
            );
            return Some(self.told(early, between, late, text));
        }
        None
    }

    fn told(
        &self,
        early: Option<Read>,
        between: Vec<Span>,
        late: Read,
        text: String,
    ) -> Contradiction {
        let ends = early.into_iter().chain([late]).map(|read| read.span);
        let mut spans: Vec<Span> = ends.chain(between).collect();
        spans.sort_unstable_by_key(|span| (span.begin, span.index));
        let calls = spans.into_iter().map(|span| span.index).collect();
        Contradiction { calls, refused: late.span.index, sentences: vec![text] }
    }

    /// What the counter was at some moment, and how that is known.
    fn known(&self, read: Option<Read>) -> String {
        match read {
            Some(read) => {
                format!("The counter was {} when {} read it.", self.sum(&read), self.client(read))
            }
            None => format!("The counter began with {}.", self.initial),
        }
    }

    fn client(&self, read: Read) -> String {
        self.calls[read.span.index].client.to_string()
    }

    fn sum(&self, read: &Read) -> String {
        match &self.calls[read.span.index].output {
            Some(Output::Sum(sum)) => sum.to_string(),
            _ => "nothing".to_string(),
        }
    }
}
