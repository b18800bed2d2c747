//! Explains an anomaly of transactions in sentences: what each did, and why it must precede the
//! next.

use super::classes;
use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, TxnEvidence, Version};
use super::orders::ForcedOrder;
use crate::checker::support::explanation;
use crate::checker::support::findings::Candidate;
use crate::history::OperationId;
use crate::operation::{Key, Value};
use crate::verdict::{Anomaly, AnomalyKind};

/// A cycle of dependencies, with its anomaly kind and the other operations needed to prove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::checker) struct Cycle {
    pub(in crate::checker) kind: AnomalyKind,
    pub(in crate::checker) steps: Vec<Step>,
    pub(in crate::checker) witnesses: Vec<OperationId>,
    /// The version orders that the steps need, if they follow from other dependencies.
    pub(super) orders: Vec<ForcedOrder>,
    /// Whether there are no steps because each version order of the witnesses has another cycle.
    pub(super) is_by_cases: bool,
    /// For each [`Dependency::Superseded`], the path by which its first transaction is visible to the
    /// reader.
    pub(super) reasons: Vec<Vec<Step>>,
    /// The transaction whose read reveals the anomaly, if one stands out.
    pub(super) reader: Option<Node>,
    /// A second proof that is needed as well.
    pub(super) also: Option<Box<Cycle>>,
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
            also: None,
            conclusion: None,
        }
    }

    /// Creates a cycle that follows from reads alone, without an assumed version order.
    pub(super) fn of_reads(steps: Vec<Step>, reasons: Vec<Vec<Step>>) -> Cycle {
        let all: Vec<Step> = steps.iter().chain(reasons.iter().flatten()).copied().collect();
        let reader = steps.iter().filter_map(|step| match step.how {
            Dependency::Superseded { reader, .. } => Some(reader),
            Dependency::Rw(_) => Some(step.from),
            _ => None,
        });
        let reader = reader.max();
        let kind = classes::anomaly(classes::of_steps(&all));
        Cycle { steps, reasons, reader, ..Cycle::named(kind) }
    }

    pub(super) fn all_steps(&self) -> impl Iterator<Item = &Step> {
        let paths = self.orders.iter().map(|order| &order.path);
        self.steps.iter().chain(self.reasons.iter().chain(paths).flatten())
    }

    /// Returns all operations of the proof, possibly with duplicates.
    pub(super) fn operations(&self) -> Vec<OperationId> {
        let nodes = self.all_steps().flat_map(|step| [step.from, step.to]).map(OperationId);
        let also = self.also.iter().flat_map(|also| also.operations());
        nodes.chain(self.witnesses.iter().copied()).chain(also).collect()
    }

    /// Whether a transaction saw a write and missed what the client of that write had read before.
    pub(super) fn breaks_writes_follow_reads(&self) -> bool {
        let path = match (&self.steps[..], &self.reasons[..]) {
            ([Step { how: Dependency::Rw(_), .. }, path @ ..], []) => path,
            (_, [path]) => path,
            _ => return false,
        };
        let hows: Vec<Dependency> = path.iter().map(|step| step.how).collect();
        matches!(*hows, [Dependency::Wr(_), Dependency::Session, Dependency::Wr(_)])
    }
}

