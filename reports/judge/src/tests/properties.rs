//! Property tests over every run in `tests/runs/`: adding doubt never makes a run pass, and no
//! excuse hides a finding that it doesn't match.

use rand::{Rng, RngExt};
use serde_json::json;
use splitbrain_history::operation::{self, NodeId, Reason};
use splitbrain_history::seed::Seed;
use splitbrain_history::{History, Micros, Operations};
use splitbrain_record::testing::fault;
use splitbrain_record::{
    Effect, Event, EventRecord, FaultRecord, KnownBug, Link, OnLinks, RequiredEvidence, RunRecord,
    RunResult, Symptom,
};

use super::{case_names, load_case};
use crate::evaluate;
use crate::findings::describe::breaks;

const VARIANTS_PER_RUN: u64 = 40;

/// A recorded run that a test changes.
#[derive(Clone)]
struct Run {
    events: Vec<EventRecord>,
    history: History,
    original: RunRecord,
}

impl Run {
    fn add(&mut self, us: u64, event: Event) {
        let index = self.events.partition_point(|record| record.us.0 <= us);
        self.events.insert(index, EventRecord { us: Micros(us), event });
    }

    /// Returns the start and end of a random period within the load. It often extends to the load's
    /// start or end.
    fn part_of_load(&self, random: &mut dyn Rng) -> (u64, u64) {
        let RunRecord { load_began, load, .. } = self.original;
        let mut draw = || {
            let share = random.random_range(-0.2..1.2_f64).clamp(0.0, 1.0);
            load_began.0 + (share * load.0 as f64) as u64
        };
        let times = [draw(), draw()];
        (times[0].min(times[1]), times[0].max(times[1]))
    }

    fn faults(&mut self) -> impl Iterator<Item = &mut FaultRecord> {
        self.events.iter_mut().filter_map(|record| match &mut record.event {
            Event::FaultEnded(fault) => Some(&mut **fault),
            _ => None,
        })
    }
}

/// Asserts that a random `change` never turns a non-passing run into a pass.
fn never_passes(change: impl Fn(&mut Run, &mut dyn Rng)) {
    let mut tested = 0;
    for name in case_names() {
        let (events, history) = load_case(&name, &[]);
        let original = evaluate(&events, &history).unwrap().record;
        if original.result == RunResult::Pass {
            continue;
        }

        let run = Run { events, history, original };
        for seed in 0..VARIANTS_PER_RUN {
            let mut changed = run.clone();
            change(&mut changed, &mut Seed(seed).stream(&name));
            let result = evaluate(&changed.events, &changed.history).unwrap().record.result;
            assert_ne!(
                result,
                RunResult::Pass,
                "{name}, seed {seed}; it was: {}",
                run.original.why
            );
        }
        tested += 1;
    }
    assert!(tested >= 10, "only {tested} runs do not pass");
}

#[test]
fn a_harmless_fault_never_produces_a_pass() {
    never_passes(|run, random| {
        let nodes = run.original.target.nodes;
        let victim = random.random_range(1..=nodes);
        let (from, to) = run.part_of_load(random);

        let mut harmless = fault(99, "clock-jump", &[victim], from, to);
        if random.random() {
            harmless.kind = splitbrain_record::FaultKind::Delay;
            harmless.links = vec![Link::to_node(NodeId(victim))];
            harmless.on_links = OnLinks::Slowed;
        }

        if crate::measure::recovery::reports_positions(&run.events) {
            NodeId::first(nodes)
                .for_each(|node| run.add(to, Event::CaughtUp { fault: harmless.id, node }));
        }
        run.add(to, Event::FaultEnded(harmless.into()));
    });
}

#[test]
fn starvation_and_backoff_never_produce_a_pass() {
    never_passes(|run, random| {
        let (from, to) = run.part_of_load(random);
        if random.random() {
            run.add(to, Event::Starved(Micros(to - from)));
        } else {
            run.faults().for_each(|fault| fault.backoff = Some(Micros(to - from)));
        }
    });
}

