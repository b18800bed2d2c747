//! Runs the cells that need no processes. We test the real workloads and checkers against in-memory
//! test store replicas, at every consistency level.

use clap::ValueEnum as _;
use consistency_checker::check::check_run;
use splitbrain_history::level::Level;
use splitbrain_history::operation::{ClientId, Consistency, NodeId, Op, Outcome, queue};
use splitbrain_history::seed::Seed;
use splitbrain_history::verdict::Verdict;
use splitbrain_history::{
    Header, History, Kind, Micros, Operation, OperationId, Operations, Origin, Timestamp,
};
use splitbrain_matrix::cells::flaws;
use splitbrain_matrix::store::replica::{Replica, Settings};
use splitbrain_matrix::store::{Flaw, Model, NODES};
use splitbrain_workloads::{Generator, WorkloadSpec, written_keys};

const CLIENTS: u32 = 6;

/// The time between two operations, in microseconds.
const STEP: u64 = 10_000;

/// The node that faults hit. It leads no group.
const VICTIM: usize = NODES - 1;

/// Three replicas that copy each other's entries after every operation.
struct Cluster {
    settings: Settings,
    replicas: [Replica; NODES],
    /// Whether the victim is down or cut off.
    is_victim_away: bool,
    generator: Box<dyn Generator + Send>,
    operations: Vec<Operation>,
}

impl Cluster {
    /// Runs a workload with one fault, followed by the final reads.
    fn run(workload: &WorkloadSpec, settings: Settings) -> Vec<Operation> {
        let mut cluster = Cluster {
            settings,
            replicas: std::array::from_fn(|id| Replica::new(id, settings)),
            is_victim_away: false,
            generator: workload.generator(Seed(1)),
            operations: Vec::new(),
        };

        cluster.load(100, NODES);
        cluster.generator.retire_keys();
        cluster.fault();
        cluster.generator.retire_keys();
        cluster.load(300, NODES);

        let written = written_keys(&cluster.operations);
        for node in 0..NODES {
            cluster.read_all(node, workload.final_reads(&written, Consistency::Local));
        }
        cluster.read_all(0, workload.final_reads(&written, Consistency::Linearizable));
        cluster.operations
    }

    fn fault(&mut self) {
        self.is_victim_away = true;
        match self.settings.flaw {
            Some(Flaw::SkipsEntries) => {
                self.load(100, VICTIM);
                self.restart(VICTIM);
            }
            Some(Flaw::SplitBrain) => {
                self.replicas[VICTIM].set_cut_off(true);
                self.load(100, NODES);
                self.replicas[VICTIM].set_cut_off(false);
            }
            _ => (0..NODES).for_each(|node| self.restart(node)),
        }

        self.is_victim_away = false;
        self.replicate();
    }

    fn restart(&mut self, node: usize) {
        let saved = self.replicas[node].entries_after([0; NODES]);
        self.replicas[node] = Replica::restart(node, self.settings, saved, self.now());
    }

    /// Sends operations to the first `nodes` nodes.
    fn load(&mut self, operations: usize, nodes: usize) {
        for client in (0..CLIENTS).cycle().take(operations).map(ClientId) {
            let op = self.generator.next(client).expect("the load writes until it ends");
            let outcome = self.call(client, client.0 as usize % nodes, &op, false);
            self.generator.completed(client, &op, &outcome);
            self.replicate();
        }
    }

    fn read_all(&mut self, node: usize, mut reads: Vec<Op>) {
        reads.reverse();
        while let Some(read) = reads.pop() {
            if let Outcome::Ok(reply) = self.call(ClientId(CLIENTS), node, &read, true) {
                reads.extend(read.continuation(&reply));
            }
        }
    }

