//! Opens a batch's targets, and checks that this machine can run its plans.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use splitbrain_faults::schedule::Schedule;
use splitbrain_faults::{AnyFault, Refusal};
use splitbrain_record::{Diagnostic, Gate, Metric, TargetRecord};
use splitbrain_results::hash::hash;
use splitbrain_targets::Target;
use splitbrain_targets::loading::{BUILTIN, TargetSpec};
use splitbrain_testbed::Placement;
use splitbrain_testbed::linux::limits;

use super::machine;
use crate::inputs;
use crate::pool::parallelism::FILES_PER_CLUSTER;
use crate::suite::plan::PlannedRun;

/// An opened target with its record.
#[derive(Clone)]
pub struct OpenTarget {
    /// The target, shared by all its runs.
    pub target: Arc<Target>,
    /// What the report says about the target.
    pub record: TargetRecord,
}

/// A batch's targets. Each is only opened once.
#[derive(Clone)]
pub struct Targets {
    /// Keyed by the whole specification, because two targets can have the same name.
    opened: Vec<(TargetSpec, OpenTarget)>,
}

impl Targets {
    /// Opens the targets for `runs`, which will execute `jobs` at a time.
    ///
    /// Fails if a target or a program that a fault needs is unavailable, or if there aren't enough
    /// file descriptors.
    pub fn open(runs: &[PlannedRun], jobs: u32) -> Result<Targets, Diagnostic> {
        let mut targets = Targets { opened: Vec::new() };
        targets.add(runs, jobs)?;
        Ok(targets)
    }

    /// Like [`Targets::open`], for runs that were planned later.
    pub fn add(&mut self, runs: &[PlannedRun], jobs: u32) -> Result<(), Diagnostic> {
        for planned in runs.iter().flat_map(|run| &run.faults) {
            check_variables(&planned.fault)?;
        }

        self.open_each_once(runs)?;
        for run in runs {
            let target = &self.get(run).target;
            check_support(run, target)?;
            if let Some(obstacle) = machine::obstacle(run, target.description()) {
                return Err(obstacle);
            }
        }

        for run in runs {
            let target = &self.get(run).target;
            check_file_limit(run, target, jobs)?;
        }
        Ok(())
    }

    /// Checks the targets on Kubernetes, and lists their pods. Fails if a permission or a pod is missing.
    pub fn survey(&self) -> anyhow::Result<Vec<String>> {
        let mut targets: Vec<_> = self.opened.iter().map(|(_, open)| &open.target).collect();
        targets.dedup_by_key(|target| target.description().external.kubernetes.clone());
        targets
            .into_iter()
            .filter_map(|target| splitbrain_testbed::host::kubernetes::survey(target).transpose())
            .collect()
    }

    fn open_each_once(&mut self, runs: &[PlannedRun]) -> Result<(), Diagnostic> {
        let known = self.opened.iter().map(|(_, open)| open);
        let mut hashes: BTreeMap<PathBuf, String> = known
            .map(|open| (open.target.program().to_path_buf(), open.record.binary.clone()))
            .collect();

        for run in runs {
            if self.opened.iter().any(|(spec, _)| *spec == run.target) {
                continue;
            }
            let target = splitbrain_targets::open(&run.target)?;
            let record = target_record(&run.target, &target, &mut hashes)?;
            self.opened.push((run.target.clone(), OpenTarget { target, record }));
        }
        Ok(())
    }

    /// Returns the targets.
    pub fn opened(&self) -> impl Iterator<Item = &OpenTarget> {
        self.opened.iter().map(|(_, opened)| opened)
    }

    /// Returns each target with what the report says about it.
    pub fn records(&self) -> impl Iterator<Item = (&TargetSpec, &TargetRecord)> {
        self.opened.iter().map(|(spec, opened)| (spec, &opened.record))
    }

    /// Returns whether other runs at the same time could change this run's result, or its nodes
    /// could collide with theirs.
    pub fn must_run_alone(&self, run: &PlannedRun) -> bool {
        let target = &self.get(run).target;
        let description = target.description();

        let depends_on_speed = |gate: &Gate| {
            matches!(gate.metric, Metric::P50 | Metric::P99 | Metric::Availability | Metric::Lag)
        };
        let measures_speed =
            run.rate.per_second().is_none() || run.gates.iter().any(depends_on_speed);
        let is_local = description.has_own_processes();
        let has_fixed_ports = Placement::choose(description).shares_localhost()
            && !description.fixed_local_ports().is_empty();

        measures_speed
            || !is_local
            || has_fixed_ports
            || open_files_of(run, target) > FILES_PER_CLUSTER
    }

    /// Returns a run's target. Panics if no run passed to [`Targets::open`] used that target.
    pub fn get(&self, run: &PlannedRun) -> &OpenTarget {
        let same = self.opened.iter().find(|(spec, _)| *spec == run.target);
        same.map(|(_, opened)| opened).expect("it was among those that were opened")
    }
}

/// Checks that the environment variables in a fault's commands are set.
fn check_variables(fault: &AnyFault) -> Result<(), Diagnostic> {
    let needs = fault.needs();

    for (_, line) in &needs.commands {
        splitbrain_targets::template::require_environment(line)
            .map_err(|what| Diagnostic::new(what, "set it in splitbrain's environment"))?;
    }
    Ok(())
}

