//! Checks a run while it goes on: the checkers of its workload judge the history so far, again and again.
//!
//! ```text
//! file of the history -> checkers -> first violation              -> an event, a line on the screen
//!                  ^         |    -> what the run is to stop for  -> its load ends
//!                  +-- rest -+
//! ```
//!
//! What is proven of the beginning of a history stays proven, however the run goes on. The verdict is
//! that of the checkers on the whole history all the same. A write that is missing so far proves nothing: a
//! later read may still show it.
//!
//! The run must not notice any of this. The check reads the file that the recorder writes anyway, on a
//! thread of the lowest priority, and it rests ten times as long as it works. Called by the run.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::ensure;
use rustix::process::setpriority_process;
use splitbrain_reports::record::{EarlyViolation, Event, FaultStep, WatchRecord};
use splitbrain_workloads::history::{History, Micros, OperationId, Stamp};
use splitbrain_workloads::judge::{Options, judge};
use splitbrain_workloads::operation::ClientId;
use splitbrain_workloads::verdict::{AnomalyKind, Judgement};
use tokio::sync::watch;

use super::evaluate::read_history;
use crate::suite::stop::{Wanted, shows_early};
use crate::testbed::events::EventLog;

/// The shortest rest between two checks. The recorder writes to the file about as often.
const REST_MIN: Duration = Duration::from_millis(250);

/// How much longer than a check the rest after it is: the run loses at most a tenth of one core.
const REST_RATIO: u32 = 10;

/// The longest file that is checked, in bytes. A check of registers takes three times as much memory,
/// and the nodes are on the same machine.
const FILE_MAX: u64 = 128 << 20;

/// The lowest priority of a thread.
const NICEST: i32 = 19;

/// A check at work.
pub(super) struct LiveCheck {
    state: Arc<Mutex<State>>,
    proven: watch::Receiver<Option<AnomalyKind>>,
    /// An error if the operating system gave none.
    thread: io::Result<JoinHandle<()>>,
}

#[derive(Default)]
struct State {
    record: WatchRecord,
    is_over: bool,
}

impl LiveCheck {
    /// Begins to check the file of the history of a run. `wanted` is what the run is to be stopped for.
    pub(super) fn start(
        history: PathBuf,
        wanted: Option<Wanted>,
        events: Arc<EventLog>,
    ) -> LiveCheck {
        let state = Arc::new(Mutex::new(State::default()));
        let (tell, proven) = watch::channel(None);
        let checker = Checker { history, wanted, events, state: state.clone(), tell };
        let thread = thread::Builder::new().name("live-check".to_string());
        let thread = thread.spawn(move || checker.work());
        LiveCheck { state, proven, thread }
    }

    /// Waits until the run is to be stopped; for ever if nothing that is wanted is proven.
    pub(super) async fn proven(&self) -> AnomalyKind {
        let mut proven = self.proven.clone();
        let kind = proven.wait_for(Option::is_some).await.map(|kind| *kind);
        match kind {
            Ok(Some(kind)) => kind,
            _ => std::future::pending().await,
        }
    }

    /// Ends the check, and says what is worth a word. Nobody waits for a check that is still at work:
    /// what it would find is found by the checkers at the end.
    pub(super) fn finish(self) -> Option<WatchRecord> {
        let mut record = {
            let mut state = lock(&self.state);
            state.is_over = true;
            std::mem::take(&mut state.record)
        };
        match self.thread {
            Err(error) => record.unwatched = Some(format!("it got no thread: {error}")),
            Ok(thread) if thread.is_finished() => {
                if thread.join().is_err() {
                    record.unwatched = Some("it crashed, which is a bug in Splitbrain".to_string());
                }
            }
            Ok(thread) => thread.thread().unpark(),
        }
        (record != WatchRecord::default()).then_some(record)
    }
}

/// A check that crashed must not take the run with it.
fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Checker {
    history: PathBuf,
    wanted: Option<Wanted>,
    events: Arc<EventLog>,
    state: Arc<Mutex<State>>,
    tell: watch::Sender<Option<AnomalyKind>>,
}

