//! Explains watch anomalies.

use std::fmt;

use splitbrain_history::OperationId;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::Anomaly;

use super::{Change, Operation, WatchEvent, WatchViolation};
use crate::support::findings::Candidate;

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Write(key, value) => write!(f, "the write {key}={value}"),
            Change::Delete(key) => write!(f, "the deletion of {key}"),
        }
    }
}

impl fmt::Display for WatchEvent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (revision {})", self.change, self.revision)
    }
}

/// Builds the anomaly with its explanation.
pub(super) fn anomaly(
    operations: &[Operation],
    candidate: &Candidate<WatchViolation<'_>>,
) -> Anomaly {
    let client = |id: OperationId| operations[id.0 as usize].client;
    let actor = client(candidate.culprit);

    let sentence = match candidate.proof {
        WatchViolation::Backwards => {
            format!("{actor} was shown a change whose revision is not greater than the last one.")
        }
        WatchViolation::BeforeStart { event, from } => {
            format!("{actor} watched from revision {from}, but was shown {event}.")
        }
        WatchViolation::Unwritten { event, failed: None } => {
            format!("{actor} saw {event}, but no client asked for it.")
        }
        WatchViolation::Unwritten { event, failed: Some(failed) } => {
            format!("{actor} saw {event}, but {} was told that it had failed.", client(failed))
        }
        WatchViolation::FutureRead { event, write } => {
            format!("{actor} saw {event} before {} asked for it.", client(write))
        }
        WatchViolation::Duplicate { event, first } if event.revision == first.revision => {
            format!("{actor} saw {event} twice.")
        }
        WatchViolation::Duplicate { event, first } => format!(
            "{} saw {first}, and {actor} saw {event}: one change has two revisions.",
            client(first.by)
        ),
        WatchViolation::OutOfOrder { event, later, after, .. } => format!(
            "{actor} saw {event} as following {after}, which {} asked for only after {} was \
             acknowledged.",
            client(later),
            event.change
        ),
        WatchViolation::Missed { change, later, after } => format!(
            "{actor} was told that {change} was done, and only then {} asked for {}. {} saw {after}, \
             and the watches left no gap before it, but none showed {change}.",
            client(later),
            after.change,
            client(after.by)
        ),
        WatchViolation::Skipped { missed, next, from, .. } => format!(
            "{actor} watched from revision {from} and was shown {next}, but not {missed}, which {} saw.",
            client(missed.by)
        ),
        WatchViolation::Diverged { event, other } => {
            let seen = format!("{} saw {other} and {actor} saw {event}", client(other.by));
            format!("{seen}: one revision has two changes.")
        }
    };
    candidate.anomaly(&Key::new("watch"), candidate.proof.others(), vec![sentence])
}
