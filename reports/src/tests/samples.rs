//! Sample suites with their histories: a pass, a lost write, and an undecided run.
//!
//! Measures and judgements are computed by the real code. Gates and evidence are written by hand.

use std::collections::BTreeMap;

use consistency_checker::check::{check_run, summary};
use consistency_checker::linearizable::list;
use consistency_checker::recheck::brute_force;
use consistency_checker::transactions;
use splitbrain_history::operation::{
    Consistency, Key, NodeId, Op, Outcome, Reply, Step, StepReply, Transaction, Value,
};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Micros, jsonl};
use splitbrain_judge::measure::coverage::Coverage;
use splitbrain_judge::measure::main_anomaly::{MainAnomaly, main_anomaly};
use splitbrain_judge::measure::{self, MeasureInput, availability, latency, operations};
use splitbrain_record::{
    self as record, Cause, Check, CheckName, DistanceRecord, Effect, Event, EventRecord, Excuse,
    Expect, FaultName, FaultRecord, Finding, HostRecord, Opinion, Proof, Purpose, Recheck,
    RegionsRecord, Role, RunRecord, RunResult, SCHEMA_VERSION, SuiteRecord, TargetRecord, Window,
};

pub(crate) use splitbrain_record::testing::*;

use crate::text::{self, HistoryReport, RunDetail, Style};

/// A suite, and each run's history and events by run name.
pub(crate) type Sample = (SuiteRecord, BTreeMap<String, RunDetail>);

const BEGAN: u64 = 1_240_000;
const ENDED: u64 = 9_240_000;

/// How a node responds at a given time.
enum Answer {
    Ok,
    Slow,
    NoLeader,
    Timeout,
}

/// Builds a load of six clients, two per node, using four registers for eight seconds.
fn register_load(answer: impl Fn(u16, u64) -> Answer) -> HistoryBuilder {
    let mut builder = HistoryBuilder::new("register", 3);
    let mut value = 100;
    let mut held = [None; 4];
    for step in 0..(ENDED - BEGAN) / 40_000 {
        let client = (step % 6) as u32;
        let node = (client % 3) as u16 + 1;
        let from = BEGAN + step * 40_000 + (step * 7_919) % 11_000;
        let took = 1_400 + (step * 104_729) % 2_600;
        let key = (step % 4) as usize;
        let name = format!("r{key}");
        value += 1;
        // One step in three is a read. Later on we rotate the pattern, so that every node gets
        // writes.
        let turn = if step < 72 { step } else { step + step / 3 };
        match (answer(node, from), turn % 3) {
            (Answer::Ok, 0) => builder.read(client, node, &name, held[key], from, from + took),
            (Answer::Ok, _) => {
                builder.write(client, node, &name, value, from, from + took);
                held[key] = Some(value);
            }
            (Answer::Slow, _) => {
                builder.write(client, node, &name, value, from, from + 60_000 + took * 10);
                held[key] = Some(value);
            }
            (Answer::NoLeader, _) => {
                builder.read_failed(client, node, &name, from, from + 900, "no-leader");
            }
            (Answer::Timeout, _) => {
                builder.write_unknown(client, node, &name, value, from, from + 200_000, "timeout");
            }
        }
    }
    for (key, value) in held.iter().enumerate() {
        final_reads(&mut builder, &format!("r{key}"), *value, 10_400_000 + key as u64 * 10_000);
    }
    builder
}

/// Adds a register's final read, and a local read at each node.
fn final_reads(builder: &mut HistoryBuilder, key: &str, value: Option<i64>, from: u64) {
    builder.final_read(100, 1, key, value, from, from + 1_100);
    for node in 1..=3 {
        let op = Op::Read { key: Key::new(key), consistency: Consistency::Local };
        let from = from + u64::from(node) * 2_000;
        let reply = Outcome::Ok(Reply::Read(value.map(Value)));
        builder.push(100, node, op, reply, true, from, from + 900);
    }
}

