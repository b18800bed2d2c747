//! Decides which faults may be active on one node at the same time, and coordinates them.
//!
//! Each fault holds a [`Resource`] on its nodes, and has to wait if that resource is taken. For
//! example, a partition and a pause can share n1, but a second pause must wait until the first one
//! heals.
//!
//! There is one exception: a kill may hit a node that another fault has paused or is starting. The
//! other fault then stops acting on that node, and takes its evidence from the node's state just
//! before the kill. A crash or error injected at a system call takes over a node in the same way,
//! even during a shutdown.
//!
//! A fault on a node also acts on its sidecars, so faults on a node and on its sidecar wait for
//! each other, even if one of them is a kill.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{FaultId, OnData};
use splitbrain_testbed::{NodeChange, ProcessInfo, Testbed};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, watch};

use super::schedule::{End, PlannedFault};
use super::trigger::EventKind;
use super::{ResolvedFault, Skip};

/// The part of a node that a fault holds while it is active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Resource {
    /// The links. Any number of faults can share them, because the proxies combine their effects.
    Links,
    /// The disk's speed.
    DiskSpeed,
    /// The processes, which the fault pauses and resumes.
    Scheduling,
    /// The processes, which the fault terminates and restarts.
    Processes,
    /// The processes and the disk.
    ProcessesAndDisk,
    /// The processes, the disk and the links.
    #[default]
    Node,
    /// The whole node, which a fault can take even while a network fault is active on it.
    NodeAndFreeLinks,
    /// The clocks. Clock faults prove their effect independently of all other faults.
    Clock,
    /// The target's operator tasks, which are meant to overlap with other kinds of fault.
    Task,
    /// The list of members, which can change under any other kind of fault.
    Membership,
}

impl Resource {
    /// Returns whether a fault that holds this resource may terminate and start processes.
    pub fn includes_processes(self) -> bool {
        use Resource::{Node, NodeAndFreeLinks, Processes, ProcessesAndDisk};
        matches!(self, Processes | ProcessesAndDisk | Node | NodeAndFreeLinks)
    }

    /// Returns whether faults on these two resources can affect each other. If not, a fault treats
    /// the other fault's nodes as healthy.
    fn affected_by(self, other: Resource) -> bool {
        let is_independent =
            |resource| matches!(resource, Resource::Clock | Resource::Task | Resource::Membership);
        self == other || !is_independent(self) && !is_independent(other)
    }

    /// Returns whether a fault that needs this resource must wait for one that holds `held`.
    pub fn is_excluded_by(self, held: Resource) -> bool {
        use Resource::{DiskSpeed, Links, Node, NodeAndFreeLinks, Processes, Scheduling};
        match (self, held) {
            _ if !self.affected_by(held) => false,
            (Node, _) | (_, Node | NodeAndFreeLinks) => true,
            (Links, _) | (_, Links) => false,
            (DiskSpeed, Scheduling | Processes) | (Scheduling | Processes, DiskSpeed) => false,
            _ => true,
        }
    }
}

/// What a planned fault asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    id: FaultId,
    resource: Resource,
    kills: bool,
    /// Whether the fault interrupts a held system call with a kill or an error. The call proves
    /// that the node is running.
    interrupts_call: bool,
    destroys_data: bool,
    is_optional: bool,
    /// Whether the fault lasts until another one is healed.
    awaits_heal: bool,
    /// `None` unless the fault starts at a fixed time.
    planned: Option<PlannedPeriod>,
}

/// A fault's planned start, and its latest planned end.
#[derive(Clone, Copy, Debug)]
struct PlannedPeriod {
    start: Time,
    end: Time,
}

impl Claim {
    pub(super) fn for_fault(fault: &PlannedFault) -> Claim {
        let needs = fault.fault.needs();
        let is_at_call =
            fault.start.trigger().is_some_and(|trigger| trigger.event.call().is_some());
        let period = |start: Time| PlannedPeriod { start, end: start.plus(fault.end.longest()) };
        Claim {
            id: fault.id,
            resource: needs.resource(),
            kills: needs.kills,
            interrupts_call: is_at_call && (needs.kills || needs.fails_call),
            destroys_data: needs.data.is_some_and(OnData::is_destructive),
            is_optional: fault.optional,
            awaits_heal: matches!(&fault.end, End::Until { condition, .. }
                if condition.trigger.as_ref().is_some_and(|it| it.event == EventKind::FaultHealed)),
            planned: fault.fixed_start().map(period),
        }
    }

