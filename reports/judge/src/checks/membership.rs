//! The `membership` gate: a change of the members that the store has acknowledged must last.
//!
//! For example, n4 replaces n2, and the leader is then killed. If its successor lists n2 again, it has lost the
//! change, even if every key is intact.

use splitbrain_history::Micros;
use splitbrain_record::{Check, CheckName, Event, FaultKind, FaultRecord, OnData, Outcome, Proof};

use crate::facts::Facts;
use crate::measure::members::{Undone, undone_change};

/// Evaluates the gate, if the voters were listed after a change that nothing was meant to undo.
pub(crate) fn gate(run: &Facts<'_>) -> Option<Check> {
    let mut outcome = None;
    for record in run.events {
        let Event::Voters(voters) = &record.event else { continue };
        if run.faults.iter().any(|fault| leaves_members_open(fault, record.us)) {
            break;
        }

        let what = match undone_change(run.events, voters, record.us) {
            Some(Undone::Addition(node)) => format!("{node} was added, but is no longer a voter"),
            Some(Undone::Removal(node)) => format!("{node} was removed, but is a voter again"),
            None => {
                outcome = Some(Outcome::Held("the voters are as changed".to_string()));
                continue;
            }
        };
        outcome = Some(Outcome::Broken(Proof { at: Some(record.us), ..Proof::new(what) }));
        break;
    }
    Some(Check::new(CheckName::Membership, "no acknowledged change is undone", outcome?))
}

/// Returns whether a fault before `at` may rightly have changed the members. A request that we gave up on can
/// still be committed later.
fn leaves_members_open(fault: &FaultRecord, at: Micros) -> bool {
    let is_open = match fault.kind {
        FaultKind::Membership => !fault.took_effect() && fault.form != "abandon",
        FaultKind::Restore | FaultKind::Task => true,
        _ => fault.on_data.is_some_and(OnData::is_destructive),
    };
    is_open && fault.began().is_some_and(|began| began <= at)
}
