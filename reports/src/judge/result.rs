//! Decides the result of a run.
//!
//! A verdict belongs to a history; a result compares the run with its expectation. A canary whose
//! verdict is `fail (lost-write)` has the result `pass`. [`decide`] gives the order of precedence.

use splitbrain_workloads::history::{Micros, Operation};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use super::evidence::EvidenceCheck;
use super::facts::Facts;
use super::{violation, wording};
use crate::record::RunResult::{Environment, Fail, HarnessBug, Pass, Undecided};
use crate::record::{
    Backup, Effect, Event, Expectation, FaultRecord, GateOutcome, GateRecord, KnownBug, Metric,
    RunResult, StopRecord, check_gate,
};
use crate::units;

/// A result and its reason.
#[derive(Debug)]
pub struct Decision {
    /// The result of the run.
    pub result: RunResult,
    /// The reason, for people.
    pub why: String,
}

impl Decision {
    pub(super) fn new(result: RunResult, why: String) -> Decision {
        Decision { result, why }
    }

    /// Appends a note to the reason, on a line of its own.
    pub(super) fn with_note(self, note: &str) -> Decision {
        Decision::new(self.result, format!("{}\n  = note: {note}", self.why))
    }
}

/// The output of the checkers, gates and evidence for one run.
pub(super) struct Findings<'a> {
    pub run: &'a Facts<'a>,
    pub verdict: Verdict,
    pub judgements: &'a [Judgement],
    pub gates: &'a [GateRecord],
    /// The subset of `gates` that the suite lists under `gates`.
    pub suite_gates: &'a [GateRecord],
    /// The subset of `gates` that stands for the user's checks.
    pub checks: &'a [GateRecord],
    pub evidence: &'a [EvidenceCheck],
}

/// Decides one run, without regard to its controls.
pub(super) fn decide(findings: &Findings<'_>) -> Decision {
    super::network::excuse(findings, decide_as_observed(findings))
}

/// Compares a run with what the suite expects of it, and then lets problems outside the store override the
/// result. Nodes that could not talk over the harness's network are left to the caller.
fn decide_as_observed(findings: &Findings<'_>) -> Decision {
    let run = findings.run;
    let mut decision = findings.against_expectation();
    // The live check stops a run at a violation, which the checkers must then find in the whole history.
    if let Some(stop) = run.stopped() {
        decision = findings.after_stop(decision, stop);
    }
    if !run.is_complete && decision.result == Fail && findings.verdict == Verdict::Fail {
        decision.why.push_str("; the events are cut off, so faults may be missing");
    }

    // No problem of the environment hides a violation or a crash. A node that exits before the load
    // is the exception: it did not start, and nothing was tested.
    let is_proven = findings.verdict == Verdict::Fail || !run.crashes.is_empty();
    let failed_to_start = run.error.is_some() && run.load.is_none();
    if decision.result == Fail && is_proven && !failed_to_start {
        return decision;
    }

    if let Some(message) = run.panic {
        return Decision::new(HarnessBug, format!("Splitbrain {message}"));
    }

    if failed_to_start && let Some(error) = run.error {
        decision = Decision::new(Environment, error.to_string());
    } else if let Some(overriding) = findings.disturbance(decision.result) {
        decision = overriding;
    }
    // If traffic bypassed the proxies, a pass becomes undecided.
    run.unproxied.correct(decision)
}

/// Returns whether a problem outside the store would keep a run from passing. The result does not show that
/// if a violation or a crash is proven.
pub(super) fn is_disturbed(findings: &Findings<'_>) -> bool {
    let pass = Decision::new(Pass, String::new());
    findings.run.panic.is_some()
        || findings.disturbance(Pass).is_some()
        || super::network::excuse(findings, pass).result != Pass
}

