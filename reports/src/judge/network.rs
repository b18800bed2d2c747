//! Keeps the limits of our network and the backoff of TCP from counting for or against a store.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::verdict::AnomalyKind;

use super::bypass::list;
use super::evidence::EvidenceCheck;
use super::facts::Facts;
use super::result::{Decision, Findings};
use crate::record::{
    FaultRecord, GateOutcome, GateRecord, NetworkFinding, NetworkPath, Party, RunResult,
};
use crate::units;

/// What differs for a store that starts on the network of the machine, but not on the switch.
const SWITCH_NOTE: &str = "each node has its own address and localhost, and commands reach only its declared \
                           ports; if the store cannot work like that, set `links: proxies`";

/// Corrects the decision about a run whose nodes could not talk.
///
/// A store may pass without some traffic, for example by falling back from UDP to TCP. A crash stands, and so
/// does a violation, which no network excuses, unless the replicas never came to agree.
pub(super) fn excuse(findings: &Findings<'_>, decision: Decision) -> Decision {
    let run = findings.run;
    let lost: Vec<_> = run.network.iter().filter(|finding| finding.remedy().is_some()).collect();
    let remedy = lost.first().and_then(|first| first.remedy());
    let Some((cause, help)) = list(&lost).zip(remedy) else {
        return with_switch_note(run, decision);
    };

    let anomalies: Vec<_> =
        findings.judgements.iter().flat_map(|judgement| judgement.found.keys()).collect();
    let is_violation = !anomalies.is_empty() && !anomalies.contains(&&AnomalyKind::Divergence);
    let misses_node =
        lost.iter().any(|finding| matches!(finding, NetworkFinding::UnreachableNode { .. }));

    match decision.result {
        RunResult::Pass if !misses_node => decision,
        RunResult::Fail if is_violation || !run.crashes.is_empty() => decision,
        RunResult::Pass | RunResult::Undecided | RunResult::Fail => {
            Decision::new(RunResult::Environment, format!("{cause}\n  = help: {help}"))
        }
        _ => decision.with_note(&format!("{cause}; {help}")),
    }
}

/// Adds [`SWITCH_NOTE`] if a store on the switch did not start, and its output suggests a network error.
fn with_switch_note(run: &Facts<'_>, decision: Decision) -> Decision {
    let is_on_switch = run.setup.target.network == Some(NetworkPath::Switch);
    if is_on_switch && run.load.is_none() && mentions_connection_failure(&decision.why) {
        return decision.with_note(SWITCH_NOTE);
    }
    decision
}

/// Reports how the network between the nodes differed from a real one; `None` if it did not. The check
/// fails only if traffic may have evaded a fault. Other differences are listed, but let the run pass.
pub(super) fn evidence(
    findings: &[NetworkFinding],
    faults: &[FaultRecord],
) -> Option<EvidenceCheck> {
    const NAME: &str = "network";
    if findings.is_empty() {
        return None;
    }

    for finding in findings {
        // These two are ways to a node on which no fault applies.
        let (node, help) = match finding {
            NetworkFinding::UnproxiedPort { node, .. } => (
                node,
                "declare it in `ports`, close it, or use the packet switch (docs/guides/ci.md)",
            ),
            NetworkFinding::AddedAddress { node, .. } => {
                (node, "let the nodes use only the addresses that the engine assigns")
            }
            _ => continue,
        };
        if has_faulty_peer_link(*node, faults) {
            let rule = "no traffic evades the faults of links";
            return Some(
                EvidenceCheck::new(NAME, rule, finding.to_string(), false).with_help(help),
            );
        }
    }

    let found: Vec<String> = findings.iter().map(ToString::to_string).collect();
    Some(EvidenceCheck::not_measured(NAME, "it behaves like a real one", &found.join("; ")))
}

fn has_faulty_peer_link(node: NodeId, faults: &[FaultRecord]) -> bool {
    let mut links = faults.iter().flat_map(|fault| &fault.links);
    links.any(|link| link.is_between_nodes() && [link.from, link.to].contains(&Party::Node(node)))
}

/// Marks a gate as not measured if it holds only with TCP backoff excluded, because it is unknown whether
/// the store was waiting for those connections. `unexcused` are the same gates without that exclusion.
pub(super) fn withdraw_excused(
    gates: &mut [GateRecord],
    unexcused: &[GateRecord],
    backoff: Micros,
) {
    for (gate, unexcused) in gates.iter_mut().zip(unexcused) {
        if gate.outcome == GateOutcome::Held && unexcused.outcome != GateOutcome::Held {
            let observed = format!(
                "{}, but TCP backed off for up to {}; `action: stall` measures without that",
                unexcused.observed,
                units::duration(backoff)
            );
            *gate = GateRecord { observed, outcome: GateOutcome::NotMeasured, ..unexcused.clone() };
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::gates::{Reading, implicit};
    use crate::record::{FaultId, Quantity};

    fn is_undecided(finding: NetworkFinding, link: &str) -> bool {
        let links = vec![link.parse().unwrap()];
        let fault = FaultRecord { links, ..FaultRecord::pending(FaultId(1), "partition") };
        evidence(&[finding], &[fault]).unwrap().shortfall.is_some()
    }

    #[test]
    fn a_gate_stays_held_only_if_it_also_holds_with_the_backoff() {
        use GateOutcome::{Broken, Held, NotMeasured};
        let gate = |outcome| {
            implicit("recovery", "", Quantity::Count(0), Reading::new(outcome, String::new(), None))
        };

        for (unexcused, expected) in
            [(Held, Held), (Broken, NotMeasured), (NotMeasured, NotMeasured)]
        {
            let mut gates = [gate(Held)];
            withdraw_excused(&mut gates, &[gate(unexcused)], Micros(1));
            assert_eq!(gates[0].outcome, expected);
        }
    }

    #[test]
    fn an_undeclared_port_prevents_a_pass_if_a_link_to_a_peer_had_a_fault() {
        let port = NetworkFinding::UnproxiedPort { node: NodeId(1), port: 7946 };

        assert!(is_undecided(port, "n1->n2"));
        assert!(is_undecided(port, "n2->n1"));
        assert!(!is_undecided(port, "n2->n3"));
        assert!(!is_undecided(port, "client->n1"));
    }
}
