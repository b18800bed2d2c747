//! An operation of another tool: its invocation and completion together, not yet in the terms of a model.

use bumpalo::Bump;

use super::shortened;
use crate::history::{HistoryError, Micros};
use crate::import::edn::Edn;
use crate::import::forms::{Consumed, Place};
use crate::operation::ClientId;

/// An operation as its events tell it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Told<'a> {
    pub(crate) client: ClientId,
    /// Where it was invoked, for error messages.
    pub(crate) place: Place,
    /// The function, without its colon.
    pub(crate) function: &'a str,
    pub(crate) key: Option<Edn<'a>>,
    /// The value of the invocation, completed by [`crate::import::answers`].
    pub(crate) asked: Edn<'a>,
    /// Whether it is a read whose invocation is missing or already had the result.
    pub(crate) repeats_result: bool,
    pub(crate) end: End<'a>,
    /// Where it was completed, if it was.
    pub(crate) end_place: Option<Place>,
    /// The `:error` of the completion.
    pub(crate) error: Option<&'a str>,
    /// The value of a completion that is no answer: of logs, what came before the failure.
    pub(crate) again: Edn<'a>,
    /// What only operations on logs tell.
    pub(crate) consumed: Consumed<'a>,
    /// Whether it is marked as one of the reads at the end, of what is left.
    pub(crate) is_final: bool,
    /// How many operations were invoked before.
    pub(crate) number: usize,
    /// Places in the order of events: line numbers, unless several events share a line.
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) invoked_at: Micros,
    pub(crate) completed_at: Micros,
}

impl<'a> Told<'a> {
    /// The line of the completion, or else of the invocation.
    pub(crate) fn end_line(&self) -> u64 {
        self.end_place.unwrap_or(self.place).line
    }

    /// That a value is none of the model, at the event that has it.
    pub(crate) fn wrong(&self, expected: &str, got: &Edn<'_>) -> HistoryError {
        let place = match self.end_place {
            Some(place) if !self.asked.holds(got) => place,
            _ => self.place,
        };
        place.wrong(format!("expected {expected}, got :{} {}", self.function, shortened(got)))
    }

    /// A copy that lives as long as an arena.
    pub(crate) fn copied_to<'b>(&self, arena: &'b Bump) -> Told<'b> {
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
pub(crate) enum End<'a> {
    /// Done, with the value of the completion.
    Ok(Edn<'a>),
    /// Certainly not done.
    Fail,
    /// Unknown.
    Info,
    /// Not before the end of the file.
    Open,
}
