//! The user's check scripts. As in any test runner, exit code 0 passes and any other fails.

use splitbrain_record::{Cause, Check, CheckEnd, CheckName, Outcome, UserCheckRecord};

use super::commands::could_not_run;
use crate::facts::Facts;

/// Returns the check for the planned script with this name.
pub(crate) fn check(name: &str, run: &Facts<'_>) -> Check {
    let executed = run.user_checks.iter().find(|check| check.name == name);
    let outcome = executed.map_or_else(Facts::not_reached, outcome);
    Check::new(CheckName::User(name.to_string()), "exit code 0", outcome)
}

fn outcome(UserCheckRecord { name, end, .. }: &UserCheckRecord) -> Outcome {
    match end {
        CheckEnd::Exited(0) => Outcome::Held("exit code 0".to_string()),
        CheckEnd::Exited(code) if could_not_run(*code) => Outcome::Unknown(
            Cause::Setup,
            format!("the check script could not run (exit code {code}); see check-{name}.log"),
        ),
        CheckEnd::Exited(code) => Outcome::broken(format!("exit code {code}")),
        CheckEnd::Unfinished(why) => Outcome::Unknown(Cause::CheckerLimit, why.clone()),
    }
}
