//! Records which functions the nodes enter under load, for a sweep over stall points.

use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;

use crate::run::ActiveRun;

/// The acknowledged writes after which the clients have connected, and the load is steady.
const WRITES_BEFORE: u64 = 40;

/// A function counts if it runs in each of two periods of this length. A stall waits a little longer for it.
const PERIOD: Duration = Duration::from_millis(1500);

/// The most bytes of a name. The reader of events rejects very long lines.
const NAME_MAX: usize = 1_000;

impl ActiveRun<'_> {
    /// Emits an event for each function that a node enters again and again.
    pub(crate) async fn record_functions(&self) -> anyhow::Result<()> {
        self.await_writes(WRITES_BEFORE).await;
        try_join_all(
            NodeId::first(self.plan.target.nodes).map(|node| self.record_functions_of(node)),
        )
        .await?;
        Ok(())
    }

    async fn record_functions_of(&self, node: NodeId) -> anyhow::Result<()> {
        let first = self.cluster.record_functions(node, PERIOD).await?;
        let second = self.cluster.record_functions(node, PERIOD).await?;

        let is_leader = !self.cluster.status().borrow().led_by(node).is_empty();
        for function in first.intersection(&second).filter(|name| name.len() <= NAME_MAX) {
            self.events.emit(Event::FunctionRan { node, is_leader, function: function.clone() });
        }
        Ok(())
    }
}
