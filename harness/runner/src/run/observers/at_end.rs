//! Records facts that we only know once a run ends, such as crashes that only show up in a log.

use splitbrain_judge::ongoing;
use splitbrain_record::Event;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::{logs, secret};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::host::log_tail;

use crate::run::shared::context::Run;
use crate::run::shared::injection::uses_links;
use crate::suite::plan::PlannedRun;

/// How many characters of a log line we keep in an event. The event reader rejects very long lines.
const LOG_LINE_MAX: usize = 2_000;

/// Records traffic that bypassed our network, or that it handled differently than a real network
/// would.
pub(crate) async fn record_network(run: &Run<'_>) -> anyhow::Result<()> {
    if uses_links(run) {
        let bypasses = run.cluster.links().bypasses().await?;
        let driver_bypasses = run.workloads().flat_map(|workload| workload.clients.bypasses());
        for bypass in bypasses.into_iter().chain(driver_bypasses) {
            run.events.emit(Event::Bypass(bypass));
        }
    }

    run.cluster.record_network_findings()
}

/// Records the measured delays between regions, if the run has any.
pub(crate) fn record_regions(plan: &PlannedRun, cluster: &Cluster, events: &EventLog) {
    if let Some(regions) = &plan.regions {
        let delay = |links: &[_]| cluster.measured_delay(links);
        events.emit(Event::Regions(regions.record(&delay)));
    }
}

/// Records node log lines that indicate a crash.
pub(crate) async fn record_logged_crashes(
    cluster: &Cluster,
    events: &EventLog,
    directory: &RunDirectory,
) {
    for (node, line) in cluster.crashes_in_logs().await {
        let line = secret::masked(&line).chars().take(LOG_LINE_MAX).collect();
        events.emit(Event::CrashLogged { node, line });
    }

    // A crash line often just introduces the real error, like Python's "Traceback".
    for node in ongoing::crashed_nodes(&events.records()) {
        // An earlier start may have stopped for a good reason, such as a disk error.
        let start = ongoing::crashed_start(&events.records(), node).unwrap_or(1);
        let since = cluster.log_offsets_at(node, start);

        let logs = directory.node(node);
        let Some(line) = log_tail::crash_line(&logs, since, |_| false) else { continue };
        let frames = log_tail::crash_frames(&logs, &line);
        events.emit(Event::CrashCause { node, line: logs::printable(&line, LOG_LINE_MAX), frames });
    }
}
