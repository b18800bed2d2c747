//! Explains a transaction anomaly in plain sentences: what each transaction did, and why it must
//! precede the next.
//!
//! For example: "T1 must come before T2, because T1 read y without 1, which T2 appended."

use splitbrain_history::operation::{Key, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{Operation, OperationId};

use super::classes;
use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, TxnEvidence, Version};
use super::orders::ForcedOrder;
use crate::support::explanation;
use crate::support::findings::Candidate;

/// A dependency cycle, with its anomaly kind and the other operations needed to prove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cycle {
    pub(crate) kind: AnomalyKind,
    pub(crate) steps: Vec<Step>,
    pub(crate) witnesses: Vec<OperationId>,
    /// The version orders that the steps need, if they follow from other dependencies.
    pub(super) orders: Vec<ForcedOrder>,
    /// Whether this is a proof by cases. It then has no steps, because each version order of the
    /// witnesses has a different cycle.
    pub(super) is_by_cases: bool,
    /// For each [`Dependency::Superseded`], the path by which its first transaction is visible to the
    /// reader.
    pub(super) reasons: Vec<Vec<Step>>,
    /// The transaction whose read reveals the anomaly, if one stands out.
    pub(super) reader: Option<Node>,
    /// A final sentence that names the violated level.
    pub(super) conclusion: Option<String>,
}

impl Cycle {
    /// Creates a cycle with a kind but no steps.
    pub(super) fn named(kind: AnomalyKind) -> Cycle {
        Cycle {
            kind,
            steps: Vec::new(),
            witnesses: Vec::new(),
            orders: Vec::new(),
            is_by_cases: false,
            reasons: Vec::new(),
            reader: None,
            conclusion: None,
        }
    }

    /// Creates a cycle that follows from reads alone, without an assumed version order.
    pub(super) fn from_reads(steps: Vec<Step>, reasons: Vec<Vec<Step>>) -> Cycle {
        let all: Vec<Step> = steps.iter().chain(reasons.iter().flatten()).copied().collect();
        let kind = classes::anomaly(classes::classify(&all));

        let readers = steps.iter().filter_map(|step| match step.how {
            Dependency::Superseded { reader, .. } => Some(reader),
            Dependency::Rw(_) => Some(step.from),
            _ => None,
        });
        let reader = readers.max();
        Cycle { steps, reasons, reader, ..Cycle::named(kind) }
    }

    pub(super) fn all_steps(&self) -> impl Iterator<Item = &Step> {
        let paths = self.orders.iter().map(|order| &order.path);
        self.steps.iter().chain(self.reasons.iter().chain(paths).flatten())
    }

    /// Returns all operations in the proof, possibly with duplicates.
    pub(super) fn operations(&self) -> Vec<OperationId> {
        let nodes = self.all_steps().flat_map(|step| [step.from, step.to]).map(OperationId);
        nodes.chain(self.witnesses.iter().copied()).collect()
    }

    /// Returns the version whose key the anomaly is filed under: a version that was read even
    /// though it was superseded, or else the first version in the cycle.
    fn main_version(&self) -> Option<Version> {
        let superseded = self.steps.iter().find_map(|step| match step.how {
            Dependency::Superseded { read, .. } => Some(read),
            _ => None,
        });
        let first = self.steps.iter().find_map(|step| match step.how {
            Dependency::Ww(version)
            | Dependency::Wr(version)
            | Dependency::Rw(version)
            | Dependency::Overwritten(version) => Some(version),
            _ => None,
        });
        superseded.or(first)
    }

    /// Summarizes a cycle in which no read missed a write.
    fn brief_without_missed_write(&self) -> String {
        let has = |how: fn(&Dependency) -> bool| self.steps.iter().any(|step| how(&step.how));

        let kind = if self.steps.is_empty() {
            self.kind
        } else if has(|how| matches!(how, Dependency::Wr(_))) {
            AnomalyKind::G1c
        } else {
            AnomalyKind::G0
        };

        let order = if has(|how| *how == Dependency::RealTime) {
            ", with real-time order"
        } else if has(|how| *how == Dependency::Session) {
            ", with session order"
        } else {
            ""
        };
        format!("{}{order}", kind.meaning())
    }
}

/// A version that a read did not reflect.
struct MissedVersion {
    reader: Node,
    writer: Node,
    version: Version,
}

