//! Turns verdicts into results, and results into an exit code.
//!
//! A verdict belongs to a history, a result to a run against its expectation: a canary whose
//! verdict is `fail (lost-write)` has met it. What is decided here is decided in one place and
//! without I/O, so that every row of the table can be tested.

use std::collections::BTreeMap;

use splitbrain_reports::judge::{violation, wording};
use splitbrain_reports::record::{
    Day, Effect, EventRecord, EvidenceRecord, Expectation, FaultRecord, GateOutcome, GateRecord,
    KnownBug, Metric, RunResult, StopRecord,
};
use splitbrain_reports::units;
use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::operation::{OpKind, Outcome, Reason};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

/// A run's result and the one line that explains it.
pub type Decision = (RunResult, String);

/// What a run is decided on.
pub struct Facts<'a> {
    /// What must come out.
    pub expectation: &'a Expectation,
    /// What the checkers say, together.
    pub verdict: Verdict,
    /// What each checker says.
    pub judgements: &'a [Judgement],
    /// Every gate.
    pub gates: &'a [GateRecord],
    /// Every requirement of the evidence.
    pub evidence: &'a [EvidenceRecord],
    /// Every fault.
    pub faults: &'a [FaultRecord],
    /// Who led when, among others.
    pub events: &'a [EventRecord],
    /// What the clients saw.
    pub history: &'a History,
    /// Bugs that the target is known to have.
    pub known: &'a [KnownBug],
    /// The day of the run.
    pub today: Day,
}

/// Decides a run by itself. A canary's control and fault-free run are held against it afterwards, by
/// [`with_twins`].
pub fn decide(facts: &Facts<'_>) -> Decision {
    match facts.expectation {
        Expectation::Pass => pass(facts),
        Expectation::Fail(kind) => within_limits(facts, fail(facts, *kind)),
        Expectation::FailWithoutFaults(kind) => {
            within_limits(facts, fail_without_faults(facts, *kind))
        }
    }
}

/// Holds a canary against the gates that its suite has written beside it: how much may be lost, for example.
/// The rules that every run has may be broken, as that can come with what was expected.
fn within_limits(facts: &Facts<'_>, decided: Decision) -> Decision {
    if decided.0 != RunResult::Pass {
        return decided;
    }
    let is_own = |gate: &&GateRecord| Metric::ALL.iter().any(|metric| metric.name() == gate.name);
    let own = |outcome| facts.gates.iter().filter(is_own).find(|gate| gate.outcome == outcome);
    if let Some(gate) = own(GateOutcome::Broken) {
        return (RunResult::Fail, format!("{}, but {}", decided.1, missed(gate)));
    }
    match own(GateOutcome::NotMeasured) {
        Some(gate) => {
            let why = format!("{}, but {}", decided.1, not_measured(gate));
            (RunResult::Undecided, why)
        }
        None => decided,
    }
}

fn missed(gate: &GateRecord) -> String {
    format!("gate {}: required {}, measured {}", gate.name, gate.rule, gate.observed)
}

fn not_measured(gate: &GateRecord) -> String {
    format!("gate {} was not measured: {}", gate.name, gate.observed)
}

/// Whether a checker crashed or gave up. The combined verdict hides that behind another's failure.
fn is_undecided(facts: &Facts<'_>) -> bool {
    facts.verdict == Verdict::Unknown
        || facts.judgements.iter().any(|judgement| judgement.verdict == Verdict::Unknown)
}

