//! Combines the measures that belong to each fault.

use splitbrain_record::{FaultRecord, Window};

use super::cluster::ClusterHistory;
use super::doubt::Doubt;
use super::outage::Outages;
use super::recovery::Recoveries;
use super::{END, MeasureInput, final_restart, loss};

/// Returns the faults with their outages, recoveries and lost writes filled in. The gates, the
/// reports and `summary.json` all use these records.
pub fn measured_faults(run: MeasureInput<'_>) -> Vec<FaultRecord> {
    let MeasureInput { history, load, events, faults, judgements } = run;
    let cluster = ClusterHistory::reconstruct(history.header.nodes, events, faults);
    let lost = loss::lost_writes(judgements);
    let loss = lost.as_ref().and_then(|lost| loss::summarize(history, lost, faults, &cluster));

    let doubt = Doubt::new(events, faults);
    let until_restart = Window { from: load.from, to: final_restart(events).unwrap_or(END) };
    let outages = Outages::new(history, &cluster.groups, until_restart, load.to);
    let recoveries = Recoveries::new(run, &outages);

    let mut measured = Vec::new();
    for fault in faults {
        let (unavailable, group) = outages.longest(fault, faults, &doubt).unzip();
        let is_loss_known = lost.is_some() && Window::from_fault(fault).is_some();
        measured.push(FaultRecord {
            unavailable,
            unavailable_group: group.unwrap_or_default(),
            recovered_after: recoveries.after(fault, &doubt),
            lost_writes: is_loss_known.then(|| loss.as_ref().map_or(0, |loss| loss.by(fault.id))),
            ..fault.clone()
        });
    }
    measured
}
