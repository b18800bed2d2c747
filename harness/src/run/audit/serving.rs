//! Finds out whether the healed cluster serves what it served before: each kind of operation, each node
//! and each key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::OnceLock;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use splitbrain_reports::measure::Window;
use splitbrain_reports::record::{
    Event, FaultStep, KeyReads, KnownBug, ProbeScope, Probed, Purpose, Serving, Settling,
};
use splitbrain_workloads::history::{History, Kind, Micros};
use splitbrain_workloads::operation::{Key, NodeId, Op, OpKind};
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::verdict::AnomalyKind;

use super::answers::FinalAnswers;
use super::effect::FIRST_VALUE;
use super::probe::{ProbeContext, Prober};
use super::read_back::WrittenKeys;
use super::requirements::{self, Refusals, Requirement};
use super::{elements, retry};
use crate::faults::Resource;
use crate::run::ActiveRun;

/// The number of clients that share the probes of keys.
const CLIENTS: usize = 4;

/// The number of failures that the event keeps.
const FAILURES_MAX: usize = 10;

/// The requirements of a run, in the order in which they are probed. A failure ends the probing, since it
/// would make the narrower requirements fail too.
#[derive(Default)]
struct Stages {
    /// The final reads that nodes answered differently. First, because a write could repair the key.
    differences: Vec<Requirement>,
    /// Each kind of operation, at any node.
    kinds: Vec<Requirement>,
    /// Each kind of operation at each node.
    nodes: Vec<Requirement>,
    /// The operations that last failed after the faults. Before `keys`, whose writes could repair a key
    /// that a node cannot read.
    last_failures: Vec<Requirement>,
    /// Reads of the elements of a set by their keys.
    elements: Vec<Requirement>,
    /// How much of the set `elements` covers, for the report.
    key_reads: Option<KeyReads>,
    /// Writes to each key, at any node.
    keys: Vec<Requirement>,
    /// Writes to each key at each node, if the store has no single leader.
    keys_at_nodes: Vec<Requirement>,
}