impl Transactions<'_> {
    fn key(&self, object: u32) -> &Key {
        self.objects[object as usize].key
    }

    fn key_of(&self, version: Version) -> &Key {
        self.key(self.versions[version as usize].object)
    }

    pub(super) fn to_anomaly(
        &self,
        cycles: &[Cycle],
        candidate: &Candidate<TxnEvidence>,
    ) -> Anomaly {
        let whole = |id: OperationId| explanation::operation(self.history.operation(id));
        let reader = candidate.culprit;
        let (object, mut operations, explanation) = match candidate.proof {
            TxnEvidence::Cycle(index) => {
                let cycle = &cycles[index];
                let superseded = cycle.steps.iter().find_map(|step| match step.how {
                    Dependency::Superseded { read, .. } => Some(read),
                    _ => None,
                });
                let version = superseded.or(cycle.steps.iter().find_map(|step| match step.how {
                    Dependency::Ww(version)
                    | Dependency::Wr(version)
                    | Dependency::Rw(version)
                    | Dependency::Overwritten(version) => Some(version),
                    _ => None,
                }));
                let key = self.history.operation(reader).op.key();
                let object = match version {
                    Some(version) => self.versions[version as usize].object,
                    None => {
                        self.objects.iter().position(|object| object.key == key).unwrap_or(0) as u32
                    }
                };
                (object, cycle.operations(), self.explain_cycle(cycle))
            }
            TxnEvidence::Phantom { object, value } => {
                let key = self.key(object);
                let text = format!("{}, but no client ever wrote {value} to {key}.", whole(reader));
                (object, vec![reader], vec![text])
            }
            TxnEvidence::Twice { object, value, by } => {
                let text = format!(
                    "{}; {}, which includes {value} twice, although it was appended once.",
                    whole(by),
                    whole(reader)
                );
                (object, vec![by, reader], vec![text])
            }
            TxnEvidence::Forked { object, other, values: [one, two] } => {
                let text = format!(
                    "{}; {}: both begin alike, but then one continues with {one} and the other with \
                     {two}. A list never loses or moves an element.",
                    whole(other),
                    whole(reader)
                );
                let writers = self.versions.iter().filter(|written| {
                    written.object == object && [Some(one), Some(two)].contains(&written.value)
                });
                let writers = writers
                    .filter(|version| version.by != NO_TRANSACTION)
                    .map(|version| OperationId(version.by));
                (object, writers.chain([other, reader]).collect(), vec![text])
            }
            TxnEvidence::Aborted { object, value, by } => {
                let text = format!("{}; {}, which includes {value}.", whole(by), whole(reader));
                (object, vec![by, reader], vec![text])
            }
            TxnEvidence::Intermediate { object, value, then, by } => {
                let is_list = self.objects[object as usize].is_list;
                let text = format!(
                    "{}; {}, with {value} but without {then}, which the same transaction {}.",
                    whole(by),
                    whole(reader),
                    if is_list { "appended" } else { "wrote" }
                );
                (object, vec![by, reader], vec![text])
            }
            TxnEvidence::Swapped { object, values: [first, second], by, read } => {
                let text = format!(
                    "{}; {}, with {second} and without {first} before it, which the same transaction \
                     appended first.",
                    whole(by),
                    whole(read)
                );
                (object, vec![by, read], vec![text])
            }
            TxnEvidence::Ahead { object, value } => {
                let key = self.key(object);
                let wrote = self.wrote(object);
                let text = format!(
                    "{}: it saw {value} in {key} before its own step had {wrote} {value}.",
                    whole(reader)
                );
                (object, vec![reader], vec![text])
            }
            TxnEvidence::Internal { object, between, .. } => {
                let text = format!(
                    "{}: what it read of {} contradicts its own earlier steps.",
                    whole(reader),
                    self.key(object)
                );
                (object, between.into_iter().flatten().chain([reader]).collect(), vec![text])
            }
        };
        operations.sort_unstable();
        operations.dedup();
        let (kind, key) = (candidate.kind, self.key(object).clone());
        Anomaly { kind, key, culprit: reader, operations, swaps: Vec::new(), explanation }
    }

    fn wrote(&self, object: u32) -> &'static str {
        if self.objects[object as usize].is_list { "appended" } else { "written" }
    }

    fn explain_cycle(&self, cycle: &Cycle) -> Vec<String> {
        let mut explain_cycle =
            if cycle.steps.is_empty() { self.without_order(cycle) } else { self.sentences(cycle) };
        explain_cycle.extend(cycle.conclusion.clone());
        explain_cycle.extend(cycle.also.iter().flat_map(|also| self.explain_cycle(also)));
        explain_cycle
    }

    /// Lists the operations of a counterexample that a search found, client by client.
    fn without_order(&self, cycle: &Cycle) -> Vec<String> {
        let mut operations: Vec<_> =
            cycle.witnesses.iter().map(|id| self.history.operation(*id)).collect();
        operations.sort_by_key(|operation| (operation.client, operation.id));
        let lines =
            operations.iter().map(|operation| format!("{}.", explanation::operation(operation)));
        let end = if cycle.is_by_cases {
            "No answer shows in which order these values were written, but in each order the \
             transactions depend on each other in a cycle."
        } else {
            "No order of these operations that keeps the order of each client explains the reads, \
             whichever write of a repeated value they saw."
        };
        lines.chain([end.to_string()]).collect()
    }

    /// Produces "T1: c3 appended ... T1 must come before T2, because ...", ending at T1 again.
    fn sentences(&self, cycle: &Cycle) -> Vec<String> {
        let Cycle { steps, orders, reasons, .. } = cycle;
        let both_updated =
            self.both_updated(steps).filter(|_| cycle.kind == AnomalyKind::LostUpdate);
        let mut nodes: Vec<Node> = Vec::new();
        for node in cycle.all_steps().flat_map(|step| [step.from, step.to]) {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        if both_updated.is_some() {
            nodes.retain(|node| steps.iter().any(|step| step.from == *node));
            nodes.sort_unstable();
        }
        // Transactions outside the cycle are named by their clients.
        let name = |node: Node| match nodes.iter().position(|other| *other == node) {
            Some(position) => format!("T{}", position + 1),
            None => self.history.operation(OperationId(node)).client.to_string(),
        };
        let mut explanation: Vec<String> = Vec::new();
        for node in &nodes {
            let what = explanation::operation(self.history.operation(OperationId(*node)));
            explanation.push(format!("{}: {what}.", name(*node)));
        }
        if let Some(read) = both_updated {
            let value = explanation::value(self.versions[read as usize].value);
            let key = self.key_of(read);
            explanation.push(match self.is_list(read) {
                true => format!("Both appended to {key}, and neither saw what the other appended."),
                false => format!(
                    "Both read {key}={value} and then wrote {key}, so one of the two updates is lost."
                ),
            });
            return explanation;
        }
        for path in reasons {
            let (Some(first), Some(last)) = (path.first(), path.last()) else { continue };
            let why: Vec<String> = path.iter().map(|step| self.why(step, orders, &name)).collect();
            let (writer, reader, why) = (name(first.from), name(last.to), why.join(", and "));
            explanation.push(format!("{reader} must see the writes of {writer}, because {why}."));
        }
        explanation.extend(orders.iter().map(|order| self.why_forced(order, orders, &name)));

        for (position, step) in steps.iter().enumerate() {
            let (one, two) = (name(step.from), name(step.to));
            let why = self.why(step, orders, &name);
            let end = if position + 1 == steps.len() { ": a contradiction" } else { "" };
            explanation.push(format!("{one} must come before {two}, because {why}{end}."));
        }
        explanation
    }

    /// Produces "x=1 is older than x=2, because T1, which wrote x=1, comes before T2, which read x=2: ...".
    fn why_forced(
        &self,
        order: &ForcedOrder,
        orders: &[ForcedOrder],
        name: &dyn Fn(Node) -> String,
    ) -> String {
        let [earlier, later] = [order.earlier, order.later].map(|version| {
            let value = explanation::value(self.versions[version as usize].value);
            format!("{}={value}", self.key_of(version))
        });
        let last = order.path.last().expect("a path has a step").to;
        let verb = if last == self.writer(order.later) { "wrote" } else { "read" };
        let steps: Vec<String> =
            order.path.iter().map(|step| self.why(step, orders, name)).collect();

        format!(
            "{earlier} is older than {later}, because {}, which wrote {earlier}, comes before {}, which \
             {verb} {later}: {}.",
            name(self.writer(order.earlier)),
            name(last),
            steps.join(", and ")
        )
    }

    /// Returns the version that both transactions of a lost update read before writing its object.
    /// For a list this applies only if no later read shows which append came first.
    pub(super) fn both_updated(&self, steps: &[Step]) -> Option<Version> {
        let [
            Step { from: one, how: Dependency::Rw(written), .. },
            Step { from: two, how: back, .. },
        ] = steps
        else {
            return None;
        };
        let is_open = !self.is_list(*written) || matches!(back, Dependency::Rw(_));
        let object = self.versions[*written as usize].object;
        let is_same_object =
            |version: &&Version| self.versions[**version as usize].object == object;
        let both = self.reads.get(*one).iter().filter(is_same_object);
        let both = both.filter(|version| is_open && self.reads.get(*two).contains(version));
        let has_written =
            |node: u32| self.writes.get(node).iter().any(|version| is_same_object(&version));
        both.filter(|_| has_written(*one) && has_written(*two)).copied().next()
    }

    fn why(&self, step: &Step, orders: &[ForcedOrder], name: &dyn Fn(Node) -> String) -> String {
        let (one, two) = (name(step.from), name(step.to));
        let value = |version: Version| explanation::value(self.versions[version as usize].value);
        match step.how {
            Dependency::Session => {
                let client = self.history.operation(OperationId(step.from)).client;
                format!("{client} made {one} before {two}")
            }
            Dependency::RealTime => {
                let ended = self.history.operation(OperationId(step.from)).completed;
                let ended = ended.map(|stamp| format!(" at {}", explanation::at(stamp.at)));
                format!("it ended{}, before {two} began", ended.unwrap_or_default())
            }
            Dependency::Wr(version) => {
                let (key, last) = (self.key_of(version), value(version));
                let is_last = self.reads.get(step.to).contains(&version);
                match self.is_list(version) {
                    true if is_last => {
                        format!("{two} read {key}, whose last element was {last} of {one}")
                    }
                    true => format!("{two} read {key}, which had {last} of {one}"),
                    false => format!("{two} read {key}={last}, which {one} wrote"),
                }
            }
            Dependency::Superseded { reader, read } => {
                let (key, seen) = (self.key_of(read), value(read));
                let other = value(self.version_by(step.from, read));
                format!(
                    "{} read {key}={seen} of {two} and not {key}={other} of {one}",
                    name(reader)
                )
            }
            Dependency::Overwritten(version) => {
                let (key, own) = (self.key_of(version), value(self.version_by(step.from, version)));
                let seen = match self.reads.get(step.from).contains(&version) {
                    true => format!("{key}={}", value(version)),
                    false => format!("a value of {key}"),
                };
                format!("{one} wrote {key}={own} and then read {seen}, which {two} wrote")
            }
            Dependency::Rw(version) => {
                let (key, next) = (self.key_of(version), value(version));
                if self.is_list(version) {
                    return format!("{one} read {key} without {next}, which {two} appended");
                }
                let earlier = self
                    .earlier(step, version, orders)
                    .and_then(|earlier| self.versions[earlier as usize].value);
                match earlier {
                    None => format!("{one} found {key} absent, and {two} wrote {key}={next}"),
                    Some(seen) => {
                        format!("{one} read {key}={seen}, which is older than {next} of {two}")
                    }
                }
            }
            Dependency::Ww(version) => {
                let (key, next) = (self.key_of(version), value(version));
                let earlier = self.earlier(step, version, orders);
                let earlier = earlier.map_or_else(|| "a value".to_string(), value);
                if !self.is_list(version) {
                    return format!("{key}={earlier} of {one} is older than {next} of {two}");
                }
                let object = &self.objects[self.versions[version as usize].object as usize];
                if !object.order[..object.known].contains(&version) {
                    return format!(
                        "{two} appended {next} to {key}, which no read contains, and the longest read \
                         ends with {earlier} of {one}"
                    );
                }
                // The order of the appends comes from the longest read.
                let by = object.read_by().expect("a read has the order");
                let saw = name(by.0);
                format!("{saw} read {key} with {earlier} of {one} directly before {next} of {two}")
            }
        }
    }

    /// Returns the version that `node` wrote to the object of `version`.
    fn version_by(&self, node: Node, version: Version) -> Version {
        let object = |version: Version| self.versions[version as usize].object;
        let own = self.writes.get(node).iter().rfind(|own| object(**own) == object(version));
        *own.expect("both transactions of the dependency wrote the object")
    }

    fn is_list(&self, version: Version) -> bool {
        self.objects[self.versions[version as usize].object as usize].is_list
    }

    /// Returns the version before `later` that the source of the dependency wrote or read.
    fn earlier(&self, step: &Step, later: Version, orders: &[ForcedOrder]) -> Option<Version> {
        let theirs = match step.how {
            Dependency::Rw(_) => self.reads.get(step.from),
            _ => self.writes.get(step.from),
        };

        let is_used =
            |order: &&ForcedOrder| order.later == later && theirs.contains(&order.earlier);
        if let Some(forced) = orders.iter().find(is_used) {
            return Some(forced.earlier);
        }

        let before = self.object_of(later).order.iter().take_while(|version| **version != later);
        before.filter(|version| theirs.contains(version)).last().copied()
    }

    /// Summarizes a cycle in one clause: "c4 missed x=2 of c1, which had ended before".
    pub(super) fn brief(&self, cycle: &Cycle) -> String {
        let client = |node: u32| self.history.operation(OperationId(node)).client;
        let is_rw = |step: &Step| matches!(step.how, Dependency::Rw(_));
        if cycle.is_by_cases || !cycle.orders.is_empty() && !cycle.steps.iter().any(is_rw) {
            return "the answers fit no order in which the values were written".to_string();
        }
        let missed = cycle.steps.iter().find_map(|step| match step.how {
            Dependency::Rw(version) => Some((*step, version)),
            Dependency::Superseded { reader, read } => {
                let step = Step { from: reader, to: step.from, ..*step };
                Some((step, self.version_by(step.to, read)))
            }
            _ => None,
        });
        let Some((step, version)) = missed else {
            let has = |how: fn(&Dependency) -> bool| cycle.steps.iter().any(|step| how(&step.how));
            let kind = match has(|how| matches!(how, Dependency::Wr(_))) {
                _ if cycle.steps.is_empty() => cycle.kind,
                true => AnomalyKind::G1c,
                false => AnomalyKind::G0,
            };
            let order = match () {
                () if has(|how| *how == Dependency::RealTime) => ", with the order of time",
                () if has(|how| *how == Dependency::Session) => ", with the order of a session",
                () => "",
            };
            return format!("{}{order}", kind.meaning());
        };
        let value = self.versions[version as usize].value.unwrap_or(Value(0));
        let key = self.key_of(version);
        let [one, two] = [client(step.from), client(step.to)];
        let (missed, wrote) = match self.is_list(version) {
            true => (format!("{one} missed {value} in {key}"), "appended"),
            false => (format!("{one} missed {key}={value}"), "written"),
        };
        let is_pair = cycle.steps.len() == 2 && cycle.reasons.is_empty();
        let back = cycle.steps.iter().find(|back| back.from == step.to).map(|back| back.how);
        match back.filter(|_| is_pair) {
            Some(Dependency::RealTime) => {
                format!("{missed}, which {two} had {wrote} before {one} began")
            }
            Some(Dependency::Session) => format!("{missed}, which it had {wrote} itself before"),
            _ if one == two => format!("{missed}, which it had {wrote} itself"),
            _ => format!("{missed}, which {two} had {wrote}"),
        }
    }
}
