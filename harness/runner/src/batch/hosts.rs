//! Checks that every run's hosts can execute it, before we start the first run.

use std::collections::btree_map::{BTreeMap, Entry};

use anyhow::bail;
use splitbrain_faults::Feature;
use splitbrain_faults::schedule::PlannedFault;
use splitbrain_record::{Diagnostic, TargetRecord};
use splitbrain_targets::Settings;
use splitbrain_targets::Target;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_testbed::host::ssh::{HostName, Inspection, Inspector};
use splitbrain_tracer::channel::errors::find_diagnostic;

use super::{OpenTarget, Targets};
use crate::suite::plan::PlannedRun;

/// Logs in to all hosts, copies this program to them, and inspects them once for each target.
pub(crate) fn check(runs: &[PlannedRun], targets: &Targets) -> Result<(), Diagnostic> {
    let on_hosts: Vec<&PlannedRun> = runs.iter().filter(|run| !run.hosts.is_empty()).collect();
    check_all(&on_hosts, targets).map_err(|error| {
        find_diagnostic(&error)
            .unwrap_or_else(|| Diagnostic::new(format!("{error:#}"), "see docs/guides/hosts.md"))
    })
}

fn check_all(runs: &[&PlannedRun], targets: &Targets) -> anyhow::Result<()> {
    // These checks don't need a login, so do them first.
    for run in runs {
        let target = &targets.get(run).target;
        if let Some(why) = run.refusal_of_hosts(target.description()) {
            bail!(why);
        }
    }

    let mut inspections = Inspections::default();
    for &run in runs {
        let OpenTarget { target, record } = targets.get(run);
        for (host, inspection) in inspections.inspect(run, target, record)? {
            check_faults(run, target, host, inspection)?;
        }
    }
    Ok(())
}

/// Everything that an inspection depends on. Runs with the same subject share one inspection.
#[derive(PartialEq)]
struct Subject<'a> {
    hosts: &'a [HostName],
    target: &'a TargetSpec,
    /// The settings that nodes are restarted with.
    upgrades: Vec<Settings>,
}

impl<'a> Subject<'a> {
    fn for_run(run: &'a PlannedRun) -> Self {
        let settings = run.faults.iter().map(|planned| planned.fault.needs().settings);
        let upgrades = settings.filter(|settings| !settings.is_empty()).collect();
        Subject { hosts: &run.hosts, target: &run.target, upgrades }
    }
}

/// What each of a run's hosts supports.
type HostInspections = Vec<(HostName, Inspection)>;

/// Caches logins and inspections, so that we don't repeat them.
#[derive(Default)]
struct Inspections<'a> {
    inspectors: BTreeMap<&'a [HostName], Inspector>,
    done: Vec<(Subject<'a>, HostInspections)>,
}

impl<'a> Inspections<'a> {
    /// Returns what `run`'s hosts support. Fails if any host has a different target version.
    fn inspect(
        &mut self,
        run: &'a PlannedRun,
        target: &Target,
        record: &TargetRecord,
    ) -> anyhow::Result<&HostInspections> {
        let subject = Subject::for_run(run);
        if let Some(index) = self.done.iter().position(|(known, _)| *known == subject) {
            return Ok(&self.done[index].1);
        }

        let inspector = match self.inspectors.entry(subject.hosts) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Inspector::open(subject.hosts)?),
        };
        let hosts = inspector.inspect(target, &subject.upgrades)?;
        for (host, inspection) in &hosts {
            check_program(host, inspection, record)?;
        }

        let index = self.done.len();
        self.done.push((subject, hosts));
        Ok(&self.done[index].1)
    }
}

/// Rejects a host with a different target version, and warns about a different build. This matters
/// because the report gives the version and hash of the program on this machine.
fn check_program(
    host: &HostName,
    inspection: &Inspection,
    record: &TargetRecord,
) -> Result<(), Diagnostic> {
    let Inspection { version, sha256, .. } = inspection;
    if *version != record.version {
        let message = format!(
            "host {host} has {} {version}, but this machine has {}",
            record.name, record.version
        );
        return Err(Diagnostic::new(message, "install the same version everywhere"));
    }

    if let Some(other) = sha256
        && *other != record.binary
    {
        tracing::warn!("host {host} has a different build of {}: sha256 {other}", record.name);
    }
    Ok(())
}

/// Rejects a run with a fault that `host` can't inject.
fn check_faults(
    run: &PlannedRun,
    target: &Target,
    host: &HostName,
    inspection: &Inspection,
) -> Result<(), Diagnostic> {
    for planned in &run.faults {
        if let Some(why) = obstacle(planned, target, inspection) {
            let message = format!(
                "{}: cannot inject {} on host {host}: {why}",
                run.name,
                planned.fault.kind()
            );
            let help = "log in as root there, or select the other tests with --only";
            return Err(Diagnostic::new(message, help));
        }
    }
    Ok(())
}

/// If the inspected host lacks a kernel feature that the fault needs, returns the reason.
fn obstacle<'a>(
    planned: &PlannedFault,
    target: &Target,
    inspection: &'a Inspection,
) -> Option<&'a str> {
    let needs = planned.fault.needs();
    let mounts = needs.has(Feature::FileLayer) && target.description().launch.disk.is_none();
    let intercepts = !planned.start.calls().is_empty();

    if mounts && inspection.cannot_mount.is_some() {
        inspection.cannot_mount.as_deref()
    } else if needs.is_traced() && inspection.cannot_trace.is_some() {
        inspection.cannot_trace.as_deref()
    } else if intercepts {
        inspection.cannot_intercept.as_deref()
    } else {
        None
    }
}