/// Rejects a run with a fault that the target doesn't support. We check again here, because
/// settings may have changed the target since the suite was validated.
fn check_support(run: &PlannedRun, target: &Arc<Target>) -> Result<(), Diagnostic> {
    for planned in &run.faults {
        let fault = &planned.fault;
        let victims_target = match planned.named() {
            Some(name) if target.services().contains_key(&name) => &target.services()[&name],
            // Other clusters, such as the commands, don't depend on the target's settings.
            Some(name) if !target.named_processes().contains_key(&name) => continue,
            _ => target,
        };

        // This reports a missing version before any node starts.
        victims_target.with_settings(&fault.needs().settings)?;

        let description = victims_target.description();
        let refusal = fault.refusal(&Schedule::default(), description);
        if let Some(Refusal { reason: why, .. }) = refusal {
            return Err(Diagnostic {
                message: format!("{}: the target does not support {}: {why}", run.id, fault.kind()),
                help: format!("{} is set to: {}", target.name(), run.target),
            });
        }
    }
    Ok(())
}

/// Rejects a run that might exceed the open file limit. If a client ran out of file descriptors, it
/// would look like the store had refused it.
fn check_file_limit(run: &PlannedRun, target: &Target, jobs: u32) -> Result<(), Diagnostic> {
    let needed = open_files_of(run, target) * u64::from(jobs);

    let message = match limits::raise_open_files() {
        Err(error) => format!("cannot raise the open file limit: {error}"),
        Ok(Some(limit)) if limit < needed => format!(
            "{}: {} clients may need {needed} open files, but this process's limit is {limit}",
            run.id, run.clients
        ),
        Ok(_) => return Ok(()),
    };
    let help = format!(
        "raise the hard limit where splitbrain is started (`ulimit -Hn {needed}` as root, \
         LimitNOFILE={needed} for a service), or ask for fewer clients"
    );
    Err(Diagnostic { message, help })
}

/// Estimates a run's peak number of open file descriptors.
fn open_files_of(run: &PlannedRun, target: &Target) -> u64 {
    /// Per client proxy: two for the listener, plus three sockets.
    const PER_PROXY: u64 = 5;
    /// A listener and a few sockets for each directed pair of nodes.
    const PER_PAIR: u64 = 8;
    /// A node's ports, namespaces, processes and probes, and its entries in /proc.
    const PER_NODE: u64 = 64;
    /// Files, plus sockets that are briefly open while we identify a peer.
    const PER_RUN: u64 = 128;

    let nodes = u64::from(target.nodes() + target.spares());
    let reaches_all = target.description().client.redirect.is_some();
    let proxies = u64::from(run.clients) * if reaches_all { nodes } else { 1 };
    PER_RUN + nodes * PER_NODE + proxies * PER_PROXY + nodes * nodes * PER_PAIR
}

/// Describes a target for the report. `hashes` caches the programs that we've already hashed.
fn target_record(
    spec: &TargetSpec,
    target: &Target,
    hashes: &mut BTreeMap<PathBuf, String>,
) -> Result<TargetRecord, Diagnostic> {
    let binary = hash_program(target.program(), hashes)?;

    let settings = target.settings();
    let declared = &target.description().general.set;
    let is_default =
        |name: &str| declared.get(name).is_some_and(|entry| entry.default == settings[name]);

    Ok(TargetRecord {
        name: recorded_name(target),
        nodes: spec.nodes,
        network: None,
        defaults: settings.keys().filter(|name| is_default(name)).cloned().collect(),
        settings,
        sidecars: spec.processes(false).names(),
        version: target.version().to_string(),
        binary,
        fingerprint: Some(inputs::fingerprint(target.description(), &spec.all_settings())),
        inputs: inputs::hash_target(target.description(), &spec.all_settings(), target.program()),
    })
}

/// Returns a target's name for the results, in which [`BUILTIN`] always means the built-in store.
fn recorded_name(target: &Target) -> String {
    let command = target.description().launch.run.as_deref().unwrap_or_default();
    let is_namesake = target.name() == BUILTIN && !command.contains("{splitbrain} node");
    if is_namesake { format!("your {BUILTIN}") } else { target.name().to_string() }
}

/// Returns a program's hash, reading each program only once.
fn hash_program(
    program: &Path,
    hashes: &mut BTreeMap<PathBuf, String>,
) -> Result<String, Diagnostic> {
    // An external cluster has no program to hash.
    if program == Path::new("") {
        return Ok(String::new());
    }
    if let Some(known) = hashes.get(program) {
        return Ok(known.clone());
    }

    let hash = hash(program).map_err(|error| Diagnostic {
        message: format!("cannot read {}: {error}", program.display()),
        help: "splitbrain reads a target's program once, to identify its version".to_string(),
    })?;
    hashes.insert(program.to_path_buf(), hash.clone());
    Ok(hash)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::seed::Seed;
    use splitbrain_targets::KnownTargets;

    use super::*;
    use crate::suite::{self, plan};

    #[test]
    fn two_targets_with_the_same_name_are_kept_apart() {
        let run = |number: u8| {
            format!(
                "  - name: run-{number}\n    workload: set\n    target: {{ name: kv, run: sleep 1, env: \
                 {{ N: '{number}' }}, driver: cat, can: [atomic-list] }}\n"
            )
        };
        let text = format!("suite: two\ntests:\n{}{}", run(1), run(2));
        let suite = suite::parse("two.yaml", &text, &KnownTargets::default()).unwrap();
        let runs = plan::expand(&suite, &KnownTargets::default(), Seed(1), None).unwrap();
        let targets = Targets::open(&runs, 1).unwrap();
        let numbers = runs.iter().map(|run| &targets.get(run).target.description().launch.env["N"]);
        assert_eq!(numbers.collect::<Vec<_>>(), ["1", "2"]);
    }
}
