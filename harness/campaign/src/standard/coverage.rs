//! Makes sure that whatever a target declares is used under faults, or is listed as not tested.
//!
//! Some workloads can't run together. So a test without a preference of its own first takes the
//! workloads that use a feature which no earlier test has used, and then those that ran longest ago.
//! For example, if the previous test ran `register`, the next one runs `deletes` in its place.

use splitbrain_history::operation::Capability;
use splitbrain_record::{Obstacle, Untested};
use splitbrain_runner::suite::Run;
use splitbrain_targets::description::Description;
use splitbrain_workloads::WorkloadSpec;

use crate::subject::Variant;

/// The workloads in the tests with faults that are planned so far, once for each test.
#[derive(Clone, Default)]
pub(super) struct Coverage {
    workloads: Vec<WorkloadSpec>,
}

impl Coverage {
    pub(super) fn add(&mut self, run: &Run) {
        self.workloads.push(run.workload.clone());
        self.workloads.extend(run.alongside.iter().cloned());
    }

    /// Returns the workloads' names, in the order in which they first run.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        for workload in &self.workloads {
            if !names.iter().any(|name| name == workload.name()) {
                names.push(workload.name().to_string());
            }
        }
        names
    }

    pub(super) fn uses(&self, capability: Capability) -> bool {
        self.workloads.iter().any(|workload| workload.needs().contains(&capability))
    }

    /// Moves the workloads that the next test should prefer to the front.
    pub(super) fn prioritize(&self, candidates: &mut [WorkloadSpec]) {
        // The first test takes them as they are listed, which is by their importance.
        if self.workloads.is_empty() {
            return;
        }

        candidates.sort_by_cached_key(|candidate| {
            let is_familiar = candidate.needs().into_iter().all(|need| self.uses(need));
            let mut earlier = self.workloads.iter();
            (is_familiar, earlier.rposition(|earlier| earlier.name() == candidate.name()))
        });
    }

    /// Lists the `candidates` that no test runs, and says how to get them.
    pub(super) fn untested(&self, candidates: &[WorkloadSpec], variant: &Variant) -> Vec<Untested> {
        let names = self.names();
        let declared = variant.description.capabilities();
        let lacks = |workload: &WorkloadSpec| {
            let mut needs = workload.adapted(&declared).needs();
            needs.retain(|need| !declared.contains(need));
            needs
        };

        // A workload's last form needs the fewest operations.
        let forms = candidates.chunk_by(|form, next| form.name() == next.name());
        let mut left_out: Vec<&WorkloadSpec> = forms.filter_map(|forms| forms.last()).collect();
        left_out.retain(|workload| !names.iter().any(|name| name == workload.name()));

        // Transfers are batches too.
        if self.uses(Capability::Transaction) {
            left_out.retain(|workload| !matches!(workload, WorkloadSpec::Batch(_)));
        }

        // One reason for all of them keeps the screen short.
        let lacking = left_out.iter().map(|workload| (workload.name(), lacks(workload)));
        let undeclared = ask_for(lacking, &variant.description);

        let untested = |workload: &WorkloadSpec| {
            let why = match variant.check_workload(workload) {
                Err(_) if !lacks(workload).is_empty() => undeclared.clone(),
                Err(why) => why.to_string(),
                Ok(()) => "cannot run beside the other workloads".to_string(),
            };
            let name = workload.name().to_string();
            Untested { name, is_partial: false, obstacle: Obstacle::Target(why) }
        };
        left_out.into_iter().map(untested).collect()
    }
}

/// Names the keys that would give a target what it is `lacking` for each workload.
fn ask_for<'a>(
    lacking: impl Iterator<Item = (&'a str, Vec<Capability>)>,
    description: &Description,
) -> String {
    let has_driver = description.client.driver.is_some();
    let protocol = description.client.protocol().key();
    let key = |need| if has_driver { driver_key(need) } else { request_key(need, protocol) };

    let mut phrases = Vec::new();
    for (workload, needs) in lacking.filter(|(_, needs)| !needs.is_empty()) {
        let mut keys: Vec<String> = needs.into_iter().map(key).collect();
        keys.dedup();
        phrases.push(format!("`{}` for {workload}", keys.join("` and `")));
    }

    let place = if has_driver { "the target's `can`" } else { "the target" };
    format!("{place} lacks {}", phrases.join("; "))
}

/// Returns the entry in `can` that declares a capability.
fn driver_key(capability: Capability) -> String {
    use Capability::{Transaction, TransactionalAppend, TransactionalDelete};
    match capability {
        TransactionalAppend | TransactionalDelete => Transaction.to_string(),
        Capability::LockToken => Capability::Lock.to_string(),
        other => other.to_string(),
    }
}

/// Returns the key that declares a capability in a target without a driver.
fn request_key(capability: Capability, protocol: &str) -> String {
    let request = match capability {
        Capability::BoundedRead => return "consistency.bounded".to_string(),
        Capability::IdempotencyKey => return "once".to_string(),
        Capability::LocalRead => return "consistency.local".to_string(),
        Capability::SessionRead => return "consistency.session".to_string(),
        Capability::AtomicList => "list",
        Capability::Batch => "transaction",
        Capability::FencingToken => "write-guarded",
        Capability::ListAppend => "append",
        Capability::Lock | Capability::LockToken => "acquire",
        Capability::Log => "send",
        Capability::Siblings => "read-siblings",
        Capability::Transaction => "transaction.condition",
        Capability::TransactionalAppend => "transaction.steps.append",
        Capability::TransactionalDelete => "transaction.steps.delete",
        same_name => same_name.name(),
    };
    format!("{protocol}.{request}")
}