/// Three nodes come up, and `n1` leads.
fn fault_free_events() -> Events {
    let mut events = Events::default();
    for node in 1..=3 {
        events.started(20_000, node);
        let role = if node == 1 { Role::Leader } else { Role::Follower };
        events.role(if node == 1 { 640_000 } else { 700_000 }, node, role);
    }
    events
}

fn killed() -> (HistoryBuilder, Events, FaultRecord) {
    let builder = register_load(|node, at| match at {
        3_000_000..3_620_000 if node == 1 => Answer::Timeout,
        3_000_000..3_620_000 => Answer::NoLeader,
        3_620_000..3_700_000 => Answer::Slow,
        3_700_000..4_180_000 if node == 1 => Answer::Timeout,
        _ => Answer::Ok,
    });
    let mut events = fault_free_events();
    events.exited(3_004_000, 1).started(4_012_000, 1).role(4_160_000, 1, Role::Follower);
    events.role(3_480_000, 2, Role::Candidate).role(3_600_000, 2, Role::Leader);
    let mut kill = fault(1, "kill", &[1], 3_001_000, 4_090_000);
    kill.description = "leader, for 1s".into();
    kill.planned = Some(Micros(3_000_000 - BEGAN));
    kill.in_force = Some(Micros(3_004_000));
    kill.effect = Effect::Seen("process 4701 of n1 ended, process 4731 replaced it".into());
    (builder, events, kill)
}

fn cut_off() -> (HistoryBuilder, Events, FaultRecord) {
    let builder = register_load(|node, at| match at {
        3_000_000..3_700_000 if node == 1 => Answer::Timeout,
        3_000_000..3_700_000 => Answer::NoLeader,
        3_700_000..6_100_000 if node == 1 => Answer::NoLeader,
        _ => Answer::Ok,
    });
    let mut events = fault_free_events();
    events.role(3_600_000, 3, Role::Candidate).role(3_700_000, 3, Role::Leader);
    events.role(3_900_000, 1, Role::Follower);
    (builder, events, partition())
}

fn partition() -> FaultRecord {
    let mut cut = fault(1, "partition", &[1], 3_001_000, 6_004_000);
    cut.description = "leader alone, for 3s".into();
    cut.form = "isolate".into();
    cut.planned = Some(Micros(3_000_000 - BEGAN));
    cut.in_force = Some(Micros(3_003_000));
    cut.links = ["n1->n2", "n2->n1", "n1->n3", "n3->n1"].map(|link| link.parse().unwrap()).to_vec();
    cut.effect = Effect::Seen("held 18,204 bytes and 6 new connections, nothing passed".into());
    cut
}

/// A split brain: the set elements that `n1` acknowledges during the partition are lost.
fn two_leaders() -> (HistoryBuilder, Events, FaultRecord) {
    let mut builder = HistoryBuilder::new("set", 3);
    let mut kept = Vec::new();
    for step in 0..(ENDED - BEGAN) / 33_000 {
        let client = (step % 6) as u32;
        let node = (client % 3) as u16 + 1;
        let from = BEGAN + step * 33_000 + (step * 7_919) % 9_000;
        let to = from + 700 + (step * 104_729) % 900;
        let (element, key) = (step as i64, format!("s/{step}"));
        match from {
            3_003_000..3_800_000 if node != 1 => {
                builder.write_unknown(client, node, &key, element, from, from + 180_000, "timeout");
            }
            3_003_000..6_000_000 if node == 1 => {
                builder.write(client, node, &key, element, from, to);
            }
            _ => {
                builder.write(client, node, &key, element, from, to);
                kept.push(element);
            }
        }
    }
    let listed: Vec<Value> = kept.iter().copied().map(Value).collect();
    let at_each = (1..=3).map(|node| (node, Consistency::Local));
    for (place, (node, consistency)) in
        [(1, Consistency::Linearizable)].into_iter().chain(at_each).enumerate()
    {
        let from = 10_300_000 + place as u64 * 5_000;
        let reply = Outcome::Ok(Reply::Listed(listed.clone()));
        let list = Op::List { prefix: Key::new("s/"), consistency };
        builder.push(100, node, list, reply, true, from, from + 2_100);
    }
    let mut events = fault_free_events();
    events.role(3_780_000, 2, Role::Leader).role(6_120_000, 1, Role::Follower);
    events.lag(3_000_000, 1, 0, 0).lag(3_000_000, 2, 0, 0).lag(3_000_000, 3, 0, 0);
    events.lag(5_950_000, 1, 2_150_000, 61).lag(6_050_000, 1, 0, 0);
    let mut cut = partition();
    cut.description =
        "leader alone, until 50 writes acknowledged by the victim, at most 10s".into();
    cut.planned = None;
    (builder, events, cut)
}

