//! The summary for `run --url`, which an operator can paste into a ticket.

use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_judge::wording;
use splitbrain_record::{
    DatabaseRecord, IsolationRecord, LatencyRecord, RunRecord, RunResult, SuiteRecord, units,
};

use crate::text::layout::document::{Document, Field};
use crate::text::layout::words;

/// Adds the summary, if the suite tested a database.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let Some(record) = &suite.database else { return };
    let test = if record.isolation.is_empty() { "Failover" } else { "Isolation" };
    doc.heading(&format!("{test} test of {}", suite.suite), "");
    doc.fields(rows(suite, record));
}

fn rows(suite: &SuiteRecord, record: &DatabaseRecord) -> Vec<Field> {
    let date = suite.started.replace('T', " ").replace("+00:00", " UTC");
    let mut rows = vec![("Date", date), ("Hosts", record.hosts.join(", "))];
    let mut failed =
        format!("{} of {}", units::count(record.failed_requests), units::count(record.requests));
    match record.main_error.as_deref() {
        Some("not-sent") => failed.push_str("; most often: could not connect"),
        Some(error) => failed.push_str(&format!("; most often: {error}")),
        None => {}
    }

    if let Some(failover) = &record.failover {
        rows.extend(failover.new_primary.clone().map(|host| ("New primary", host)));
        if failover.split_brain {
            rows.push((
                "Split brain",
                "several hosts acted as the primary at the same time".to_string(),
            ));
        }
        rows.extend([
            ("Data lost (RPO)", loss(record)),
            (
                "Downtime (RTO)",
                format!("no write succeeded for {}", words::outage(failover.downtime)),
            ),
            ("Failed requests", failed),
            ("Latency before", latency(record.latency)),
            ("Latency after", latency(failover.latency)),
        ]);
    } else {
        if !record.isolation.is_empty() {
            let scope = "conflicting transactions at the server's default isolation level, without faults; other levels were not tested";
            rows.push(("Tested", scope.to_string()));
        }
        for (index, level) in record.isolation.iter().enumerate() {
            rows.push((if index == 0 { "The default level" } else { "" }, isolation(level)));
        }
        rows.extend([
            ("Data lost", loss(record)),
            ("Failed requests", failed),
            ("Latency", latency(record.latency)),
        ]);
    }

    rows.extend(
        suite
            .runs
            .iter()
            .flat_map(RunRecord::workloads)
            .filter_map(other_problem)
            .map(|text| ("Problem", text)),
    );
    rows
}

fn loss(record: &DatabaseRecord) -> String {
    let Some(lost) = record.lost_writes else {
        return "unknown; the writes could not be read back".to_string();
    };
    let span = record.recovery_point.map(|span| format!(", spanning {}", units::duration(span)));
    format!(
        "{} of {}{}",
        units::count(lost),
        units::counted(record.acknowledged_writes, "acknowledged write"),
        span.unwrap_or_default()
    )
}

fn latency(LatencyRecord { p50, p99, .. }: LatencyRecord) -> String {
    match p50.zip(p99) {
        Some((p50, p99)) => {
            format!("median {}, 99th percentile {}", units::duration(p50), units::duration(p99))
        }
        None => "no successful requests".to_string(),
    }
}

fn isolation(IsolationRecord { level, verdict, anomaly }: &IsolationRecord) -> String {
    match (verdict, anomaly) {
        (Verdict::Pass, _) => format!("met {level}"),
        (Verdict::Fail, Some(AnomalyKind::Internal)) => format!(
            "is weaker than {level}: a row changed between two statements of one transaction"
        ),
        (Verdict::Fail, Some(kind)) => {
            let name = words::anomaly(*kind);
            format!("is weaker than {level}: {}", name.split(" (").next().unwrap_or_default())
        }
        _ => format!("could not be compared with {level}"),
    }
}

/// Returns why a workload did not pass, unless the data loss explains it.
fn other_problem(run: &RunRecord) -> Option<String> {
    let has_loss = wording::found(&run.judgements).contains_key(&AnomalyKind::LostWrite);
    match run.result {
        RunResult::Pass => None,
        RunResult::Fail if has_loss => None,
        RunResult::Undecided if !run.faults.iter().all(|fault| fault.took_effect()) => Some(
            "no failover was seen. Check what --inject does, or wait longer with --observe. If you connect through a proxy or a virtual IP, give only its URL.".to_string(),
        ),
        _ => Some(run.why.clone()),
    }
}
