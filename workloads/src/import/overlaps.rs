//! Matches completions to invocations when one process has several open operations.
//!
//! A Jepsen process waits for each response, but other histories omit `:process` or use one process
//! for a thread pool. A completion then belongs to the one open operation with the same function,
//! keys and written values.
//!
//! Among identical requests, it completes the oldest. If they also complete identically, this
//! pairing is the least restrictive: any linearization of another pairing also fits it. If they
//! complete differently, the pairing is unknown and the file is rejected.

use super::edn::{Edn, Notation};
use super::events::{Arguments, Invocation, shortened};
use super::forms::Position;
use crate::history::HistoryError;
use bumpalo::Bump;

/// The maximum number of open operations, since each completion is compared with all of them.
const OPEN_MAX: usize = 1000;

/// The open operations of a process, except its latest.
#[derive(Default)]
pub(crate) struct Overlaps(Vec<(Invocation, Arguments)>);

impl Overlaps {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Stores the open operation because its process invokes another one at `next`. Fails beyond
    /// [`OPEN_MAX`].
    pub(crate) fn put_aside(
        &mut self,
        mut open: Invocation,
        argument: &mut Arguments,
        next: Position,
    ) -> Result<(), HistoryError> {
        if self.0.len() == OPEN_MAX {
            let line = self.0[0].0.position.line;
            return Err(next.malformed(format!(
                "more than {OPEN_MAX} operations of one process are open, the first since line {line}; \
                 help: give each client a :process of its own"
            )));
        }
        open.overtaken.get_or_insert(next);
        self.0.push((open, std::mem::take(argument)));
        Ok(())
    }

    /// Moves the operation that a completion belongs to into `open`. `kind` is the completion's
    /// `:type`. Fails if the match is ambiguous.
    pub(crate) fn choose(
        &mut self,
        (position, kind, function, value): (Position, &str, &str, &Edn<'_>),
        open: &mut Option<Invocation>,
        argument: &mut Arguments,
        notation: Notation,
    ) -> Result<(), HistoryError> {
        if let Some(open) = open.take() {
            self.0.push((open, std::mem::take(argument)));
        }
        let arena = Bump::new();
        let fits = |argument: &Arguments| {
            argument.function == function && answers(value, &argument.value(notation, &arena))
        };
        let fitting: Vec<usize> = (0..self.0.len()).filter(|at| fits(&self.0[*at].1)).collect();
        // If none matches, choose the latest, so that the caller reports the mismatch.
        let chosen = fitting.iter().copied().min_by_key(|at| self.0[*at].0.number);
        let chosen = chosen.unwrap_or(self.0.len() - 1);
        let others: Vec<usize> = fitting.into_iter().filter(|at| *at != chosen).collect();
        let end = format!("{kind} {value}");
        let is_twin = |at: &usize| self.0[*at].1.is_same(&self.0[chosen].1);
        let is_other = |known: &String| *known != end;
        if !others.iter().all(is_twin) || self.0[chosen].1.twin.as_ref().is_some_and(is_other) {
            let line = self.0[chosen].0.position.line;
            return Err(position.malformed(format!(
                ":{function} {} may be the answer to line {line} or to another operation that was open at the \
                 same time; help: give each client a :process of its own",
                shortened(value)
            )));
        }
        for other in others {
            self.0[other].1.twin = Some(end.clone());
        }
        let (chosen, what) = self.0.remove(chosen);
        *open = Some(chosen);
        *argument = what;
        Ok(())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Invocation, &Arguments)> {
        self.0.iter().map(|(open, argument)| (open, argument))
    }
}

/// Returns whether a completion's value can answer an invocation's value, in which nil matches
/// anything.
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