    fn is_planned_after(&self, holder: &Holder) -> bool {
        self.planned.zip(holder.claim.planned).is_some_and(|(own, other)| own.start >= other.end)
    }

    /// Returns whether this fault must wait for `holder`'s victim to recover its data, so that we
    /// don't accidentally destroy two copies at once. A suite can still overlap two destructive
    /// faults on purpose.
    fn awaits_recovery_of(&self, holder: &Holder) -> bool {
        let is_later = holder.is_healing || self.is_planned_after(holder);
        self.destroys_data && holder.claim.destroys_data && is_later
    }

    /// Returns whether this fault has to wait for `holder` before it can hit `node`.
    fn waits_for(&self, holder: &Holder, node: NodeId) -> bool {
        // A mix guarantees that its faults run one after another, even if a heal is slow.
        if self.is_optional && self.is_planned_after(holder) {
            return true;
        }

        let may_take_over = (self.kills && holder.killable.contains(&node))
            || (self.interrupts_call && holder.gives_up(node));
        self.resource.is_excluded_by(holder.claim.resource) && !may_take_over
    }
}

/// An active fault.
struct Holder {
    claim: Claim,
    nodes: BTreeSet<NodeId>,
    is_healing: bool,
    /// Whether another fault has ever been active on one of this fault's nodes.
    has_overlapped: bool,
    /// The nodes that this fault has paused or started.
    killable: BTreeSet<NodeId>,
    /// The nodes that this fault has asked to shut down.
    stopping: BTreeSet<NodeId>,
    /// The nodes that another fault killed. They are no longer in `nodes`.
    killed: BTreeMap<NodeId, Killed>,
}

impl Holder {
    /// Returns whether another fault can take `node` from this one.
    fn gives_up(&self, node: NodeId) -> bool {
        self.killable.contains(&node) || self.stopping.contains(&node)
    }

    /// Returns whether `other` is another fault that affects one of the same nodes.
    fn overlaps(&self, other: &Holder) -> bool {
        self.claim.id != other.claim.id
            && self.claim.resource.affected_by(other.claim.resource)
            && !self.nodes.is_disjoint(&other.nodes)
    }

    /// Finds a process held by this fault that is either `process`'s sidecar or its parent node.
    fn find_sidecar_or_parent(&self, process: NodeId, testbed: &dyn Testbed) -> Option<NodeId> {
        let is_related = |held: NodeId| {
            testbed.layout().parent(held) == process || testbed.layout().parent(process) == held
        };
        self.nodes.iter().copied().find(|&held| held != process && is_related(held))
    }
}

/// A node's state just before another fault killed it.
#[derive(Clone)]
struct Killed {
    by: FaultId,
    process: Option<ProcessInfo>,
    processes: Vec<ProcessInfo>,
}

type Holders = BTreeMap<FaultId, Holder>;

/// The nodes that other faults hold, from one fault's point of view.
pub(super) struct Occupied {
    /// The nodes that are under a fault.
    pub(super) faulted: BTreeSet<NodeId>,
    /// The faulted nodes that this fault cannot hit right now.
    pub(super) reserved: BTreeSet<NodeId>,
}

impl Occupied {
    /// Works out which nodes are occupied, from the point of view of `claim`'s fault.
    fn for_claim(claim: Claim, holders: &Holders) -> Occupied {
        let mut faulted = BTreeSet::new();
        let mut reserved = BTreeSet::new();
        for holder in holders.values() {
            if !claim.resource.affected_by(holder.claim.resource) {
                continue;
            }
            for &node in &holder.nodes {
                faulted.insert(node);
                if claim.waits_for(holder, node) {
                    reserved.insert(node);
                }
            }
        }
        Occupied { faulted, reserved }
    }
}

