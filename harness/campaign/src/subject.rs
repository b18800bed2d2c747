//! The store that the standard suite or a search tests, with one variant for each guarantee.
//!
//! For example, a target may guarantee durability with `sync: always`, and make an exception for
//! power failures with periodic syncs. That gives us two variants, each with its own settings and
//! exceptions, which the search tests in turn. Guarantees that only differ in their workloads and
//! levels share one variant.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use anyhow::{anyhow, bail};
use serde_json::json;
use splitbrain_config::from_json;
use splitbrain_config::usage::usage;
use splitbrain_history::level::Conflicts;
use splitbrain_history::operation::{Capability, OpKind, Reason};
use splitbrain_record::{
    Diagnostic, Expect, KnownBug, Obstacle, Purpose, RequiredEvidence, RunId, TestId, Untested,
};
use splitbrain_runner::inputs;
use splitbrain_runner::pool::Pool;
use splitbrain_runner::probe::cluster::refusal_of_keys;
use splitbrain_runner::suite::gates::Gates;
use splitbrain_runner::suite::limits::NODES_MAX;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::Settings;
use splitbrain_targets::description::{Description, FailoverMode, Guarantee};
use splitbrain_targets::loading::TargetSpec;
use splitbrain_workloads::{BankSpec, WorkloadSpec};

use super::exception::Exception;
use crate::Refusal;
use crate::upgrade::Upgrade;

/// The name under `skip` that keeps the standard suite from requiring progress.
pub(crate) const PROGRESS: &str = "progress";

/// What the user fixed, and a search must not vary.
#[derive(Clone, Debug, Default)]
pub struct Given {
    /// Whether the plan comes from a suite, which fixes the settings, the guarantee, the size and
    /// the workload.
    pub is_suite: bool,
    /// The settings that the user gave with `--set`, by name.
    pub settings: BTreeSet<String>,
    /// The suite's `skip`, which adds to each guarantee's.
    pub skip: BTreeMap<String, String>,
    /// The suite's `known`.
    pub known: Vec<KnownBug>,
    /// The suite's `accept-bugs`.
    pub accepts_bugs: bool,
}

/// A store under test.
#[derive(Clone)]
pub struct Subject {
    /// One variant per guarantee. There is at least one.
    pub(crate) variants: Vec<Variant>,
    /// The guarantees that don't hold at the size which the user has fixed.
    pub(crate) excluded: Vec<Untested>,
    pub(crate) given: Given,
    pub(crate) kinds: KnownTargets,
}

/// The store, configured for one guarantee.
#[derive(Clone)]
pub(crate) struct Variant {
    pub name: String,
    /// The fault-free plan that all plans derive from.
    pub base: PlannedRun,
    /// The target description, with the settings applied.
    pub description: Description,
    /// The cluster sizes to try, starting with the size in `base`.
    pub sizes: Vec<u16>,
    pub exceptions: Vec<Exception>,
    /// The guarantee, as the target states it.
    pub guarantee: Guarantee,
    /// The target's services, with their settings applied.
    pub services: BTreeMap<String, (TargetSpec, Description)>,
    /// The upgrade to test, if the user named a previous version.
    pub upgrade: Option<Upgrade>,
    /// How the driver refused to write a plain key, if it did.
    refusal_of_keys: Option<Reason>,
}

