//! Shows the events of parallel runs as if they ran one after another, because the live display has
//! room for one run.
//!
//! For example, while run 1 is going, we hold back run 2's events, and show them as soon as run 1
//! finishes. Results don't come this way, and are printed at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use splitbrain_runner::batch::Progress;

type Update = Box<dyn FnOnce(&dyn Progress) + Send>;

/// Forwards updates from the oldest unfinished run, and holds back updates from later runs.
pub(super) struct InOrder {
    progress: Arc<dyn Progress>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The index of the run being shown.
    shown: usize,
    held: BTreeMap<usize, Vec<Update>>,
    finished: BTreeSet<usize>,
}

impl InOrder {
    pub(super) fn new(progress: Arc<dyn Progress>) -> Arc<InOrder> {
        Arc::new(InOrder { progress, state: Mutex::default() })
    }

    pub(super) fn update(&self, run: usize, update: impl FnOnce(&dyn Progress) + Send + 'static) {
        let mut state = self.state.lock();
        if run == state.shown {
            update(&*self.progress);
        } else {
            state.held.entry(run).or_default().push(Box::new(update));
        }
    }

    /// Marks a run as finished, so it will send no more updates.
    pub(super) fn finish(&self, run: usize) {
        let State { shown, held, finished } = &mut *self.state.lock();
        finished.insert(run);
        while finished.contains(shown) {
            *shown += 1;
            for update in held.remove(shown).unwrap_or_default() {
                update(&*self.progress);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_ends_early_waits_for_its_turn() {
        let order = InOrder::new(Arc::new(()));
        let (sender, shown) = std::sync::mpsc::channel();
        for run in [2, 1, 0] {
            let sender = sender.clone();
            order.update(run, move |_| sender.send(run).unwrap());
            order.finish(run);
        }
        assert_eq!(shown.try_iter().collect::<Vec<_>>(), [0, 1, 2]);
    }
}