/// A run's active faults, and the nodes they hold.
#[derive(Default)]
pub(super) struct Reservations {
    holders: watch::Sender<Holders>,
    /// One lock per node, so that a kill can't race with another fault that is starting or
    /// signalling the node.
    locks: Mutex<BTreeMap<NodeId, Arc<AsyncMutex<()>>>>,
}

impl Reservations {
    /// Resolves a fault and reserves its nodes atomically, so that no other fault can take them in
    /// between.
    pub(super) fn reserve(
        self: &Arc<Self>,
        claim: Claim,
        testbed: &dyn Testbed,
        choose: impl FnOnce(&Occupied) -> Result<ResolvedFault, Skip>,
    ) -> Result<ResolvedFault, Skip> {
        let mut chosen = None;
        self.holders.send_if_modified(|holders| {
            chosen.insert(add_holder(holders, claim, testbed, choose)).is_ok()
        });
        let fault = chosen.expect("the closure has run")?;

        let reservation = Some(Reservation { all: self.clone(), claim });
        Ok(ResolvedFault { reservation, ..fault })
    }

    /// Returns a future that ends at the first change after this call.
    pub(super) fn next_change(&self) -> impl Future<Output = ()> + use<> {
        let mut holders = self.holders.subscribe();
        async move { _ = holders.changed().await }
    }

    /// Releases a fault's nodes.
    pub(super) fn release(&self, id: FaultId) {
        self.holders.send_modify(|holders| drop(holders.remove(&id)));
    }

    /// Records that a fault has started healing.
    pub(super) fn begin_heal(&self, id: FaultId) {
        self.update(id, |holder| holder.is_healing = true);
    }

    /// Gives up on a fault that couldn't be healed, and keeps other faults away from its nodes.
    pub(super) fn abandon(&self, id: FaultId) {
        self.update(id, |holder| {
            if holder.claim.resource.affected_by(Resource::Node) {
                holder.claim.resource = Resource::Node;
            }
            holder.is_healing = true;
            holder.killable.clear();
            holder.stopping.clear();
        });
    }

    fn update(&self, id: FaultId, change: impl FnOnce(&mut Holder)) {
        self.holders.send_modify(|holders| {
            if let Some(holder) = holders.get_mut(&id) {
                change(holder);
            }
        });
    }
}

/// Reserves nodes for a fault that is about to start, by adding it to the active faults in
/// `holders`. `claim` says which resource the fault needs, and `choose` picks its victims given the
/// occupied nodes.
///
/// Returns the fault with its victims, or a [`Skip`] if `choose` finds none or they are not free
/// yet.
fn add_holder(
    holders: &mut Holders,
    claim: Claim,
    testbed: &dyn Testbed,
    choose: impl FnOnce(&Occupied) -> Result<ResolvedFault, Skip>,
) -> Result<ResolvedFault, Skip> {
    if let Some(holder) = holders.values().find(|holder| claim.awaits_recovery_of(holder)) {
        let earlier = holder.claim.id.0;
        return Err(Skip::wait(format!(
            "the node that lost data in fault {earlier} has not caught up"
        )));
    }

    let occupied = Occupied::for_claim(claim, holders);
    let fault = choose(&occupied)?;
    if let Some(node) = fault.reserves.iter().find(|node| occupied.reserved.contains(node)) {
        return Err(Skip::wait(format!("{node} already has an active fault")));
    }
    check_sidecars(holders, claim, &fault.reserves, testbed)?;

    let mut added = Holder {
        claim,
        nodes: fault.reserves.iter().copied().collect(),
        is_healing: false,
        has_overlapped: false,
        killable: BTreeSet::new(),
        stopping: BTreeSet::new(),
        killed: BTreeMap::new(),
    };
    // Some faults can share a node, such as a partition and a pause. Record the overlap on both.
    for holder in holders.values_mut() {
        if holder.overlaps(&added) {
            holder.has_overlapped = true;
            added.has_overlapped = true;
        }
    }
    holders.insert(claim.id, added);
    Ok(fault)
}

