//! The horizontal axis in a counterexample diagram, and the rows drawn along it.
//!
//! The axis shows the order of events, and is not to scale. A proof depends on the order, and may
//! mix milliseconds with minutes. Each invocation and completion gets a tick, and `//` marks a gap
//! longer than [`GAP`]. For example, two quick writes and a read seven seconds later look like
//! this:
//!
//! ```text
//! |--|--|--|---//--|--|
//! [==]         //
//!       [==]   //
//!              //  [==]
//! ```

use splitbrain_history::{Micros, Operation};

/// Adjacent events further apart than this get a gap mark.
const GAP: Micros = Micros(100_000);
/// The distance between adjacent events, in columns.
pub(crate) const WIDE: TickSpacing = TickSpacing { near: 3, gap: 6 };
/// The spacing to use if the diagram doesn't fit with [`WIDE`].
pub(crate) const NARROW: TickSpacing = TickSpacing { near: 2, gap: 3 };

/// The number of columns between two ticks, without and with a gap mark.
#[derive(Clone, Copy)]
pub(crate) struct TickSpacing {
    near: usize,
    gap: usize,
}

/// An invocation or completion on the axis.
#[derive(Clone, Copy)]
struct Tick {
    seq: u64,
    at: Micros,
    column: usize,
    gap_before: bool,
}

/// Consecutive ticks that share one label, such as the leader's name.
pub(crate) struct Segment {
    /// The index of the segment's first tick.
    first: usize,
    text: String,
}

/// The ticks for a set of operations, in history order.
pub(crate) struct Axis {
    ticks: Vec<Tick>,
}

impl Axis {
    /// Returns an axis with a tick for each invocation and each definite completion. The ticks have
    /// no columns until [`Axis::place_ticks`] is called.
    pub(crate) fn new(operations: &[&Operation]) -> Axis {
        let began = operations.iter().map(|operation| operation.invoked);
        let ended = operations
            .iter()
            .filter(|operation| operation.ended().is_some())
            .filter_map(|operation| operation.completed);
        let mut stamps: Vec<_> = began.chain(ended).collect();
        stamps.sort_by_key(|stamp| stamp.seq);

        let mut ticks: Vec<Tick> = Vec::new();
        for stamp in stamps {
            let gap_before =
                ticks.last().is_some_and(|last| stamp.at.0.saturating_sub(last.at.0) > GAP.0);
            ticks.push(Tick { seq: stamp.seq, at: stamp.at, column: 0, gap_before });
        }
        Axis { ticks }
    }

    /// Splits the axis wherever the label changes. `label` takes a tick's time and the next tick's
    /// time.
    pub(crate) fn segments(&self, label: impl Fn(Micros, Micros) -> String) -> Vec<Segment> {
        let mut segments: Vec<Segment> = Vec::new();
        for (index, tick) in self.ticks.iter().enumerate() {
            let next = self.ticks.get(index + 1).unwrap_or(tick);
            let text = label(tick.at, next.at);
            if segments.last().is_none_or(|segment| segment.text != text) {
                segments.push(Segment { first: index, text });
            }
        }
        segments
    }

    /// Assigns a column to every tick, leaving room for the segment labels in each of `rows`.
    pub(crate) fn place_ticks(&mut self, spacing: TickSpacing, rows: &[&[Segment]]) {
        for index in 1..self.ticks.len() {
            let step = if self.ticks[index].gap_before { spacing.gap } else { spacing.near };
            let mut column = self.ticks[index - 1].column + step;

            for segments in rows {
                // If a segment ends here, leave room for its label.
                if let Some([ending, _]) = segments.windows(2).find(|pair| pair[1].first == index) {
                    column = column.max(self.start_of(ending) + ending.text.chars().count() + 2);
                }
            }
            self.ticks[index].column = column;
        }
    }

    pub(crate) fn width(&self) -> usize {
        self.ticks.last().map_or(0, |last| last.column + 1)
    }

    /// Renders the times above the ticks, skipping those that do not fit.
    pub(crate) fn times(&self) -> String {
        let mut line = String::new();
        for tick in &self.ticks {
            let used = line.chars().count();
            if used == 0 || used < tick.column {
                line.push_str(&" ".repeat(tick.column - used));
                line.push_str(&format!("{:.3}", tick.at.as_secs_f64()));
            }
        }
        line
    }

    /// Renders the axis itself: `|--|--//-|`.
    pub(crate) fn scale(&self) -> String {
        let mut line = vec!['-'; self.width()];
        for tick in &self.ticks {
            line[tick.column] = '|';
        }
        self.mark_gaps(&mut line);
        line.into_iter().collect()
    }

    /// Renders each label, followed by dots to the end of its segment: `n1....n3...`. Returns
    /// `None` if there is no label, or if one does not fit.
    pub(crate) fn draw_segments(&self, segments: &[Segment]) -> Option<String> {
        if segments.iter().all(|segment| segment.text.is_empty()) || !self.has_room_for(segments) {
            return None;
        }

        let mut line = String::new();
        for (index, segment) in segments.iter().enumerate() {
            // Only the last label may extend beyond the axis.
            let end = segments.get(index + 1).map_or(self.width(), |next| self.start_of(next));
            let room = end - self.start_of(segment);
            let filler = if segment.text.is_empty() { " " } else { "." };

            line.push_str(&segment.text);
            line.push_str(&filler.repeat(room.saturating_sub(segment.text.chars().count())));
        }
        Some(line)
    }

    /// Renders an operation's bar. It ends with an arrow if the outcome is unknown.
    pub(crate) fn bar(&self, operation: &Operation) -> String {
        let first = self.column_of(operation.invoked.seq).unwrap_or(0);
        let end = operation.ended().and_then(|seq| self.column_of(seq));
        // A damaged file may have a completion before its invocation.
        let last = end.unwrap_or(self.width() - 1).max(first);

        let mut line = vec![' '; self.width()];
        line[first..=last].fill('=');
        line[first] = '[';
        line[last] = if end.is_some() { ']' } else { '>' };
        self.mark_gaps(&mut line);
        line.into_iter().collect()
    }

    /// Whether every label ends before the next segment begins.
    fn has_room_for(&self, segments: &[Segment]) -> bool {
        let room = |pair: &[Segment]| self.start_of(&pair[1]) - self.start_of(&pair[0]);
        segments.windows(2).all(|pair| pair[0].text.chars().count() < room(pair))
    }

    /// Returns a segment's first column.
    fn start_of(&self, segment: &Segment) -> usize {
        self.ticks[segment.first].column
    }

    /// Returns the column for the event with this sequence number.
    fn column_of(&self, seq: u64) -> Option<usize> {
        self.ticks.iter().find(|tick| tick.seq == seq).map(|tick| tick.column)
    }

    fn mark_gaps(&self, line: &mut [char]) {
        for (before, after) in self.ticks.iter().zip(self.ticks.iter().skip(1)) {
            if after.gap_before {
                let middle = (before.column + after.column) / 2;
                line[middle..middle + 2].fill('/');
            }
        }
    }
}
