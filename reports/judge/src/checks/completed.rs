//! The `completed` check: the run went as planned, all the way to the end.

use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_record::{Cause, Check, CheckName, NetworkPath, Outcome, StopRecord, units};

use crate::facts::Facts;

pub(crate) const RULE: &str = "the run ends as planned";

/// Words in a store's output that suggest a network error. We only use them to choose a hint.
const CONNECTION_ERRORS: [&str; 8] = [
    "refused",
    "unreachable",
    "connect",
    "denied",
    "resol",
    "follow one leader",
    "status 5",
    "timeout\"",
];

pub(crate) fn check(run: &Facts<'_>, judgements: &[Judgement]) -> Check {
    Check::new(CheckName::Completed, RULE, outcome(run, judgements))
}

fn outcome(run: &Facts<'_>, judgements: &[Judgement]) -> Outcome {
    if let Some(message) = run.panic {
        return Outcome::Unknown(Cause::HarnessBug, format!("Splitbrain {message}"));
    }
    if let Some(error) = &run.error {
        let note = network_note(run, error).map(|note| format!("\n  = note: {note}"));
        return Outcome::Unknown(Cause::Setup, error.clone() + &note.unwrap_or_default());
    }

    let why = if let Some(node) = run.overdue_stop {
        format!("{node} did not exit in time; if it is only slow, raise `timeouts.stop`")
    } else if run.is_audit_overdue {
        "the final audit ran out of time; if the store is only slow, raise `timeouts.settle`"
            .to_string()
    } else if run.is_interrupted {
        "interrupted".to_string()
    } else if !run.is_complete {
        "the event log is truncated".to_string()
    } else if let Some(stop) = &run.live_check.stopped {
        return stopped_early(stop, judgements);
    } else {
        return Outcome::Held("it did".to_string());
    };
    Outcome::Unknown(Cause::Interrupted, why)
}

/// The live check may only stop a run for an anomaly that also shows up in the full history.
fn stopped_early(stop: &StopRecord, judgements: &[Judgement]) -> Outcome {
    let stopped = format!("stopped at {} because of {}", units::moment(stop.at), stop.kind);
    if judgements.iter().any(|judgement| judgement.found.contains_key(&stop.kind)) {
        return Outcome::Held(stopped);
    }

    // Later operations can reclassify a violation, but cannot undo it.
    let is_clean = judgements.iter().all(|judgement| judgement.verdict == Verdict::Pass);
    let cause = if is_clean { Cause::HarnessBug } else { Cause::Interrupted };
    Outcome::Unknown(
        cause,
        format!("{stopped}, but the checkers do not find it in the whole history"),
    )
}

/// Explains how the network may have caused an error.
fn network_note(run: &Facts<'_>, error: &str) -> Option<String> {
    if let Some(note) = run.network.lost_traffic().or_else(|| run.network.bypassed()) {
        return Some(note);
    }

    let error = error.to_lowercase();
    let is_likely = run.setup.target.network == Some(NetworkPath::Switch)
        && run.load.is_none()
        && CONNECTION_ERRORS.iter().any(|word| error.contains(word));
    let note = "each node has its own address and localhost, and commands reach only its declared ports; \
                if the store cannot work like that, set `links: proxies`";
    is_likely.then(|| note.to_string())
}