impl Subject {
    /// Prepares the plan's target for a search. The target's `explore` key lists guarantees, each
    /// with settings and the consistency level that the store provides with them. Each guarantee
    /// becomes a variant, which is a copy of `plan` with those settings and without faults. A plan
    /// from a suite keeps its own settings, and is the only variant.
    ///
    /// # Errors
    ///
    /// Fails if the target's `explore` key is invalid.
    pub fn new(plan: PlannedRun, given: Given, kinds: &KnownTargets) -> anyhow::Result<Subject> {
        let description = describe(&plan.target, kinds)?;
        let has_no_target = plan.target.runs_commands();
        let exploration = description.general.explore.clone();
        check(&description).map_err(|problem| {
            let message = format!("`explore` in the target: {problem}");
            usage(Diagnostic::new(message, "see docs/reference/search.md"))
        })?;

        let mut subject =
            Subject { variants: Vec::new(), excluded: Vec::new(), given, kinds: kinds.clone() };

        let mut base = without_schedule(plan);

        let mut guarantees = Vec::new();
        if !subject.given.is_suite || has_no_target {
            base.target = subject.with_settings(&base.target, &exploration.set);
            guarantees = exploration.guarantees;
        }

        if guarantees.is_empty() {
            guarantees.push(Guarantee::default());
        }

        for (number, guarantee) in (1..).zip(guarantees) {
            let variant = subject.variant(base.clone(), guarantee, number)?;
            if let Some(untested) = variant.excluded_size() {
                subject.excluded.push(untested);
                continue;
            }
            match subject.variants.iter_mut().find(|other| other.can_share_runs(&variant)) {
                Some(other) => other.absorb(variant),
                None => subject.variants.push(variant),
            }
        }

        if subject.variants.is_empty() {
            let nodes = base.target.nodes;
            return Err(usage(Diagnostic::new(
                format!("no guarantee of the target holds with `nodes: {nodes}`"),
                format!(
                    "choose another size, or add {nodes} to a guarantee's `nodes` under `explore`"
                ),
            )));
        }
        Ok(subject)
    }

    /// Adds an upgrade from the version with the `old` settings to what is tested.
    pub fn upgrade_from(&mut self, old: &Settings, can_roll_back: bool) -> Result<(), Diagnostic> {
        for variant in &mut self.variants {
            let Variant { base, description, .. } = &*variant;
            variant.upgrade =
                Some(Upgrade::new(old, can_roll_back, &base.target, description, &self.kinds)?);
        }
        Ok(())
    }

    /// Finds out whether the user's driver can read and write plain keys. `can` only lists the
    /// other operations, so a driver for logs or locks may have no keys at all. This briefly starts
    /// a cluster, unless the target leaves no doubt.
    pub fn probe_driver(&mut self, pool: &Pool) {
        let first = &self.variants[0];
        let client = &first.description.client;
        let implies_keys = |capability: &Capability| {
            matches!(
                capability,
                Capability::CompareAndSet
                    | Capability::Delete
                    | Capability::List
                    | Capability::AtomicList
            )
        };
        let is_in_doubt = !self.given.is_suite
            && first.base.target.own.is_some()
            && first.guarantee.workloads.is_empty()
            && client.driver.is_some()
            && !client.can.iter().any(implies_keys);
        if !is_in_doubt {
            return;
        }

        let without_keys = json!(["log", "queue", "lock", "append", "counter", { "counter": { "sums": false } }, "siblings"]);
        let Some(workload) = first.first_supported(&without_keys) else { return };
        // If the store doesn't start, the first test will say so.
        let refusal =
            refusal_of_keys(pool, &PlannedRun { workload, ..first.base.clone() }).ok().flatten();
        for variant in &mut self.variants {
            variant.refusal_of_keys.clone_from(&refusal);
        }
    }

    /// Returns this store with just one of its guarantees, at its usual size.
    pub(crate) fn with_only(&self, variant: &Variant) -> Subject {
        let variant = Variant { sizes: vec![variant.sizes[0]], ..variant.clone() };
        Subject { variants: vec![variant], ..self.clone() }
    }

    /// Makes `plan` a run of a standard test, with the known bugs that name that test. Every plan already has
    /// the others.
    pub(crate) fn assign(&self, id: RunId, plan: &mut PlannedRun) {
        let test = id.test.to_string();
        plan.id = id;

        let of_target = self.variants[0].description.tolerated_bugs(self.given.accepts_bugs);
        let all = self.given.known.iter().chain(&of_target);
        for bug in all.filter(|bug| bug.applies_to(&test)) {
            if !plan.known.contains(bug) {
                plan.known.push(bug.clone());
            }
        }
    }

    /// Returns whether several clusters can run at the same time.
    pub fn allows_parallel_runs(&self) -> bool {
        let Variant { description, .. } = &self.variants[0];
        description.has_own_processes()
    }