struct RunSpec {
    name: &'static str,
    purpose: Purpose,
    profile: &'static str,
    workload: &'static str,
    expectation: Expect,
    result: RunResult,
    /// The reason for the result. If the run has a violation, we use that instead.
    why: &'static str,
}

/// Adds events showing that every node caught up as soon as a fault was healed.
fn with_catch_ups(mut events: Vec<EventRecord>, faults: &[FaultRecord]) -> Vec<EventRecord> {
    for (fault, us) in faults.iter().filter_map(|fault| Some((fault.id, fault.healed?))) {
        let caught_up = |node| EventRecord { us, event: Event::CaughtUp { fault, node } };
        events.extend(NodeId::first(3).map(caught_up));
    }
    events.sort_by_key(|record| record.us);
    events
}

/// Builds a run's record and computes its measurements.
#[expect(clippy::too_many_lines, reason = "a record has that many fields")]
fn run(
    spec: RunSpec,
    builder: &HistoryBuilder,
    events: &Events,
    faults: Vec<FaultRecord>,
) -> (RunRecord, RunDetail) {
    let history = builder.history();
    let load = Window { from: Micros(BEGAN), to: Micros(ENDED) };
    let judgements = check_run(&history).judgements;
    let shed = if faults.is_empty() { 0 } else { 2 };
    let events = with_catch_ups(events.records(), &faults);

    let faults = measure::faults::measured_faults(MeasureInput {
        history: &history,
        load,
        events: &events,
        faults: &faults,
        judgements: &judgements,
    });

    let verdict = judgements.iter().map(|j| j.verdict).reduce(Verdict::and).unwrap();
    let availability = availability::over_load(&history, load, shed);
    let gates = gates(availability.ok, availability.asked);
    let checks = [gates, evidence(&faults, &history), violations(&judgements)].concat();
    let checks = with_excuses(checks, &spec.expectation);
    let why = match (spec.result, verdict) {
        (RunResult::Fail, Verdict::Fail) => {
            splitbrain_judge::violation::describe(&history, &judgements, None, &events, &faults)
        }
        _ => spec.why.to_string(),
    };
    let levels = summary::summarize_judgements(&history, &judgements);

    let record = RunRecord {
        id: record::RunId::own(spec.name),
        crash_images: None,
        resources: None,
        duration: Micros(10_000_000),
        listed_faults: Vec::new(),
        draw: Default::default(),
        quotes: Vec::new(),
        has_hidden_exit: false,
        fault_classes: [].into(),
        known_bugs: [].into(),
        remarks: Vec::new(),
        starved: Micros(0),
        user_checks: Vec::new(),
        commands: Vec::new(),
        incidents: Vec::new(),
        assertions: Default::default(),
        leaders: Default::default(),
        convergence: None,
        name: spec.name.into(),
        purpose: spec.purpose,
        began: "2026-11-21T09:51:49.104+00:00".into(),
        target: target(spec.profile),
        workload: spec.workload.into(),
        clients: 6,
        rate: Some(25),
        timeout: Micros(200_000),
        load: load.length(),
        load_began: load.from,
        may_break: Vec::new(),
        evidence: Default::default(),
        consistency: None,
        loaded: Default::default(),
        findings: findings(&checks, &faults),
        expect: spec.expectation,
        verdict,
        result: spec.result,
        why,
        recheck: second_opinion(&history, &judgements),
        judgements,
        levels: levels.filter(|_| spec.result == RunResult::Fail).map(|levels| levels.to_string()),
        checks,
        recovery: measure::longest_recovery(&faults),
        unavailability: measure::longest_outage(&faults),
        operations: operations::count(&history),
        latency: latency::summarize(&history),
        shed,
        ok_outside_faults: None,
        faults,
        settled_after: Some(Micros(310_000)),
        regions: None,
        live_check: Default::default(),
        directory: spec.name.into(),
        subdirectory: None,
        by_hand: false,
        alongside: Vec::new(),
    };
    (record, RunDetail { history, events, exchanges: Default::default(), unusual_lines: None })
}

