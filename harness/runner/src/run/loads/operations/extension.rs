//! Keeps the load running after the heal until the run has enough evidence. `duration` is only a
//! minimum.
//!
//! For example, if the last fault heals just before the duration is up, no client has written to
//! the healed cluster yet, so we can't tell if it recovered. We keep the clients going, and recheck
//! the history until we can tell or time runs out.

use std::time::Duration;

use splitbrain_history::History;
use splitbrain_judge::measure::serving::{self, Service};
use splitbrain_judge::ongoing::lacks_load;
use splitbrain_record::{Event, EventRecord};
use tokio::time::{Instant, sleep};

use crate::run::shared::demands::may_write;
use crate::run::shared::demands::{settle_timeout, time_to_prove_stall};
use crate::run::shared::history::ended_now;
use crate::run::shared::history::with_history;
use crate::run::shared::tolerated::missing_nodes;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;

/// The minimum pause between history checks.
const PAUSE: Duration = Duration::from_millis(250);

/// We keep the load going this long after a proven failure, because starvation is reported with a
/// delay.
const OVERTIME: Duration = Duration::from_secs(1);

/// Most runs need a moment more, which is not worth a note.
const SILENT: Duration = Duration::from_secs(10);

/// What the load has shown so far.
struct Evidence {
    service: Service,
    /// Whether the checkers or measurements need more operations.
    is_thin: bool,
}

impl Evidence {
    fn collect(events: &[EventRecord], history: History, workloads: usize) -> Evidence {
        let service = serving::nodes::judge_nodes(events, &history);
        let history = ended_now(history);
        let is_thin =
            lacks_load(events, &history) || serving::lacks_writes(events, &history, workloads);
        Evidence { service, is_thin }
    }

    /// Says what is still unproven.
    fn lack(&self) -> String {
        match &self.service {
            Service::Unproven(what) => what.clone(),
            _ => "too few operations had succeeded".to_string(),
        }
    }
}

/// Waits until more load wouldn't change the result, or time runs out. `workloads` is how many
/// the run has.
pub(super) async fn await_evidence(
    workload: &Workload<'_>,
    workloads: usize,
) -> anyhow::Result<()> {
    let from = workload.clock.now();
    let began = Instant::now();
    let proof_limit = time_to_prove_stall(workload.plan, &workload.target);

    let mut has_explained = false;
    while may_write(&workload.target)
        && missing_nodes(&workload.cluster, &workload.events).await.is_empty()
    {
        let look = Instant::now();
        let events = workload.events.records();
        let evidence =
            with_history(workload, move |history| Evidence::collect(&events, history, workloads))
                .await?;

        let limit = match &evidence.service {
            Service::Failed(_) => {
                sleep(OVERTIME).await;
                break;
            }
            Service::Unproven(_) if !workload.has_new_violation() => {
                extended(&workload.events, proof_limit, from).min(4 * proof_limit)
            }
            _ if evidence.is_thin => settle_timeout(&workload.target),
            _ => break,
        };
        if began.elapsed() >= limit || workload.clients.recorder.is_exhausted() {
            break;
        }

        if began.elapsed() >= SILENT && !has_explained {
            has_explained = true;
            workload.events.emit_own(Event::LoadExtended(evidence.lack()));
        }
        sleep(PAUSE.max(4 * look.elapsed())).await;
    }
    Ok(())
}
