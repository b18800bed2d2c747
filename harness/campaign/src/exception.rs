//! Exceptions name the faults under which a guarantee doesn't hold, so that a search can leave them
//! out.
//!
//! For example, with `wipe of majority`, a plan may wipe one follower. We reject a plan that wipes
//! all nodes, or one that wipes twice, since the second wipe could hit another node.

use glob::Pattern;
use splitbrain_faults::{AnyFault, KINDS, Selector};
use splitbrain_record::{Diagnostic, FaultKind, Restart};
use splitbrain_targets::COMMANDS;

use super::Refusal;

/// One entry in `except`.
#[derive(Clone, Debug)]
pub(crate) struct Exception {
    kinds: Pattern,
    victims: Victims,
    why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victims {
    Any,
    /// Any selection that may include the leader.
    Leader,
    /// More than one node, at once or one after the other.
    Majority,
}

impl Exception {
    /// Parses `KIND`, `KIND of leader` or `KIND of majority`.
    pub(crate) fn new(faults: &str, why: &str) -> Result<Exception, Diagnostic> {
        let (kinds, victims) = match faults.split_once(" of ") {
            None => (faults, Victims::Any),
            Some((kinds, "leader")) => (kinds, Victims::Leader),
            Some((kinds, "majority")) => (kinds, Victims::Majority),
            Some((_, other)) => {
                return Err(Diagnostic::new(
                    format!("`{other}` is not a group of victims"),
                    "write `leader` or `majority`",
                ));
            }
        };

        let pattern = Pattern::new(kinds).unwrap_or_default();
        if !KINDS.iter().any(|kind| pattern.matches(kind.name)) {
            let message = format!("`{kinds}` matches no fault");
            return Err(Diagnostic::new(message, "`splitbrain list faults` prints them"));
        }
        Ok(Exception { kinds: pattern, victims, why: why.to_string() })
    }

    /// Returns the exceptions for a target that declares the harshest restart that it `survives`.
    pub(crate) fn beyond(survives: Restart) -> Vec<Exception> {
        let faults: &[&str] = match survives {
            Restart::PowerFailure => &[],
            Restart::Kill => &["power-failure", "disk-torn"],
            Restart::Nothing => &["power-failure", "disk-torn", "kill of majority"],
        };
        let why = "the target's `survives` rules it out";
        faults.iter().map(|faults| Exception::new(faults, why).expect("this is a fault")).collect()
    }

    /// Returns whether a fault of a matching kind may hit the victims that this exception names.
    fn applies_to(&self, fault: &AnyFault, has_hit_minority: bool) -> bool {
        match self.victims {
            Victims::Any => true,
            Victims::Leader => {
                !matches!(fault.role(), Some(Selector::Follower | Selector::OtherFollower))
            }
            Victims::Majority => has_hit_minority || fault.role().is_none_or(|role| role.is_many()),
        }
    }
}

/// Returns the fault kinds that a target can use to rule out this fault. A failed system call also
/// counts as a disk error.
pub(crate) fn kinds_of(fault: &AnyFault) -> Vec<FaultKind> {
    if fault.needs().fails_call {
        vec![fault.kind(), FaultKind::DiskError]
    } else {
        vec![fault.kind()]
    }
}

/// Checks that no exception applies to a plan with these faults in a cluster of this size.
pub(crate) fn check(
    exceptions: &[Exception],
    faults: &[&AnyFault],
    nodes: u16,
) -> Result<(), Refusal> {
    // Whether an earlier fault already hit a minority, so that one more victim could make a
    // majority. In a single-node cluster, any victim is a majority.
    let mut has_hit_minority = nodes == 1;

    // The user has asked for any upgrade, and no guarantee is about the user's own commands.
    let is_covered = |fault: &&&AnyFault| {
        fault.needs().settings.is_empty() && fault.named(None).as_deref() != Some(COMMANDS)
    };
    for fault in faults.iter().filter(is_covered) {
        let mut hits_minority = false;
        for exception in exceptions.iter().filter(|exception| {
            kinds_of(fault).iter().any(|kind| exception.kinds.matches(kind.name()))
        }) {
            if exception.applies_to(fault, has_hit_minority) {
                return Err(Refusal::Unsupported(format!("not guaranteed: {}", exception.why)));
            }
            hits_minority |= exception.victims == Victims::Majority;
        }
        has_hit_minority |= hits_minority;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(exception: &str, faults: &[(&str, &str)]) -> bool {
        let read = |(kind, node): &(&str, &str)| {
            AnyFault::read(kind, serde_json::json!({ "node": node })).unwrap().unwrap()
        };
        let faults: Vec<AnyFault> = faults.iter().map(read).collect();
        check(&[Exception::new(exception, "why").unwrap()], &faults.iter().collect::<Vec<_>>(), 3)
            .is_ok()
    }

    #[test]
    fn an_exception_for_the_leader_allows_only_followers() {
        assert!(allows("* of leader", &[("kill", "follower")]));
        assert!(!allows("* of leader", &[("kill", "random")]));
    }

    #[test]
    fn two_faults_of_single_nodes_count_as_a_majority() {
        let exception = "disk-* of majority";

        assert!(allows(exception, &[("disk-full", "leader"), ("kill", "all")]));
        assert!(!allows(exception, &[("disk-full", "all")]));
        assert!(!allows(exception, &[("disk-full", "leader"), ("disk-torn", "follower")]));
    }

    #[test]
    fn the_only_node_is_a_majority() {
        let exceptions = [Exception::new("kill of majority", "why").unwrap()];
        let kill =
            AnyFault::read("kill", serde_json::json!({ "node": "leader" })).unwrap().unwrap();

        assert!(check(&exceptions, &[&kill], 1).is_err());
    }

    #[test]
    fn a_misspelled_exception_is_an_error() {
        assert!(Exception::new("disk-los", "").is_err());
        assert!(Exception::new("kill of all", "").is_err());
    }
}
