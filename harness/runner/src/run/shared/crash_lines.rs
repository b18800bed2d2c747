//! Records what the nodes' logs say about crashes and known bugs.
//!
//! The judge needs these events at the end, and also whenever we ask it whether a run should go on. For
//! example, only n2's last words tell whether its crash is a known bug, so that we should restart it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use splitbrain_judge::ongoing;
use splitbrain_record::Event;
use splitbrain_results::log_cap;
use splitbrain_targets::Target;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::cluster::logged_crashes::{LogPositions, keep_reports};
use splitbrain_testbed::events::EventLog;
use tokio::time::sleep;

use crate::run::setup::recognized_bugs;
use crate::run::shared::context::Run;
use crate::suite::plan::PlannedRun;

/// How long a node gets for the rest of its report after a `crash` string. It is also the shortest
/// time between two looks at the logs.
const PAUSE: Duration = Duration::from_millis(250);

/// Keeps the cap on the logs from dropping a line that [`record_crash_lines`] looks for.
pub(crate) fn keep_crash_lines(plan: &PlannedRun, target: &Target) {
    keep_reports(target);
    let recognized = recognized_bugs(plan, target.description());
    let texts = plan.known.iter().chain(&recognized).filter_map(|bug| bug.log.as_deref());
    texts.for_each(log_cap::keep_lines_with);
}

/// Records each crash as soon as a node logs it.
pub(crate) async fn watch_logs(run: &Run<'_>) -> Infallible {
    let mut read = LogPositions::default();
    let mut changes = run.cluster.shared.file_changes();
    loop {
        let is_due = run.cluster.has_new_crash_line(&mut read);
        sleep(PAUSE).await;
        if is_due {
            record_crash_lines(run.plan, &run.cluster, &run.events).await;
        }
        changes.changed().await.expect("the cluster holds the sender");
    }
}

/// Like [`record_crash_lines`], for the judge's questions during a run. Without known bugs, the
/// lines would change no answer.
pub(crate) async fn record_known_bugs(
    plan: &PlannedRun,
    cluster: &Cluster,
    events: &EventLog,
) -> anyhow::Result<()> {
    if !plan.known.is_empty() {
        cluster.fetch_logs().await?;
        record_crash_lines(plan, cluster, events).await;
    }
    Ok(())
}

/// Records the known bugs' `log` texts, the causes of crashes, and the logged crashes that are new.
pub(crate) async fn record_crash_lines(plan: &PlannedRun, cluster: &Cluster, events: &EventLog) {
    let recognized = recognized_bugs(plan, cluster.description());
    let texts: BTreeSet<_> =
        plan.known.iter().chain(&recognized).filter_map(|bug| bug.log.as_ref()).collect();

    // The reports come last, because the load may end as soon as one looks like a new bug.
    let reports = cluster.crashes_in_logs().await;
    let mut found = Vec::new();
    for node in cluster.layout().processes.clone() {
        for text in &texts {
            let starts = cluster.starts_that_logged(node, text).await.into_iter();
            found.extend(starts.map(|start| Event::KnownBugLogged {
                node,
                start,
                text: text.to_string(),
            }));
        }
    }

    let crashed = ongoing::crashed_processes(&events.records()).into_iter();
    found.extend(crashed.filter_map(|(node, start)| cluster.crash_cause(node, start)));
    for event in found.into_iter().chain(reports) {
        if !events.contains(&event) {
            events.emit(event);
        }
    }
}