#[test]
fn removing_evidence_never_produces_a_pass() {
    never_passes(|run, random| match random.random_range(0..4) {
        0 => run.events.truncate(random.random_range(1..run.events.len())),
        1 => run.faults().for_each(|fault| fault.effect = Effect::None(String::new())),
        2 => run.events.retain(|record| !is_evidence(&record.event) || random.random()),
        _ => lose_final_reads(run, NodeId(random.random_range(1..=run.original.target.nodes))),
    });
}

/// Returns whether an event is evidence that a pass needs, rather than just a failure report.
fn is_evidence(event: &Event) -> bool {
    matches!(
        event,
        Event::CaughtUp { .. }
            | Event::Check(_)
            | Event::DataChanged { .. }
            | Event::FaultEnded(_)
            | Event::Settling(_)
            | Event::Backup(_)
    )
}

fn lose_final_reads(run: &mut Run, node: NodeId) {
    let mut operations = run.history.operations.to_vec();
    for read in operations.iter_mut().filter(|read| read.is_final() && read.node == Some(node)) {
        read.outcome = operation::Outcome::Fail(Reason::new("timeout"));
    }
    run.history.operations = Operations::new(operations).unwrap();
}

/// Returns an entry for `known` with a random symptom, which may or may not appear.
fn random_bug(random: &mut dyn Rng, seen: &[Symptom]) -> KnownBug {
    let others = ["stale-read", "divergence", "came-back", "serving", "no-crash", "lost-write"];
    let mut symptoms: Vec<String> =
        seen.iter().filter(|symptom| KnownBug::can_name(symptom)).map(Symptom::to_string).collect();
    symptoms.extend(others.map(String::from));

    let symptom = &symptoms[random.random_range(0..symptoms.len())];
    // Only a crash's entry could match the crash that the test adds.
    let message = (symptom == "no-crash").then_some("exit");
    serde_json::from_value(json!({ "symptoms": symptom, "message": message, "issue": "#7" }))
        .unwrap()
}

#[test]
fn a_finding_that_no_row_matches_fails_its_run_whatever_else_is_excused() {
    let (mut excused, mut failed) = (0, 0);
    for name in case_names() {
        let (events, history) = load_case(&name, &[]);
        let original = evaluate(&events, &history).unwrap().record;
        let seen: Vec<Symptom> =
            original.findings.iter().map(|finding| finding.symptom.clone()).collect();
        let run = Run { events, history, original };

        for seed in 0..VARIANTS_PER_RUN / 4 {
            let (mut run, random) = (run.clone(), &mut Seed(seed).stream(&name));
            let Event::Setup(setup) = &mut run.events[0].event else { panic!("no setup") };
            setup.known =
                (0..random.random_range(0..5)).map(|_| random_bug(random, &seen)).collect();
            if random.random() {
                setup.evidence = RequiredEvidence::AnyFault;
            }
            let (from, to) = run.part_of_load(random);
            run.add(to, Event::Starved(Micros(to - from)));
            run.add(to, Event::SafeStop { node: NodeId(1), how: "stopped".into(), line: None });

            // Each broken check has a finding, and a finding without an excuse decides the result.
            let judged = evaluate(&run.events, &run.history).unwrap().record;
            let mut broken = judged.checks.iter().filter(|check| check.outcome.is_broken());
            assert!(
                broken.all(|check| judged.findings.iter().any(|finding| breaks(finding, check)))
            );
            if judged.failures().next().is_some() {
                assert_eq!(judged.result, RunResult::Fail, "{name}, seed {seed}");
                failed += 1;
            }
            excused += usize::from(
                judged.result == RunResult::Pass && !judged.known_bugs_seen().is_empty(),
            );

            let line = "panic: a new bug".to_string();
            run.add(
                from,
                Event::CrashLogged {
                    node: NodeId(1),
                    start: Some(99),
                    line,
                    frames: Vec::new(),
                    is_listed: true,
                },
            );
            let with_new_bug = evaluate(&run.events, &run.history).unwrap().record;
            assert_eq!(with_new_bug.result, RunResult::Fail, "{name}, seed {seed}");
        }
    }
    assert!(
        excused >= 10 && failed >= 10,
        "{excused} passed with a known bug, and {failed} failed"
    );
}