impl Transactions<'_> {
    fn key(&self, object: u32) -> &Key {
        self.objects[object as usize].key
    }

    fn key_of(&self, version: Version) -> &Key {
        self.object_of(version).key
    }

    fn describe(&self, id: OperationId) -> String {
        explanation::operation(self.history.operation(id))
    }

    fn describe_value(&self, version: Version) -> String {
        explanation::value(self.versions[version as usize].value)
    }

    /// Explains a candidate. Its evidence may refer to one of `cycles`.
    pub(super) fn to_anomaly(
        &self,
        cycles: &[Cycle],
        candidate: &Candidate<TxnEvidence>,
    ) -> Anomaly {
        let Candidate { kind, culprit, proof, .. } = *candidate;
        let key = self.key(self.object_of_evidence(cycles, culprit, proof)).clone();
        let explanation = self.explain_evidence(cycles, culprit, proof);

        let mut operations = self.operations_of_evidence(cycles, culprit, proof);
        operations.sort_unstable();
        operations.dedup();

        Anomaly { kind, key, culprit, operations, swaps: Vec::new(), explanation }
    }

    fn object_of_evidence(
        &self,
        cycles: &[Cycle],
        culprit: OperationId,
        proof: TxnEvidence,
    ) -> u32 {
        match proof {
            TxnEvidence::Cycle(index) => {
                if let Some(version) = cycles[index].main_version() {
                    return self.object_index(version);
                }
                let key = self.history.operation(culprit).op.key();
                self.objects.iter().position(|object| object.key == key).unwrap_or(0) as u32
            }
            TxnEvidence::Phantom { object, .. }
            | TxnEvidence::Twice { object, .. }
            | TxnEvidence::Forked { object, .. }
            | TxnEvidence::Aborted { object, .. }
            | TxnEvidence::Intermediate { object, .. }
            | TxnEvidence::Swapped { object, .. }
            | TxnEvidence::Ahead { object, .. }
            | TxnEvidence::Internal { object, .. } => object,
        }
    }

    /// Returns the operations that prove an anomaly, possibly with duplicates. Unless the proof is
    /// one of `cycles`, it is about a single read: `reader` is the anomaly's culprit, and `by`
    /// wrote the value.
    fn operations_of_evidence(
        &self,
        cycles: &[Cycle],
        reader: OperationId,
        proof: TxnEvidence,
    ) -> Vec<OperationId> {
        match proof {
            TxnEvidence::Cycle(index) => cycles[index].operations(),
            TxnEvidence::Phantom { .. } | TxnEvidence::Ahead { .. } => vec![reader],
            TxnEvidence::Twice { by, .. }
            | TxnEvidence::Aborted { by, .. }
            | TxnEvidence::Intermediate { by, .. } => vec![by, reader],
            // `read` saw two appends from `by` in the wrong order. Here the culprit is `by`, not
            // the read.
            TxnEvidence::Swapped { by, read, .. } => vec![by, read],
            // The read contradicts an earlier step in its own transaction. `between` holds the
            // writers of the expected and the returned value, if they have any.
            TxnEvidence::Internal { between, .. } => {
                between.into_iter().flatten().chain([reader]).collect()
            }
            // Two list reads diverge at these `values`, so their writers are part of the proof.
            TxnEvidence::Forked { object, other, values } => {
                let writers = self
                    .versions
                    .iter()
                    .filter(|written| written.object == object && written.by != NO_TRANSACTION)
                    .filter(|written| written.value.is_some_and(|value| values.contains(&value)))
                    .map(|written| OperationId(written.by));
                writers.chain([other, reader]).collect()
            }
        }
    }

    /// Returns the sentences that explain an anomaly: either its cycle's sentences, or one sentence
    /// about `culprit`'s read.
    fn explain_evidence(
        &self,
        cycles: &[Cycle],
        culprit: OperationId,
        proof: TxnEvidence,
    ) -> Vec<String> {
        let reader = self.describe(culprit);
        let is_list = |object: u32| self.objects[object as usize].is_list;

        let sentence = match proof {
            TxnEvidence::Cycle(index) => return self.explain_cycle(&cycles[index]),
            TxnEvidence::Phantom { object, value } => {
                format!("{reader}, but no client ever wrote {value} to {}.", self.key(object))
            }
            TxnEvidence::Twice { value, by, .. } => format!(
                "{}; {reader}, which includes {value} twice, although it was appended once.",
                self.describe(by)
            ),
            TxnEvidence::Forked { other, values: [left, right], .. } => format!(
                "{}; {reader}: they share a prefix, but then one continues with {left} and the \
                 other with {right}. A list never loses or moves an element.",
                self.describe(other)
            ),
            TxnEvidence::Aborted { value, by, .. } => {
                format!("{}; {reader}, which includes {value}.", self.describe(by))
            }
            TxnEvidence::Intermediate { object, value, then, by } => format!(
                "{}; {reader}, with {value} but without {then}, which the same transaction {}.",
                self.describe(by),
                if is_list(object) { "appended" } else { "wrote" }
            ),
            TxnEvidence::Swapped { values: [first, second], by, read, .. } => format!(
                "{}; {}, with {second} and without {first} before it, which the same transaction \
                 appended first.",
                self.describe(by),
                self.describe(read)
            ),
            TxnEvidence::Ahead { object, value } => format!(
                "{reader}: it saw {value} in {} before its own step had {} {value}.",
                self.key(object),
                if is_list(object) { "appended" } else { "written" }
            ),
            TxnEvidence::Internal { object, .. } => format!(
                "{reader}: what it read of {} contradicts its own earlier steps.",
                self.key(object)
            ),
        };
        vec![sentence]
    }

    fn explain_cycle(&self, cycle: &Cycle) -> Vec<String> {
        let mut sentences = if cycle.steps.is_empty() {
            self.explain_without_steps(cycle)
        } else {
            CycleExplainer::new(self, cycle).sentences()
        };

        sentences.extend(cycle.conclusion.clone());
        sentences
    }

    /// Lists the operations in a counterexample that a search found, client by client.
    fn explain_without_steps(&self, cycle: &Cycle) -> Vec<String> {
        let mut operations: Vec<&Operation> =
            cycle.witnesses.iter().map(|id| self.history.operation(*id)).collect();
        operations.sort_by_key(|operation| (operation.client, operation.id));
        let lines =
            operations.iter().map(|operation| format!("{}.", explanation::operation(operation)));

        let end = "No response shows in which order these values were written, but in each order \
                   the transactions depend on each other in a cycle.";
        lines.chain([end.to_string()]).collect()
    }

    /// Returns the version that both transactions in a lost update read before writing its object.
    /// For a list, this only applies if no later read shows which append came first.
    pub(super) fn both_updated(&self, steps: &[Step]) -> Option<Version> {
        let [first, second] = steps else { return None };
        let Dependency::Rw(missed) = first.how else { return None };
        if self.is_list(missed) && !second.is_rw() {
            return None;
        }

        let object = self.object_index(missed);
        let has_written = |node: Node| self.first_write(node, object).is_some();
        if !has_written(first.from) || !has_written(second.from) {
            return None;
        }

        let reads_of_second = self.reads.get(second.from);
        let mut reads_of_first = self.reads.get(first.from).iter().copied();
        reads_of_first
            .find(|read| self.object_index(*read) == object && reads_of_second.contains(read))
    }

    /// Returns the last version that `node` wrote to the same object as `version`.
    fn version_by(&self, node: Node, version: Version) -> Version {
        let object = self.object_index(version);
        let own = self.writes.get(node).iter().rfind(|own| self.object_index(**own) == object);
        *own.expect("both transactions of the dependency wrote the object")
    }

    /// Summarizes a cycle in one clause: "c4 missed x=2 of c1, which had ended before".
    pub(super) fn brief(&self, cycle: &Cycle) -> String {
        if cycle.is_by_cases || !cycle.orders.is_empty() && !cycle.steps.iter().any(Step::is_rw) {
            return "the responses fit no order in which the values were written".to_string();
        }

        match cycle.steps.iter().find_map(|step| self.missed_version(step)) {
            Some(missed) => self.brief_missed_version(cycle, missed),
            None => cycle.brief_without_missed_write(),
        }
    }

    fn missed_version(&self, step: &Step) -> Option<MissedVersion> {
        match step.how {
            Dependency::Rw(version) => {
                Some(MissedVersion { reader: step.from, writer: step.to, version })
            }
            Dependency::Superseded { reader, read } => {
                let version = self.version_by(step.from, read);
                Some(MissedVersion { reader, writer: step.from, version })
            }
            _ => None,
        }
    }

    /// Summarizes a cycle in one clause, by naming the write that a reader missed.
    fn brief_missed_version(&self, cycle: &Cycle, missed: MissedVersion) -> String {
        // Only an initial version has no value, and a missed version was written, so the default is
        // never used.
        let value = self.versions[missed.version as usize].value.unwrap_or(Value(0));
        let key = self.key_of(missed.version);
        let reader = self.client(missed.reader);
        let writer = self.client(missed.writer);

        let is_list = self.is_list(missed.version);
        let wrote = if is_list { "appended" } else { "written" };
        let clause = if is_list {
            format!("{reader} missed {value} in {key}")
        } else {
            format!("{reader} missed {key}={value}")
        };

        // In a two-step cycle, the other step says why the reader had to see the version.
        let is_pair = cycle.steps.len() == 2 && cycle.reasons.is_empty();
        let from_writer = cycle.steps.iter().find(|step| step.from == missed.writer);
        match from_writer.map(|step| step.how) {
            Some(Dependency::RealTime) if is_pair => {
                format!("{clause}, which {writer} had {wrote} before {reader} began")
            }
            Some(Dependency::Session) if is_pair => {
                format!("{clause}, which it had {wrote} itself before")
            }
            _ if reader == writer => format!("{clause}, which it had {wrote} itself"),
            _ => format!("{clause}, which {writer} had {wrote}"),
        }
    }
}