fn pass(facts: &Facts<'_>) -> Decision {
    let found = || facts.judgements.iter().flat_map(|judgement| judgement.found.keys().copied());
    let is_known = |kind: &AnomalyKind| facts.known.iter().any(|known| known.anomaly == *kind);
    let unknown_kind = found().find(|kind| !is_known(kind));
    if facts.verdict == Verdict::Fail && (unknown_kind.is_some() || found().next().is_none()) {
        let wanted = unknown_kind.filter(|_| !facts.known.is_empty());
        return (RunResult::Fail, violated(facts, wanted));
    }
    for KnownBug { anomaly, issue, until } in facts.known {
        if let Some(until) = until.filter(|until| facts.today > *until) {
            let why = format!("the known bug {anomaly} ({issue}) was to be fixed by {until}");
            return (RunResult::Fail, why);
        }
        if !is_undecided(facts) && count(facts.judgements, *anomaly) == 0 {
            let why = format!(
                "the known bug {anomaly} ({issue}) did not show; if it is fixed, remove `known`"
            );
            return (RunResult::Fail, why);
        }
    }
    if let Some(gate) = facts.gates.iter().find(|gate| gate.outcome == GateOutcome::Broken) {
        return (RunResult::Fail, missed(gate));
    }
    match doubt(facts) {
        Some(doubt) => (RunResult::Undecided, doubt),
        None if facts.known.is_empty() => {
            let gates = facts.gates.iter().filter(|gate| gate.outcome != GateOutcome::Held);
            let why = match gates.map(|gate| gate.name.as_str()).collect::<Vec<_>>().join(", ") {
                none if none.is_empty() => "every checker and every gate passed".to_string(),
                names => {
                    format!("every checker and every measured gate passed; not measured: {names}")
                }
            };
            (RunResult::Pass, why)
        }
        None => {
            let known = facts.known.iter().map(|KnownBug { anomaly, issue, .. }| {
                format!(
                    "{} ({issue})",
                    wording::anomalies(count(facts.judgements, *anomaly), *anomaly)
                )
            });
            let known = known.collect::<Vec<_>>().join(", ");
            (RunResult::Pass, format!("nothing was found except known bugs: {known}"))
        }
    }
}

fn fail(facts: &Facts<'_>, kind: AnomalyKind) -> Decision {
    if count(facts.judgements, kind) == 0 {
        // Without proof that the faults took hold, staying green says nothing of the store. Neither
        // does it when a node did not come back: it cannot be asked for what it has lost.
        let is_proven =
            |f: &FaultRecord| matches!(f.effect, Effect::Seen(_)) && f.failure.is_none();
        let unproven = facts.faults.iter().find(|fault| !is_proven(fault));
        return match (facts.verdict, unproven) {
            (Verdict::Fail, _) => {
                (RunResult::Fail, format!("expected {kind}, found {}", violated(facts, None)))
            }
            (Verdict::Unknown, _) => (RunResult::Undecided, unknown(facts.judgements)),
            (Verdict::Pass, Some(fault)) => {
                let id = fault.id.0;
                let why = match fault.failure.as_ref().and_then(|what| what.lines().next()) {
                    Some(what) => format!("no {kind} was found, but after fault {id} {what}"),
                    None => format!("no {kind} was found, but fault {id} had no proven effect"),
                };
                (RunResult::Undecided, why)
            }
            (Verdict::Pass, None) => {
                let why = format!("no {kind} was found although every fault took effect");
                (RunResult::Fail, why + &promotions(facts.faults))
            }
        };
    }
    match first_effect(facts.faults) {
        // A fault may lose what was written before it.
        Some(effect) if kind == AnomalyKind::LostWrite || begins_after(facts, kind, effect) => {
            (RunResult::Pass, format!("found {kind}, as predicted"))
        }
        Some(_) => {
            let why = format!("every {kind} began before the first fault took effect");
            (RunResult::Fail, why)
        }
        None => (RunResult::Undecided, format!("found {kind}, but no fault took effect")),
    }
}

/// What promotions came to: that another node leads than was asked for takes effect too, and may be why
/// nothing was found.
fn promotions(faults: &[FaultRecord]) -> String {
    let told = faults.iter().filter_map(|fault| match &fault.effect {
        Effect::Seen(what) if fault.kind == "promote" => {
            Some(format!("; fault {} ({}): {what}", fault.id.0, fault.kind))
        }
        _ => None,
    });
    told.collect()
}

/// That the anomaly is the work of the switch alone is shown by the control of such a run, and whenever it
/// happened will do. If the run has faults, they only make the anomaly likely.
fn fail_without_faults(facts: &Facts<'_>, kind: AnomalyKind) -> Decision {
    if count(facts.judgements, kind) > 0 {
        let why = match facts.faults {
            [] => format!("found {kind} without any fault, as predicted"),
            _ => format!("found {kind}, as predicted"),
        };
        return (RunResult::Pass, why);
    }
    if !facts.faults.is_empty() {
        return fail(facts, kind);
    }
    match facts.verdict {
        Verdict::Fail => {
            (RunResult::Fail, format!("expected {kind}, found {}", violated(facts, None)))
        }
        Verdict::Unknown => (RunResult::Undecided, unknown(facts.judgements)),
        Verdict::Pass => (RunResult::Fail, format!("no {kind} was found")),
    }
}