    /// Returns a hash over the target descriptions, settings, levels and known bugs, and the user's
    /// workloads and checks.
    pub(crate) fn fingerprint(&self, options: &str) -> String {
        let mut variants = Vec::new();
        for Variant { base, description, sizes, upgrade, .. } in &self.variants {
            let settings = base.target.all_settings();
            let load =
                self.given.is_suite.then_some((&base.workload, &base.alongside, &base.checks));
            let test = (
                load,
                inputs::hash_test(base),
                &base.known,
                &self.given.known,
                self.given.accepts_bugs,
            );
            let levels = (base.consistency, &base.levels);
            variants.push((description, settings, levels, sizes, test, upgrade));
        }
        super::fingerprint(&inputs::portable(json!([variants, options])))
    }

    /// Returns a variant's target with the settings that make snapshots frequent.
    pub(crate) fn with_snapshots(&self, variant: &Variant) -> TargetSpec {
        let mut snapshots = variant.description.launch.snapshots.clone().unwrap_or_default();
        let guaranteed = [&variant.guarantee.set, &variant.description.general.explore.set];
        snapshots.set.retain(|name, _| guaranteed.iter().all(|set| !set.contains_key(name)));
        self.with_settings(&variant.base.target, &snapshots.set)
    }

    /// Applies `set` to a target, skipping any setting that the user chose. In a suite, a default
    /// value doesn't count as chosen.
    pub(crate) fn with_settings(
        &self,
        target: &TargetSpec,
        set: &BTreeMap<String, String>,
    ) -> TargetSpec {
        let mut change =
            TargetSpec { nodes: target.nodes, set: set.clone(), ..TargetSpec::named("") };
        change.set.retain(|name, _| !self.is_chosen_by_user(name, target));
        change.over(target, &self.kinds)
    }

    /// Returns the entries in the target's `vary`, apart from the settings that the user or a guarantee has fixed.
    pub(crate) fn varied_settings(&self, variant: &Variant) -> BTreeMap<String, Vec<String>> {
        let mut varied = variant.description.general.explore.vary.clone();
        varied.retain(|name, _| {
            !variant.guarantee.set.contains_key(name)
                && !self.is_chosen_by_user(name, &variant.base.target)
        });
        varied
    }

    fn is_chosen_by_user(&self, name: &str, target: &TargetSpec) -> bool {
        let declared = target.kind_in(&self.kinds).and_then(|kind| kind.general.set.get(name));
        let default = declared.map(|setting| &setting.default);
        let is_changed =
            target.all_settings().get(name).is_some_and(|value| Some(value) != default);
        self.given.settings.contains(name) || (self.given.is_suite && is_changed)
    }

    /// Returns the variant that tests one of the target's guarantees. It is `base` with the
    /// guarantee's settings, first cluster size and consistency level. If the guarantee has no name, we name it after `number`.
    fn variant(
        &self,
        mut base: PlannedRun,
        mut guarantee: Guarantee,
        number: u32,
    ) -> anyhow::Result<Variant> {
        guarantee.skip.extend(self.given.skip.clone());
        let name = guarantee.name.clone().unwrap_or(format!("guarantee-{number}"));
        base.target = self.with_settings(&base.target, &guarantee.set);
        let description = describe(&base.target, &self.kinds)?;

        let sizes = self.sizes(base.target.nodes, &guarantee, &description);
        base.target.nodes = sizes[0];

        // The user's level is meant for the first guarantee. A later one may have weaker settings.
        base.consistency = match number {
            1 => base.consistency.or(guarantee.consistency),
            _ => guarantee.consistency.or(base.consistency),
        };

        // Counters, locks and logs have no levels to choose from, and are checked at the strongest.
        if !self.given.is_suite {
            base.consistency.take_if(|level| level.is_strongest());
        }

        // `except` names the faults under which the store does not make this guarantee.
        let mut exceptions = Vec::new();
        for (faults, why) in &guarantee.except {
            let exception = Exception::new(faults, why)
                .map_err(|error| usage(format!("`except` of {name}: {error}")))?;
            exceptions.push(exception);
        }
        exceptions.extend(description.admin.survives.into_iter().flat_map(Exception::beyond));
        let mut services = BTreeMap::new();
        for (name, spec) in
            description.service_targets(&base.target.all_settings(), &self.kinds).map_err(usage)?
        {
            let described = describe(&spec, &self.kinds)?;
            services.insert(name, (spec, described));
        }

        Ok(Variant {
            services,
            name,
            base,
            description,
            sizes,
            exceptions,
            guarantee,
            upgrade: None,
            refusal_of_keys: None,
        })
    }

