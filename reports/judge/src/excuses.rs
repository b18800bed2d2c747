//! The table of excuses. Nothing else keeps a broken or unknown check from deciding a run.
//!
//! Each row has a name, the findings that it tolerates, and the unknown checks that it waives. The first
//! row that applies leaves its name on the finding or the check. For example, in a canary that shows its
//! lost write, the row `canary` tolerates the loss and waives the check `final-reads`.

use consistency_checker::final_state::agreement;
use splitbrain_history::Micros;
use splitbrain_history::verdict::AnomalyKind::{Divergence, LostWrite};
use splitbrain_record::CheckName::*;
use splitbrain_record::{
    Cause, Check, CheckName, Excuse, Expect, FaultRecord, Finding, KnownBug, Metric, Outage,
    Provocation, Purpose, RunRecord, Symptom,
};

use crate::checks::schedule::{may_follow, without_missed_attempts};
use crate::findings::consequences::{explains, follows_from_canary};
use crate::findings::describe::breaks;
use crate::measure::END;

/// One excuse, and where it applies.
struct Row {
    excuse: Excuse,
    /// Whether the row applies to a finding.
    tolerates: fn(&Finding, &Scene<'_>) -> bool,
    /// Whether the row applies to an unknown check.
    waives: fn(&Check, &Scene<'_>) -> bool,
}

/// What a row may look at.
struct Scene<'a> {
    run: &'a RunRecord,
    /// The findings in all of the run's workloads.
    findings: &'a [Finding],
}

const TABLE: [Row; 10] = [
    Row {
        excuse: Excuse::SafeStop,
        tolerates: |finding, _| finding.provocation == Some(Provocation::DiskError),
        waives: never,
    },
    Row {
        excuse: Excuse::DamagedData,
        tolerates: |finding, _| finding.provocation == Some(Provocation::DamagedData),
        waives: never,
    },
    Row { excuse: Excuse::KnownBug, tolerates: |finding, _| finding.bug.is_some(), waives: never },
    Row { excuse: Excuse::Canary, tolerates: is_predicted, waives: is_needless_in_canary },
    Row {
        excuse: Excuse::KnownConsequence,
        tolerates: |finding, scene| scene.follows(finding, |cause| cause.bug.as_ref()),
        waives: is_spoiled_by_known_bug,
    },
    Row { excuse: Excuse::Control, tolerates: never, waives: is_refused_by_control },
    Row {
        excuse: Excuse::AnyFault,
        tolerates: never,
        waives: |check, scene| {
            !scene.run.evidence.is_every_fault()
                && matches!(check.name, FaultsTookEffect | TrafficIntoFaults)
        },
    },
    Row { excuse: Excuse::Unverified, tolerates: never, waives: is_prevented_by_known_outage },
    Row {
        excuse: Excuse::Artifact,
        tolerates: |finding, scene| artifact(finding).is_some() || scene.follows(finding, artifact),
        waives: never,
    },
    Row {
        excuse: Excuse::Overload,
        tolerates: never,
        waives: |check, _| check.outcome.cause() == Some(Cause::Overload),
    },
];

/// The checks that show that the load tested enough, and that the cluster worked after the faults.
const LOAD_AND_LIVENESS: [CheckName; 12] = [
    Backup,
    Operations,
    CompareAndSet,
    Nodes,
    Groups,
    TrafficIntoFaults,
    ServedAroundFaults,
    WaitsMet,
    Replicas,
    Settled,
    Progress,
    Serving,
];

/// Fills in the excuses in one workload's record. `findings` are those of all the run's workloads, because
/// a bug may show its symptom in one workload and its consequences in another.
pub(crate) fn apply(mut record: RunRecord, findings: &[Finding]) -> RunRecord {
    let scene = Scene { run: &record, findings };
    let for_finding = |finding| TABLE.iter().find(|row| (row.tolerates)(finding, &scene));
    let tolerated: Vec<Option<Excuse>> =
        record.findings.iter().map(|finding| Some(for_finding(finding)?.excuse)).collect();

    let for_check = |check: &Check| {
        if check.outcome.is_unknown() {
            return Some(TABLE.iter().find(|row| (row.waives)(check, &scene))?.excuse);
        }

        // A broken check is as bad as its worst finding.
        let own =
            record.findings.iter().zip(&tolerated).filter(|(finding, _)| breaks(finding, check));
        let excuses: Option<Vec<Excuse>> = own.map(|(_, excuse)| *excuse).collect();
        excuses?.into_iter().min_by_key(|excuse| (excuse.allows_pass(), *excuse))
    };
    let excused: Vec<Option<Excuse>> = record.checks.iter().map(for_check).collect();

    record.findings.iter_mut().zip(tolerated).for_each(|(finding, excuse)| finding.excuse = excuse);
    record.checks.iter_mut().zip(excused).for_each(|(check, excuse)| check.excuse = excuse);
    record
}

/// Like [`apply`], for a workload by itself.
pub(crate) fn apply_alone(record: RunRecord) -> RunRecord {
    let findings = record.findings.clone();
    apply(record, &findings)
}

fn never<T>(_: &T, _: &Scene<'_>) -> bool {
    false
}

fn artifact(finding: &Finding) -> Option<&KnownBug> {
    finding.resembles.as_ref().filter(|bug| bug.artifact)
}

impl Scene<'_> {
    /// Returns whether `effect` follows from a finding in this run that has an `entry`.
    fn follows(&self, effect: &Finding, entry: fn(&Finding) -> Option<&KnownBug>) -> bool {
        let is_behind = |cause: &Finding| {
            explains(cause, effect)
                && entry(cause).is_some_and(|bug| bug.under.is_subset(&effect.faults))
        };
        self.findings.iter().any(is_behind) && !self.is_own_gate(&effect.symptom)
    }