/// What a run that was stopped early comes to: what stopped it must be in the whole history as well, by
/// the name by which it was expected.
pub fn with_stop(decided: Decision, facts: &Facts<'_>, stopped: &StopRecord) -> Decision {
    let at = units::moment(stopped.at);
    if facts.verdict != Verdict::Fail {
        let why = format!(
            "stopped at {at} because of {}, but the checkers do not find it in the whole history",
            stopped.kind
        );
        return match facts.verdict {
            Verdict::Pass => (RunResult::HarnessBug, why),
            _ => (RunResult::Undecided, why),
        };
    }
    match facts.expectation.anomaly() {
        // More operations may give a violation another name, and no run has been to its end.
        Some(kind) if count(facts.judgements, kind) == 0 => {
            let found = violated(facts, None);
            let why = format!(
                "stopped at {at} because of {}; the checkers found {found} in the end",
                stopped.kind
            );
            (RunResult::Undecided, why)
        }
        _ => (decided.0, format!("{}; stopped early at {at}", decided.1)),
    }
}

/// Why there is not enough evidence, if so.
fn doubt(facts: &Facts<'_>) -> Option<String> {
    if is_undecided(facts) {
        return Some(unknown(facts.judgements));
    }
    if let Some(question) = facts.evidence.iter().find(|question| question.is_missed()) {
        let EvidenceRecord { name, observed, rule, .. } = question;
        let missed = facts.faults.iter().find_map(|fault| match &fault.effect {
            Effect::None(why) => Some(format!("{} had no effect: {why}", wording::fault(fault))),
            _ => None,
        });
        if let Some(missed) = missed.filter(|_| name == "faults-took-effect") {
            return Some(missed);
        }
        let remedy = match name.as_str() {
            "operations" | "compare-and-set" | "nodes" => match refused(facts.history) {
                Some(why) => format!("; {why}"),
                None => {
                    "; a longer `duration` or a less busy machine gives more evidence".to_string()
                }
            },
            "nodes-after-heal" => {
                "; see the node's log, or add the answer to `fails` if it means \"not leader\""
                    .to_string()
            }
            _ => String::new(),
        };
        return Some(format!(
            "not enough evidence for {name}: required {rule}, got {observed}{remedy}"
        ));
    }
    let gate = facts.gates.iter().find(|gate| gate.is_missed())?;
    Some(not_measured(gate))
}

/// Which kind of operation the store refused nearly always, and why, if there is one: then more time does not
/// help.
fn refused(history: &History) -> Option<String> {
    let mut refused: BTreeMap<(OpKind, &Reason), usize> = BTreeMap::new();
    let asked = || history.operations.iter().filter(|operation| !operation.is_final);
    for operation in asked() {
        if let Outcome::Fail(reason) = &operation.outcome
            && operation.outcome.is_refusal()
        {
            *refused.entry((operation.op.kind(), reason)).or_default() += 1;
        }
    }
    let nearly_all = refused.into_iter().filter_map(|((kind, reason), count)| {
        let all = asked().filter(|operation| operation.op.kind() == kind).count();
        // Ten successes are evidence enough, however many others were refused.
        (count * 10 >= all * 9 && all - count < 10).then_some((count, all, kind, reason))
    });
    let (count, all, kind, reason) = nearly_all.max_by_key(|(count, ..)| *count)?;
    Some(format!("{count} of {all} operations `{kind}` failed with \"{reason}\""))
}

fn unknown(judgements: &[Judgement]) -> String {
    let undecided = judgements.iter().filter(|judgement| judgement.verdict == Verdict::Unknown);
    // Answers that were not understood are the reason why the other checkers have nothing to check.
    match undecided.min_by_key(|judgement| judgement.checker != "answers") {
        Some(judgement) => format!("{}: {}", judgement.checker, judgement.summary),
        None => "nothing was checked".to_string(),
    }
}

/// What was found, when, and under which fault; of several anomalies the wanted one.
fn violated(facts: &Facts<'_>, wanted: Option<AnomalyKind>) -> String {
    let wanted = wanted.or(facts.expectation.anomaly());
    violation::violated(facts.history, facts.judgements, wanted, facts.events, facts.faults)
}