/// Writes the sentences for a cycle that has steps.
struct CycleExplainer<'a, 'h> {
    txns: &'a Transactions<'h>,
    cycle: &'a Cycle,
    /// The transactions that we call T1, T2 and so on.
    numbered: Vec<Node>,
    /// For a lost update, the version that both transactions read.
    both_updated: Option<Version>,
}

impl<'a, 'h> CycleExplainer<'a, 'h> {
    fn new(txns: &'a Transactions<'h>, cycle: &'a Cycle) -> Self {
        let mut numbered: Vec<Node> = Vec::new();
        for node in cycle.all_steps().flat_map(|step| [step.from, step.to]) {
            if !numbered.contains(&node) {
                numbered.push(node);
            }
        }

        // A lost update is explained by its two transactions alone.
        let is_lost_update = cycle.kind == AnomalyKind::LostUpdate;
        let both_updated = if is_lost_update { txns.both_updated(&cycle.steps) } else { None };
        if both_updated.is_some() {
            numbered.retain(|node| cycle.steps.iter().any(|step| step.from == *node));
            numbered.sort_unstable();
        }

        CycleExplainer { txns, cycle, numbered, both_updated }
    }

    /// Returns "T1" and so on. Transactions outside the cycle are named by their clients.
    fn name(&self, node: Node) -> String {
        match self.numbered.iter().position(|other| *other == node) {
            Some(position) => format!("T{}", position + 1),
            None => self.txns.client(node).to_string(),
        }
    }