impl ActiveRun<'_> {
    /// Finds out whether the healed cluster serves again what it served in the load. Each requirement, such
    /// as "n2 serves reads", is tested with an operation, its probe, until it is met or time is up. The
    /// requirements come in stages, and the first stage that fails ends the probing.
    pub(super) async fn probe_serving(&self, settling: &Settling) -> anyhow::Result<Serving> {
        if let Settling::Never { .. } = settling {
            return Ok(Serving::Skipped("the cluster did not settle".to_string()));
        }

        let history = self.history_so_far().await?;
        let mut stages = self.requirements(&history);
        if stages.kinds.is_empty() {
            return Ok(Serving::Skipped("no operation of the load succeeded".to_string()));
        }

        // If the operator's own failover may remove a node for good, only the remaining nodes must serve.
        if self.may_lose_nodes() {
            stages.keep_only(&self.running_nodes().await);
        }

        // `differences` repeats the final reads that nodes answered differently. If the checkers already
        // find a lost write or a divergence, that is the explanation, and it is not reported twice.
        if !stages.differences.is_empty() && self.final_state_fails().await? {
            stages.differences.clear();
        }

        let probed = stages.summary();
        let context = self.probe_context(&history);
        let mut probers = self.probers(&context, &stages).await?;
        let flow = self.probe_stages(&mut probers, stages, &context).await;
        if let ControlFlow::Break(failed) = flow {
            return Ok(failed);
        }

        // All requirements were met in the end, but a probe may have read old data on the way. That counts
        // if the store promises current reads, and the checkers find no violation that explains it.
        if let Some(stale) = context.stale_read.get()
            && self.expects_current_reads(&history)
            && !self.final_state_fails().await?
        {
            return Ok(Serving::Stale(stale.clone()));
        }

        // If the audit may not write, it has probed only reads, which do not show that the cluster serves.
        if !self.may_write() {
            return Ok(Serving::Skipped("the description says `final-write: false`".to_string()));
        }
        Ok(Serving::Served(probed))
    }

    /// Probes one stage after the other, and breaks at the first that fails.
    async fn probe_stages(
        &self,
        probers: &mut [Prober<'_>],
        stages: Stages,
        context: &ProbeContext,
    ) -> ControlFlow<Serving> {
        self.probe_all(probers, stages.differences, context).await?;

        // The probes of kinds and nodes share keys, so several clients would disturb each other.
        self.probe_all(&mut probers[..1], stages.kinds, context).await?;
        self.probe_all(&mut probers[..1], stages.nodes, context).await?;

        self.probe_all(probers, stages.last_failures, context).await?;
        self.probe_all(probers, stages.elements, context).await?;

        let seed = self.plan.seed;
        for writes in rounds(stages.keys, seed).chain(rounds(stages.keys_at_nodes, seed)) {
            self.probe_all(probers, writes.clone(), context).await?;

            let reads = writes.iter().filter_map(|write| context.written().take_read_back(write));
            self.probe_all(probers, reads.collect(), context).await?;
        }
        ControlFlow::Continue(())
    }

    /// Derives from the history what the healed cluster must serve. That depends on the purpose of the run:
    ///
    /// - In every run, some node must serve each kind of operation.
    /// - Each key must accept writes, except in a canary, whose store is broken on purpose and may block
    ///   keys.
    /// - Only an ordinary test has the other requirements, above all those on single nodes. In the control
    ///   of a canary, the store may rightly take a node out of service to protect its data.
    fn requirements(&self, history: &History) -> Stages {
        let mut stages = Stages { kinds: requirements::of_kinds(history), ..Stages::default() };
        if self.plan.purpose != Purpose::Canary {
            stages.keys = requirements::of_keys(history);
        }
        if self.plan.purpose != Purpose::Test {
            return stages;
        }

        let faults = self.time_of_faults_or_end(history);
        stages.last_failures = requirements::of_last_failures(history, faults);
        // Nodes that answered a final read differently must now agree, if the promise requires that.
        if self.must_answer_alike(history) {
            stages.add_comparisons(&FinalAnswers::from_history(history));
        }

        // The elements of a set must be readable by their keys.
        if let Some((elements, left_out)) = self.key_reads(history) {
            stages.elements = elements;
            stages.key_reads = Some(left_out);
        }

        // Without a single leader, a key can be blocked at one node only.
        if !self.target.description().general.leaders.is_one() {
            stages.keys_at_nodes = requirements::of_keys_at_each_node(history, faults);
        }
        if self.target.client_nodes().len() > 1 {
            stages.nodes = requirements::of_nodes(history, faults);
        }
        stages
    }

    /// Without one leader, a write of unknown outcome may stay on some replicas only. If the promise allows
    /// that, two quorums can answer differently for ever.
    fn must_answer_alike(&self, history: &History) -> bool {
        let is_convergent = self.plan.consistency.is_some_and(|level| level.is_convergent())
            || history.header.kind == Kind::CounterWithoutSums;
        self.target.description().general.leaders.is_one() || !is_convergent
    }

    /// Returns whether a stale read of a probe breaks the promise, and cannot be one of the known bugs.
    fn expects_current_reads(&self, history: &History) -> bool {
        let explains_stale_read =
            |bug: &KnownBug| matches!(bug.anomaly, AnomalyKind::StaleRead | AnomalyKind::LostWrite);
        !self.is_weak(history) && !self.plan.known.iter().any(explains_stale_read)
    }

    /// Returns whether a read may rightly miss an acknowledged write.
    fn is_weak(&self, history: &History) -> bool {
        self.may_read_old_data() || history.header.kind == Kind::CounterWithoutSums
    }

    /// A weak promise lets a store order writes by their timestamps, which a wrong clock puts in the future.
    fn may_prefer_older_writes(&self) -> bool {
        let mut faults = self.plan.faults.iter();
        self.plan.consistency.is_some_and(|level| !level.is_strongest())
            && faults.any(|planned| planned.fault.needs().resource() == Resource::Clock)
    }

    /// Returns the time of the faults. In a run without any it is the end of the load, so that the audit is
    /// compared with the load.
    pub(super) fn time_of_faults_or_end(&self, history: &History) -> Window {
        self.time_of_faults().unwrap_or_else(|| {
            let load = history.operations.iter().filter(|operation| !operation.is_final);
            let end = load.map(|operation| operation.invoked.at).max().unwrap_or_default();
            Window { from: end, to: end }
        })
    }

    /// Returns the time from the first step of a fault to the last; `None` if there was none.
    pub(super) fn time_of_faults(&self) -> Option<Window> {
        let mut events = self.events.subscribe();
        let mut steps: Vec<Micros> = Vec::new();
        while let Ok(record) = events.try_recv() {
            if let Event::Fault { step: FaultStep::Requested { .. } | FaultStep::Healed, .. } =
                record.event
            {
                steps.push(record.us);
            }
        }

        Some(Window { from: *steps.first()?, to: *steps.last()? })
    }

    fn probe_context(&self, history: &History) -> ProbeContext {
        let ttl_ms = history.operations.iter().find_map(|operation| match operation.op {
            Op::Acquire { ttl_ms, .. } => Some(ttl_ms),
            _ => None,
        });

        let is_weak = self.is_weak(history);
        let reads_back = self.plan.purpose == Purpose::Test && !self.may_prefer_older_writes();
        let written =
            if reads_back { WrittenKeys::from_history(history) } else { WrittenKeys::default() };
        ProbeContext {
            next_value: AtomicI64::new(FIRST_VALUE),
            set: (history.header.kind == Kind::Set).then(|| elements::by_key(history)),
            ttl_ms,
            has_conflicts: is_weak && !self.target.description().general.leaders.is_one(),
            offers_create: self.target.description().offers_create(),
            written: Mutex::new(written),
            stale_read: OnceLock::new(),
        }
    }

    /// Creates the clients. Only the first one can probe watches.
    async fn probers<'a>(
        &self,
        context: &'a ProbeContext,
        stages: &Stages,
    ) -> anyhow::Result<Vec<Prober<'a>>> {
        let nodes = self.target.client_nodes();
        let has_watches = stages.kinds.iter().any(|probe| probe.example.kind() == OpKind::Watch);
        let mut watchers = self.connect(usize::from(has_watches), &nodes).await?;

        let clients = self.connect(CLIENTS, &nodes).await?.into_iter();
        Ok(clients.map(|connections| Prober::new(context, connections, watchers.pop())).collect())
    }

    /// Lets the clients share the requirements. Breaks with [`Serving::Failed`] if one is not met in time.
    async fn probe_all(
        &self,
        probers: &mut [Prober<'_>],
        mut requirements: Vec<Requirement>,
        context: &ProbeContext,
    ) -> ControlFlow<Serving> {
        requirements.retain(|requirement| self.may_write() || !needs_write(requirement));

        // A new leader may restart the time to live of the locks that the load has left.
        let lock_expiry = 2 * Duration::from_millis(context.ttl_ms.unwrap_or(0).into());
        let recovery = self.plan.liveness.map_or(self.settle_timeout(), |bound| bound.duration());
        let from = self.clock.now();
        let timeout = || self.extended(recovery + lock_expiry, from);

        let mut failures = retry::until_done(probers, requirements, timeout).await;
        if failures.is_empty() {
            return ControlFlow::Continue(());
        }
        failures.truncate(FAILURES_MAX);
        ControlFlow::Break(Serving::Failed { from, to: self.clock.now(), failures })
    }
}

