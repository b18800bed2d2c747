//! The `:index` of events, which grows from event to event: it says that nobody put them in another order.
//!
//! Called by [`super::events`] alone.

use super::forms::Place;
use crate::history::HistoryError;

/// The `:index` of the events: whether it says in which order they were.
#[derive(Default)]
pub(crate) struct Indices {
    all: Vec<i64>,
    /// The first event that stands behind one of an index not below its own.
    pub(crate) disorder: Option<Disorder>,
    /// Whether one of a process has a smaller one than its last.
    fall: bool,
}

pub(crate) struct Disorder {
    place: Place,
    last: i64,
    index: i64,
}

impl Disorder {
    pub(crate) fn into_error(self) -> HistoryError {
        let Disorder { place, last, index } = self;
        place.wrong(format!(
            "expected an :index greater than {last}, that of the event before, got {index}: events \
             are missing, duplicated or out of order; help: if the lines are in order and :index counts \
             something else, remove it"
        ))
    }
}

impl Indices {
    /// Takes that of an event; `before` is that of the process's last.
    pub(crate) fn take(&mut self, place: Place, index: i64, before: Option<i64>) {
        if let Some(last) = self.all.last().copied().filter(|last| *last >= index) {
            self.disorder.get_or_insert(Disorder { place, last, index });
        }
        self.all.push(index);
        self.fall |= before.is_some_and(|last| last > index);
    }

    /// That the lines alone say the order, if they do.
    pub(crate) fn finish(mut self) -> Result<Option<String>, HistoryError> {
        let Some(disorder) = self.disorder else { return Ok(None) };
        self.all.sort_unstable();
        let twice = self.all.windows(2).find(|pair| pair[0] == pair[1]);
        match twice {
            Some(twice) if !self.fall => Ok(Some(format!(
                "that of the lines, not of :index: several events have the :index {}",
                twice[0]
            ))),
            _ => Err(disorder.into_error()),
        }
    }
}
