//! Decides which failures no later run has made up for. This is a pure function of the runs, in the order in
//! which they began.
//!
//! For example, `pause` fails with four nodes, and the next suite passes it with three. The failure stays
//! outstanding until `pause` passes with four.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, FixedOffset};
use splitbrain_record::{Draw, FaultKind, RunRecord, RunResult, SuiteRecord, TestId};

use crate::campaign::request::Request;

/// The options that change what a test's pass means.
type Settings = ([BTreeSet<String>; 2], bool, bool);

/// What one command's runs of a test have shown.
#[derive(Clone)]
pub(super) struct Showing {
    /// The command's position among those that were read.
    pub command: usize,
    pub test: TestId,
    pub draw: Draw,
    settings: Settings,
    /// The kinds of fault that had to take effect.
    faults: BTreeSet<FaultKind>,
    verdict: Verdict,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Clean,
    /// It passed, but a known bug appeared.
    Tolerated,
    /// It failed, or was undecided.
    Open,
}

/// Something that changes the outstanding failures.
enum News {
    Test(Showing),
    /// A whole suite has run, with these draws.
    Complete(Settings, BTreeMap<TestId, Draw>),
}

/// Returns the tests that have not passed since they failed, oldest first.
pub(super) fn outstanding(commands: &[(&Request, &SuiteRecord)]) -> Vec<Showing> {
    let numbered = commands.iter().enumerate();
    let mut all: Vec<_> = numbered.flat_map(|(index, command)| news(index, command)).collect();
    all.sort_by_key(|(began, _)| *began);
    all.into_iter().fold(Vec::new(), |open, (_, news)| update(open, news))
}

fn update(mut open: Vec<Showing>, news: News) -> Vec<Showing> {
    match news {
        // The suite may have lost a test or a fault since. It says nothing about another draw, though.
        News::Complete(settings, draws) => open.retain(|old| {
            old.settings != settings || draws.get(&old.test).is_some_and(|new| *new != old.draw)
        }),
        News::Test(new) => {
            let is_replaced = |old: &Showing| match new.verdict {
                Verdict::Clean => new.faults.is_superset(&old.faults),
                Verdict::Tolerated => false,
                Verdict::Open => true,
            };
            let key = (&new.settings, &new.test, &new.draw);
            open.retain(|old| (&old.settings, &old.test, &old.draw) != key || !is_replaced(old));
            open.extend((new.verdict == Verdict::Open).then_some(new));
        }
    }
    open
}

/// Returns what a command has shown, each with its time. A pass counts from its first run, so resuming an older
/// suite never clears a newer failure.
fn news(
    command: usize,
    (request, summary): &(&Request, &SuiteRecord),
) -> Vec<(Option<DateTime<FixedOffset>>, News)> {
    let sets = [&request.set, &request.upgrade_from].map(|set| set.iter().cloned().collect());
    let settings = (sets, request.rollback, request.accept_bugs);
    let began = |run: &RunRecord| DateTime::parse_from_rfc3339(&run.began).ok();

    let mut by_test: BTreeMap<&TestId, Vec<&RunRecord>> = BTreeMap::new();
    summary.runs.iter().for_each(|run| by_test.entry(&run.id.test).or_default().push(run));
    let draw = |runs: &[&RunRecord]| Draw { without: None, ..runs[0].draw.clone() };

    let mut news = Vec::new();
    if !request.is_partial && is_complete(summary) {
        let draws = by_test.iter().map(|(test, runs)| ((*test).clone(), draw(runs))).collect();
        let first = summary.runs.iter().filter_map(began).min();
        news.push((first, News::Complete(settings.clone(), draws)));
    }

    for (test, runs) in by_test {
        let open = runs.iter().filter(|run| run.result != RunResult::Pass);
        let first = runs.iter().filter_map(|run| began(run)).min();
        let (at, verdict) = match open.map(|run| began(run)).max() {
            Some(last) => (last, Verdict::Open),
            None if summary.plan.incomplete.contains(test) => continue,
            None if runs.iter().all(|run| run.known_bugs_seen().is_empty()) => {
                (first, Verdict::Clean)
            }
            None => (first, Verdict::Tolerated),
        };

        let required = runs.iter().flat_map(|run| &run.faults).filter(|fault| !fault.optional);
        let faults = required.map(|fault| fault.kind).collect();
        let (test, draw, settings) = (test.clone(), draw(&runs), settings.clone());
        news.push((at, News::Test(Showing { command, test, draw, settings, faults, verdict })));
    }
    news
}

/// Returns whether a suite got through all the tests that it selected.
fn is_complete(summary: &SuiteRecord) -> bool {
    let plan = &summary.plan;
    plan.incomplete.is_empty()
        && !summary.is_unfinished()
        && plan.standard.iter().all(|scope| scope.stopped_by.is_none())
}