    /// Returns the cluster sizes to try, starting with the usual size. `own` is the target's own
    /// size.
    fn sizes(&self, own: u16, guarantee: &Guarantee, description: &Description) -> Vec<u16> {
        let is_fixed = self.given.is_suite
            || self.given.settings.contains("nodes")
            || !description.has_own_processes()
            || !description.launch.kinds.is_empty()
            || description.is_sharded();
        if is_fixed || guarantee.nodes.is_empty() {
            return vec![own];
        }

        // A target that is `like` another may have chosen one of the inherited sizes.
        let mut sizes = guarantee.nodes.clone();
        sizes.sort_by_key(|size| Some(*size) != description.size());
        sizes
    }
}

/// Explains why a target with these capabilities can't run a workload.
fn needs_more_than(capabilities: &[Capability]) -> String {
    if capabilities.is_empty() {
        return "the target only supports read and write".to_string();
    }
    let names: Vec<&str> = capabilities.iter().map(|capability| capability.name()).collect();
    format!("the target only supports read, write, {}", names.join(", "))
}

impl Variant {
    /// Returns whether two guarantees are for different workloads, on the same cluster and under the
    /// same faults.
    fn can_share_runs(&self, other: &Variant) -> bool {
        let ours = &self.guarantee;
        let theirs = &other.guarantee;
        let has_other_workloads = !ours.workloads.is_empty()
            && !theirs.workloads.is_empty()
            && ours.workloads.iter().all(|workload| theirs.workload(workload.name()).is_none());

        has_other_workloads
            && self.base.target == other.base.target
            && self.sizes == other.sizes
            && ours.except == theirs.except
            && ours.skip == theirs.skip
    }

    /// Adds another guarantee's workloads. Each workload keeps its own level.
    fn absorb(&mut self, other: Variant) {
        for (level, workloads) in [
            (self.base.consistency.take(), &self.guarantee.workloads),
            (other.base.consistency, &other.guarantee.workloads),
        ] {
            let Some(level) = level else { continue };
            let names = workloads.iter().map(|workload| workload.name().to_string());
            self.base.levels.extend(names.map(|name| (name, level)));
        }

        self.name = format!("{}-and-{}", self.name, other.name);
        self.guarantee.workloads.extend(other.guarantee.workloads);
    }

    /// Names this guarantee, if it doesn't hold at the size that it would run with.
    fn excluded_size(&self) -> Option<Untested> {
        let (listed, nodes) = (&self.guarantee.nodes, self.sizes[0]);
        let obstacle = Obstacle::Target(format!("it does not hold with `nodes: {nodes}`"));
        let name = format!("the guarantee {}", self.name);
        let is_excluded = !listed.is_empty() && !listed.contains(&nodes);
        is_excluded.then_some(Untested { name, is_partial: false, obstacle })
    }

    /// Returns whether another node must take over from a lost leader by itself.
    pub(crate) fn fails_over(&self) -> bool {
        self.description.admin.failover_mode() == FailoverMode::Automatic
    }

    /// Returns why a majority need not accept writes although the store fails over, if the target
    /// says so.
    pub(crate) fn why_no_progress(&self) -> Option<&str> {
        if self.description.admin.progress == Some(false) {
            return Some("the target says `progress: false`");
        }
        self.guarantee.skip.get(PROGRESS).map(String::as_str)
    }

