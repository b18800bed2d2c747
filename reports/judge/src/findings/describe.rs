//! Turns anomalies and broken gates into findings. Crashes have their own module.

use consistency_checker::final_state::lost_write;
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, Operation, operation};
use splitbrain_record::{Check, CheckName, Finding, Incident, Outcome, Proof, Symptom};

use super::context::Context;
use super::known;
use crate::{violation, wording};

/// How many of the affected keys a finding names.
const KEYS_MAX: usize = 8;

/// How many characters of a command's output a finding quotes.
const QUOTED_MAX: usize = 300;

/// Returns a finding for each kind of anomaly.
pub(crate) fn anomalies(
    judgements: &[Judgement],
    history: &History,
    run: &Context<'_>,
) -> Vec<Finding> {
    let has_failed = |kind: &AnomalyKind| {
        let mut failed = judgements.iter().filter(|judgement| judgement.verdict == Verdict::Fail);
        failed.any(|judgement| judgement.found.contains_key(kind))
    };

    let mut findings = Vec::new();
    for (kind, count) in wording::found(judgements).into_iter().filter(|(kind, _)| has_failed(kind))
    {
        let all = judgements.iter().flat_map(|judgement| &judgement.anomalies);
        let examples: Vec<_> = all.filter(|anomaly| anomaly.kind == kind).collect();
        let culprits = examples
            .iter()
            .filter_map(|example| history.operations.get(example.culprit.0 as usize));

        let mut what = wording::anomalies(count, kind);
        what.extend(examples.first().map(|first| format!(": {}", first.explanation.join(" "))));
        let is_final = |judgement: &Judgement| {
            judgement.checker == lost_write::NAME && judgement.found.contains_key(&kind)
        };
        let finding = Finding {
            count,
            is_lost_delete: kind == AnomalyKind::Resurrected && judgements.iter().any(is_final),
            reach: (kind == AnomalyKind::LostWrite)
                .then(|| reach(judgements, history, run))
                .flatten(),
            rests_on: examples.first().and_then(|first| definite_failure(first, history)),
            nodes: culprits.filter_map(|culprit| culprit.node).collect(),
            keys: examples.iter().take(KEYS_MAX).map(|example| example.key.clone()).collect(),
            ..Finding::new(Symptom::Anomaly(kind), what)
        };
        findings.push(run.dated(finding, violation::first_proven(kind, judgements, history)));
    }
    findings.into_iter().map(|finding| matched(finding, run)).collect()
}

/// Returns how far from a fault the lost writes were acknowledged, or `None` if no fault explains one.
fn reach(judgements: &[Judgement], history: &History, run: &Context<'_>) -> Option<Micros> {
    let lost =
        judgements.iter().filter_map(|it| it.culprits.get(&AnomalyKind::LostWrite)).flatten();
    let writes = lost.filter_map(|id| history.operations.get(id.0 as usize));

    // A write whose outcome was unknown only counts as lost because a read has seen it.
    let ended = |write: &Operation| write.completed.map_or(write.invoked.at, |stamp| stamp.at);
    let distances: Option<Vec<Micros>> =
        writes.map(|write| run.distance_to_fault(ended(write))).collect();
    distances?.into_iter().max()
}

/// If an anomaly's proof has a write that was classified as a definite failure, returns its error.
fn definite_failure(anomaly: &Anomaly, history: &History) -> Option<String> {
    let proof = anomaly.operations.iter().filter_map(|id| history.operations.get(id.0 as usize));
    proof.filter(|write| !write.op.is_read()).find_map(|write| match &write.outcome {
        outcome @ operation::Outcome::Fail(why)
            if outcome.is_refusal() && !outcome.is_unmet_condition() =>
        {
            Some(why.to_string())
        }
        _ => None,
    })
}

/// Returns a finding for each broken check, unless anomalies or crashes broke it.
pub(crate) fn gates(checks: &[Check], incidents: &[Incident], run: &Context<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for check in checks {
        let Outcome::Broken(proof) = &check.outcome else { continue };
        if !proof.anomalies.is_empty() || !proof.crashed.is_empty() {
            continue;
        }

        let incident = incidents.iter().find(|incident| incident.check == check.name);
        let is_stall =
            matches!(check.name, CheckName::CameBack | CheckName::Serving | CheckName::Settled)
                && proof.keys.is_empty();
        let Proof { summary, stalled, keys, at, message, .. } = proof.clone();
        let finding = Finding {
            outage: is_stall.then(|| run.outage_without(&stalled)),
            nodes: stalled,
            keys: keys.into_iter().take(KEYS_MAX).collect(),
            message: message.or_else(|| last_words(incident?)),
            ..Finding::new(Symptom::Check(check.name.clone()), summary)
        };
        findings.push(matched(run.dated(finding, at.or(incident.map(|first| first.at))), run));
    }
    findings
}

/// Returns whether `finding` is among the reasons why `check` is broken.
pub(crate) fn breaks(finding: &Finding, check: &Check) -> bool {
    let Outcome::Broken(proof) = &check.outcome else { return false };

    // A node that crashes on its restart doesn't come back either, but that is one failure.
    if check.name == CheckName::CameBack && !proof.crashed.is_empty() {
        return finding.symptom == Symptom::Check(CheckName::NoCrash)
            && !finding.nodes.is_disjoint(&proof.crashed);
    }
    check.symptoms().contains(&finding.symptom)
        && (finding.symptom.anomaly().is_some() || finding.what == proof.summary)
}

fn matched(finding: Finding, run: &Context<'_>) -> Finding {
    known::matched(finding, run.setup, |text| !known::logged_by(text, run).is_empty())
}

/// Returns the names of a failed command's failed tests, or its last line of output.
fn last_words(incident: &Incident) -> Option<String> {
    let CheckName::Command(_) = incident.check else { return None };

    // Python goes on to report errors in destructors, which only follow from the first one.
    let output = incident.output.split(|line| line.starts_with("Exception ignored ")).next()?;
    let last_line = output.iter().rfind(|line| !line.trim().is_empty());
    let line = incident.details.as_ref().or(last_line)?;
    Some(line.trim().chars().take(QUOTED_MAX).collect())
}
