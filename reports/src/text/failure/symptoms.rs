//! Describes what went wrong in a failed run, most informative symptom first: the user's own check,
//! a crash, an anomaly, and then a gate.
//!
//! For example, if n2 crashes and the cluster then fails to settle, we show the crash and skip the
//! broken gates, since they are just its consequences.

use std::collections::BTreeSet;

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::findings::causes;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_judge::violation::Violation;
use splitbrain_judge::wording;
use splitbrain_record::{
    Check, CheckName, Event, EventRecord, ExitCause, Expect, Finding, Incident, Metric,
    ProcessChange, Purpose, RunRecord, RunResult, process_name,
};

use super::causes::resemblance;
use super::example;
use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::{table, words};
use crate::text::sections::{counterexample, errors, exchanges};

/// The maximum number of symptoms to show. The rest are usually consequences, and the report lists
/// them.
const SHOWN_MAX: usize = 3;

/// How many trailing lines the screen quotes from a script's output.
const OUTPUT_LINES: usize = 4;

/// The maximum length for a sentence, in characters. Sentences may contain text from the store or
/// the user.
const SENTENCE_MAX: usize = 300;

const CANARY_NOTE: &str = "This test is a canary: it has an unsafe setting, and must show the anomaly \
                           in its `expect`. Otherwise the other tests could be missing it too.";

/// Where a failure's description appears.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    /// The screen of `run`, which only has room for the end of a command's output.
    Screen,
    /// The screen of `run`, for a failure that has to share it with others.
    Summary,
    /// A report, which needs no example because the whole proof follows.
    Report,
    /// `finding.md`, whose readers have nothing else.
    Page,
}

/// One symptom, starting with its headline.
type Symptom = Document;

/// Adds each symptom, marked with a `✗`.
pub(crate) fn section(
    doc: &mut Document,
    run: &RunRecord,
    detail: Option<&RunDetail>,
    medium: Medium,
) {
    let mut symptoms: Vec<_> = run.workloads().flat_map(|own| user_failures(own, medium)).collect();
    let causes = causes(run.workloads().flat_map(RunRecord::failures));
    let crashes: Vec<_> = causes.iter().filter(|cause| is_crash(cause)).collect();
    symptoms.extend(crashes.iter().map(|crash| crash_symptom(crash, run, detail)));
    symptoms.extend(detail.and_then(|detail| anomaly_symptom(run, detail, medium)));
    symptoms.extend(other_workloads(run));

    // A node that is down breaks most gates, so after a crash we only show those that it doesn't explain.
    let is_shown = |gate: &Check| {
        crashes.is_empty()
            || causes.iter().any(|cause| !is_crash(cause) && cause.what == gate.outcome.text())
    };
    symptoms.extend(gate_failures(run, is_shown));

    // A canary fails by showing something other than what it predicted, and only the reason
    // explains that.
    if symptoms.is_empty() || run.expect != Expect::Pass {
        let mut sentences = vec![run.why.clone()];
        if run.purpose == Purpose::Canary {
            sentences.push(CANARY_NOTE.to_string());
        }
        symptoms = vec![symptom(&sentences)];
    }

    for symptom in symptoms.into_iter().take(SHOWN_MAX) {
        doc.append(symptom);
    }
    doc.items("  Note: ", errors::doubts(run));
    let issues: BTreeSet<_> =
        causes.iter().filter_map(|cause| Some(&cause.resembles.as_ref()?.issue)).collect();
    doc.items("  ", issues.into_iter().map(|issue| resemblance(issue)));
    for gate in run.gates().filter(|gate| gate.outcome.is_unknown() && gate.measurement.is_some()) {
        let Check { name, rule, outcome, .. } = gate;
        let text = format!("gate {name} ({rule}) is undecided: {}.", outcome.text());
        doc.item("  Note: ", &text);
    }
    doc.items("  Note: ", splitbrain_judge::notes(run).iter().map(|remark| format!("{remark}.")));
}

/// Lays out a headline and the sentences that support it.
fn symptom(sentences: &[String]) -> Symptom {
    let mut doc = Document::default();
    for (index, sentence) in sentences.iter().enumerate() {
        let margin = if index == 0 { "  ✗ " } else { "    " };
        doc.item(margin, &table::shortened(sentence, SENTENCE_MAX));
    }
    doc
}

fn unexpected(run: &RunRecord) -> impl Iterator<Item = &Check> {
    run.checks.iter().filter(|check| check.is_failure())
}

fn user_failures(run: &RunRecord, medium: Medium) -> Vec<Symptom> {
    let is_unexpected = |name: &CheckName| unexpected(run).any(|check| check.name == *name);

    let incident = run.main_incident().filter(|incident| is_unexpected(&incident.check));
    let mut symptoms: Vec<_> =
        incident.map(|incident| incident_symptom(run, incident, medium)).into_iter().collect();
    for script in
        run.user_checks.iter().filter(|script| is_unexpected(&CheckName::User(script.name.clone())))
    {
        let headline = format!("your check script {} failed", script.name);
        let mut failure = symptom(&[headline]);
        quote(&mut failure, last_lines(&script.output, medium));
        symptoms.push(failure);
    }
    symptoms
}

