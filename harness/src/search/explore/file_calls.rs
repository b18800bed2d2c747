//! Learns which file operations a store makes in each state, so that no plan waits for one that never comes.
//!
//! A plan with the moment [`TRACED`] leaves its state undisturbed for a while, and records the system calls.

use std::collections::{BTreeSet, HashMap};

use splitbrain_record::{Event, FaultRecord};
use splitbrain_testbed::FileCall;

use crate::search::campaign::FinishedRun;
use crate::search::campaign::trial::Trial;

/// The moment whose plans record the calls of their state.
pub(super) const TRACED: &str = "afterwards";

/// The label of the fault that ends the undisturbed time.
const HARM: &str = "harm";

/// What is known about the calls of each state, by its name.
#[derive(Default)]
pub(super) struct FileCalls(HashMap<String, Trace>);

enum Trace {
    Running,
    /// No run has reached the end of the state.
    Unknown,
    Seen(BTreeSet<FileCall>),
}

impl FileCalls {
    /// Notes that a plan with these parts begins.
    pub(super) fn start(&mut self, parts: &[String]) {
        if let Some(state) = traced_state(parts) {
            self.0.entry(state.clone()).or_insert(Trace::Running);
        }
    }

    /// Adds the calls that a run has recorded.
    pub(super) fn finish(&mut self, trial: &Trial) {
        let Some(state) = traced_state(&trial.parts) else { return };

        let trace = self.0.entry(state.clone()).or_insert(Trace::Unknown);
        match trace {
            Trace::Seen(seen) => seen.extend(trial.file_calls.iter().flatten()),
            _ => *trace = trial.file_calls.clone().map_or(Trace::Unknown, Trace::Seen),
        }
    }

    /// Returns whether a plan has tried to trace this state.
    pub(super) fn was_tried(&self, state: &str) -> bool {
        self.0.contains_key(state)
    }

    /// Returns whether this state was traced, and had no such call.
    pub(super) fn is_absent(&self, state: &str, call: FileCall) -> bool {
        matches!(self.0.get(state), Some(Trace::Seen(seen)) if !seen.contains(&call))
    }

    /// Returns whether a plan that begins now should wait for this call in this state.
    pub(super) fn may_await(&self, state: &str, call: FileCall) -> bool {
        !self.is_absent(state, call) && !matches!(self.0.get(state), Some(Trace::Running))
    }
}

/// The state comes just before the moment.
fn traced_state(parts: &[String]) -> Option<&String> {
    parts.windows(2).find(|pair| pair[1] == TRACED).map(|pair| &pair[0])
}

/// A plan of `explore` brings the cluster into a state, such as a follower that catches up, and then
/// injects the fault labelled [`HARM`]. Returns the kinds of file call that the store made in that state,
/// before the harm. If an earlier fault is the cause of the state, only the calls of its victims count.
///
/// Returns `None` if the run traced no calls, or did not get that far.
pub(super) fn of_run(run: &FinishedRun) -> Option<BTreeSet<FileCall>> {
    if run.plan.traced_calls.is_empty() {
        return None;
    }

    let harm = run.plan.faults.iter().find(|fault| fault.label.as_deref() == Some(HARM))?;
    let harm_began = run.record.faults.iter().find(|fault| fault.id == harm.id)?.requested?;

    let is_before_harm = |fault: &&FaultRecord| fault.in_force.is_some_and(|at| at < harm_began);
    let cause = run.record.faults.iter().filter(is_before_harm).min_by_key(|fault| fault.in_force);
    // An operator's task, such as a compaction, is itself the state. After any other fault, the state is
    // the recovery of its victims.
    let state_began = match cause {
        Some(task) if task.is_task() => task.in_force?,
        Some(fault) => fault.healed?,
        None => run.record.load_began,
    };

    let mut calls = BTreeSet::new();
    for record in run.events.iter().filter(|record| (state_began..harm_began).contains(&record.us))
    {
        if let Event::FileCall { node, call, .. } = &record.event
            && cause.is_none_or(|fault: &FaultRecord| fault.victims.contains(node))
        {
            calls.extend(FileCall::ALL.into_iter().find(|kind| kind.name() == call));
        }
    }
    Some(calls)
}