impl Checker {
    /// Returns when the first fault came into force.
    fn first_in_force(&self) -> Option<Micros> {
        let mut subscription = self.events.subscribe();
        let is_in_force =
            |event: &Event| matches!(event, Event::Fault { step: FaultStep::InForce, .. });
        std::iter::from_fn(|| subscription.try_recv().ok())
            .find(|record| is_in_force(&record.event))
            .map(|record| record.us)
    }

    fn work(&self) {
        // On Linux this is the priority of the calling thread. Without it the rests must be enough.
        setpriority_process(None, NICEST).ok();
        let mut rest = REST_MIN;
        loop {
            thread::park_timeout(rest);
            if lock(&self.state).is_over {
                return;
            }
            let began = Instant::now();
            match self.check() {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    lock(&self.state).record.unwatched = Some(format!("{error:#}"));
                    return;
                }
            }
            rest = REST_MIN.max(began.elapsed() * REST_RATIO);
        }
    }

    /// Judges the history so far; says whether nothing is left to be found.
    fn check(&self) -> anyhow::Result<bool> {
        let length = fs::metadata(&self.history)?.len();
        if length == 0 {
            // Nothing was handed to the operating system yet.
            return Ok(false);
        }
        ensure!(
            length <= FILE_MAX,
            "the history grew beyond {} MB, and to check more of it would take memory from the nodes",
            FILE_MAX >> 20
        );
        let history = read_history(&self.history)?;
        let judgements = judge(&history, Options::default()).judgements;
        let Some((violation, client)) = first(&judgements, &history) else { return Ok(false) };
        {
            let mut state = lock(&self.state);
            if state.is_over {
                return Ok(true);
            }
            if state.record.violation.is_none() {
                let EarlyViolation { kind, key, what, .. } = violation.clone();
                self.events.emit(Event::ViolationFound { kind, key, client, what });
                state.record.violation = Some(violation);
            }
        }
        let Some(wanted) = self.wanted else { return Ok(true) };
        let found = found(&judgements, &history, wanted, self.first_in_force());
        self.tell.send_replace(found);
        Ok(found.is_some())
    }
}

/// The violation that was proven before all others, and whose operation showed it.
fn first(judgements: &[Judgement], history: &History) -> Option<(EarlyViolation, ClientId)> {
    let stamps = |id: &OperationId| {
        let operation = history.operation(*id);
        operation.completed.unwrap_or(operation.invoked)
    };
    let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    let anomalies = anomalies.filter(|anomaly| shows_early(anomaly.kind));
    let proven = anomalies.filter_map(|anomaly| {
        let last = anomaly.operations.iter().map(stamps).max_by_key(|stamp| stamp.seq)?;
        Some((last, anomaly))
    });
    let (Stamp { at, .. }, anomaly) = proven.min_by_key(|(last, _)| last.seq)?;
    let (kind, key, what) = (anomaly.kind, anomaly.key.clone(), anomaly.explanation.join(" "));
    let client = history.operation(anomaly.culprit).client;
    Some((EarlyViolation { kind, key, at, what }, client))
}

