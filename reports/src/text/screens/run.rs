//! The part of the full report that covers one run. Every run gets the same tables: first the checks
//! that decided its result, and then its operations and faults.

use splitbrain_judge::measure::cluster::ClusterHistory;
use splitbrain_judge::measure::{loss, main_anomaly};
use splitbrain_record::{Convergence, RunRecord, units};

use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::sections::counterexample::{self, RunData};
use crate::text::sections::{
    assertions, faults, gates, lag, next, operations, regions, timeline, watch,
};
use crate::text::{RunDetail, Style};

/// Renders just a run's counterexample, to save as a separate file. Returns `None` if there is no
/// anomaly.
pub fn counterexample(run: &RunRecord, detail: &RunDetail, style: &Style) -> Option<String> {
    let mut doc = Document::default();
    proof(&mut doc, run, Some(detail));
    Some(doc.text(style)).filter(|text| !text.is_empty())
}

/// Renders the `splitbrain check` report for a single run directory.
pub fn checked_run(
    run: &RunRecord,
    detail: &RunDetail,
    code: u8,
    reason: &str,
    style: &Style,
) -> String {
    let mut doc = Document::default();
    decision(&mut doc, run);
    proof(&mut doc, run, Some(detail));
    next::exit(&mut doc, code, reason);
    doc.text(style)
}

pub(crate) fn tables(doc: &mut Document, run: &RunRecord, detail: Option<&RunDetail>) {
    decision(doc, run);
    operations::section(doc, run);
    if let Some(detail) = detail {
        operations::by_node(doc, run, &detail.history);
    }

    faults::section(doc, run);
    if let Some(detail) = detail {
        loss(doc, run, detail);
        lag::section(doc, run, detail);
        regions::section(doc, run, detail);
    }
}

pub(crate) fn proof_and_timeline(doc: &mut Document, run: &RunRecord, detail: Option<&RunDetail>) {
    proof(doc, run, detail);
    match detail {
        Some(detail) => timeline::section(doc, run, detail),
        None => doc
            .heading("TIMELINE", "not drawn: history.jsonl or events.jsonl of this run is missing"),
    }
}

/// Adds the run's result, what it tested, and the checks that decided the result.
fn decision(doc: &mut Document, run: &RunRecord) {
    let result = words::result(run.result);
    doc.title(&format!("{}  {result}  {}", run.name, words::purpose(&run.purpose)));
    doc.items("", run.why.lines());

    let mut fields = vec![("target", target(run))];
    fields.extend(run.target.network.as_ref().map(|path| ("network", path.to_string())));
    fields.push(("workload", workload(run)));
    for other in &run.alongside {
        fields.push(("alongside", format!("{}; {}: {}", workload(other), other.result, other.why)));
    }
    fields.extend(run.levels.clone().map(|levels| ("levels", levels)));
    fields.extend(splitbrain_judge::notes(run).into_iter().map(|remark| ("note", remark)));
    if let Some(Convergence::After { at_most, .. }) = run.convergence {
        let time = units::duration(at_most);
        fields.push(("note", format!("all nodes held the same data {time} after the heal")));
    }
    fields.push(("second 0", run.began.clone()));
    fields.extend(watch::summary(run).map(|text| ("watch", text)));
    doc.fields(fields);

    gates::checkers(doc, &run.judgements, run.main_kind());
    gates::tables(doc, run);
    assertions::section(doc, run);
}

/// Describes the target with its version, all its settings and its nodes.
fn target(run: &RunRecord) -> String {
    let target = &run.target;
    let mut text = format!("{} {}", target.name, target.version).trim_end().to_string();

    let settings: Vec<String> =
        target.settings.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    if !settings.is_empty() {
        text.push_str(&format!(" ({})", settings.join(", ")));
    }

    text.push_str(&format!(", {}", units::counted(target.nodes.into(), "node")));
    if !run.leaders.is_one() {
        text.push_str(&format!(", leaders: {}", run.leaders.name()));
    }
    text
}

fn workload(run: &RunRecord) -> String {
    format!("{}; {}", run.workload, operations::load(run))
}

/// Adds the LOSS section: the lost writes and the recovery point.
fn loss(doc: &mut Document, run: &RunRecord, detail: &RunDetail) {
    let lost = loss::lost_writes(&run.judgements).unwrap_or_default();
    let cluster = ClusterHistory::reconstruct(run.target.nodes, &detail.events, &run.faults);
    let Some(loss) = loss::summarize(&detail.history, &lost, &run.faults, &cluster) else { return };

    let count = units::counted(loss.count, "acknowledged write");
    let when = units::stretch(loss.first_invoked, loss.last_acknowledged);
    let point = units::duration(loss.recovery_point);
    doc.heading("LOSS", &format!("{count} lost, made at {when}; recovery point {point}"));
}

/// Adds the counterexample for a run's main anomaly, if it has one.
fn proof(doc: &mut Document, run: &RunRecord, detail: Option<&RunDetail>) {
    let Some(main) = main_anomaly::main_anomaly(&run.judgements, run.main_kind()) else { return };
    let data = detail.map(|detail| RunData {
        history: &detail.history,
        events: &detail.events,
        faults: &run.faults,
        exchanges: &detail.exchanges,
        recheck: run.recheck.as_ref(),
    });
    counterexample::section(doc, main.anomaly, data);
}