fn target(profile: &str) -> TargetRecord {
    TargetRecord {
        name: "store".into(),
        nodes: 3,
        settings: BTreeMap::from([("profile".into(), profile.into())]),
        defaults: [].into(),
        sidecars: BTreeMap::new(),
        version: "0.1.0".into(),
        binary: "9f2c".repeat(16),
        inputs: Default::default(),
        fingerprint: None,
        network: Some(splitbrain_record::NetworkPath::Switch),
    }
}

fn with_excuses(mut checks: Vec<Check>, expect: &Expect) -> Vec<Check> {
    for check in checks.iter_mut().filter(|check| check.outcome.is_broken()) {
        check.excuse = expect.anomaly().map(|_| Excuse::Canary);
    }
    checks
}

fn findings(checks: &[Check], faults: &[FaultRecord]) -> Vec<Finding> {
    let mut findings: Vec<Finding> = Vec::new();
    for check in checks {
        for symptom in check.symptoms() {
            findings.retain(|earlier| earlier.symptom != symptom);
            findings.push(Finding {
                faults: faults
                    .iter()
                    .map(|_| FaultName::Class(splitbrain_record::FaultClass::Restart))
                    .collect(),
                is_baseline: faults.is_empty(),
                excuse: check.excuse,
                ..Finding::new(symptom, check.outcome.text())
            });
        }
    }
    findings
}

fn violations(judgements: &[Judgement]) -> Vec<Check> {
    let check = |judgement: &Judgement| {
        let proof =
            Proof { anomalies: judgement.found.keys().copied().collect(), ..Proof::default() };
        Check::new(
            CheckName::Checker(judgement.checker.clone()),
            "",
            record::Outcome::Broken(proof),
        )
    };
    judgements.iter().filter(|judgement| judgement.verdict == Verdict::Fail).map(check).collect()
}

fn gates(ok: u64, asked: u64) -> Vec<Check> {
    let gate = |name: &str, rule: &str, observed: String, held| {
        let outcome =
            if held { record::Outcome::Held(observed) } else { record::Outcome::broken(observed) };
        Check::new(name.parse().unwrap(), rule, outcome)
    };
    let share = match (ok * 1000).checked_div(asked) {
        Some(tenths) => format!("{}.{} %", tenths / 10, tenths % 10),
        None => "no operations".into(),
    };
    vec![
        gate("no-crash", "no node crashes", "0".into(), true),
        gate("settled", "no node is down or behind 20.0 s after the heal", "310 ms".into(), true),
        gate("availability", ">= 70 %", share, ok * 10 >= asked * 7),
    ]
}

