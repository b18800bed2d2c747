//! Builders for histories, events and faults, used in the judge's and the reports' tests.

use std::collections::BTreeMap;

use splitbrain_history::operation::{
    ClientId, Consistency, Key, NodeId, Op, Outcome, Reason, Reply, Value,
};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{
    Header, History, Micros, Operation, OperationId, Operations, Origin, Timestamp,
};

use crate::{Effect, Event, EventRecord, FaultId, FaultRecord, ProcessChange, Role};

/// Collects operations in any order, and builds a history from them.
pub struct HistoryBuilder {
    header: Header,
    operations: Vec<Operation>,
}

impl HistoryBuilder {
    pub fn new(workload: &str, nodes: u16) -> HistoryBuilder {
        let header = Header::new(workload, nodes);
        HistoryBuilder { header, operations: Vec::new() }
    }

    pub fn write(&mut self, client: u32, node: u16, key: &str, value: i64, from: u64, to: u64) {
        let op = Op::Write { key: Key::new(key), value: Value(value) };
        self.push(client, node, op, Outcome::Ok(Reply::Written), false, from, to);
    }

    #[allow(clippy::too_many_arguments)] // A row of a table, not an interface.
    pub fn write_unknown(
        &mut self,
        client: u32,
        node: u16,
        key: &str,
        value: i64,
        from: u64,
        to: u64,
        reason: &str,
    ) {
        let op = Op::Write { key: Key::new(key), value: Value(value) };
        self.push(client, node, op, Outcome::Info(Reason::new(reason)), false, from, to);
    }

    pub fn read(
        &mut self,
        client: u32,
        node: u16,
        key: &str,
        value: Option<i64>,
        from: u64,
        to: u64,
    ) {
        let reply = Reply::Read(value.map(Value));
        self.push(client, node, read(key), Outcome::Ok(reply), false, from, to);
    }

    pub fn read_failed(
        &mut self,
        client: u32,
        node: u16,
        key: &str,
        from: u64,
        to: u64,
        reason: &str,
    ) {
        self.push(client, node, read(key), Outcome::Fail(Reason::new(reason)), false, from, to);
    }

    pub fn final_read(
        &mut self,
        client: u32,
        node: u16,
        key: &str,
        value: Option<i64>,
        from: u64,
        to: u64,
    ) {
        let reply = Reply::Read(value.map(Value));
        self.push(client, node, read(key), Outcome::Ok(reply), true, from, to);
    }

    #[allow(clippy::too_many_arguments)] // A row of a table, not an interface.
    pub fn mismatch(
        &mut self,
        client: u32,
        node: u16,
        key: &str,
        expect: i64,
        value: i64,
        observed: i64,
        from: u64,
        to: u64,
    ) {
        let op = Op::CompareAndSet {
            key: Key::new(key),
            expect: Some(Value(expect)),
            value: Value(value),
        };
        let reply = Reply::Compared { swapped: false, observed: Some(Value(observed)) };
        self.push(client, node, op, Outcome::Ok(reply), false, from, to);
    }

    #[allow(clippy::too_many_arguments)] // A row of a table, not an interface.
    pub fn push(
        &mut self,
        client: u32,
        node: u16,
        op: Op,
        outcome: Outcome,
        is_final: bool,
        from: u64,
        to: u64,
    ) {
        let stamp = |at| Timestamp { seq: 0, at: Micros(at) };
        self.operations.push(Operation {
            id: OperationId(0),
            client: ClientId(client),
            node: Some(NodeId(node)),
            op,
            origin: Origin::final_if(is_final),
            via: None,

            invoked: stamp(from),
            completed: Some(stamp(to)),
            outcome,
        });
    }

    /// Builds the history, with its events ordered by time.
    pub fn history(&self) -> History {
        let mut operations = self.operations.clone();
        operations.sort_by_key(|operation| operation.invoked.at);
        let mut stamps = Vec::new();
        for (place, operation) in operations.iter().enumerate() {
            stamps.push((operation.invoked.at, place, false));
            stamps.extend(operation.completed.map(|stamp| (stamp.at, place, true)));
        }
        stamps.sort();
        for (seq, (_, place, is_completion)) in stamps.into_iter().enumerate() {
            let operation = &mut operations[place];
            match (is_completion, &mut operation.completed) {
                (true, Some(completed)) => completed.seq = seq as u64,
                _ => operation.invoked.seq = seq as u64,
            }
        }
        for (place, operation) in operations.iter_mut().enumerate() {
            operation.id = OperationId(place as u32);
        }
        let operations = Operations::new(operations).expect("a sample is in order");
        History { header: self.header.clone(), operations, complete: true }
    }
}