/// What was wanted and is there.
fn found(
    judgements: &[Judgement],
    history: &History,
    wanted: Wanted,
    first_in_force: Option<Micros>,
) -> Option<AnomalyKind> {
    let is_late = |culprit: &OperationId| {
        let began = history.operation(*culprit).invoked.at;
        !wanted.after_effect || first_in_force.is_some_and(|first| began >= first)
    };
    let mut found = judgements.iter().flat_map(|judgement| &judgement.culprits);
    found
        .find(|(kind, culprits)| {
            shows_early(**kind)
                && wanted.kind.is_none_or(|it| it == **kind)
                && culprits.last().is_some_and(is_late)
        })
        .map(|(kind, _)| *kind)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;
    use crate::testbed::clock::Clock;

    /// A stale read that begins at 50 ms, of a run that goes on.
    const STALE: &str = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":10000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":1}}}
{"seq":1,"us":20000,"client":1,"ok":"written"}
{"seq":2,"us":30000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":2}}}
{"seq":3,"us":40000,"client":1,"ok":"written"}
{"seq":4,"us":50000,"client":2,"node":"n2","invoke":{"read":{"key":"r1"}}}
{"seq":5,"us":60000,"client":2,"ok":{"read":1}}
{"seq":6,"us":70000,"client":3,"node":"n2","invoke":{"re"#;

    const STALE_READ: Wanted = Wanted { kind: Some(AnomalyKind::StaleRead), after_effect: false };

    struct Run {
        folder: tempfile::TempDir,
        events: Arc<EventLog>,
    }

    impl Run {
        fn with_history(text: &str) -> Run {
            let folder = tempfile::tempdir().unwrap();
            fs::write(folder.path().join("history"), text).unwrap();
            let events = EventLog::create(&folder.path().join("events"), Clock::start());
            Run { folder, events: Arc::new(events.unwrap()) }
        }

        fn check(&self, wanted: Option<Wanted>) -> LiveCheck {
            let history = self.folder.path().join("history");
            LiveCheck::start(history, wanted, self.events.clone())
        }
    }

    #[tokio::test]
    async fn a_violation_is_told_while_the_run_goes_on_and_ends_it_if_it_is_wanted() {
        let run = Run::with_history(STALE);
        let check = run.check(Some(STALE_READ));
        assert_eq!(check.proven().await, AnomalyKind::StaleRead);
        let violation = check.finish().unwrap().violation.unwrap();
        insta::assert_snapshot!(
            format!("{} {}: {}", violation.at.0, violation.kind, violation.what),
            @"60000 stale-read: c1 wrote r1=2 at n1, acknowledged at 0.040 s; c2 read r1=1 at n2 from 0.050 s to 0.060 s, although 1 was there before 2 was sent, so 2 overwrote it."
        );
        let events = run.events.flush().unwrap();
        assert!(matches!(events[..], [ref it] if matches!(it.event, Event::ViolationFound { .. })));
    }

    #[tokio::test]
    async fn what_is_not_checked_is_named_with_the_reason() {
        let run = Run::with_history(STALE);
        let file = File::options().write(true).open(run.folder.path().join("history"));
        file.unwrap().set_len(FILE_MAX + 1).unwrap();
        let check = run.check(None);
        let ended = check.proven.clone().changed().await;
        ended.expect_err("there is nobody any more who could prove anything");
        let record = check.finish().unwrap();
        assert_eq!(record.violation, None);
        insta::assert_snapshot!(
            record.unwatched.unwrap(),
            @"the history grew beyond 128 MB, and to check more of it would take memory from the nodes"
        );
    }

    #[test]
    fn what_is_missing_before_the_end_is_not_called_lost() {
        let history = r#"{"history":1,"workload":"set","nodes":3}
{"seq":0,"us":10000,"client":1,"node":"n1","invoke":{"write":{"key":"s/7","value":7}}}
{"seq":1,"us":20000,"client":1,"ok":"written"}
{"seq":2,"us":30000,"client":2,"node":"n2","invoke":{"list":{"prefix":"s/"}}}
{"seq":3,"us":40000,"client":2,"ok":{"listed":[]}}"#;
        let run = Run::with_history(history);
        let history = read_history(&run.folder.path().join("history")).unwrap();
        let judgements = judge(&history, Options::default()).judgements;
        assert_eq!(judgements[0].found.keys().next(), Some(&AnomalyKind::LostWrite));
        assert!(first(&judgements, &history).is_none());
        let any = Wanted { kind: None, after_effect: false };
        assert_eq!(found(&judgements, &history, any, None), None);
    }

    #[test]
    fn a_run_is_stopped_for_what_is_wanted_and_for_a_canary_only_after_a_fault() {
        let run = Run::with_history(STALE);
        let history = read_history(&run.folder.path().join("history")).unwrap();
        let judgements = judge(&history, Options::default()).judgements;
        let found = |kind, after_effect, in_force: Option<u64>| {
            let wanted = Wanted { kind, after_effect };
            found(&judgements, &history, wanted, in_force.map(Micros))
        };
        let stale = Some(AnomalyKind::StaleRead);
        assert_eq!(found(None, false, None), stale);
        assert_eq!(found(stale, false, None), stale);
        assert_eq!(found(Some(AnomalyKind::LostWrite), false, None), None);
        assert_eq!(found(stale, true, None), None, "no fault was in force yet");
        assert_eq!(found(stale, true, Some(55_000)), None, "it began before");
        assert_eq!(found(stale, true, Some(45_000)), stale);
    }
}