fn evidence(faults: &[FaultRecord], history: &History) -> Vec<Check> {
    let seen = faults.iter().filter(|fault| fault.took_effect()).count();
    let question = |name: &str, rule: &str, observed: String, enough| {
        Check::new(
            name.parse().unwrap(),
            rule,
            record::Outcome::evidence(enough, Cause::FaultMissed, observed),
        )
    };
    let ok = operations::count(history).into_iter();
    let ok: Vec<_> = ok.map(|kind| (kind.kind, kind.ok)).collect();
    let rules = ok.iter().map(|(kind, _)| format!("{kind} >= 10")).collect::<Vec<_>>().join(", ");
    let counts = ok.iter().map(|(kind, count)| format!("{kind} {count}"));
    let counts = counts.collect::<Vec<_>>().join(", ");
    let answered = Coverage::from_history(history).ok_by_node.into_iter();
    let answered = answered.map(|(node, count)| format!("{node} {count}")).collect::<Vec<_>>();
    let finals = history.operations.iter().filter(|operation| operation.is_final()).count();
    let mut questions = vec![
        question("operations", &rules, counts, true),
        question("nodes", "each served or refused >= 1", answered.join(", "), true),
    ];
    if !faults.is_empty() {
        questions.push(question(
            "faults-took-effect",
            "every listed or injected fault",
            if seen == faults.len() {
                format!("{seen} of {}", faults.len())
            } else {
                format!("{seen} of {}; no effect: #1 partition", faults.len())
            },
            seen == faults.len(),
        ));
        questions.push(question(
            "traffic-into-faults",
            "in-flight operations at each victim >= 1",
            "lowest: 9 at n1 in fault 1".into(),
            true,
        ));
    }
    let finals = format!("{finals} of {finals}");
    let every = "every key and every node responds after the heal";
    questions.push(question("final-reads", every, finals, true));
    questions
}

/// Confirms the main anomaly with the second checker.
fn second_opinion(history: &History, judgements: &[Judgement]) -> Option<Recheck> {
    let MainAnomaly { judgement, anomaly } = main_anomaly(judgements, None)?;
    let minimal =
        consistency_checker::recheck::counterexample::minimal(history, judgement, anomaly).unwrap();
    let text = String::from_utf8(jsonl::write(&minimal, Vec::new()).unwrap()).unwrap();
    let judged = brute_force::judge_file(&text).unwrap();
    assert!(!judged.possible, "the second judge agrees");
    let (operations, tried) = (judged.operations, judged.orders_tried);
    Some(Recheck {
        file: Some("minimal.jsonl".into()),
        opinion: Opinion::Confirmed,
        how: match tried {
            0 => {
                format!("these {operations} operations contradict each other, whatever their order")
            }
            _ => format!("no order of these {operations} operations is possible, {tried} tried"),
        },
    })
}

fn suite(name: &str, runs: Vec<(RunRecord, RunDetail)>, code: u8, reason: &str) -> Sample {
    let details = runs.iter().map(|(run, detail)| (run.name.clone(), detail.clone())).collect();
    let runs: Vec<RunRecord> = runs.into_iter().map(|(run, _)| run).collect();
    let suite = SuiteRecord {
        schema_version: SCHEMA_VERSION,
        suite: name.into(),
        suite_sha256: Some("9f2c41d0a7b3".repeat(5) + "9f2c"),
        seed: "0x5eed1234".into(),
        started: "2026-11-21T09:51:48Z".into(),
        took: Micros(11_400_000 * runs.len() as u64),
        version: "0.1.0".into(),
        command: "splitbrain run".into(),
        directory: format!("runs/20261121-095148-{name}"),
        host: HostRecord { processors: 2, kernel: "Linux 6.12.0".into() },
        result: runs.iter().map(|run| run.result).max().unwrap(),
        plan: record::SuitePlan::for_tests(runs.iter().map(|run| &run.name)),
        runs,
        discarded: Vec::new(),
        part: None,
        repeat: None,
        has_answer: false,
        given_settings: Vec::new(),
        scenarios: Vec::new(),
        database: None,
        exit_code: code,
        exit_reason: reason.into(),
    };
    (suite, details)
}

fn passing_test(name: &'static str) -> RunSpec {
    RunSpec {
        name,
        purpose: Purpose::Test,
        profile: "raft",
        workload: "register, 4 keys",
        expectation: Expect::Pass,
        result: RunResult::Pass,
        why: "every checker and every gate passed",
    }
}

