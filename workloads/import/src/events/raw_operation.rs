//! An imported operation whose invocation and completion are paired, but not yet interpreted by a
//! model.

use bumpalo::Bump;
use consistency_checker::support::observation::Observation;
use splitbrain_history::operation::ClientId;
use splitbrain_history::{HistoryError, Micros};

use super::shortened;
use crate::edn::Edn;
use crate::forms::{ConsumerFields, Position};

/// A paired invocation and completion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawOperation<'a> {
    pub(crate) client: ClientId,
    /// The invocation's position, for error messages.
    pub(crate) position: Position,
    /// The function, without its colon.
    pub(crate) function: &'a str,
    pub(crate) key: Option<Edn<'a>>,
    /// The invocation's value. [`crate::answers`] fills in any parts that only the completion has.
    pub(crate) argument: Edn<'a>,
    /// Whether this is a read whose invocation is missing or already contains the result.
    pub(crate) repeats_result: bool,
    pub(crate) end: Completion<'a>,
    /// The completion's position, if there is one.
    pub(crate) end_position: Option<Position>,
    /// The completion's `:error`.
    pub(crate) error: Option<&'a str>,
    /// The value in a `:fail` or `:info` completion. For logs, these are the results before the
    /// failure.
    pub(crate) error_value: Edn<'a>,
    /// Fields that only log operations have.
    pub(crate) consumer: ConsumerFields<'a>,
    /// Whether the operation is marked as a final read.
    pub(crate) is_final: bool,
    /// The number of earlier invocations.
    pub(crate) number: usize,
    /// The two events' sequence numbers. These are line numbers, unless several events share a
    /// line.
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) invoked_at: Micros,
    pub(crate) completed_at: Micros,
}

impl<'a> RawOperation<'a> {
    /// Returns whether the completion is `:ok`.
    pub(crate) fn is_ok(&self) -> bool {
        matches!(self.end, Completion::Ok(_))
    }

    /// Returns whether the operation may or may not have taken effect.
    pub(crate) fn is_indeterminate(&self) -> bool {
        matches!(self.end, Completion::Info | Completion::Open)
    }

    /// Returns the completion's value, if the operation is `:ok`.
    pub(crate) fn answer(&self) -> Option<Edn<'a>> {
        match self.end {
            Completion::Ok(answer) => Some(answer),
            _ => None,
        }
    }

    /// Multiplies the sequence numbers by `factor`, to make room for more events in between.
    pub(crate) fn spread(self, factor: u64) -> Self {
        let ended = self.ended.map(|ended| ended * factor);
        RawOperation { began: self.began * factor, ended, ..self }
    }

    /// Attaches this operation's client and timing to its converted form, `what`.
    pub(crate) fn to_observation<T>(self, what: T) -> Observation<T> {
        let RawOperation { client, began, ended, end, .. } = self;
        Observation { client, began, ended, is_failed: end == Completion::Fail, what }
    }

    /// Returns the completion's line, or the invocation's if there is no completion.
    pub(crate) fn end_line(&self) -> u64 {
        self.end_position.unwrap_or(self.position).line
    }

    /// Returns the error for a value that doesn't fit the model, pointing to the event that
    /// contains it.
    pub(crate) fn malformed(&self, expected: &str, got: &Edn<'_>) -> HistoryError {
        let position = match self.end_position {
            Some(position) if !self.argument.contains(got) => position,
            _ => self.position,
        };
        position.malformed(format!(
            "expected {expected}, got :{} {}",
            self.function,
            shortened(got)
        ))
    }

    /// Copies the operation into an arena.
    pub(crate) fn copied_to<'b>(&self, arena: &'b Bump) -> RawOperation<'b> {
        RawOperation {
            function: arena.alloc_str(self.function),
            key: self.key.map(|key| key.copied_to(arena)),
            argument: self.argument.copied_to(arena),
            end: match self.end {
                Completion::Ok(done) => Completion::Ok(done.copied_to(arena)),
                Completion::Fail => Completion::Fail,
                Completion::Info => Completion::Info,
                Completion::Open => Completion::Open,
            },
            error: self.error.map(|error| &*arena.alloc_str(error)),
            error_value: self.error_value.copied_to(arena),
            consumer: ConsumerFields {
                rebalances: self.consumer.rebalances.map(|form| form.copied_to(arena)),
                ..self.consumer
            },
            ..*self
        }
    }
}

/// How a [`RawOperation`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Completion<'a> {
    /// `:ok`, with its value.
    Ok(Edn<'a>),
    /// `:fail`: the operation did not take effect.
    Fail,
    /// `:info`: the outcome is unknown.
    Info,
    /// The file ends before the completion.
    Open,
}
