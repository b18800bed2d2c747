//! Records facts that we only know once a run ends, such as traffic that bypassed a fault.

use splitbrain_record::Event;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;

use crate::run::shared::context::Run;
use crate::run::shared::injection::uses_links;
use crate::suite::plan::PlannedRun;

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