/// Two tests, and a canary with its control and its fault-free run.
pub(crate) fn release_gate() -> Sample {
    let (builder, events, kill) = killed();
    let first = run(passing_test("leader-killed"), &builder, &events, vec![kill]);
    let (builder, events, cut) = cut_off();
    let second = run(passing_test("leader-cut-off"), &builder, &events, vec![cut.clone()]);

    let (builder, events, mut until) = two_leaders();
    until.leaders = vec![NodeId(1)];
    let canary = RunSpec {
        name: "canary-two-leaders",
        purpose: Purpose::Canary,
        profile: "async",
        workload: "set, up to 50000 elements",
        expectation: Expect::Fail(AnomalyKind::LostWrite),
        result: RunResult::Pass,
        why: "found lost-write, as predicted; control and fault-free run passed",
    };
    let canary = run(canary, &builder, &events, vec![until]);

    let (builder, events, cut) = cut_off();
    let of = || "canary-two-leaders".to_string();
    let mut control = passing_test("canary-two-leaders-control");
    control.purpose = Purpose::Control { of: of() };
    let control = run(control, &builder, &events, vec![cut]);
    let mut calm = passing_test("canary-two-leaders-fault-free");
    calm.purpose = Purpose::FaultFree { of: of(), shared_with: Vec::new() };
    calm.profile = "async";
    let calm = run(calm, &register_load(|_, _| Answer::Ok), &fault_free_events(), vec![]);
    let runs = vec![first, second, canary, control, calm];
    suite("release-gate", runs, 0, "every run ended as expected and every gate held")
}

/// A Raft store that lost a write when its leader was killed, and one run that passed.
pub(crate) fn lost_write_on_raft() -> Sample {
    let (builder, events, cut) = cut_off();
    let good = run(passing_test("leader-cut-off"), &builder, &events, vec![cut]);

    let (mut builder, events, kill) = killed();
    // The leader acknowledged 901 and was killed before it replicated it.
    builder.write(104, 2, "x", 899, 2_930_100, 2_933_000);
    builder.write(102, 1, "x", 901, 2_996_200, 2_998_900);
    builder.read(105, 3, "x", Some(899), 3_871_000, 3_872_600);
    builder.read(103, 2, "x", Some(899), 3_880_000, 3_881_900);
    final_reads(&mut builder, "x", Some(899), 10_452_000);
    let spec = RunSpec { result: RunResult::Fail, ..passing_test("leader-killed") };
    let bad = run(spec, &builder, &events, vec![kill]);
    suite("leader-failover", vec![bad, good], 1, "a violation was proven")
}

/// Returns a suite that contains just one recorded run from `tests/runs/`.
pub(crate) fn recorded(case: &str, code: u8, reason: &str) -> Sample {
    let directory =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("judge/tests/runs").join(case);
    let read = |file| std::fs::read(directory.join(file)).unwrap();
    let events = splitbrain_record::json::read_events(&mut &read("events.jsonl")[..]).unwrap();
    let history = splitbrain_history::jsonl::read(&read("history.jsonl")[..]).unwrap();
    let record = splitbrain_judge::evaluate(&events, &history).unwrap().record;
    suite(
        "multi-leader",
        vec![(
            record,
            RunDetail { history, events, exchanges: Default::default(), unusual_lines: None },
        )],
        code,
        reason,
    )
}

/// Three regions, near each other.
fn regions() -> RegionsRecord {
    let names = ["asia", "eu", "us"].map(String::from);
    let distance = |one: usize, other: usize, measured| DistanceRecord {
        between: (names[one].clone(), names[other].clone()),
        planned: Micros(1000),
        measured: Some(Micros(measured)),
    };
    RegionsRecord {
        nodes: names.iter().cloned().zip([3, 1, 2].map(|node| vec![NodeId(node)])).collect(),
        distances: vec![distance(0, 1, 1100), distance(0, 2, 1020), distance(1, 2, 1080)],
        clients: None,
    }
}