    /// Returns whether the suite limits how long the replicas take to converge, and `symptom` is that gate.
    fn is_own_gate(&self, symptom: &Symptom) -> bool {
        let gate = self.run.check(&Gate(Metric::Convergence));
        *symptom == Symptom::Check(Gate(Metric::Convergence))
            && gate.is_some_and(|gate| gate.measurement.is_some())
    }

    fn known(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.bug.is_some())
    }

    /// Returns whether the run is a canary that may show this symptom.
    fn predicts(&self, symptom: &Symptom) -> bool {
        let mut listed = self.run.expect.symptom().into_iter().chain(self.run.may_break.clone());
        listed.any(|listed| {
            let follows = listed.anomaly().is_some_and(|kind| follows_from_canary(kind, symptom));
            listed == *symptom || (follows && !self.is_own_gate(symptom))
        })
    }
}

fn is_predicted(finding: &Finding, scene: &Scene<'_>) -> bool {
    let is_listed = scene.run.expect.symptom().as_ref() == Some(&finding.symptom)
        || scene.run.may_break.contains(&finding.symptom);
    if finding.is_lost_delete && !is_listed {
        return scene.predicts(&Symptom::Anomaly(LostWrite));
    }
    scene.predicts(&finding.symptom)
}

/// A canary that shows its symptom has proven that it tested enough.
fn is_needless_in_canary(check: &Check, scene: &Scene<'_>) -> bool {
    let expect = &scene.run.expect;
    let has_shown = |symptom| scene.run.findings.iter().any(|finding| finding.symptom == symptom);
    if !expect.symptom().is_some_and(has_shown) {
        return false;
    }

    match &check.name {
        FinalReads | Durability | Durable | Assertions => true,
        FaultsTookEffect | AnyFault => matches!(expect, Expect::FailWithoutFaults(_)),
        _ if compares_replicas(check) => scene.predicts(&Symptom::Anomaly(Divergence)),
        name => LOAD_AND_LIVENESS.contains(name),
    }
}

/// Returns whether a check requires the replicas to agree. The suite's own limit on that doesn't count.
fn compares_replicas(check: &Check) -> bool {
    (check.name == Gate(Metric::Convergence) && check.measurement.is_none())
        || check.name == Checker(agreement::NAME.to_string())
}

/// The plan was written for the canary. The control may protect its data precisely by refusing to fail
/// over, accept writes or replicate.
fn is_refused_by_control(check: &Check, scene: &Scene<'_>) -> bool {
    matches!(scene.run.purpose, Purpose::Control { .. })
        && matches!(check.name, WaitsMet | Durability | Replicas | Serving)
}

/// Returns whether a known bug that appeared has left this check nothing to measure.
fn is_spoiled_by_known_bug(check: &Check, scene: &Scene<'_>) -> bool {
    let is_spoiled_by = |cause: &Finding| match cause.symptom.anomaly() {
        Some(LostWrite) if check.name == Durability => true,
        // The next step waits until every replica has a new write.
        Some(Divergence) if check.name == WaitsMet => true,
        Some(LostWrite | Divergence) => compares_replicas(check),
        _ if check.name == FaultsTookEffect && has_missed_elsewhere(cause, scene.run) => false,
        // The later faults may have found no node to hit.
        _ => {
            cause.outage.is_some()
                && (LOAD_AND_LIVENESS.contains(&check.name) || check.name == FaultsTookEffect)
                && may_follow(&check.name, &scene.run.faults, appeared(cause, scene.run))
        }
    };
    is_up_to_the_store(check) && scene.known().any(is_spoiled_by)
}

/// Returns whether a later fault had no effect on other nodes than those that a passing outage took down.
fn has_missed_elsewhere(cause: &Finding, run: &RunRecord) -> bool {
    let has_missed = |fault: &FaultRecord| {
        !fault.took_effect()
            && fault.began().is_some_and(|began| began > appeared(cause, run))
            && !fault.victims.iter().any(|node| cause.nodes.contains(node))
    };
    cause.outage == Some(Outage::Temporary)
        && without_missed_attempts(&run.faults).iter().any(has_missed)
}

/// Returns when a finding's outage began. A stall is only proven later, so we take the last heal.
fn appeared(cause: &Finding, run: &RunRecord) -> Micros {
    let proven = cause.proven.unwrap_or(END);
    let ends = run.faults.iter().filter_map(FaultRecord::ended).filter(|ended| *ended <= proven);
    if cause.symptom == Symptom::Check(NoCrash) { proven } else { ends.max().unwrap_or(proven) }
}

/// Returns whether a known bug kept the store from responding to the audit. After a crash that leaves a
/// majority, it still has to.
fn is_prevented_by_known_outage(check: &Check, scene: &Scene<'_>) -> bool {
    let blocks_audit = |cause: &Finding| match cause.symptom {
        Symptom::Check(NoCrash) => cause.outage == Some(Outage::Cluster),
        _ => cause.outage.is_some(),
    };
    let needs_audit = match check.name {
        FinalReads | Durability | Durable | Assertions | AnyFault => true,
        // With all its reads, a checker is undecided for a reason of its own.
        Checker(_) => scene.run.lacks(&FinalReads),
        NoCrash => false,
        _ => check.name.is_gate(),
    };
    needs_audit && is_up_to_the_store(check) && scene.known().any(blocks_audit)
}

fn is_up_to_the_store(check: &Check) -> bool {
    !matches!(check.outcome.cause(), Some(Cause::HarnessBug | Cause::Setup))
}
