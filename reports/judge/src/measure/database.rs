//! Measures a test against the user's own database: data loss, downtime, errors, latency and
//! isolation.

use std::collections::BTreeMap;

use consistency_checker::check::{Options, check};
use splitbrain_history::level::Level;
use splitbrain_history::operation::Outcome;
use splitbrain_history::verdict::Verdict;
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{
    DatabaseRecord, EventRecord, FailoverRecord, IsolationRecord, LatencyRecord, RunRecord, Window,
};

use super::cluster::ClusterHistory;
use super::latency::{Latencies, latency};
use super::main_anomaly::main_anomaly;
use super::{END, failover, loss};

/// The SQL isolation levels. We use PostgreSQL's meaning of REPEATABLE READ. Under Adya's
/// definition, it only differs from SERIALIZABLE for predicate reads, which the workload doesn't
/// make.
const SQL_LEVELS: [(&str, Level); 3] = [
    ("READ COMMITTED", Level::READ_COMMITTED),
    ("REPEATABLE READ (snapshot isolation)", Level::SNAPSHOT_ISOLATION),
    ("SERIALIZABLE", Level::SERIALIZABLE),
];

/// Summarizes a run with at most one fault. `hosts` has an entry for each node.
pub fn summarize(
    run: &RunRecord,
    history: &History,
    events: &[EventRecord],
    hosts: Vec<String>,
) -> DatabaseRecord {
    let fault = run.faults.first();
    let began = fault.and_then(|fault| fault.requested).unwrap_or(END);
    let outages = fault.map_or_else(Vec::new, |_| failover::outages(history, began));
    let requests = requests(history, &outages);

    let lost = loss::lost_writes(&run.judgements);
    let cluster = ClusterHistory::reconstruct(run.target.nodes, events, &run.faults);
    let loss = lost.as_ref().and_then(|lost| loss::summarize(history, lost, &run.faults, &cluster));
    let writes =
        history.operations.iter().filter(|write| write.op.is_acknowledged_write(&write.outcome));

    let resumed = outages.iter().map(|outage| outage.to).fold(began, Micros::max);
    // Roles are polled, so a short overlap may be an ordinary handover.
    let is_split_brain = |split: &Window| split.to > began && split.length() > Micros(1_000_000);
    let failover = fault.filter(|fault| fault.took_effect()).map(|fault| FailoverRecord {
        new_primary: failover::new_writer(history, began)
            .map(|node| hosts[usize::from(node.0) - 1].clone()),
        split_brain: cluster.in_group(None).split_brains().iter().any(is_split_brain),
        downtime: fault.unavailable,
        latency: latency_in(history, Window { from: resumed, to: END }),
    });

    DatabaseRecord {
        hosts,
        acknowledged_writes: writes.count() as u64,
        lost_writes: lost.map(|lost| lost.len() as u64),
        recovery_point: loss.map(|loss| loss.last_acknowledged - loss.first_invoked),
        requests: requests.len() as u64,
        failed_requests: requests.iter().filter(|request| request.reply().is_none()).count() as u64,
        main_error: main_error(&requests),
        latency: latency_in(history, Window { from: Micros(0), to: began }),
        failover,
        isolation: if fault.is_none() { isolation(history) } else { Vec::new() },
    }
}

/// Returns the requests that an application would have sent. We keep a client on each standby to
/// detect a second primary, but its errors don't count while another node is serving.
fn requests<'h>(history: &'h History, outages: &[Window]) -> Vec<&'h Operation> {
    let mut primary = None;
    let mut requests = Vec::new();
    for request in history.operations.iter().filter(|operation| operation.is_traffic()) {
        if request.reply().is_some() {
            primary = request.node;
        }
        if request.node == primary
            || outages.iter().any(|outage| outage.contains(request.invoked.at))
        {
            requests.push(request);
        }
    }
    requests
}

fn main_error(requests: &[&Operation]) -> Option<String> {
    let mut counts = BTreeMap::new();
    for request in requests {
        let reason = match &request.outcome {
            Outcome::Ok(_) => continue,
            Outcome::Fail(reason) | Outcome::Info(reason) => reason.generalized(),
        };
        *counts.entry(reason).or_insert(0) += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(reason, _)| reason.to_string())
}

fn latency_in(history: &History, window: Window) -> LatencyRecord {
    let mut latencies = Latencies::new();
    let sent = history.operations.iter().filter(|operation| window.contains(operation.invoked.at));
    sent.filter_map(latency).for_each(|latency| latencies.add(latency));
    latencies.record()
}

fn isolation(history: &History) -> Vec<IsolationRecord> {
    let mut records = Vec::new();
    for (name, level) in SQL_LEVELS {
        let (verdict, judgements) = match check(history, Some(level), Options::default()) {
            Ok(assessment) => (assessment.verdict, assessment.judgements),
            Err(_) => (Verdict::Unknown, Vec::new()),
        };
        let anomaly = main_anomaly(&judgements, None).map(|main| main.anomaly.kind);
        records.push(IsolationRecord { level: name.to_string(), verdict, anomaly });
    }
    records
}