/// A partition whose links carried no traffic, so the run is undecided.
pub(crate) fn partition_without_effect() -> Sample {
    let builder = register_load(|_, _| Answer::Ok);
    let mut cut = partition();
    cut.effect = Effect::None("no bytes were sent on a cut link".into());
    let spec = RunSpec {
        result: RunResult::Undecided,
        why: "not enough evidence for faults-took-effect: required every listed or injected \
              fault, got 0 of 1; no effect: #1 partition",
        ..passing_test("leader-cut-off")
    };
    let mut run = run(spec, &builder, &fault_free_events(), vec![cut]);
    run.0.regions = Some(regions());
    let reason = "no violation was found, but there is too little evidence to pass";
    suite("leader-failover", vec![run], 3, reason)
}

/// Returns the `check` report for a history with one stale read.
pub(crate) fn stale_read_checked(style: &Style) -> String {
    let mut builder = HistoryBuilder::new("register", 3);
    builder.write(1, 1, "r3", 7, 1_970_000, 1_972_000);
    builder.write(4, 2, "r3", 8, 18_240_000, 18_262_000);
    builder.read(2, 2, "r3", Some(8), 18_256_000, 18_278_000);
    builder.read(0, 1, "r3", Some(7), 18_285_000, 18_301_000);
    builder.read(0, 1, "r4", None, 18_400_000, 18_401_000);
    builder.write_unknown(5, 3, "r4", 9, 18_500_000, 19_500_000, "timeout");
    let history = builder.history();
    let judgements = check_run(&history).judgements;
    let levels = summary::summarize_judgements(&history, &judgements);
    let recheck = second_opinion(&history, &judgements);
    let history_report = HistoryReport {
        file: "stale.jsonl",
        foreign: None,
        history: &history,
        requested: None,
        judgements: &judgements,
        levels: levels.as_ref(),
        recheck: recheck.as_ref(),
        remarks: &[],
        exit_code: 1,
        exit_reason: "a violation was proven",
    };
    text::history_report(&history_report, style)
}

/// Returns the `check` report for a history with read skew.
pub(crate) fn read_skew_checked(style: &Style) -> String {
    let mut builder = HistoryBuilder::new("append", 3);
    let mut transaction = |client, node, steps: Vec<(Step, StepReply)>, from, to| {
        let (then, results) = steps.into_iter().unzip();
        let op = Op::Transaction(Box::new(Transaction { then, ..Transaction::default() }));
        let reply = Reply::Transacted { succeeded: true, results };
        builder.push(client, node, op, Outcome::Ok(reply), false, from, to);
    };
    let append = |key: &str, value| (Step::Append(Key::new(key), Value(value)), StepReply::Done);
    let read = |key: &str, values: &[i64]| {
        let seen = values.iter().copied().map(Value).collect();
        (Step::ReadList(Key::new(key)), StepReply::Listed(seen))
    };
    transaction(4, 2, vec![append("l0", 16), read("l1", &[])], 1_204_000, 1_209_000);
    transaction(1, 1, vec![append("l0", 17), append("l1", 18)], 1_310_000, 1_324_000);
    transaction(2, 2, vec![read("l0", &[16, 17]), read("l1", &[])], 1_316_000, 1_329_000);
    transaction(0, 3, vec![read("l0", &[16, 17]), read("l1", &[18])], 1_402_000, 1_406_000);
    let history = builder.history();
    let judgements = [list::check(&history), transactions::check(&history, Default::default())];
    let levels = summary::summarize_judgements(&history, &judgements);
    let recheck = second_opinion(&history, &judgements);
    let history_report = HistoryReport {
        file: "skew.jsonl",
        foreign: None,
        history: &history,
        requested: None,
        judgements: &judgements,
        levels: levels.as_ref(),
        recheck: recheck.as_ref(),
        remarks: &[],
        exit_code: 1,
        exit_reason: "a violation was proven",
    };
    text::history_report(&history_report, style)
}
