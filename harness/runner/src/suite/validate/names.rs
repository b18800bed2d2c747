//! Finds the cluster that each fault hits, and validates the names that select its processes.

use std::collections::BTreeMap;

use splitbrain_config::{Path, Problems, similar};
use splitbrain_faults::{KEYWORDS, Selector};
use splitbrain_record::FaultKind;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::{COMMANDS, KnownTargets};

use crate::suite::Run;
use crate::suite::fault::FaultSpec;

/// A target with its settings applied.
pub(super) struct Configured {
    pub(super) spec: TargetSpec,
    pub(super) description: Description,
}

impl Configured {
    /// Applies the settings, ignoring invalid ones since they're reported with the target.
    pub(super) fn new(spec: TargetSpec, kinds: &KnownTargets) -> Configured {
        let written = spec.kind_in(kinds).cloned().unwrap_or_default();
        let description =
            written.with(&spec.with_defaults(kinds).all_settings()).unwrap_or(written);
        Configured { spec, description }
    }

    pub(super) fn services(
        &self,
        kinds: &KnownTargets,
    ) -> anyhow::Result<BTreeMap<String, TargetSpec>> {
        self.description.service_targets(&self.spec.with_defaults(kinds).all_settings(), kinds)
    }
}

/// The clusters in one test: its target, any services that are themselves targets, and the user's
/// commands.
pub(super) struct Clusters {
    main: Configured,
    services: BTreeMap<String, Configured>,
}

impl Clusters {
    pub(super) fn new(run: &Run, spec: &TargetSpec, kinds: &KnownTargets) -> Clusters {
        let main = Configured::new(spec.clone(), kinds);
        let mut services = main.services(kinds).unwrap_or_default();
        if run.workload.is_commands() {
            let commands = if spec.runs_commands() { spec.clone() } else { TargetSpec::commands() };
            services.insert(COMMANDS.to_string(), commands);
        }

        let services =
            services.into_iter().map(|(name, spec)| (name, Configured::new(spec, kinds)));
        Clusters { main, services: services.collect() }
    }

    /// Returns the cluster that a fault chooses its victims from.
    pub(super) fn hit_by(&self, spec: &FaultSpec) -> &Configured {
        let name = spec.fault.named(spec.schedule.trigger.as_ref());
        name.and_then(|name| self.services.get(&name)).unwrap_or(&self.main)
    }

    /// Checks the names in a run's faults and their triggers.
    pub(super) fn check(&self, problems: &mut Problems, path: &Path, run: &Run) {
        for (path, spec) in all_faults(path, run) {
            let awaited = spec.schedule.triggers().flat_map(|trigger| trigger.sequence());
            let trigger_names =
                awaited.filter_map(|awaited| awaited.node).map(|node| ("trigger", node));
            let key = if spec.fault.kind() == FaultKind::Partition { "isolate" } else { "node" };

            for (key, selector) in
                spec.fault.role().map(|role| (key, role)).into_iter().chain(trigger_names)
            {
                if let Err((message, help)) = self.check_selector(&selector) {
                    problems.add(path.key(key), message).help(help);
                }
            }
        }
    }

    fn check_selector(&self, selector: &Selector) -> Result<(), (String, String)> {
        match selector {
            Selector::Named(name) => self.main.check_name(name, self.services.keys()),
            Selector::Within(name, inner) => match (self.services.get(name), &**inner) {
                (Some(service), Selector::Named(name)) => {
                    service.check_name(name, std::iter::empty())
                }
                (Some(_), Selector::Within(..) | Selector::Region(_) | Selector::Source) => Err((
                    format!("`{inner}` has no meaning in a service"),
                    format!("write `{name}.leader` or `{name}.n1`"),
                )),
                (Some(_), _) => Ok(()),
                (None, _) => Err((
                    format!("`{name}` is not a service"),
                    format!("add it to the target, as in `services: {{ {name}: store }}`"),
                )),
            },
            _ => Ok(()),
        }
    }
}

impl Configured {
    fn check_name<'a>(
        &self,
        name: &str,
        services: impl Iterator<Item = &'a String>,
    ) -> Result<(), (String, String)> {
        let mut names: Vec<_> = services.cloned().collect();
        names.extend(self.description.named_processes(&self.spec).into_keys());
        if names.iter().any(|known| known == name) {
            return Ok(());
        }

        names.retain(|known| !known.starts_with(&self.spec.kind));
        let quoted: String = names.iter().map(|name| format!(", `{name}`")).collect();
        let fallback = format!("expected {KEYWORDS}{quoted} or a node such as `n2`");
        let candidates = KEYWORDS
            .split(['`', ',', ' '])
            .filter(|word| !word.is_empty())
            .chain(names.iter().map(String::as_str));
        let help = similar(name, candidates, &fallback).unwrap_or(fallback);
        Err((format!("no role or process is named `{name}`"), help))
    }
}

/// Returns every fault in a run along with its path, including those in its steps and its mix.
pub(super) fn all_faults<'r>(path: &Path, run: &'r Run) -> Vec<(Path, &'r FaultSpec)> {
    let mut all = Vec::new();
    for (index, spec) in run.faults.iter().enumerate() {
        all.push((path.key("faults").index(index).key(spec.fault.kind().name()), spec));
    }
    for (number, step) in run.steps.iter().enumerate() {
        let faults = path.key("steps").index(number).key("faults");
        for (index, spec) in step.faults.iter().enumerate() {
            all.push((faults.index(index).key(spec.fault.kind().name()), spec));
        }
    }
    for (index, spec) in run.mix.iter().flat_map(|mix| &mix.faults).enumerate() {
        all.push((path.key("mix").key("faults").index(index).key(spec.fault.kind().name()), spec));
    }
    all
}
