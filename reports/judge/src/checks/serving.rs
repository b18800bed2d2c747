//! The `serving` gate: whatever worked before the faults must work after them.

use splitbrain_record::{Cause, Check, CheckName, Outcome, Phase, units};

use crate::facts::Facts;
use crate::measure::serving::{self, Deadline, Service, time_of};

/// Evaluates the `serving` gate.
pub(crate) fn gate(run: &Facts<'_>) -> Check {
    let nodes =
        run.setup.has_load_after_heal().then(|| serving::judge_nodes(run.events, run.history));
    let keys = serving::judge_keys(run.events, run.history);

    let outcome = match serving::worst(nodes.into_iter().chain([keys])) {
        Service::Failed(what) => run.too_late_despite_extension(&what, run.after_faults()),
        _ if run.is_cut_short() => Facts::not_reached(),
        Service::Unproven(_) if time_of(run.events, Phase::Rewrite).is_none() => {
            run.unknown(Cause::NoResponse, "the audit stopped at an earlier problem")
        }
        Service::Unproven(why) => run.unknown(Cause::TooLittleLoad, &why),
        Service::Restored => Outcome::Held("as before".to_string()),
    };

    let limit = units::duration(Deadline::limit(run.setup));
    let rule = format!("nodes and keys serve again by the end, or {limit} after the heal");
    Check::new(CheckName::Serving, rule, outcome)
}