    /// Produces "T1: c3 appended ... T1 must come before T2, because ...", ending at T1 again.
    fn sentences(&self) -> Vec<String> {
        let Cycle { steps, orders, reasons, .. } = self.cycle;
        let mut sentences: Vec<String> = Vec::new();
        for node in &self.numbered {
            let what = self.txns.describe(OperationId(*node));
            sentences.push(format!("{}: {what}.", self.name(*node)));
        }

        if let Some(read) = self.both_updated {
            sentences.push(self.explain_lost_update(read));
            return sentences;
        }

        sentences.extend(reasons.iter().filter_map(|path| self.why_visible(path)));
        sentences.extend(orders.iter().map(|order| self.why_forced(order)));

        for (position, step) in steps.iter().enumerate() {
            let source = self.name(step.from);
            let target = self.name(step.to);
            let why = self.why(step);
            let end = if position + 1 == steps.len() { ": a contradiction" } else { "" };
            sentences.push(format!("{source} must come before {target}, because {why}{end}."));
        }
        sentences
    }

    fn explain_lost_update(&self, read: Version) -> String {
        let key = self.txns.key_of(read);
        if self.txns.is_list(read) {
            return format!("Both appended to {key}, and neither saw what the other appended.");
        }

        let value = self.txns.describe_value(read);
        format!("Both read {key}={value} and then wrote {key}, so one of the two updates is lost.")
    }

    /// Explains why the last transaction on a path must see the first; `None` for an empty path.
    fn why_visible(&self, path: &[Step]) -> Option<String> {
        let writer = self.name(path.first()?.from);
        let reader = self.name(path.last()?.to);
        let why = self.why_path(path);
        Some(format!("{reader} must see the writes of {writer}, because {why}."))
    }

    /// Produces "x=1 is older than x=2, because T1, which wrote x=1, comes before T2, which read x=2: ...".
    fn why_forced(&self, order: &ForcedOrder) -> String {
        let txns = self.txns;
        let [earlier, later] = [order.earlier, order.later]
            .map(|version| format!("{}={}", txns.key_of(version), txns.describe_value(version)));
        let last = order.path.last().expect("a path has a step").to;
        let verb = if last == txns.writer(order.later) { "wrote" } else { "read" };

        format!(
            "{earlier} is older than {later}, because {}, which wrote {earlier}, comes before {}, which \
             {verb} {later}: {}.",
            self.name(txns.writer(order.earlier)),
            self.name(last),
            self.why_path(&order.path)
        )
    }