impl Stages {
    /// Removes the requirements of all other nodes.
    fn keep_only(&mut self, nodes: &[NodeId]) {
        let Stages { differences, nodes: of_nodes, last_failures, elements, keys_at_nodes, .. } =
            self;
        for stage in [differences, of_nodes, last_failures, elements, keys_at_nodes] {
            stage.retain(|requirement| match requirement.scope() {
                ProbeScope::Node(node) => nodes.contains(&node),
                ProbeScope::Kind | ProbeScope::Key => true,
            });
        }
    }

    /// Requires equal answers to each final read that a node answered differently, or failed to answer.
    fn add_comparisons(&mut self, answers: &FinalAnswers) {
        self.differences = answers.differences();
        for failure in std::mem::take(&mut self.last_failures) {
            match answers.as_comparison(&failure) {
                Some(comparison) => self.differences.push(comparison),
                None => self.last_failures.push(failure),
            }
        }
    }

    /// Returns how much the stages cover, for the report.
    fn summary(&self) -> Probed {
        let kinds: BTreeSet<OpKind> = self.kinds.iter().map(|probe| probe.example.kind()).collect();
        let compared = self.nodes.iter().filter(|probe| probe.refusals != Refusals::Unknown);
        let nodes: BTreeSet<ProbeScope> = compared.map(Requirement::scope).collect();
        let keys: BTreeSet<&Key> =
            self.keys.iter().flat_map(|probe| probe.example.keys()).collect();

        Probed {
            kinds: kinds.len() as u64,
            nodes: nodes.len() as u64,
            keys: keys.len() as u64,
            has_several_writes: by_key(self.keys.clone()).values().any(|writes| writes.len() > 1),
            key_reads: self.key_reads,
        }
    }
}