/// Makes a fault wait if another fault holds the sidecar or parent node of any process in `wanted`.
fn check_sidecars(
    holders: &Holders,
    claim: Claim,
    wanted: &[NodeId],
    testbed: &dyn Testbed,
) -> Result<(), Skip> {
    let excludes = |holder: &&Holder| claim.resource.is_excluded_by(holder.claim.resource);
    for holder in holders.values().filter(excludes) {
        for &process in wanted {
            if let Some(held) = holder.find_sidecar_or_parent(process, testbed) {
                let reason =
                    format!("another fault is active on {held}, which runs with {process}");
                return Err(Skip::wait(reason));
            }
        }
    }
    Ok(())
}

/// One fault's handle to the [`Reservations`].
pub(super) struct Reservation {
    all: Arc<Reservations>,
    claim: Claim,
}

impl Reservation {
    /// Changes a node, unless another fault has killed it.
    pub(super) async fn change(
        &self,
        testbed: &dyn Testbed,
        node: NodeId,
        change: NodeChange,
    ) -> anyhow::Result<()> {
        match change {
            NodeChange::Restart => {
                self.apply(testbed, node, NodeChange::Start).await?;
                self.await_ready(testbed, node, NodeChange::AwaitReady).await
            }
            NodeChange::AwaitReady | NodeChange::Revive => {
                self.await_ready(testbed, node, change).await
            }
            // Don't take the node's lock, so that a crash can interrupt the shutdown.
            NodeChange::Terminate if self.claim.resource == Resource::Processes => {
                self.all.update(self.claim.id, |own| _ = own.stopping.insert(node));
                tokio::select! {
                    biased;
                    () = self.await_kills(std::slice::from_ref(&node)) => Ok(()),
                    result = testbed.change(node, change) => result,
                }
            }
            _ => self.apply(testbed, node, change).await,
        }
    }

    /// Applies a change that does not wait for the node to become ready.
    async fn apply(
        &self,
        testbed: &dyn Testbed,
        node: NodeId,
        change: NodeChange,
    ) -> anyhow::Result<()> {
        let _guard = self.lock(node).await;
        if self.is_killed(node) {
            return Ok(());
        }

        let Claim { resource, kills, .. } = self.claim;
        match change {
            NodeChange::Kill | NodeChange::Leave => self.take_over(testbed, node).await,
            NodeChange::ExpectExit if self.claim.interrupts_call => {
                self.take_over(testbed, node).await
            }
            // Allow kills before we start the node, because its very first system call may trigger
            // one.
            NodeChange::Start if kills || resource == Resource::Processes => {
                self.allow_kill(&[node]);
            }
            _ => {}
        }
        testbed.change(node, change).await
    }

    /// Takes `node` over from any fault that has paused, stopped or started it.
    async fn take_over(&self, testbed: &dyn Testbed, node: NodeId) {
        let by = self.claim.id;
        let gives_way = |holder: &Holder| holder.claim.id != by && holder.gives_up(node);
        if !self.all.holders.borrow().values().any(gives_way) {
            return;
        }

        let process = testbed.process(node).await;
        let processes = testbed.processes(node).await;
        let killed = Killed { by, process, processes };
        self.all.holders.send_modify(|holders| {
            for holder in holders.values_mut().filter(|holder| gives_way(holder)) {
                holder.nodes.remove(&node);
                holder.killable.remove(&node);
                holder.stopping.remove(&node);
                holder.killed.insert(node, killed.clone());
            }
        });
    }

    /// Applies a change that waits until `node` is ready, or until another fault kills it.
    async fn await_ready(
        &self,
        testbed: &dyn Testbed,
        node: NodeId,
        change: NodeChange,
    ) -> anyhow::Result<()> {
        let result = tokio::select! {
            biased;
            () = self.await_kills(std::slice::from_ref(&node)) => Ok(()),
            result = self.change_with_retry(testbed, node, change) => result,
        };
        if self.is_killed(node) { Ok(()) } else { result }
    }

