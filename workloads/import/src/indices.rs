//! Checks that the events' `:index` increases, which shows that they weren't reordered. For
//! example, we reject a file with the indices 0, 2, 1.

use splitbrain_history::HistoryError;

use super::forms::Position;

/// The `:index` values read so far.
#[derive(Default)]
pub(crate) struct Indices {
    all: Vec<i64>,
    /// The first event whose index is not greater than its predecessor's.
    pub(crate) disorder: Option<IndexDisorder>,
    /// Whether the index ever decreased within one process.
    decreases: bool,
}

pub(crate) struct IndexDisorder {
    position: Position,
    last: i64,
    index: i64,
}

impl IndexDisorder {
    pub(crate) fn into_error(self) -> HistoryError {
        let IndexDisorder { position, last, index } = self;
        let what = format!(
            "expected an :index greater than {last} (the previous event's), got {index}: events \
             are missing, duplicated or out of order"
        );
        let help = "if the lines are in order and :index counts something else, remove it";
        position.malformed(what).with_help(help)
    }
}

impl Indices {
    /// Records an event's index. `before` is the same process's previous index.
    pub(crate) fn record(&mut self, position: Position, index: i64, before: Option<i64>) {
        if let Some(last) = self.all.last().copied().filter(|last| *last >= index) {
            self.disorder.get_or_insert(IndexDisorder { position, last, index });
        }
        self.all.push(index);
        self.decreases |= before.is_some_and(|last| last > index);
    }

    /// Fails if events are out of order. If `:index` clearly counts something else, such as
    /// operations, we rely on the line order instead, and return a remark that says so.
    pub(crate) fn finish(mut self) -> Result<Option<String>, HistoryError> {
        let Some(disorder) = self.disorder else { return Ok(None) };
        self.all.sort_unstable();
        let twice = self.all.windows(2).find(|pair| pair[0] == pair[1]);
        match twice {
            Some(twice) if !self.decreases => Ok(Some(format!(
                "by line, not by :index: several events have the :index {}",
                twice[0]
            ))),
            _ => Err(disorder.into_error()),
        }
    }
}