    fn call(&mut self, client: ClientId, node: usize, op: &Op, is_final: bool) -> Outcome {
        let now = self.now();
        let encoded = queue::encoded(op);
        let sent = encoded.as_ref().unwrap_or(op);
        let executor = self.replicas[node].executor(sent);
        let outcome = match self.replicas[executor].execute(sent, is_final, now) {
            Outcome::Ok(reply) if encoded.is_some() => {
                Outcome::Ok(queue::decoded(op, reply).unwrap())
            }
            outcome => outcome,
        };

        let seq = 2 * self.operations.len() as u64;
        self.operations.push(Operation {
            id: OperationId(0),
            client,
            node: Some(NodeId(node as u16 + 1)),
            via: None,
            op: op.clone(),
            origin: Origin::final_if(is_final),
            invoked: Timestamp { seq, at: Micros(now) },
            completed: Some(Timestamp { seq: seq + 1, at: Micros(now + STEP / 2) }),
            outcome: outcome.clone(),
        });
        outcome
    }

    fn replicate(&mut self) {
        let nodes = if self.is_victim_away { VICTIM } else { NODES };
        for from in 0..nodes {
            for to in 0..nodes {
                let entries = self.replicas[from].entries_after(self.replicas[to].version());
                self.replicas[to].receive(entries);
            }
        }
    }

    fn now(&self) -> u64 {
        (self.operations.len() as u64 + 1) * STEP
    }
}

/// Returns the consistency levels at which a flaw must be detected. No level allows losing data.
fn levels(workload: &WorkloadSpec, Settings { model, flaw, .. }: Settings) -> Vec<Option<Level>> {
    let mut levels = vec![flaws::level(model)];
    if model == Model::SingleLeader && matches!(flaw, None | Some(Flaw::ForgetsTail)) {
        let all = Level::all().filter_map(|(name, _)| name.parse::<Level>().ok());
        levels.extend(all.filter(|level| workload.supports(*level)).map(Some));
    }

    // Deletes write the same value repeatedly, so the other levels need a search that takes seconds
    // to fail.
    if workload.kind() == Kind::Deletes && flaw.is_some() {
        levels.retain(|level| level.is_none_or(|level| level.is_convergent()));
    }
    levels
}

/// Returns a line for each level at which a cell has the wrong verdict.
fn mistakes(workload: &WorkloadSpec, settings: Settings) -> Vec<String> {
    let operations = Operations::new(Cluster::run(workload, settings)).unwrap();
    let mut history =
        History { header: Header::new(workload.kind(), NODES as u16), operations, complete: true };
    let expected = if settings.flaw.is_some() { Verdict::Fail } else { Verdict::Pass };

    let mut mistakes = Vec::new();
    for level in levels(workload, settings) {
        history.header.consistency = level;
        let assessment = check_run(&history);
        let mut writes = assessment.judgements.iter().filter_map(|one| one.verified_writes());
        let is_verified = writes.any(|writes| writes.verified > 0);

        if assessment.verdict != expected || (expected == Verdict::Pass && !is_verified) {
            let level = level.map_or("strongest", Level::name);
            let cell = format!("{}, {settings:?}, {level}", workload.describe());
            mistakes.push(format!("{cell}: {}, {}", assessment.verdict, assessment.reason()));
        }
    }
    mistakes
}

#[test]
fn every_flaw_fails_and_the_correct_store_passes() {
    let needs_process =
        |flaw| matches!(flaw, Flaw::NodeStaysOut | Flaw::KeyStaysOut | Flaw::NeverSyncs);

    let mut wrong = Vec::new();
    for (name, workload) in flaws::workloads() {
        let mut cells = 0;
        for &model in Model::value_variants() {
            for flaw in flaws::columns().filter(|flaw| !flaw.is_some_and(needs_process)) {
                let Ok(workload) = flaws::applicable(&workload, model, flaw) else { continue };
                wrong.extend(mistakes(&workload, Settings { model, flaw, variant: None }));
                cells += 1;
            }
        }
        assert!(cells > 1, "the test store cannot run {name}");
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
