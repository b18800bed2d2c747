//! A sweep's stall points: the order in which we try them, and what the log says about each.
//!
//! A point is a role plus a function, such as `leader at apply_entry`. We would try that point
//! before `leader at parse_header`, because its name suggests replication code.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use rand::seq::SliceRandom as _;
use splitbrain_faults::AnyFault;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Event, EventRecord, RunResult, units};
use splitbrain_reports::text::{StallOutcome, StallRow};

use super::Scope;
use crate::campaign::log::Log;

/// We try functions with one of these words in their names first, because the budget is often too
/// short to try them all.
const REPLICATION_WORDS: [&str; 10] =
    ["raft", "paxos", "repl", "leader", "elect", "quorum", "commit", "apply", "lease", "snapshot"];

/// Marks a trial that tries many points. It comes first in the trial's parts, before the points.
pub(super) const IN_TURN: &str = "in-turn";

/// Which node we stall, by role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Victim {
    Leader,
    Follower,
    /// Any node, for a store without a known leader.
    Random,
}

impl Victim {
    /// Returns the selector that a suite uses for this role.
    pub(super) fn name(self) -> &'static str {
        match self {
            Victim::Leader => "leader",
            Victim::Follower => "follower",
            Victim::Random => "random",
        }
    }

    fn named(name: &str) -> Option<Victim> {
        [Victim::Leader, Victim::Follower, Victim::Random]
            .into_iter()
            .find(|victim| victim.name() == name)
    }

    fn includes(self, is_leader: bool) -> bool {
        self == Victim::Random || is_leader == (self == Victim::Leader)
    }
}

/// A function at which we stall a thread. We store its text form in a trial's parts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Point {
    pub victim: Victim,
    pub function: String,
}

impl Point {
    /// Returns a fault's stall point, if it is a stall. Planning replaces `random` with a specific
    /// node, so we map that back.
    pub(super) fn from_fault(fault: &AnyFault) -> Option<Point> {
        let AnyFault::Stall(stall) = fault else { return None };
        let victim = Victim::named(&stall.node.to_string()).unwrap_or(Victim::Random);
        Some(Point { victim, function: stall.function.to_string() })
    }

    fn is_about_replication(&self) -> bool {
        let name = self.function.to_lowercase();
        REPLICATION_WORDS.iter().any(|word| name.contains(word))
    }

    /// Parses a trial part as a point. Returns `None` if the part is something else.
    pub(super) fn parse(part: &str) -> Option<Point> {
        let (victim, function) = part.split_once(" at ")?;
        Some(Point { victim: Victim::named(victim)?, function: function.to_string() })
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.victim.name(), self.function)
    }
}

/// Returns the points at which a sweep stalls the store. A point is one of the store's functions,
/// plus the role (such as leader) that a node had when it ran the function in the `recorded` run.
/// `victims` are the roles that we may stall.
///
/// The points are in the order in which we try them: replication functions first, and then by role.
/// The caller picks this machine's share (`scope.part`).
pub(super) fn from_recording(
    recorded: &[EventRecord],
    victims: &[Victim],
    scope: &Scope,
    seed: Seed,
) -> Vec<Point> {
    let mut distinct = BTreeSet::new();
    for record in recorded {
        let Event::FunctionRan { is_leader, function, .. } = &record.event else { continue };
        let is_selected = scope.functions.is_empty()
            || scope.functions.iter().any(|pattern| pattern.matches(function));
        if !is_selected {
            continue;
        }

        for &victim in victims.iter().filter(|victim| victim.includes(*is_leader)) {
            distinct.insert(Point { victim, function: function.clone() });
        }
    }

    // The sort is stable, so points with the same rank stay in their random order.
    let mut points: Vec<_> = distinct.into_iter().collect();
    points.shuffle(&mut seed.stream("stall-points"));
    points.sort_by_cached_key(|point| (!point.is_about_replication(), point.victim));
    points
}

/// Shortens a trial's parts for a progress line.
pub(super) fn summary(parts: &[String]) -> Vec<String> {
    match parts {
        [first, points @ ..] if first == IN_TURN => {
            vec![units::counted(points.len() as u64, "point")]
        }
        _ => parts.to_vec(),
    }
}

/// Counts the runs that tried one point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Attempts {
    /// How many runs stalled a thread at the point.
    pub stalled: u32,
    /// How many runs stalled a thread at the point and passed.
    pub passed: u32,
    /// How many runs tried the point, but no thread reached it.
    pub missed: u32,
    /// Whether a run with only this point failed.
    pub fails_alone: bool,
}

impl Attempts {
    pub(super) fn outcome(self) -> StallOutcome {
        match self {
            Attempts { fails_alone: true, .. } => StallOutcome::Failed,
            Attempts { passed: 1.., .. } => StallOutcome::Passed,
            Attempts { stalled: 1.., .. } => StallOutcome::Undecided,
            Attempts { missed: 1.., .. } => StallOutcome::NotReached,
            _ => StallOutcome::NotTried,
        }
    }
}

/// The attempts at all points.
pub(super) struct Tally<'a>(HashMap<&'a str, Attempts>);

impl<'a> Tally<'a> {
    pub(super) fn from_log(log: &'a Log) -> Tally<'a> {
        let mut tally: HashMap<&str, Attempts> = HashMap::new();
        for trial in &log.trials {
            for part in trial.parts.iter().filter(|part| Point::parse(part).is_some()) {
                let attempts = tally.entry(part).or_default();
                attempts.stalled += 1;
                attempts.passed += u32::from(trial.result == RunResult::Pass);
                attempts.fails_alone |= trial.result == RunResult::Fail && !trial.has_part(IN_TURN);
            }
            for part in &trial.missed {
                tally.entry(part).or_default().missed += 1;
            }
        }
        Tally(tally)
    }

    pub(super) fn attempts_at(&self, point: &Point) -> Attempts {
        self.0.get(point.to_string().as_str()).copied().unwrap_or_default()
    }

    /// Returns a point's row in the report.
    pub(super) fn row(&self, point: &Point) -> StallRow {
        StallRow {
            victim: point.victim.name(),
            function: point.function.clone(),
            outcome: self.attempts_at(point).outcome(),
        }
    }

    /// Returns the total number of stalls. When a run repeats a single point, that counts as one
    /// stall.
    pub(super) fn stalls(&self) -> u32 {
        self.0.values().map(|attempts| attempts.stalled).sum()
    }
}
