//! The `serving` gate: whatever worked before the faults must work after them.

use splitbrain_record::log_line::template;
use splitbrain_record::{Cause, Check, CheckName, Outcome, Phase, Proof, units};

use super::time_limits::{has_prompt_errors, is_alone_in_silence, missed_despite_extension};
use crate::facts::Facts;
use crate::measure::serving::{self, Deadline, Service, time_of};

/// Evaluates the gate. It has a check for each distinct failure, since a known bug may cover only one.
pub(crate) fn gates(run: &Facts<'_>) -> Vec<Check> {
    let nodes = run
        .setup
        .has_load_after_heal()
        .then(|| serving::nodes::judge_nodes(run.events, run.history));
    let keys = serving::keys::judge_keys(run.events, run.history);

    let outcome = match serving::worst(nodes.into_iter().chain([keys])) {
        Service::Failed(proofs) => {
            return distinct(proofs)
                .into_iter()
                .map(|proof| check(missed(proof, run), run))
                .collect();
        }
        _ if run.is_cut_short() => Facts::not_reached(),
        Service::Unproven(_) if time_of(run.events, Phase::Rewrite).is_none() => {
            run.unknown(Cause::NoResponse, "the audit stopped at an earlier problem")
        }
        // More CPU time would not have helped, so a repetition must not replace this run.
        Service::Unproven(why) if has_silent_node(run) => run.unknown(Cause::NoResponse, &why),
        Service::Unproven(why) => run.unknown(Cause::TooLittleLoad, &why),
        Service::Restored => Outcome::Held("as before".to_string()),
    };
    vec![check(outcome, run)]
}

/// Returns the gate as broken wherever the load was not served after the heal, whoever is to blame.
pub(crate) fn unserved_load(run: &Facts<'_>) -> Vec<Check> {
    let must_serve = !run.setup.needs_operator && run.setup.has_load_after_heal();
    match must_serve.then(|| serving::nodes::judge_nodes(run.events, run.history)) {
        Some(Service::Failed(proofs)) => {
            distinct(proofs).into_iter().map(|proof| check(Outcome::Broken(proof), run)).collect()
        }
        _ => Vec::new(),
    }
}

fn has_silent_node(run: &Facts<'_>) -> bool {
    let mut nodes = run.history.header.client_nodes();
    nodes.any(|node| is_alone_in_silence(run, node, run.after_faults()))
}

fn check(outcome: Outcome, run: &Facts<'_>) -> Check {
    let limit = units::duration(Deadline::limit(run.setup));
    let rule = format!("nodes and keys serve again by the end, or {limit} after the heal");
    Check::new(CheckName::Serving, rule, outcome)
}

fn missed(proof: Proof, run: &Facts<'_>) -> Outcome {
    if has_prompt_errors(run, &proof, run.after_faults()) {
        return run.too_slow(proof);
    }
    missed_despite_extension(run, proof, run.after_faults())
}

/// Joins the failures that differ only in their nodes and keys.
fn distinct(proofs: Vec<Proof>) -> Vec<Proof> {
    let pattern = |proof: &Proof| proof.message.as_deref().and_then(template);

    let mut distinct: Vec<Proof> = Vec::new();
    for proof in proofs {
        match distinct.iter_mut().find(|first| pattern(first) == pattern(&proof)) {
            Some(first) => {
                first.stalled.extend(proof.stalled);
                first.keys.extend(proof.keys);
            }
            None => distinct.push(proof),
        }
    }
    distinct
}
