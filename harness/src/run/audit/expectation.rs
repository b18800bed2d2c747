//! Tracks what a linearizable read of a key must show while probes write it.
//!
//! Only a read that overlaps no write, after a write that overlapped no other, has one right answer.

use super::effect::Effect;

/// The writes of probes to one key.
#[derive(Default)]
pub(super) struct Expectation {
    effect: Option<Effect>,
    writes_sent: u64,
    writes_open: u32,
    /// Whether the order of the latest writes is unknown.
    have_overlapped: bool,
}

/// What a read must show. It applies if it is the same before and after the read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    pub effect: Effect,
    writes_sent: u64,
}

impl Expectation {
    /// Begins with what the final read requires, if anything.
    pub(super) fn new(effect: Option<Effect>) -> Self {
        Expectation { effect, ..Expectation::default() }
    }

    pub(super) fn begin_write(&mut self) {
        self.have_overlapped = self.writes_open > 0;
        self.writes_open += 1;
        self.writes_sent += 1;
        self.effect = None;
    }

    /// Ends a write. `effect` is `None` unless the store acknowledged the write.
    pub(super) fn end_write(&mut self, effect: Option<Effect>) {
        self.writes_open -= 1;
        if !self.have_overlapped {
            self.effect = effect;
        }
    }

    pub(super) fn current(&self) -> Option<Expected> {
        Some(Expected { effect: self.effect?, writes_sent: self.writes_sent })
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::Value;

    use super::*;

    #[test]
    fn nothing_is_expected_during_a_write_or_after_writes_that_overlapped() {
        let written = |value| Some(Effect::AtLeast(Value(value)));
        let mut key = Expectation::new(written(1));

        key.begin_write();
        assert_eq!(key.current(), None);
        key.begin_write();
        key.end_write(written(2));
        key.end_write(written(3));
        assert_eq!(key.current(), None);

        key.begin_write();
        key.end_write(written(4));
        assert_eq!(key.current().map(|expected| expected.effect), written(4));
    }
}
