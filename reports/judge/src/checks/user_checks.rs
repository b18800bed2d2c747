//! The user's checks. Exit code 0 holds, and 1 is broken. Any other end says nothing about the store, and
//! neither does a crash of the check.

use splitbrain_record::{Cause, Check, CheckEnd, CheckName, Outcome, UserCheckRecord};

use super::check_crash::is_crash_report;
use crate::facts::Facts;

/// Returns the planned check with this name.
pub(crate) fn check(name: &str, run: &Facts<'_>) -> Check {
    let executed = run.user_checks.iter().find(|check| check.name == name);
    let outcome = executed.map_or_else(Facts::not_reached, outcome);
    Check::new(CheckName::User(name.to_string()), "exit code 0", outcome)
}

fn outcome(UserCheckRecord { name, end, output }: &UserCheckRecord) -> Outcome {
    let unknown = |why| Outcome::Unknown(Cause::CheckerLimit, why);
    match end {
        CheckEnd::Exited(0) => Outcome::Held("exit code 0".to_string()),
        CheckEnd::Exited(1) if is_crash_report(output) => {
            unknown(format!("the check script crashed; see check-{name}.log"))
        }
        CheckEnd::Exited(1) => Outcome::broken("exit code 1"),
        CheckEnd::Exited(code) => {
            unknown(format!("exit code {code}, which is neither 0 (passes) nor 1 (fails)"))
        }
        CheckEnd::Unfinished(why) => unknown(why.clone()),
    }
}
