//! How a workload uses a store, and keys of the same shape that the workload cannot see.

use splitbrain_history::Kind;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, RequestKey,
};
use splitbrain_history::seed::Seed;
use splitbrain_workloads::WorkloadSpec;

/// The number of generated operations that serve as examples. Each has its own client, and the
/// first 1000 clients of a workload may all be watchers.
const EXAMPLES: u32 = 1_100;

/// The shortest time to live of a trial's lock, which must outlast three requests.
const TTL_MIN_MS: u32 = 2_000;

/// The operations that trials must cover.
pub(in crate::run) struct Usage {
    kinds: Vec<OpKind>,
    capabilities: Vec<Capability>,
    /// The levels of reads, beginning with the ordinary one.
    levels: Vec<Consistency>,
    examples: Vec<Op>,
    /// Whether the description is one of ours. An empty context is then no typo in a pointer, but a
    /// setting that tracks no causality.
    pub is_shipped: bool,
}

impl Usage {
    /// Returns what a run of `workload` sends, including its final reads.
    pub(in crate::run) fn for_workload(
        workload: &WorkloadSpec,
        seed: Seed,
        reads_locally: bool,
    ) -> Usage {
        let mut generator = workload.generator(seed);
        let examples: Vec<Op> =
            (0..EXAMPLES).filter_map(|client| generator.next(ClientId(client))).collect();

        let mut kinds = workload.kinds();
        if workload.kind() == Kind::Set {
            kinds.push(OpKind::List);
        }

        let levels = read_levels(&examples, reads_locally);
        Usage { kinds, capabilities: workload.needs(), levels, examples, is_shipped: false }
    }

    /// Returns the usage for a client whose workload is not known.
    pub(in crate::run) fn unknown() -> Usage {
        Usage {
            kinds: Vec::new(),
            capabilities: Vec::new(),
            levels: vec![Consistency::Linearizable],
            examples: Vec::new(),
            is_shipped: false,
        }
    }

    pub(in crate::run) fn has(&self, kind: OpKind) -> bool {
        self.kinds.contains(&kind)
    }

    pub(in crate::run) fn needs(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    pub(in crate::run) fn levels(&self) -> impl Iterator<Item = Consistency> {
        self.levels.iter().copied()
    }

    /// Returns a key of the workload, if possible one that an operation of `kind` names.
    pub(in crate::run) fn key(&self, kind: OpKind) -> Key {
        let of_kind = self.examples.iter().filter(|op| op.kind() == kind);
        let mut keys = of_kind.chain(&self.examples).flat_map(Op::keys);
        keys.next().cloned().unwrap_or_else(|| Key::new("k0"))
    }

    /// Returns a time to live for locks. Stores limit it, so it is close to the workload's.
    pub(in crate::run) fn ttl_ms(&self) -> u32 {
        let own = self.examples.iter().find_map(|op| match op {
            Op::Acquire { ttl_ms, .. } => Some(*ttl_ms),
            _ => None,
        });
        own.unwrap_or(0).max(TTL_MIN_MS)
    }
}

/// Returns the levels at which a run reads, each once and beginning with the ordinary one.
fn read_levels(examples: &[Op], reads_locally: bool) -> Vec<Consistency> {
    let mut levels = vec![Consistency::Linearizable];
    for op in examples {
        if let Op::Read { consistency, .. } = op
            && !levels.contains(consistency)
        {
            levels.push(*consistency);
        }
    }

    if reads_locally && !levels.contains(&Consistency::Local) {
        levels.push(Consistency::Local);
    }
    levels
}

/// The names of one attempt at a trial. A late write of an earlier attempt cannot reach them.
pub(in crate::run) struct Scratch<'a> {
    pub usage: &'a Usage,
    pub attempt: u32,
}

impl Scratch<'_> {
    /// Returns a key of the workload behind a prefix: `preflight1as/007` for `s/007`. It has no
    /// punctuation that the workload's keys lack. `label` tells the keys of an attempt apart.
    pub(in crate::run) fn key(&self, label: char, kind: OpKind) -> Key {
        Key::new(format!("preflight{}{label}{}", self.attempt, self.usage.key(kind)))
    }

    /// Returns the first or second lock holder of the attempt. No client has such a high number.
    pub(in crate::run) fn holder(&self, index: u32) -> ClientId {
        ClientId(1_000_000_000 + 2 * self.attempt + index)
    }

    /// Returns an idempotency key above those of any workload.
    pub(in crate::run) fn request(&self) -> RequestKey {
        RequestKey(1_000_000_000 + u64::from(self.attempt))
    }
}
