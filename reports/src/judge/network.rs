//! Keeps a store from being blamed for traffic that our network did not deliver, or for the backoff of TCP.

use splitbrain_workloads::verdict::AnomalyKind;

use super::bypass::list;
use super::evidence::Check;
use super::result::{Decision, Findings};
use crate::record::{FaultRecord, GateOutcome, GateRecord, NetworkFinding, NetworkPath, RunResult};
use crate::units;

/// What differs for a store that starts on the network of the machine, but not on the switch.
const SWITCH_NOTE: &str = "each node has its own address and localhost, and commands reach only its declared \
                           ports; if the store cannot work like that, set `links: proxies`";

/// Corrects the decision about a run whose nodes could not talk.
///
/// A store may pass without some traffic, for example by falling back from UDP to TCP. A crash stands, and so
/// does a violation, which no network excuses, unless the replicas never came to agree.
pub(super) fn excuse(findings: &Findings<'_>, (result, why): Decision) -> Decision {
    let run = findings.run;
    let lost: Vec<_> = run.network.iter().filter(|finding| finding.remedy().is_some()).collect();
    let Some((cause, help)) = list(&lost).zip(lost.first().and_then(|first| first.remedy())) else {
        let is_on_switch = run.setup.target.network == Some(NetworkPath::Switch);
        if is_on_switch && run.load.is_none() && mentions_connection_failure(&why) {
            return (result, format!("{why}\n  = note: {SWITCH_NOTE}"));
        }
        return (result, why);
    };

    let anomalies: Vec<_> =
        findings.judgements.iter().flat_map(|judgement| judgement.found.keys()).collect();
    let is_violation = !anomalies.is_empty() && !anomalies.contains(&&AnomalyKind::Divergence);
    let misses_node =
        lost.iter().any(|finding| matches!(finding, NetworkFinding::UnreachableNode { .. }));

    match result {
        RunResult::Pass if !misses_node => (result, why),
        RunResult::Fail if is_violation || !run.crashes.is_empty() => (result, why),
        RunResult::Pass | RunResult::Undecided | RunResult::Fail => {
            (RunResult::Environment, format!("{cause}\n  = help: {help}"))
        }
        _ => (result, format!("{why}\n  = note: {cause}; {help}")),
    }
}

/// Names the gates that held only because the backoff of TCP was excluded. Nothing tells whether the store
/// really waited for those connections. `unexcused` are the same gates without that exclusion.
pub(super) fn backoff(
    faults: &[FaultRecord],
    gates: &[GateRecord],
    unexcused: &[GateRecord],
) -> Option<Check> {
    let mut excused = Vec::new();
    for (gate, unexcused) in gates.iter().zip(unexcused) {
        if gate.outcome == GateOutcome::Held && unexcused.outcome == GateOutcome::Broken {
            excused.push(format!("{} was {}", gate.name, unexcused.observed));
        }
    }

    let longest = faults.iter().filter_map(|fault| fault.backoff).max()?;
    let found = format!(
        "{}, but TCP backed off for up to {}; `action: stall` measures without that",
        list(&excused)?,
        units::duration(longest)
    );
    Some(Check::not_measured("backoff", "the gates hold without excluding it", &found))
}

/// Guesses from the quoted output of a store or a command. It only selects advice, never a result.
fn mentions_connection_failure(error: &str) -> bool {
    let error = error.to_lowercase();
    [
        "refused",
        "unreachable",
        "connect",
        "denied",
        "resol",
        "follow one leader",
        "status 5",
        "timeout\"",
    ]
    .iter()
    .any(|word| error.contains(word))
}