fn incident_symptom(run: &RunRecord, incident: &Incident, medium: Medium) -> Symptom {
    let Incident { check, at, process, location, details, exit_code, output, .. } = incident;
    let when = wording::faults_at(*at, &run.faults);

    let mut sentences = match check {
        CheckName::Assertion(message) => {
            let source =
                location.as_ref().map(|location| format!(" at {location}")).unwrap_or_default();
            vec![format!("assertion failed: {message}"), format!("In {process}{source}, {when}.")]
        }
        _ => match exit_code {
            Some(code) => vec![format!("{process} exited with code {code}, {when}")],
            None => vec![format!("{process} failed {when}")],
        },
    };
    sentences.extend(details.clone());

    let mut doc = symptom(&sentences);
    quote(&mut doc, last_lines(output, medium));
    doc
}

fn last_lines(output: &[String], medium: Medium) -> &[String] {
    let count = if matches!(medium, Medium::Screen | Medium::Summary) {
        OUTPUT_LINES
    } else {
        output.len()
    };
    &output[output.len().saturating_sub(count)..]
}

fn quote(doc: &mut Symptom, lines: &[String]) {
    let lines = lines.iter().filter(|line| !line.trim().is_empty());
    doc.quote(lines.map(|line| table::shortened(line, SENTENCE_MAX)));
}

fn is_crash(finding: &Finding) -> bool {
    finding.symptom == splitbrain_record::Symptom::Check(CheckName::NoCrash)
}

fn crash_symptom(crash: &Finding, run: &RunRecord, detail: Option<&RunDetail>) -> Symptom {
    let nodes: Vec<String> =
        crash.nodes.iter().map(|node| process_name(&run.target.sidecars, *node)).collect();
    let (Some(first), Some(line)) = (nodes.first(), &crash.message) else {
        return symptom(&[format!("a node crashed: {}", crash.what)]);
    };

    // A node may log one of the target's `crash` strings and keep running.
    let is_exit = |record: &EventRecord| matches!(record.event, Event::Process { node, change: ProcessChange::Exited { cause: ExitCause::Crash, .. }, .. } if crash.nodes.contains(&node));
    let has_exited = detail.is_none_or(|detail| detail.events.iter().any(is_exit));
    let verb = if has_exited { "crashed" } else { "reported a crash" };

    let mut logged = vec![line.clone()];
    logged.extend(crash.frames.iter().map(|frame| format!("at {frame}")));

    let mut doc = symptom(&[format!("{} {verb}; {first} logged:", words::row(&nodes))]);
    quote(&mut doc, &logged);
    doc
}

fn anomaly_symptom(run: &RunRecord, detail: &RunDetail, medium: Medium) -> Option<Symptom> {
    let main = main_anomaly(&run.judgements, run.main_kind())?;
    let kind = splitbrain_record::Symptom::Anomaly(main.anomaly.kind);
    let finding = run.failures().find(|finding| finding.symptom == kind)?;

    let Violation { summary, mut notes, absences, .. } =
        Violation::find(run, &detail.history, &detail.events)?;
    if medium == Medium::Report {
        notes.extend(absences);
    }
    let mut doc = symptom(&[vec![summary], notes].concat());
    if finding.is_baseline {
        let proof = counterexample::proof(main.anomaly, &detail.history);
        exchanges::doubt_target(&mut doc, &proof, &detail.exchanges);
    }
    doc.items("    ", finding.rests_on.as_deref().map(super::rows::doubt));
    if matches!(medium, Medium::Screen | Medium::Page) {
        example::section(&mut doc, main.anomaly, &detail.history);
    }
    if main.anomaly.kind != AnomalyKind::TwoHolders {
        two_holders(&mut doc, run);
    }
    Some(doc)
}

/// Counts the anomalies in the other workloads that failed, since the run's own counts leave them out.
fn other_workloads(run: &RunRecord) -> Option<Symptom> {
    let failed = run.alongside.iter().filter(|other| other.result == RunResult::Fail);
    let found: Vec<String> = failed
        .filter(|other| !words::found(&other.judgements).is_empty())
        .map(|other| {
            format!("{} in the {} workload", words::finding(other), words::workload_name(other))
        })
        .collect();

    (!found.is_empty()).then(|| symptom(&[format!("also {}", found.join("; "))]))
}

/// Shows two clients that held the same lock at once, if the checker found any.
fn two_holders(doc: &mut Document, run: &RunRecord) {
    let mut anomalies = run.judgements.iter().flat_map(|judgement| &judgement.anomalies);
    if let Some(anomaly) = anomalies.find(|anomaly| anomaly.kind == AnomalyKind::TwoHolders) {
        doc.item("    ", &format!("Two clients held the lock {}:", anomaly.key));
        doc.items("    - ", &anomaly.explanation);
    }
}

fn gate_failures(run: &RunRecord, is_shown: impl Fn(&Check) -> bool) -> Vec<Symptom> {
    let has_anomaly = !words::found(&run.judgements).is_empty();
    let mut symptoms = Vec::new();
    for Check { name, rule, outcome, measurement, .. } in
        unexpected(run).filter(|gate| is_shown(gate))
    {
        // An anomaly comes with its own note on convergence.
        let is_told = name.is_user_defined()
            || (has_anomaly && *name == CheckName::Gate(Metric::Convergence));
        if name.is_gate() && !is_told {
            let headline = format!("gate {name}: {}", outcome.text());
            let mut required = format!("Required: {rule}.");
            if measurement
                .is_some_and(|value| value.at_most.is_some_and(|most| most > value.at_least))
            {
                required += " We can measure only a range, and all of it misses the limit.";
            }
            symptoms.push(symptom(&[headline, required]));
        }
    }
    symptoms
}
