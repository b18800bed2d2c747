//! Matches completions to invocations when one process has several open operations.
//!
//! A Jepsen process waits for each response, but other histories omit `:process` or use one process
//! for a whole thread pool. We then match a completion to the open operation with the same
//! function, keys and written values. For example, if `write 1` and `write 2` are both open, `:ok
//! :write 2` completes the second.
//!
//! If several requests are identical, we pick the oldest. As long as they also complete
//! identically, this pairing is the least restrictive: any linearization that fits another pairing
//! fits this one too. If they complete differently, we can't know the pairing, and reject the file.

use bumpalo::Bump;
use splitbrain_history::HistoryError;

use super::edn::{Edn, Notation};
use super::events::{Arguments, ClientEvent, Invocation, shortened};
use super::forms::Position;

/// The maximum number of open operations. We need a limit, because we compare each completion with
/// all of them.
const OPEN_MAX: usize = 1000;

/// A process's open operations, except its latest.
#[derive(Default)]
pub(crate) struct Overlaps(Vec<Overlap>);

/// An operation that is open at the same time as others from its process.
struct Overlap {
    invocation: Invocation,
    arguments: Arguments,
}

impl Overlaps {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets an open operation aside, because its process invokes another one at `next`. Fails if
    /// that would exceed [`OPEN_MAX`].
    pub(crate) fn put_aside(
        &mut self,
        mut invocation: Invocation,
        arguments: &mut Arguments,
        next: Position,
    ) -> Result<(), HistoryError> {
        if self.0.len() == OPEN_MAX {
            let line = self.0[0].invocation.position.line;
            let what = format!(
                "more than {OPEN_MAX} operations of one process are open, the first since line \
                 {line}"
            );
            return Err(next.malformed(what).with_help("give each client its own :process"));
        }

        invocation.overtaken.get_or_insert(next);
        self.0.push(Overlap { invocation, arguments: std::mem::take(arguments) });
        Ok(())
    }

    /// Moves the operation that a completion belongs to into `latest` and `arguments`.
    /// Fails if the match is ambiguous.
    pub(crate) fn choose(
        &mut self,
        completion: &ClientEvent<'_, '_>,
        latest: &mut Option<Invocation>,
        arguments: &mut Arguments,
        notation: Notation,
    ) -> Result<(), HistoryError> {
        if let Some(invocation) = latest.take() {
            self.0.push(Overlap { invocation, arguments: std::mem::take(arguments) });
        }

        let mut candidates = self.candidates(completion, notation);
        let oldest = candidates.iter().copied().min_by_key(|at| self.0[*at].invocation.number);
        // If none matches, choose the latest, so that the caller reports the mismatch.
        let chosen = oldest.unwrap_or(self.0.len() - 1);
        candidates.retain(|at| *at != chosen);
        self.expect_interchangeable(chosen, &candidates, completion)?;

        let overlap = self.0.remove(chosen);
        *latest = Some(overlap.invocation);
        *arguments = overlap.arguments;
        Ok(())
    }

    /// Returns the indices of all operations that a completion could belong to.
    fn candidates(&self, completion: &ClientEvent<'_, '_>, notation: Notation) -> Vec<usize> {
        let arena = Bump::new();
        let mut candidates = Vec::new();
        for (index, Overlap { arguments, .. }) in self.0.iter().enumerate() {
            if arguments.function == completion.function
                && answers(&completion.value(), &arguments.value(notation, &arena))
            {
                candidates.push(index);
            }
        }
        candidates
    }

    /// Checks that it doesn't matter whether a completion belongs to the operation at index
    /// `chosen` or to one of the `others` that it also fits. They must all be the same request, and
    /// complete the same way. The others are still open, so we record the outcome that each must
    /// have.
    fn expect_interchangeable(
        &mut self,
        chosen: usize,
        others: &[usize],
        completion: &ClientEvent<'_, '_>,
    ) -> Result<(), HistoryError> {
        let ClientEvent { position, kind, function, .. } = *completion;
        let value = completion.value();
        let outcome = format!("{kind} {value}");

        let Overlap { invocation, arguments } = &self.0[chosen];
        let are_identical = others.iter().all(|at| self.0[*at].arguments.is_same(arguments));
        // An earlier completion may have recorded a required outcome for `chosen`.
        let has_other_outcome =
            arguments.required_outcome.as_ref().is_some_and(|required| *required != outcome);
        if !are_identical || has_other_outcome {
            let line = invocation.position.line;
            let what = format!(
                ":{function} {} may be the response to line {line} or to another operation that \
                 was open at the same time",
                shortened(&value)
            );
            return Err(position.malformed(what).with_help("give each client its own :process"));
        }

        for other in others {
            self.0[*other].arguments.required_outcome = Some(outcome.clone());
        }
        Ok(())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Invocation, &Arguments)> {
        self.0.iter().map(|overlap| (&overlap.invocation, &overlap.arguments))
    }
}

/// Returns whether a completion's value matches an invocation's value. A nil in the invocation
/// matches anything.
fn answers(done: &Edn<'_>, argument: &Edn<'_>) -> bool {
    match (done, argument) {
        (Edn::Nil | Edn::Bool(_), _) | (_, Edn::Nil) => true,
        (Edn::Sequence(done), Edn::Sequence(argument)) => {
            done.len() == argument.len()
                && done.iter().zip(argument.iter()).all(|(done, argument)| answers(done, argument))
        }
        (done, argument) => done == argument,
    }
}