/// Quotes the evidence of each fault that promoted a node to leader, each after a semicolon. Such a fault
/// takes effect even if the wrong node becomes leader, which may explain why an expected anomaly is
/// missing.
fn describe_promotions(faults: &[FaultRecord]) -> String {
    let mut text = String::new();
    for fault in faults.iter().filter(|fault| fault.promotes) {
        if let Effect::Seen(evidence) = &fault.effect {
            text.push_str(&format!("; fault {} ({}): {evidence}", fault.id.0, fault.kind));
        }
    }
    text
}

impl Findings<'_> {
    /// Compares the findings with what the suite expects of the run.
    fn against_expectation(&self) -> Decision {
        let expectation = &self.run.setup.expectation;
        let decision = match expectation {
            Expectation::Pass => self.as_test(),
            Expectation::Fail(kind) => self.within_gates(self.as_canary(*kind)),
            Expectation::FailWithoutFaults(kind) => {
                self.within_gates(self.as_canary_without_faults(*kind))
            }
            Expectation::FailCheck(name) => self.within_gates(self.as_canary_of_check(name)),
        };

        if expectation.anomaly() == Some(AnomalyKind::Divergence)
            && decision.result == Pass
            && let Some(gate) = self.starved_convergence()
        {
            return Decision::new(Undecided, not_measured(gate));
        }
        decision
    }

    /// Looks for a problem outside the store that makes `result` meaningless. Returns the decision that
    /// replaces it, or `None` if it stands.
    fn disturbance(&self, result: RunResult) -> Option<Decision> {
        let run = self.run;
        if let Some((node, status)) = run.external_kill {
            let why = format!("{node} was ended by {status}, which Splitbrain did not send");
            return Some(Decision::new(Environment, why));
        }
        if let Some(error) = run.error {
            return Some(Decision::new(Environment, error.to_string()));
        }

        // If the backup or its restore failed, the run did not take place as planned. But that does not
        // explain a broken gate, so such a failure stands.
        let fails_by_gate = result == Fail && find(self.gates, GateOutcome::Broken).is_some();
        if let Some(Backup::Failed(error)) = run.backup
            && !fails_by_gate
        {
            return Some(Decision::new(Environment, error.clone()));
        }

        if let Some(node) = run.overdue_stop {
            let why =
                format!("{node} did not end in time; if it is only slow, raise `timeouts.stop`");
            return Some(Decision::new(Undecided, why));
        }
        if run.is_interrupted {
            return Some(Decision::new(Undecided, "interrupted".to_string()));
        }
        if !run.is_complete {
            return Some(Decision::new(
                Undecided,
                "the events are cut off before the end".to_string(),
            ));
        }
        None
    }

    /// Decides a run that is expected to pass.
    fn as_test(&self) -> Decision {
        if let Some(decision) = self.unexpected_violation() {
            return decision;
        }
        if let Some(why) = self.run.setup.known.iter().find_map(|bug| self.why_outdated(bug)) {
            return Decision::new(Fail, why);
        }
        if let Some(gate) = find(self.gates, GateOutcome::Broken) {
            return Decision::new(Fail, broken(gate));
        }
        if let Some(doubt) = self.doubt() {
            return Decision::new(Undecided, doubt);
        }
        Decision::new(Pass, self.why_passed())
    }

    /// Decides a test in which the checkers found a violation that no known bug explains.
    fn unexpected_violation(&self) -> Option<Decision> {
        let known = &self.run.setup.known;
        let found = || self.judgements.iter().flat_map(|judgement| judgement.found.keys().copied());
        let unexpected = found().find(|kind| known.iter().all(|bug| bug.anomaly != *kind));

        if let Some(gate) = self.starved_convergence()
            && found().all(|kind| kind == AnomalyKind::Divergence)
            && find(self.gates, GateOutcome::Broken).is_none()
            && unexpected.is_some()
        {
            return Some(Decision::new(Undecided, not_measured(gate)));
        }

        if self.verdict == Verdict::Fail && (unexpected.is_some() || found().next().is_none()) {
            // The anomaly of a known bug must not be described in place of the unexpected one.
            let described = if known.is_empty() { None } else { unexpected };
            return Some(Decision::new(Fail, self.violation(described)));
        }
        None
    }

    /// Returns why a known bug fails the run: its date has passed, or it did not show.
    fn why_outdated(&self, known: &KnownBug) -> Option<String> {
        let KnownBug { anomaly, issue, until } = known;
        let bug = format!("the known bug {anomaly} ({issue})");
        if let Some(until) = until.filter(|until| self.run.setup.day > *until) {
            return Some(format!("{bug} was to be fixed by {until}"));
        }

        // A run that tested too little says nothing about whether the bug is fixed.
        let tested_enough = !self.has_undecided_checker() && self.shortfall().is_none();
        if tested_enough && self.count(*anomaly) == 0 {
            return Some(format!("{bug} did not show; if it is fixed, remove `known`"));
        }
        None
    }

    /// Returns the reason for a test that passed. It names the known bugs, or else the unmeasured gates.
    fn why_passed(&self) -> String {
        let known = &self.run.setup.known;
        if !known.is_empty() {
            let bugs = known.iter().map(|KnownBug { anomaly, issue, .. }| {
                format!("{} ({issue})", wording::anomalies(self.count(*anomaly), *anomaly))
            });
            let found = bugs.collect::<Vec<_>>().join(", ");
            return format!("nothing was found except known bugs: {found}");
        }

        let unmeasured = self.gates.iter().filter(|gate| gate.outcome != GateOutcome::Held);
        let names = unmeasured.map(|gate| gate.name.as_str()).collect::<Vec<_>>().join(", ");
        if names.is_empty() {
            "every checker and every gate passed".to_string()
        } else {
            format!("every checker and every measured gate passed; not measured: {names}")
        }
    }

    /// Returns the gate `convergence` if the machine starved the nodes while they should have converged.
    /// Without a single leader, nodes that still differ may then only be late.
    fn starved_convergence(&self) -> Option<&GateRecord> {
        let starved = self.run.starved_until(|event| matches!(event, Event::Compared(_)));
        if self.run.setup.leaders.is_one() || starved.is_none() {
            return None;
        }
        let gate = self.gates.iter().find(|gate| gate.name == Metric::Convergence.name())?;
        (gate.outcome == GateOutcome::NotMeasured).then_some(gate)
    }

    /// Returns the reason why a run without failures still cannot pass, if there is one.
    fn doubt(&self) -> Option<String> {
        if self.has_undecided_checker() {
            return Some(self.why_undecided());
        }
        self.shortfall()
            .or_else(|| self.gates.iter().find(|gate| gate.is_missed()).map(not_measured))
    }

    /// Returns the first lack of evidence.
    fn shortfall(&self) -> Option<String> {
        self.evidence.iter().find_map(|check| check.shortfall.clone())
    }

    /// Decides a run in which a fault is expected to cause an anomaly.
    fn as_canary(&self, kind: AnomalyKind) -> Decision {
        if self.count(kind) == 0 {
            return self.anomaly_missing(kind);
        }

        let effective = self.run.faults.iter().filter(|fault| fault.took_effect());
        match effective.filter_map(|fault| fault.in_force).min() {
            // A fault may lose a write that was sent before it.
            Some(first) if kind == AnomalyKind::LostWrite || self.begins_after(kind, first) => {
                Decision::new(Pass, format!("found {kind}, as predicted"))
            }
            Some(_) => Decision::new(
                Fail,
                format!("every {kind} began before the first fault took effect"),
            ),
            None => Decision::new(Undecided, format!("found {kind}, but no fault took effect")),
        }
    }

    /// Decides a run whose settings alone are expected to cause an anomaly. Faults only make it more
    /// likely, so it may occur at any time.
    fn as_canary_without_faults(&self, kind: AnomalyKind) -> Decision {
        if self.count(kind) == 0 {
            self.anomaly_missing(kind)
        } else if self.run.faults.is_empty() {
            Decision::new(Pass, format!("found {kind} without any fault, as predicted"))
        } else {
            Decision::new(Pass, format!("found {kind}, as predicted"))
        }
    }

    /// Decides a run in which the user's check `name` is expected to fail.
    ///
    /// If the run has faults, one that took effect is enough to confirm the prediction. To refute it, the
    /// run must have tested enough, because what is missing might have made the check fail.
    fn as_canary_of_check(&self, name: &str) -> Decision {
        let faults = &self.run.faults;
        let effective = faults.iter().filter(|fault| fault.took_effect()).count();
        let gate = self.checks.iter().find(|gate| gate.name == check_gate(name));
        let Some(gate) = gate else {
            return Decision::new(Undecided, format!("there is no check {name}"));
        };

        match gate.outcome {
            GateOutcome::NotMeasured => Decision::new(Undecided, not_measured(gate)),
            GateOutcome::Broken if effective == 0 && !faults.is_empty() => Decision::new(
                Undecided,
                format!("the check {name} failed, but no fault took effect"),
            ),
            GateOutcome::Broken => {
                Decision::new(Pass, format!("the check {name} failed, as predicted"))
            }
            GateOutcome::Held => match self.why_not_refuted() {
                Some(why) => Decision::new(Undecided, format!("the check {name} held, but {why}")),
                None => {
                    Decision::new(Fail, format!("the check {name} held, but was expected to fail"))
                }
            },
        }
    }

    /// Returns why a canary tested too little to refute its prediction; `None` if it tested enough.
    fn why_not_refuted(&self) -> Option<String> {
        // A clean run means nothing if a fault had no effect, or if a node did not come back and so could
        // not be asked what it had lost.
        for fault in &self.run.faults {
            let id = fault.id.0;
            if let Some(failure) = &fault.failure {
                return Some(format!("after fault {id} {}", failure.summary));
            }
            if !fault.took_effect() {
                return Some(format!("fault {id} had no proven effect"));
            }
        }

        // The same holds if the store served too little, as on a starved machine.
        self.shortfall().map(|shortfall| format!("there is {shortfall}"))
    }

    /// Decides a run that was expected to show the anomaly `kind`, but did not. It fails, unless the
    /// checkers could not decide, or it tested too little to rule the anomaly out.
    fn anomaly_missing(&self, kind: AnomalyKind) -> Decision {
        let faults = &self.run.faults;
        match self.verdict {
            Verdict::Fail => {
                return Decision::new(
                    Fail,
                    format!("expected {kind}, found {}", self.violation(None)),
                );
            }
            Verdict::Unknown => return Decision::new(Undecided, self.why_undecided()),
            Verdict::Pass => {}
        }

        if let Some(why) = self.why_not_refuted() {
            return Decision::new(Undecided, format!("no {kind} was found, but {why}"));
        }
        if faults.is_empty() {
            return Decision::new(Fail, format!("no {kind} was found"));
        }

        // A fault that promotes a node takes effect even if the wrong node becomes leader. That may be why
        // the anomaly is missing, so the reason quotes the evidence of such faults.
        let promotions = describe_promotions(faults);
        Decision::new(
            Fail,
            format!("no {kind} was found although every fault took effect{promotions}"),
        )
    }

    /// Applies the suite's gates to a canary, such as a limit on lost writes. The built-in gates do not
    /// apply, because the expected anomaly may break them. It may also fail the user's checks, but they
    /// must have a result.
    fn within_gates(&self, decision: Decision) -> Decision {
        if decision.result != Pass {
            return decision;
        }

        let why = &decision.why;
        if let Some(gate) = find(self.suite_gates, GateOutcome::Broken) {
            return Decision::new(Fail, format!("{why}, but {}", broken(gate)));
        }
        let unmeasured = find(self.suite_gates, GateOutcome::NotMeasured)
            .or_else(|| find(self.checks, GateOutcome::NotMeasured));
        if let Some(gate) = unmeasured {
            return Decision::new(Undecided, format!("{why}, but {}", not_measured(gate)));
        }
        decision
    }

    /// Decides a run that the live check stopped. The whole history must show a violation too, and for
    /// a canary the expected one.
    fn after_stop(&self, decision: Decision, stop: &StopRecord) -> Decision {
        let Decision { result, why } = decision;
        let at = units::moment(stop.at);
        let stopped = format!("stopped at {at} because of {}", stop.kind);
        let absent = format!("{stopped}, but the checkers do not find it in the whole history");

        match (self.verdict, self.run.setup.expectation.anomaly()) {
            (Verdict::Pass, _) => Decision::new(HarnessBug, absent),
            (Verdict::Unknown, _) => Decision::new(Undecided, absent),
            // Later operations may reclassify a violation, and a full run might have shown `kind`.
            (Verdict::Fail, Some(kind)) if self.count(kind) == 0 => {
                let found = self.violation(None);
                Decision::new(
                    Undecided,
                    format!("{stopped}; the checkers found {found} in the end"),
                )
            }
            (Verdict::Fail, _) => Decision::new(result, format!("{why}; stopped early at {at}")),
        }
    }

    /// Returns whether a checker crashed or gave up, which another's failure hides in the verdict.
    fn has_undecided_checker(&self) -> bool {
        self.verdict == Verdict::Unknown
            || self.judgements.iter().any(|judgement| judgement.verdict == Verdict::Unknown)
    }

    fn why_undecided(&self) -> String {
        let undecided =
            self.judgements.iter().filter(|judgement| judgement.verdict == Verdict::Unknown);
        // Invalid answers come first: they are the reason why other checkers have nothing to check.
        match undecided.min_by_key(|judgement| judgement.checker != "answers") {
            Some(judgement) => format!("{}: {}", judgement.checker, judgement.summary),
            None => "nothing was checked".to_string(),
        }
    }

    /// Describes the violation; of several kinds, `kind` or else the expected one.
    fn violation(&self, kind: Option<AnomalyKind>) -> String {
        let Facts { setup, history, events, faults, .. } = self.run;
        let kind = kind.or(setup.expectation.anomaly());
        violation::describe(history, self.judgements, kind, events, faults)
    }

    /// Counts the anomalies of a kind. Two checkers may find the same ones, so counts do not add up.
    fn count(&self, kind: AnomalyKind) -> u64 {
        let counts = self.judgements.iter().filter_map(|judgement| judgement.found.get(&kind));
        counts.copied().max().unwrap_or(0)
    }

    /// Returns whether some anomaly of a kind began at or after `time`.
    fn begins_after(&self, kind: AnomalyKind, time: Micros) -> bool {
        let culprits = self.judgements.iter().filter_map(|judgement| judgement.culprits.get(&kind));
        culprits.flatten().any(|id| anomaly_time(self.run.history.operation(*id)) >= time)
    }
}

/// Returns the time that counts as the start of an operation's anomaly.
fn anomaly_time(culprit: &Operation) -> Micros {
    let is_watch = !culprit.op.wait().is_zero();
    match culprit.completed {
        // A watch that was opened before a fault can get its events after it.
        Some(completed) if is_watch => completed.at,
        _ => culprit.invoked.at,
    }
}

fn find(gates: &[GateRecord], outcome: GateOutcome) -> Option<&GateRecord> {
    gates.iter().find(|gate| gate.outcome == outcome)
}

fn broken(gate: &GateRecord) -> String {
    format!("gate {}: required {}, measured {}", gate.name, gate.rule, gate.observed)
}

fn not_measured(gate: &GateRecord) -> String {
    format!("gate {} was not measured: {}", gate.name, gate.observed)
}