    /// Applies a change that waits until `node` is ready. If the node runs but doesn't become
    /// ready, and another fault may be the cause, we retry once after that fault starts healing.
    async fn change_with_retry(
        &self,
        testbed: &dyn Testbed,
        node: NodeId,
        change: NodeChange,
    ) -> anyhow::Result<()> {
        let first = testbed.change(node, change.clone()).await;
        let has_overlapped = self.read(|own| own.has_overlapped);
        if first.is_ok() || !has_overlapped || testbed.process(node).await.is_none() {
            return first;
        }

        // Many stores don't respond until they can reach a majority. We shouldn't blame them for
        // that.
        self.await_other_faults().await;
        testbed.change(node, change).await
    }

    /// Returns `node`'s main process. If another fault killed the node, returns the process from
    /// just before the kill.
    pub(super) async fn process(&self, testbed: &dyn Testbed, node: NodeId) -> Option<ProcessInfo> {
        let _guard = self.lock(node).await;
        match self.read(|own| own.killed.get(&node).cloned()) {
            Some(killed) => killed.process,
            None => testbed.process(node).await,
        }
    }

    /// Returns all of `node`'s processes. If another fault killed the node, returns the processes
    /// from just before the kill.
    pub(super) async fn processes(&self, testbed: &dyn Testbed, node: NodeId) -> Vec<ProcessInfo> {
        let _guard = self.lock(node).await;
        match self.read(|own| own.killed.get(&node).cloned()) {
            Some(killed) => killed.processes,
            None => testbed.processes(node).await,
        }
    }

    /// Returns whether no other fault is active anywhere.
    pub(super) fn is_alone(&self) -> bool {
        self.all
            .holders
            .borrow()
            .values()
            .all(|holder| holder.is_healing || holder.claim.id == self.claim.id)
    }

    /// Returns whether another fault is active that will end by itself, and not with a heal such as ours.
    pub(super) fn is_worth_waiting(&self) -> bool {
        let holders = self.all.holders.borrow();
        let mut others = holders.values().filter(|holder| holder.claim.id != self.claim.id);
        others.any(|holder| !holder.is_healing && !holder.claim.awaits_heal)
    }

    /// Lets other faults kill `nodes`.
    pub(super) fn allow_kill(&self, nodes: &[NodeId]) {
        self.all.update(self.claim.id, |own| own.killable.extend(nodes));
    }

    /// Returns whether another fault has killed `node`.
    pub(super) fn is_killed(&self, node: NodeId) -> bool {
        self.read(|own| own.killed.contains_key(&node))
    }

    /// Returns the nodes that other faults killed, each with the fault that killed it.
    pub(super) fn kills(&self) -> Vec<(NodeId, FaultId)> {
        self.read(|own| own.killed.iter().map(|(node, killed)| (*node, killed.by)).collect())
    }

    /// Waits until other faults have killed all of `nodes`. Never returns if `nodes` is empty.
    pub(super) async fn await_kills(&self, nodes: &[NodeId]) {
        let is_killed = |own: &Holder| nodes.iter().all(|node| own.killed.contains_key(node));
        self.wait_for(|own, _| !nodes.is_empty() && is_killed(own)).await;
    }

    /// Waits until every other fault on this fault's nodes has started healing.
    async fn await_other_faults(&self) {
        self.wait_for(|own, all| {
            all.values().all(|other| other.is_healing || !own.overlaps(other))
        })
        .await;
    }

    /// Waits until `holds` returns true. It is given this fault and all active faults.
    async fn wait_for(&self, holds: impl Fn(&Holder, &Holders) -> bool) {
        let mut holders = self.all.holders.subscribe();
        // This handle keeps the sender alive, so the wait cannot fail.
        let _ = holders.wait_for(|all| holds(&all[&self.claim.id], all)).await;
    }

    fn read<T>(&self, get: impl FnOnce(&Holder) -> T) -> T {
        get(&self.all.holders.borrow()[&self.claim.id])
    }

    async fn lock(&self, node: NodeId) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.all.locks.lock();
            Arc::clone(locks.entry(node).or_default())
        };
        lock.lock_owned().await
    }
}