fn needs_write(requirement: &Requirement) -> bool {
    !requirement.example.is_read() || requirement.example.kind() == OpKind::Watch
}

/// Divides the probes of keys into rounds, so that each write can be read back before the next one to its key.
///
/// The first write to a key can repair it for the other kinds. So the kinds take turns in coming first, from
/// key to key, and the seed decides which begins.
fn rounds(writes: Vec<Requirement>, seed: Seed) -> impl Iterator<Item = Vec<Requirement>> {
    let offset = usize::from(seed.stream("probes").random::<u16>());

    let mut rounds = BTreeMap::<_, Vec<Requirement>>::new();
    for (index, ((scope, _), mut of_key)) in by_key(writes).into_iter().enumerate() {
        let first = (offset + index) % of_key.len();
        of_key.rotate_left(first);
        for (round, write) in of_key.into_iter().enumerate() {
            rounds.entry((scope, round)).or_default().push(write);
        }
    }
    rounds.into_values()
}

fn by_key(writes: Vec<Requirement>) -> BTreeMap<(ProbeScope, Key), Vec<Requirement>> {
    let mut by_key = BTreeMap::<_, Vec<Requirement>>::new();
    for write in writes {
        by_key.entry((write.scope(), write.example.key().clone())).or_default().push(write);
    }
    by_key
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::Value;

    use super::*;

    #[test]
    fn no_stage_probes_a_node_that_is_not_kept() {
        let write = Op::Write { key: Key::new("r0"), value: Value(1) };
        let kept = [ProbeScope::Key, ProbeScope::Node(NodeId(1))];
        let scopes = kept.into_iter().chain([ProbeScope::Node(NodeId(2))]);
        let all: Vec<Requirement> =
            scopes.map(|scope| Requirement::without_refusals(scope, write.clone())).collect();
        let mut stages = Stages {
            differences: all.clone(),
            nodes: all.clone(),
            last_failures: all.clone(),
            elements: all.clone(),
            keys_at_nodes: all,
            ..Stages::default()
        };

        stages.keep_only(&[NodeId(1)]);

        let Stages { differences, nodes, last_failures, elements, keys_at_nodes, .. } = stages;
        for stage in [differences, nodes, last_failures, elements, keys_at_nodes] {
            assert_eq!(Vec::from_iter(stage.iter().map(Requirement::scope)), kept);
        }
    }

    #[test]
    fn each_kind_of_write_reaches_a_key_first_for_some_seed() {
        let key = Key::new("r0");
        let writes = [Op::Write { key: key.clone(), value: Value(1) }, Op::Delete { key }];
        let writes = writes.map(|write| Requirement::without_refusals(ProbeScope::Key, write));

        let first = |seed| rounds(writes.to_vec(), Seed(seed)).next().unwrap()[0].example.kind();
        let kinds: BTreeSet<OpKind> = (0..20).map(first).collect();
        assert_eq!(kinds, [OpKind::Write, OpKind::Delete].into());
    }
}