    /// Checks that the target can run a workload, and that the workload can test this guarantee.
    pub(crate) fn check_workload(&self, workload: &WorkloadSpec) -> Result<(), Refusal> {
        let capabilities = self.description.capabilities();
        let adapted = workload.adapted(&capabilities);
        if !self.description.has_client()
            || !adapted.needs().iter().all(|need| capabilities.contains(need))
        {
            return Err(Refusal::Unsupported(needs_more_than(&capabilities)));
        }

        if let Some(reason) = &self.refusal_of_keys
            && adapted.kinds().contains(&OpKind::Write)
        {
            return Err(Refusal::Unsupported(format!(
                "the driver refused a write at every node ({reason})"
            )));
        }

        // Transfers show a torn write too, and leave fewer keys for the audit to read.
        if matches!(workload, WorkloadSpec::Batch(_))
            && self.guarantee.workloads.is_empty()
            && self.check_workload(&WorkloadSpec::Bank(BankSpec::default())).is_ok()
        {
            return Err(Refusal::unsupported("`bank` already checks that writes are atomic"));
        }

        let level = self.base.level_for(workload);
        let keeps_siblings = level.and_then(|level| level.conflicts()) == Some(Conflicts::Siblings);
        let is_listed = self.guarantee.workloads.is_empty()
            || self.guarantee.workload(workload.name()).is_some();
        let is_covered = is_listed
            && level.is_none_or(|level| adapted.supports(level))
            && (keeps_siblings || !matches!(workload, WorkloadSpec::Siblings(_)));
        if is_covered {
            Ok(())
        } else {
            Err(Refusal::unsupported("the guarantee does not cover this workload"))
        }
    }

    /// Returns the first workload that passes [`Self::check_workload`]. `choices` is a list as in a suite.
    pub(crate) fn first_supported(&self, choices: &serde_json::Value) -> Option<WorkloadSpec> {
        let choices: Vec<WorkloadSpec> = from_json(choices).expect("these are workloads");
        choices.into_iter().find(|workload| self.check_workload(workload).is_ok())
    }

    /// Returns the selectors for the services.
    pub(crate) fn services(&self) -> Vec<String> {
        let dependencies = self.description.dependency_names();
        self.description.launch.services.keys().chain(dependencies).cloned().collect()
    }

    /// Returns how many clients to use in a plan that asks for `wanted`. With the user's commands,
    /// each client is a process, so we keep their original number.
    pub(crate) fn clients(&self, wanted: u16) -> u16 {
        if self.base.workload.is_commands() { self.base.clients } else { wanted }
    }

    /// Describes the target with its settings, and its level.
    pub(crate) fn describe(&self) -> String {
        match self.base.consistency {
            Some(level) => format!("{}; guarantees {level}", self.base.target),
            None => self.base.target.to_string(),
        }
    }
}

/// Checks the numbers where a mistake would silently change what we test.
fn check(description: &Description) -> anyhow::Result<()> {
    let exploration = &description.general.explore;
    for (name, values) in &exploration.vary {
        if values.is_empty() {
            bail!("`vary`: `{name}` has no values");
        }
        for value in values {
            let refused = |why: Diagnostic| anyhow!("`vary`: {}; {}", why.message, why.help);
            description.check_setting(name, value).map_err(refused)?;
        }
    }

    for guarantee in &exploration.guarantees {
        for workload in &guarantee.workloads {
            workload.validate().map_err(|error| anyhow!("`workloads`: {error}"))?;
        }
        if let Some(nodes) = guarantee.nodes.iter().find(|nodes| !(1..=NODES_MAX).contains(nodes)) {
            bail!("`nodes`: expected 1 to {NODES_MAX}, got {nodes}");
        }
    }
    Ok(())
}

/// Returns a target's description, with its settings applied.
pub(crate) fn describe(target: &TargetSpec, kinds: &KnownTargets) -> anyhow::Result<Description> {
    let kind = target.kind_in(kinds).context("a planned run has a known target")?;
    kind.with(&target.all_settings()).map_err(usage)
}

/// Removes a plan's faults, along with all limits and expectations that were chosen for them.
fn without_schedule(plan: PlannedRun) -> PlannedRun {
    PlannedRun {
        id: RunId::new(TestId::search()),
        purpose: Purpose::Test,
        faults: Vec::new(),
        in_order: false,
        evidence: RequiredEvidence::AnyFault,
        gates: Gates::default(),
        liveness: None,
        progress: false,
        backup: None,
        stop: Stop::AfterFaults,
        expect: Expect::Pass,
        may_break: Vec::new(),
        control: None,
        ..plan
    }
}