/// How often an anomaly was found; two checkers that find the same one do not add up.
fn count(judgements: &[Judgement], kind: AnomalyKind) -> u64 {
    judgements.iter().filter_map(|judgement| judgement.found.get(&kind)).copied().max().unwrap_or(0)
}

fn first_effect(faults: &[FaultRecord]) -> Option<Micros> {
    let bit = faults.iter().filter(|fault| matches!(fault.effect, Effect::Seen(_)));
    bit.filter_map(|fault| fault.in_force).min()
}

fn begins_after(facts: &Facts<'_>, kind: AnomalyKind, effect: Micros) -> bool {
    let culprits = facts.judgements.iter().filter_map(|judgement| judgement.culprits.get(&kind));
    let last = culprits.filter_map(|culprits| culprits.last());
    last.filter_map(|culprit| facts.history.operations.get(culprit.0 as usize))
        .any(|culprit| culprit.invoked.at >= effect)
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::FaultId;
    use splitbrain_workloads::history::{Header, Operation, OperationId, Operations, Stamp};
    use splitbrain_workloads::operation::{ClientId, Key, Op, Outcome, Reply, Value};
    use splitbrain_workloads::verdict::Anomaly;

    use super::*;

    /// Two writes, at one and at three seconds.
    fn history() -> History {
        let write = |id: u32, at: u64| Operation {
            id: OperationId(id),
            client: ClientId(id),
            node: None,
            op: Op::Write { key: Key::new("s/1"), value: Value(i64::from(id)) },
            is_final: false,
            waited: Micros(0),
            invoked: Stamp { seq: u64::from(id) * 2, at: Micros(at) },
            completed: Some(Stamp { seq: u64::from(id) * 2 + 1, at: Micros(at + 1000) }),
            outcome: Outcome::Ok(Reply::Written),
        };
        History {
            header: Header::new("set", 3),
            operations: Operations::new(vec![write(0, 1_000_000), write(1, 3_000_000)]).unwrap(),
            complete: true,
        }
    }

    fn lost(culprit: u32) -> Judgement {
        let anomaly = Anomaly {
            kind: AnomalyKind::LostWrite,
            key: Key::new("s/"),
            culprit: OperationId(culprit),
            operations: vec![OperationId(culprit)],
            swaps: Vec::new(),
            explanation: Vec::new(),
        };
        Judgement {
            verdict: Verdict::Fail,
            found: [(AnomalyKind::LostWrite, 1)].into(),
            culprits: [(AnomalyKind::LostWrite, vec![OperationId(culprit)])].into(),
            anomalies: vec![anomaly],
            ..Judgement::unknown("lost-write", "")
        }
    }

    fn passed() -> Judgement {
        Judgement { verdict: Verdict::Pass, ..Judgement::unknown("lost-write", "none is lost") }
    }

    fn fault(effect: Effect) -> FaultRecord {
        FaultRecord {
            requested: Some(Micros(2_000_000)),
            in_force: Some(Micros(2_000_000)),
            effect,
            ..FaultRecord::to_come(FaultId(1), "kill")
        }
    }

    fn gate(outcome: GateOutcome) -> GateRecord {
        let text = |text: &str| text.to_string();
        GateRecord {
            name: text("p99"),
            rule: text("<= 1s"),
            observed: text("2 s"),
            outcome,
            is_close: false,
            is_implicit: false,
        }
    }

    fn question(enough: bool) -> EvidenceRecord {
        let text = |text: &str| text.to_string();
        EvidenceRecord {
            name: text("nodes"),
            rule: text(">= 1"),
            observed: text("0"),
            outcome: Some(enough).into(),
        }
    }

    struct Case {
        expectation: Expectation,
        judgement: Judgement,
        gate: GateOutcome,
        enough: bool,
        effect: Effect,
    }

    fn good() -> Case {
        Case {
            expectation: Expectation::Pass,
            judgement: passed(),
            gate: GateOutcome::Held,
            enough: true,
            effect: Effect::Seen(String::new()),
        }
    }

    fn canary(judgement: Judgement) -> Case {
        Case { expectation: Expectation::Fail(AnomalyKind::LostWrite), judgement, ..good() }
    }

    fn decided(case: Case) -> RunResult {
        with_facts(case, |facts| decide(facts).0)
    }

    fn with_facts<T>(case: Case, ask: impl FnOnce(&Facts<'_>) -> T) -> T {
        let verdict = case.judgement.verdict;
        ask(&Facts {
            expectation: &case.expectation,
            verdict,
            judgements: &[case.judgement],
            gates: &[gate(case.gate)],
            evidence: &[question(case.enough)],
            faults: &[fault(case.effect)],
            events: &[],
            history: &history(),
            known: &[],
            today: Day(chrono::NaiveDate::MIN),
        })
    }

    fn unseen() -> Effect {
        Effect::None("nothing".to_string())
    }

    #[test]
    fn a_run_meets_its_expectation_only_with_every_gate_held_and_enough_evidence() {
        assert_eq!(decided(good()), RunResult::Pass);
        let broken = Case { gate: GateOutcome::Broken, ..good() };
        assert_eq!(decided(broken), RunResult::Fail);
        let unmeasured = Case { gate: GateOutcome::NotMeasured, ..good() };
        assert_eq!(decided(unmeasured), RunResult::Undecided);
        assert_eq!(decided(Case { enough: false, ..good() }), RunResult::Undecided);
        let unknown = Case { judgement: Judgement::unknown("lost-write", "cut off"), ..good() };
        assert_eq!(decided(unknown), RunResult::Undecided);
    }

    #[test]
    fn a_known_bug_does_not_hide_a_checker_that_gave_up() {
        let known =
            [KnownBug { anomaly: AnomalyKind::LostWrite, issue: "7".to_string(), until: None }];
        let decided = |judgements: &[Judgement]| {
            let case = Case { judgement: lost(1), ..good() };
            with_facts(case, |facts| decide(&Facts { judgements, known: &known, ..*facts }).0)
        };
        assert_eq!(decided(&[lost(1), passed()]), RunResult::Pass);
        assert_eq!(
            decided(&[lost(1), Judgement::unknown("list", "crashed")]),
            RunResult::Undecided
        );
    }

    #[test]
    fn a_fault_without_effect_is_named_with_its_reason() {
        let (result, why) = with_facts(Case { effect: unseen(), ..good() }, |facts| {
            let name = "faults-took-effect".to_string();
            decide(&Facts { evidence: &[EvidenceRecord { name, ..question(false) }], ..*facts })
        });
        assert_eq!(result, RunResult::Undecided);
        assert!(why.starts_with("fault 1 (kill) had no effect: "), "{why}");
    }

    #[test]
    fn what_the_store_refused_is_named_where_evidence_lacks() {
        let refuse = |which: &[usize]| {
            let mut history = history();
            let mut operations = history.operations.to_vec();
            for at in which {
                operations[*at].outcome = Outcome::Fail(Reason::new("read only"));
            }
            history.operations = Operations::new(operations).unwrap();
            refused(&history)
        };
        let why = "2 of 2 operations `write` failed with \"read only\"";
        assert_eq!(refuse(&[0, 1]).as_deref(), Some(why));
        assert_eq!(refuse(&[1]), None, "half of them is not nearly all");
    }

    #[test]
    fn a_proven_violation_is_masked_by_nothing() {
        let case = Case {
            judgement: lost(1),
            gate: GateOutcome::NotMeasured,
            enough: false,
            effect: unseen(),
            ..good()
        };
        assert_eq!(decided(case), RunResult::Fail);
    }

    #[test]
    fn a_canary_must_fail_in_the_named_way_after_its_fault_took_hold() {
        assert_eq!(decided(canary(lost(1))), RunResult::Pass);
        assert_eq!(decided(canary(lost(0))), RunResult::Pass, "a fault loses what was there");
        let unproven = Case { effect: unseen(), ..canary(lost(1)) };
        assert_eq!(decided(unproven), RunResult::Undecided);
        let too_much = Case { gate: GateOutcome::Broken, ..canary(lost(1)) };
        assert_eq!(decided(too_much), RunResult::Fail, "its loss has a limit");
        let unmeasured = Case { gate: GateOutcome::NotMeasured, ..canary(lost(1)) };
        assert_eq!(decided(unmeasured), RunResult::Undecided);
    }

    #[test]
    fn what_began_after_the_fault_counts_also_when_what_is_listed_began_before_it() {
        let mut judgement = lost(0);
        judgement.found = [(AnomalyKind::LostWrite, 101)].into();
        judgement.culprits = [(AnomalyKind::LostWrite, vec![OperationId(1)])].into();
        assert_eq!(decided(canary(judgement)), RunResult::Pass);
    }

    #[test]
    fn what_fails_by_itself_needs_no_fault_and_no_other_anomaly_will_do() {
        let expectation = || Expectation::FailWithoutFaults(AnomalyKind::LostWrite);
        let by_itself = |judgement| {
            let case = Case { expectation: expectation(), ..canary(judgement) };
            with_facts(case, |facts| decide(&Facts { faults: &[], ..*facts }).0)
        };
        assert_eq!(by_itself(lost(0)), RunResult::Pass);
        assert_eq!(by_itself(passed()), RunResult::Fail);
        let unknown = Judgement::unknown("lost-write", "cut off");
        assert_eq!(by_itself(unknown), RunResult::Undecided);
        let mut stale = lost(1);
        stale.found = [(AnomalyKind::StaleRead, 1)].into();
        assert_eq!(by_itself(stale), RunResult::Fail);

        // Faults may help it. Then one that did nothing can be why nothing was found.
        let helped = |judgement, effect| {
            decided(Case { expectation: expectation(), effect, ..canary(judgement) })
        };
        assert_eq!(helped(lost(0), unseen()), RunResult::Pass);
        assert_eq!(helped(passed(), unseen()), RunResult::Undecided);
        assert_eq!(helped(passed(), good().effect), RunResult::Fail);
    }

    #[test]
    fn a_canary_that_stays_green_is_a_failure_only_with_its_faults_proven() {
        assert_eq!(decided(canary(passed())), RunResult::Fail);
        let mut promoted = fault(Effect::Seen("n3 leads epoch 3 instead of n2".to_string()));
        promoted.kind = "promote".to_string();
        let told = promotions(&[fault(Effect::Seen("n1 is gone".to_string())), promoted]);
        assert_eq!(told, "; fault 1 (promote): n3 leads epoch 3 instead of n2");
        let unproven = Case { effect: unseen(), ..canary(passed()) };
        assert_eq!(decided(unproven), RunResult::Undecided);
        let hangs = "n2 did not answer for 15 s\n  = help: see its log".to_string();
        let (result, why) = with_facts(canary(passed()), |facts| {
            let failed =
                |fault: &FaultRecord| FaultRecord { failure: Some(hangs.clone()), ..fault.clone() };
            let faults: Vec<FaultRecord> = facts.faults.iter().map(failed).collect();
            decide(&Facts { faults: &faults, ..*facts })
        });
        assert_eq!(result, RunResult::Undecided);
        assert_eq!(why, "no lost-write was found, but after fault 1 n2 did not answer for 15 s");
        let unknown = canary(Judgement::unknown("lost-write", "cut off"));
        assert_eq!(decided(unknown), RunResult::Undecided);
        let mut stale = lost(1);
        stale.found = [(AnomalyKind::StaleRead, 1)].into();
        assert_eq!(decided(canary(stale)), RunResult::Fail, "another anomaly is no success");
    }

    #[test]
    fn a_run_that_was_stopped_never_passes_and_is_decided_by_what_stopped_it_alone() {
        let kind = AnomalyKind::StaleRead;
        let at = Micros(2_500_000);
        let (frozen, cluster) = (Vec::new(), String::new());
        let stopped = StopRecord { at, kind, frozen, cluster, not_frozen: None };
        let decided = |case| with_facts(case, |facts| with_stop(decide(facts), facts, &stopped));
        let of = |case| decided(case).0;
        assert_eq!(of(good()), RunResult::HarnessBug, "the checkers contradict themselves");
        let unknown = Judgement::unknown("lost-write", "cut off");
        assert_eq!(of(Case { judgement: unknown.clone(), ..good() }), RunResult::Undecided);
        assert_eq!(of(canary(unknown)), RunResult::Undecided);
        let (result, why) = decided(Case { judgement: lost(1), ..good() });
        assert_eq!(result, RunResult::Fail);
        assert_eq!(
            why,
            "1 lost write, sent at 3.000 s, during fault 1 (kill); stopped early at \
             2.500 s"
        );
        assert_eq!(of(canary(lost(1))), RunResult::Pass);
        let mut renamed = lost(1);
        renamed.found = [(AnomalyKind::FlipFlop, 1)].into();
        assert_eq!(of(canary(renamed)), RunResult::Undecided, "the whole run might have met it");
    }
}
