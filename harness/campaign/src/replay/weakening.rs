//! Finds the edits to a target that would keep a failure from showing again, whatever the store does.
//!
//! For example, if the audit's restart lost a write, then `survives: nothing` removes that restart. The check
//! for lost writes would still hold, but it would no longer mean the same.

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{CheckName, FaultKind, FaultName, ProofGoal};
use splitbrain_targets::description::Description;

/// Names a key that makes one of the goal's checks weaker `now` than it was `then`.
pub(super) fn weakened_key(
    goal: &ProofGoal,
    then: &Description,
    now: &Description,
) -> Option<&'static str> {
    let needs = |names: &[CheckName]| names.iter().any(|name| goal.needs.checks.contains(name));
    let shows = |kind| goal.causes.iter().any(|cause| cause.symptom.anomaly() == Some(kind));
    let restarts = [FaultKind::Kill, FaultKind::PowerFailure].map(FaultName::Kind);
    let follows_restart =
        goal.causes.iter().any(|cause| restarts.iter().any(|it| cause.faults.contains(it)));

    let is_crash = needs(&[CheckName::NoCrash]);
    let is_outage =
        needs(&[CheckName::CameBack, CheckName::Settled, CheckName::Progress, CheckName::Serving]);

    let (before, after) = (&then.launch, &now.launch);
    let allows_more_exits =
        !before.exits.is_empty() && (after.exits.is_empty() || lacks(&before.exits, &after.exits));
    let edits = [
        ("survives", follows_restart && now.survives() < then.survives()),
        ("timeouts.start", is_outage && now.timeouts().start > then.timeouts().start),
        ("timeouts.settle", is_outage && now.timeouts().settle > then.timeouts().settle),
        ("crash", is_crash && lacks(&after.crash, &before.crash)),
        ("exits", is_crash && allows_more_exits),
        ("exits-by-design", is_crash && lacks(&before.exits_by_design, &after.exits_by_design)),
        ("fails", shows(AnomalyKind::AbortedRead) && lacks(&now.client.fails, &then.client.fails)),
        (
            "consistency",
            shows(AnomalyKind::Divergence) && now.client.consistency != then.client.consistency,
        ),
    ];
    edits.into_iter().find_map(|(key, is_weaker)| is_weaker.then_some(key))
}

/// Returns whether `list` lacks one of the `items`.
fn lacks<T: PartialEq>(list: &[T], items: &[T]) -> bool {
    items.iter().any(|item| !list.contains(item))
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{Baseline, Finding, Symptom, Verified};

    use super::*;
    use crate::testing::small;

    fn weakened(check: CheckName, then: &str, now: &str) -> Option<&'static str> {
        let symptom = Symptom::Check(check.clone());
        let faults = [FaultName::Kind(FaultKind::Kill)].into();
        let goal = ProofGoal {
            of: String::new(),
            causes: vec![Finding { faults, ..Finding::new(symptom.clone(), "") }],
            symptom,
            needs: Verified { checks: [check].into(), ..Verified::default() },
            faults: [].into(),
            baseline: Baseline::OldBuild,
        };
        weakened_key(&goal, &small(then), &small(now))
    }

    #[test]
    fn only_an_edit_that_loosens_the_failed_check_counts() {
        let (crash, settled) = (|| CheckName::NoCrash, || CheckName::Settled);
        let slower = "timeouts: { settle: 5m }";

        assert_eq!(weakened(crash(), "crash: [PANIC]", "crash: [FATAL]"), Some("crash"));
        assert_eq!(weakened(crash(), "crash: [PANIC]", "crash: [FATAL, PANIC]"), None);
        assert_eq!(weakened(crash(), "nodes: 3", "exits-by-design: [3]"), Some("exits-by-design"));
        assert_eq!(weakened(settled(), "nodes: 3", slower), Some("timeouts.settle"));
        assert_eq!(weakened(crash(), "nodes: 3", slower), None);
        assert_eq!(weakened(settled(), "survives: kill", "survives: nothing"), Some("survives"));
        assert_eq!(weakened(settled(), "survives: nothing", "survives: kill"), None);
    }
}