    fn why_path(&self, path: &[Step]) -> String {
        let clauses: Vec<String> = path.iter().map(|step| self.why(step)).collect();
        clauses.join(", and ")
    }

    /// Explains in one clause why a step's source precedes its target.
    fn why(&self, step: &Step) -> String {
        let txns = self.txns;
        let source = self.name(step.from);
        let target = self.name(step.to);

        match step.how {
            Dependency::Session => {
                let client = txns.client(step.from);
                format!("{client} made {source} before {target}")
            }
            Dependency::RealTime => {
                let completed = txns.history.operation(OperationId(step.from)).completed;
                let when = completed.map(|stamp| format!(" at {}", explanation::at(stamp.at)));
                format!("it ended{}, before {target} began", when.unwrap_or_default())
            }
            Dependency::Superseded { reader, read } => {
                let key = txns.key_of(read);
                let seen = txns.describe_value(read);
                let other = txns.describe_value(txns.version_by(step.from, read));
                let reader = self.name(reader);
                format!(
                    "{reader} read {key}={seen} from {target} and not {key}={other} from {source}"
                )
            }
            Dependency::Overwritten(version) => self.why_overwritten(step, version),
            Dependency::Wr(version) => self.why_wr(step, version),
            Dependency::Rw(version) => self.why_rw(step, version),
            Dependency::Ww(version) => self.why_ww(step, version),
        }
    }

    fn why_overwritten(&self, step: &Step, version: Version) -> String {
        let txns = self.txns;
        let source = self.name(step.from);
        let target = self.name(step.to);
        let key = txns.key_of(version);
        let own = txns.describe_value(txns.version_by(step.from, version));

        let seen = if txns.reads.get(step.from).contains(&version) {
            format!("{key}={}", txns.describe_value(version))
        } else {
            format!("a value of {key}")
        };
        format!("{source} wrote {key}={own} and then read {seen}, which {target} wrote")
    }

    fn why_wr(&self, step: &Step, version: Version) -> String {
        let writer = self.name(step.from);
        let reader = self.name(step.to);
        let key = self.txns.key_of(version);
        let value = self.txns.describe_value(version);

        if !self.txns.is_list(version) {
            format!("{reader} read {key}={value}, which {writer} wrote")
        } else if self.txns.reads.get(step.to).contains(&version) {
            format!("{reader} read {key}, whose last element was {value} from {writer}")
        } else {
            format!("{reader} read {key}, which had {value} from {writer}")
        }
    }

    fn why_rw(&self, step: &Step, missed: Version) -> String {
        let reader = self.name(step.from);
        let writer = self.name(step.to);
        let key = self.txns.key_of(missed);
        let next = self.txns.describe_value(missed);
        if self.txns.is_list(missed) {
            return format!("{reader} read {key} without {next}, which {writer} appended");
        }

        let read = self.earlier_version(step, missed);
        match read.and_then(|read| self.txns.versions[read as usize].value) {
            None => format!("{reader} found {key} absent, and {writer} wrote {key}={next}"),
            Some(seen) => {
                format!("{reader} read {key}={seen}, which is older than {next} from {writer}")
            }
        }
    }

    fn why_ww(&self, step: &Step, later: Version) -> String {
        let source = self.name(step.from);
        let target = self.name(step.to);
        let object = self.txns.object_of(later);
        let key = object.key;
        let next = self.txns.describe_value(later);
        let earlier = match self.earlier_version(step, later) {
            Some(earlier) => self.txns.describe_value(earlier),
            None => "a value".to_string(),
        };

        if !object.is_list {
            return format!("{key}={earlier} from {source} is older than {next} from {target}");
        }
        if !object.order[..object.known].contains(&later) {
            return format!(
                "{target} appended {next} to {key}, which no read contains, and the longest read \
                 ends with {earlier} from {source}"
            );
        }

        // The append order comes from the longest read.
        let reader = self.name(object.read_by().expect("a read has the order").0);
        format!(
            "{reader} read {key} with {earlier} from {source} directly before {next} from {target}"
        )
    }

    /// Returns the version before `later` that the dependency's source wrote or read.
    fn earlier_version(&self, step: &Step, later: Version) -> Option<Version> {
        let txns = self.txns;
        let source_text =
            if step.is_rw() { txns.reads.get(step.from) } else { txns.writes.get(step.from) };

        let is_used =
            |order: &&ForcedOrder| order.later == later && source_text.contains(&order.earlier);
        if let Some(forced) = self.cycle.orders.iter().find(is_used) {
            return Some(forced.earlier);
        }

        let before = txns.object_of(later).order.iter().take_while(|version| **version != later);
        before.filter(|version| source_text.contains(version)).last().copied()
    }
}
