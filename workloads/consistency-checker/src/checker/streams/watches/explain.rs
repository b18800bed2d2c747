//! Explains the anomalies of watches, and describes their operations.

use std::fmt;

use super::{Action, Change, Operation, Span, WatchEvent, WatchViolation};
use crate::checker::observation::{Observation, outcome};
use crate::checker::support::findings::Candidate;
use crate::history::OperationId;
use crate::operation::Key;
use crate::verdict::{Anomaly, AnomalyKind};

/// The number of changes that the description of a watch shows.
const SHOWN_MAX: usize = 8;

impl Change {
    fn short(&self) -> String {
        match self {
            Change::Value(value) => value.to_string(),
            Change::Write(key, value) => format!("{key}={value}"),
            Change::Delete(key) => format!("{key}=absent"),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Value(value) => write!(f, "the change to {value}"),
            Change::Write(key, value) => write!(f, "the write {key}={value}"),
            Change::Delete(key) => write!(f, "the deletion of {key}"),
        }
    }
}

impl fmt::Display for WatchEvent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.revision {
            Some(revision) => write!(f, "{} (revision {revision})", self.change),
            None => self.change.fmt(f),
        }
    }
}

impl fmt::Display for Observation<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            Action::Write(change) => write!(f, "write {}", change.short())?,
            Action::Watch { seen, span, .. } => {
                let from = seen.len().saturating_sub(SHOWN_MAX);
                let shown: Vec<String> = seen[from..].iter().map(Change::short).collect();
                let before = if from > 0 { ".. " } else { "" };
                write!(f, "watch: [{before}{}]", shown.join(" "))?;
                if let Span::Resumed { revision: Some(revision), .. } = span {
                    write!(f, " up to revision {revision}")?;
                }
            }
        }
        f.write_str(outcome(self))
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
        WatchViolation::Diverged { event, other, before } => {
            let seen = format!("{} saw {other} and {actor} saw {event}", client(other.by));
            explain_divergence(candidate.kind, &seen, before)
        }
        WatchViolation::MissingAtRevision { unseen, revision } => format!(
            "{actor} had watched up to revision {revision}, like {}, but had not seen {unseen}.",
            client(unseen.by)
        ),
    };
    candidate.anomaly(&Key::new("watch"), candidate.proof.others(), vec![sentence])
}

/// Explains that two watchers have `seen` different changes directly after the change `before`.
fn explain_divergence(kind: AnomalyKind, seen: &str, before: Option<&Change>) -> String {
    let position = before.map_or("First".to_string(), |before| format!("Directly after {before}"));
    match kind {
        AnomalyKind::InconsistentOffsets => format!("{seen}: one revision has two changes."),
        AnomalyKind::IncompatibleOrder => {
            format!("{position}, {seen}. Later each saw the other change as well.")
        }
        _ => format!("{position}, {seen}. So one of them missed a change."),
    }
}
