//! Checks, before the first run starts, that the hosts of all runs can execute them.

use std::collections::btree_map::{BTreeMap, Entry};
use std::path::PathBuf;

use anyhow::{bail, ensure};
use splitbrain_reports::Diagnostic;
use splitbrain_reports::record::TargetRecord;

use crate::faults::Feature;
use crate::store::Target;
use crate::store::loading::spec::TargetSpec;
use crate::suite::plan::PlannedRun;
use crate::testbed::Replacement;
use crate::testbed::ssh::{HostName, Inspection, Inspector};

/// What an inspection depends on: the hosts, the target, and the programs of upgrades.
type Subject<'a> = (&'a Vec<HostName>, &'a TargetSpec, Vec<PathBuf>);

/// Logs in to all hosts, copies this program to them, and inspects them once for each target.
pub(crate) fn check<'a>(
    runs: impl Iterator<Item = (&'a PlannedRun, &'a Target, &'a TargetRecord)>,
) -> Result<(), Diagnostic> {
    check_all(runs.filter(|(run, ..)| !run.hosts.is_empty()).collect()).map_err(|error| {
        let text = format!("{error:#}");
        let (what, help) = text.rsplit_once("\n  = help: ").unwrap_or((&text, "see docs/hosts.md"));
        Diagnostic { message: what.to_string(), help: help.to_string() }
    })
}

fn check_all(runs: Vec<(&PlannedRun, &Target, &TargetRecord)>) -> anyhow::Result<()> {
    if let Some(why) =
        runs.iter().find_map(|(run, target, _)| run.refusal_of_hosts(target.description()))
    {
        bail!(why);
    }
    let mut inspectors = BTreeMap::new();
    let mut inspected: Vec<(Subject<'_>, Vec<(HostName, Inspection)>)> = Vec::new();
    for (run, target, record) in runs {
        let upgrade = |program| match program {
            Replacement::File(path) => Some(path),
            Replacement::Copy => None,
        };
        let programs =
            run.faults.iter().filter_map(|planned| upgrade(planned.fault.needs().program?));
        let subject = (&run.hosts, &run.target, programs.collect::<Vec<PathBuf>>());
        if !inspected.iter().any(|(known, _)| *known == subject) {
            let inspector = match inspectors.entry(&run.hosts) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(Inspector::open(&run.hosts)?),
            };
            let hosts = inspector.inspect(target, &subject.2)?;
            for (host, Inspection { version, sha256, .. }) in &hosts {
                // The report names the version and the hash of the program on this machine.
                ensure!(
                    *version == record.version,
                    "host {host} has {} {version}, but this machine has {}\n  = help: install the same \
                     version everywhere",
                    record.name,
                    record.version
                );
                if let Some(other) = sha256.as_ref().filter(|other| **other != record.binary) {
                    tracing::warn!(
                        "host {host} has another build of {}: sha256 {other}",
                        record.name
                    );
                }
            }
            inspected.push((subject.clone(), hosts));
        }
        let hosts =
            inspected.iter().filter(|(known, _)| *known == subject).flat_map(|(_, hosts)| hosts);
        for (host, Inspection { cannot_mount, cannot_intercept, cannot_trace, .. }) in hosts {
            for planned in &run.faults {
                let mounts = planned.fault.needs().has(Feature::FileLayer)
                    && target.description().launch.disk.is_none();
                let intercepts = !planned.start.calls().is_empty();
                let traces = planned.fault.needs().is_traced();

                let obstacle = if mounts && cannot_mount.is_some() {
                    cannot_mount.as_ref()
                } else if traces && cannot_trace.is_some() {
                    cannot_trace.as_ref()
                } else if intercepts {
                    cannot_intercept.as_ref()
                } else {
                    None
                };
                if let Some(why) = obstacle {
                    bail!(
                        "{}: cannot inject {} on host {host}: {why}\n  = help: log in as root there, or \
                         leave this run out with --only",
                        run.name,
                        planned.fault.kind()
                    );
                }
            }
        }
    }
    Ok(())
}
