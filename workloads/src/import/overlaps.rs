//! Operations of one process that are open at once.
//!
//! A process of Jepsen waits for each answer before it goes on. Other histories have events without
//! `:process`, or one process for a pool of threads. An answer then ends the one open operation that it
//! fits: that of the same function, with the same keys and the same values written.
//!
//! Of several that asked the same, it ends the first. If they also end in the same way, that demands least
//! of their order: whatever order explains another pairing explains this one. If they end differently, nobody
//! knows which end is whose, and the file is refused.
//!
//! Called by [`super::events`] alone.

use super::edn::{Edn, Notation};
use super::events::{Asked, Invoked, shortened};
use super::forms::Place;
use crate::history::HistoryError;
use bumpalo::Bump;

/// Each answer is held against every open operation, which takes long with more of them.
const OPEN_MAX: usize = 1000;

/// What a process has open besides its last operation.
#[derive(Default)]
pub(crate) struct Overlaps(Vec<(Invoked, Asked)>);

impl Overlaps {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts the open operation aside, as the process begins another one at `next`.
    ///
    /// # Errors
    ///
    /// If too many are open.
    pub(crate) fn put_aside(
        &mut self,
        mut open: Invoked,
        asked: &mut Asked,
        next: Place,
    ) -> Result<(), HistoryError> {
        if self.0.len() == OPEN_MAX {
            let line = self.0[0].0.place.line;
            return Err(next.wrong(format!(
                "more than {OPEN_MAX} operations of one process are open, the first since line {line}; \
                 help: give each client a :process of its own"
            )));
        }
        open.overtaken.get_or_insert(next);
        self.0.push((open, std::mem::take(asked)));
        Ok(())
    }

    /// Makes the operation that a completion ends the open one. `kind` is its type, such as `ok`.
    ///
    /// # Errors
    ///
    /// If it answers several.
    pub(crate) fn choose(
        &mut self,
        (place, kind, function, value): (Place, &str, &str, &Edn<'_>),
        open: &mut Option<Invoked>,
        asked: &mut Asked,
        notation: Notation,
    ) -> Result<(), HistoryError> {
        if let Some(open) = open.take() {
            self.0.push((open, std::mem::take(asked)));
        }
        let arena = Bump::new();
        let fits = |asked: &Asked| {
            asked.function == function && answers(value, &asked.value(notation, &arena))
        };
        let fitting: Vec<usize> = (0..self.0.len()).filter(|at| fits(&self.0[*at].1)).collect();
        // If it fits none, the last one says what is wrong.
        let chosen = fitting.iter().copied().min_by_key(|at| self.0[*at].0.number);
        let chosen = chosen.unwrap_or(self.0.len() - 1);
        let others: Vec<usize> = fitting.into_iter().filter(|at| *at != chosen).collect();
        let end = format!("{kind} {value}");
        let is_twin = |at: &usize| self.0[*at].1.is_same(&self.0[chosen].1);
        let is_other = |known: &String| *known != end;
        if !others.iter().all(is_twin) || self.0[chosen].1.twin.as_ref().is_some_and(is_other) {
            let line = self.0[chosen].0.place.line;
            return Err(place.wrong(format!(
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
        *asked = what;
        Ok(())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Invoked, &Asked)> {
        self.0.iter().map(|(open, asked)| (open, asked))
    }
}

/// Whether an answer can be one to what was asked: what is left open there is said here.
fn answers(done: &Edn<'_>, asked: &Edn<'_>) -> bool {
    match (done, asked) {
        (Edn::Nil | Edn::Bool(_), _) | (_, Edn::Nil) => true,
        (Edn::Sequence(done), Edn::Sequence(asked)) => {
            done.len() == asked.len()
                && done.iter().zip(asked.iter()).all(|(done, asked)| answers(done, asked))
        }
        (done, asked) => done == asked,
    }
}
