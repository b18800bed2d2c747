//! An operation of another tool: its invocation and completion together, not yet in the terms of a model.

use bumpalo::Bump;

use super::shortened;
use crate::history::edn::Edn;
use crate::history::forms::{Consumed, Place};
use crate::history::{HistoryError, Micros};
use crate::operation::ClientId;

/// An operation as its events tell it.
#[derive(Clone, Copy, Debug)]
pub(in crate::history) struct Told<'a> {
    pub(in crate::history) client: ClientId,
    /// Where it was invoked, for error messages.
    pub(in crate::history) place: Place,
    /// The function, without its colon.
    pub(in crate::history) function: &'a str,
    pub(in crate::history) key: Option<Edn<'a>>,
    /// The value of the invocation, completed by [`crate::history::answers`].
    pub(in crate::history) asked: Edn<'a>,
    /// Whether it is a read whose invocation is missing or already had the result.
    pub(in crate::history) repeats_result: bool,
    pub(in crate::history) end: End<'a>,
    /// Where it was completed, if it was.
    pub(in crate::history) end_place: Option<Place>,
    /// The `:error` of the completion.
    pub(in crate::history) error: Option<&'a str>,
    /// The value of a completion that is no answer: of logs, what came before the failure.
    pub(in crate::history) again: Edn<'a>,
    /// What only operations on logs tell.
    pub(in crate::history) consumed: Consumed<'a>,
    /// Whether it is marked as one of the reads at the end, of what is left.
    pub(in crate::history) is_final: bool,
    /// How many operations were invoked before.
    pub(in crate::history) number: usize,
    /// Places in the order of events: line numbers, unless several events share a line.
    pub(in crate::history) began: u64,
    pub(in crate::history) ended: Option<u64>,
    pub(in crate::history) invoked_at: Micros,
    pub(in crate::history) completed_at: Micros,
}

impl<'a> Told<'a> {
    /// The line of the completion, or else of the invocation.
    pub(in crate::history) fn end_line(&self) -> u64 {
        self.end_place.unwrap_or(self.place).line
    }

    /// That a value is none of the model, at the event that has it.
    pub(in crate::history) fn wrong(&self, expected: &str, got: &Edn<'_>) -> HistoryError {
        let place = match self.end_place {
            Some(place) if !self.asked.holds(got) => place,
            _ => self.place,
        };
        place.wrong(format!("expected {expected}, got :{} {}", self.function, shortened(got)))
    }

    /// A copy that lives as long as an arena.
    pub(in crate::history) fn copied_to<'b>(&self, arena: &'b Bump) -> Told<'b> {
        Told {
            function: arena.alloc_str(self.function),
            key: self.key.map(|key| key.copied_to(arena)),
            asked: self.asked.copied_to(arena),
            end: match self.end {
                End::Ok(done) => End::Ok(done.copied_to(arena)),
                End::Fail => End::Fail,
                End::Info => End::Info,
                End::Open => End::Open,
            },
            error: self.error.map(|error| &*arena.alloc_str(error)),
            again: self.again.copied_to(arena),
            consumed: Consumed {
                rebalances: self.consumed.rebalances.map(|form| form.copied_to(arena)),
                ..self.consumed
            },
            ..*self
        }
    }
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::history) enum End<'a> {
    /// Done, with the value of the completion.
    Ok(Edn<'a>),
    /// Certainly not done.
    Fail,
    /// Unknown.
    Info,
    /// Not before the end of the file.
    Open,
}
