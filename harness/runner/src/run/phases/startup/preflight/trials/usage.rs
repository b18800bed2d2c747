//! Works out how a workload uses a store, and makes similar-looking keys that the workload can't
//! see.

use splitbrain_history::Kind;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, RequestKey,
};
use splitbrain_history::seed::Seed;
use splitbrain_workloads::WorkloadSpec;
use splitbrain_workloads::request_keys::Sender;

/// How many example operations we generate. Each has its own client, and a workload's first 1000
/// clients may all be watchers.
const EXAMPLES: u32 = 1_100;

/// The minimum time to live for a trial's lock, which must outlast three requests.
const TTL_MIN_MS: u32 = 2_000;

/// The operations that trials must cover.
pub(crate) struct Usage {
    kinds: Vec<OpKind>,
    capabilities: Vec<Capability>,
    /// The read consistency levels, starting with the default one.
    levels: Vec<Consistency>,
    examples: Vec<Op>,
    /// The range for the trials' idempotency keys, if the workload uses such keys.
    sender: Option<Sender>,
    /// Whether the target ships with Splitbrain. If so, an empty context isn't caused by a typo in
    /// a pointer, but by a setting that doesn't track causality.
    pub is_shipped: bool,
}

impl Usage {
    /// Returns what a run of `workload` sends, including its final reads.
    pub(crate) fn for_workload(workload: &WorkloadSpec, seed: Seed, reads_locally: bool) -> Usage {
        let mut generator = workload.generator(seed);
        let examples: Vec<Op> =
            (0..EXAMPLES).filter_map(|client| generator.next(ClientId(client))).collect();

        let mut kinds = workload.kinds();
        if workload.kind() == Kind::Set {
            kinds.push(OpKind::List);
        }

        let levels = read_levels(&examples, reads_locally);
        let sender = Sender::for_preflight(&workload.kind());
        Usage { kinds, capabilities: workload.needs(), levels, examples, sender, is_shipped: false }
    }

    /// Returns the usage for a client whose workload is not known.
    pub(crate) fn unknown() -> Usage {
        Usage {
            kinds: Vec::new(),
            capabilities: Vec::new(),
            levels: vec![Consistency::Linearizable],
            examples: Vec::new(),
            sender: None,
            is_shipped: false,
        }
    }

    pub(crate) fn has(&self, kind: OpKind) -> bool {
        self.kinds.contains(&kind)
    }

    pub(crate) fn needs(&self, capability: Capability) -> bool {
        self.capabilities.contains(&capability)
    }

    pub(crate) fn levels(&self) -> impl Iterator<Item = Consistency> {
        self.levels.iter().copied()
    }

    /// Returns one of the workload's keys, preferably one used by an operation of this `kind`.
    pub(crate) fn key(&self, kind: OpKind) -> Key {
        let same_kind = self.examples.iter().filter(|op| op.kind() == kind);
        let mut keys = same_kind.chain(&self.examples).flat_map(Op::keys);
        keys.next().cloned().unwrap_or_else(|| Key::new("k0"))
    }

    /// Returns a time to live for locks. Stores restrict the range, so we stay close to the
    /// workload's value.
    pub(crate) fn ttl_ms(&self) -> u32 {
        let own = self.examples.iter().find_map(|op| match op {
            Op::Acquire { ttl_ms, .. } => Some(*ttl_ms),
            _ => None,
        });
        own.unwrap_or(0).max(TTL_MIN_MS)
    }
}

/// Returns the distinct consistency levels that a run reads at, starting with the default one.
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

/// Generates unique names for one trial attempt, so that a late write from an earlier attempt can't
/// interfere.
pub(crate) struct Scratch<'a> {
    pub usage: &'a Usage,
    pub attempt: u32,
}

impl Scratch<'_> {
    /// Returns a workload key with a prefix, such as `preflight1as/007` for `s/007`. The prefix
    /// adds no punctuation, so any store that accepts the workload's keys accepts this too. `label`
    /// distinguishes keys within an attempt.
    pub(crate) fn key(&self, label: char, kind: OpKind) -> Key {
        Key::new(format!("preflight{}{label}{}", self.attempt, self.usage.key(kind)))
    }

    /// Returns this attempt's first or second lock holder. No real client has an ID this high.
    pub(crate) fn holder(&self, index: u32) -> ClientId {
        ClientId(1_000_000_000 + 2 * self.attempt + index)
    }

    /// Returns this attempt's idempotency key, if the workload uses such keys.
    pub(crate) fn request(&self) -> Option<RequestKey> {
        self.usage.sender.map(|sender| sender.key(self.attempt))
    }
}