fn read(key: &str) -> Op {
    Op::Read { key: Key::new(key), consistency: Consistency::Linearizable }
}

/// Collects events in any order.
#[derive(Clone, Default)]
pub struct Events(Vec<EventRecord>);

impl Events {
    fn push(&mut self, us: u64, event: Event) -> &mut Events {
        self.0.push(EventRecord { us: Micros(us), event });
        self
    }

    fn process(&mut self, us: u64, node: u16, change: ProcessChange) -> &mut Events {
        self.push(us, Event::Process { node: NodeId(node), pid: 4_700 + u32::from(node), change })
    }

    pub fn started(&mut self, us: u64, node: u16) -> &mut Events {
        self.process(us, node, ProcessChange::Started)
    }

    pub fn exited(&mut self, us: u64, node: u16) -> &mut Events {
        let status = "signal SIGKILL".to_string();
        self.process(us, node, ProcessChange::Exited { status, cause: crate::ExitCause::Requested })
    }

    pub fn paused(&mut self, us: u64, node: u16) -> &mut Events {
        self.process(us, node, ProcessChange::Stopped)
    }

    pub fn continued(&mut self, us: u64, node: u16) -> &mut Events {
        self.process(us, node, ProcessChange::Continued)
    }

    pub fn role(&mut self, us: u64, node: u16, role: Role) -> &mut Events {
        self.push(us, Event::Role { node: NodeId(node), role, epoch: None, leader: None })
    }

    pub fn lag(&mut self, us: u64, node: u16, behind: u64, positions: u64) -> &mut Events {
        let reported = Some(Micros(0));
        self.push(
            us,
            Event::Lag {
                node: NodeId(node),
                group: Default::default(),
                behind: Micros(behind),
                positions,
                reported,
            },
        )
    }

    pub fn records(&self) -> Vec<EventRecord> {
        let mut records = self.0.clone();
        records.sort_by_key(|record| record.us);
        records
    }
}

/// A fault that took effect at `from` and was healed at `to`, in microseconds.
pub fn fault(id: u32, kind: &str, victims: &[u16], from: u64, to: u64) -> FaultRecord {
    FaultRecord {
        description: "leader".into(),
        victims: victims.iter().copied().map(NodeId).collect(),
        leaders: victims.iter().copied().map(NodeId).collect(),
        planned: Some(Micros(from)),
        requested: Some(Micros(from)),
        in_force: Some(Micros(from)),
        heal_requested: Some(Micros(to)),
        healed: Some(Micros(to)),
        effect: Effect::Seen("seen".into()),
        ..FaultRecord::pending(FaultId(id), kind.parse().expect("a kind of fault"))
    }
}

/// A judgement with these anomalies.
pub fn judgement(
    checker: &str,
    verdict: Verdict,
    summary: &str,
    anomalies: &[Anomaly],
) -> Judgement {
    let mut found = BTreeMap::new();
    let mut culprits: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for anomaly in anomalies {
        *found.entry(anomaly.kind).or_default() += 1;
        culprits.entry(anomaly.kind).or_default().push(anomaly.culprit);
    }
    Judgement {
        checker: checker.into(),
        verdict,
        summary: summary.into(),
        anomalies: anomalies.to_vec(),
        found,
        culprits,
        counts: BTreeMap::new(),
    }
}

/// A lost write without an explanation.
pub fn lost_write(culprit: u32, key: &str) -> Anomaly {
    Anomaly {
        kind: AnomalyKind::LostWrite,
        key: Key::new(key),
        culprit: OperationId(culprit),
        operations: vec![OperationId(culprit)],
        swaps: Vec::new(),
        explanation: Vec::new(),
    }
}

/// Returns a crash image in which three nodes are killed.
pub fn crash_image() -> crate::CrashImage {
    crate::CrashImage {
        crash: crate::Crash::Kill,
        at: Micros(2_000_000),
        node: NodeId(2),
        operation: Some("rename of db.tmp to db".into()),
        preceding: vec!["write of db.tmp".into()],
        damage: Vec::new(),
        assumption: None,
        earlier: None,
        is_embedded: false,
        is_in_task: false,
        load_began: Micros(500_000),
        started: NodeId::first(3).collect(),
        late: None,
        examination: crate::Examination::Audit,
    }
}
