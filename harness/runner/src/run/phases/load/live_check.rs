//! The live check, which periodically runs the checkers on the history while the run is in
//! progress.
//!
//! It reports the first violation as an event, and tells the run when to stop early. For example, a
//! stale read at 2 s is a violation no matter what happens later, so we can report it right away. A
//! missing write proves nothing yet, because a later read may still show it. The final verdict
//! always comes from the whole history.
//!
//! To avoid disturbing the run, we read the file that the recorder writes anyway, use a
//! lowest-priority thread, and sleep many times as long as we work.

use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{anyhow, ensure};
use consistency_checker::check::check_run;
use consistency_checker::listings::without_longest_lists;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::setpriority_process;
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Micros, OperationId, Timestamp};
use splitbrain_record::{EarlyViolation, Event, FaultStep};
use splitbrain_testbed::events::EventLog;
use tokio::sync::watch;

use crate::evaluate::read_history;
use crate::suite::stop::{StopTrigger, is_provable_early};

/// The minimum sleep between checks. The recorder writes to the file about this often.
const SLEEP_MIN: Duration = Duration::from_millis(250);

/// What the live check may cost.
struct Allowance {
    /// How much longer we sleep than check.
    sleep_ratio: u32,
    /// The largest history file that we check, in bytes. Checking registers takes three times this much
    /// memory, and the nodes are on the same machine.
    file_max: u64,
}

/// For a run that must stop at a violation, before the store can repair the damage.
const URGENT: Allowance = Allowance { sleep_ratio: 10, file_max: 128 << 20 };

/// For any other run, where an early result only saves time. The final check sees everything.
const OPTIONAL: Allowance = Allowance { sleep_ratio: 50, file_max: 4 << 20 };

/// The lowest thread priority.
const NICEST: i32 = 19;

/// A running live check. Dropping it ends the check without waiting for the thread.
pub(crate) struct LiveCheck {
    events: Arc<EventSlot>,
    proven: watch::Receiver<Option<AnomalyKind>>,
}

/// The checker thread's handle to the event stream. We clear it when the check ends, so that a slow
/// thread can't emit an event after the run is over.
struct EventSlot(Mutex<Option<Arc<EventLog>>>);

impl EventSlot {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<EventLog>>> {
        self.0.lock()
    }

    fn emit(&self, event: Event) {
        if let Some(events) = &*self.lock() {
            events.emit_own(event);
        }
    }
}

impl LiveCheck {
    /// Starts checking a history file. `wanted` is the anomaly that should stop the run.
    pub(crate) fn start(
        history: PathBuf,
        wanted: Option<StopTrigger>,
        events: Arc<EventLog>,
    ) -> LiveCheck {
        let events = Arc::new(EventSlot(Mutex::new(Some(events))));
        let (sender, proven) = watch::channel(None);
        let mut checker = Checker {
            history,
            wanted,
            events: events.clone(),
            proven: sender,
            has_reported: false,
        };

        let builder = thread::Builder::new().name("live-check".to_string());
        let thread = builder.spawn(move || checker.run_and_report_failure());
        if let Err(error) = thread {
            events
                .emit(Event::LiveCheckFailed(format!("its thread could not be started: {error}")));
        }
        LiveCheck { events, proven }
    }

    /// Waits until the wanted anomaly is proven, which may never happen.
    pub(crate) async fn proven(&self) -> AnomalyKind {
        let mut proven = self.proven.clone();
        let kind = proven.wait_for(Option::is_some).await.map(|kind| *kind);
        match kind {
            Ok(Some(kind)) => kind,
            _ => std::future::pending().await,
        }
    }
}

impl Drop for LiveCheck {
    fn drop(&mut self) {
        *self.events.lock() = None;
    }
}

/// The checker thread's state.
struct Checker {
    history: PathBuf,
    wanted: Option<StopTrigger>,
    events: Arc<EventSlot>,
    proven: watch::Sender<Option<AnomalyKind>>,
    /// Whether the first violation has been emitted as an event.
    has_reported: bool,
}

impl Checker {
    /// Runs the checks, and reports any error or panic as an event.
    fn run_and_report_failure(&mut self) {
        let result = match panic::catch_unwind(AssertUnwindSafe(|| self.run())) {
            Ok(result) => result,
            Err(_) => Err(anyhow!("it crashed, which is a bug in Splitbrain")),
        };
        if let Err(error) = result {
            self.events.emit(Event::LiveCheckFailed(format!("{error:#}")));
        }
    }

    /// Checks repeatedly, until the live check is dropped or there's nothing left to look for.
    fn run(&mut self) -> anyhow::Result<()> {
        // On Linux, this only affects the calling thread. If it fails, we rely on the sleeps alone.
        setpriority_process(None, NICEST).ok();

        let mut sleep = SLEEP_MIN;
        loop {
            thread::sleep(sleep);
            let began = Instant::now();
            if self.events.lock().is_none() || self.check()? {
                return Ok(());
            }
            sleep = SLEEP_MIN.max(began.elapsed() * self.allowance().sleep_ratio);
        }
    }

    fn allowance(&self) -> Allowance {
        if self.wanted.is_some() { URGENT } else { OPTIONAL }
    }

    /// Judges the history so far. Returns whether there is nothing more to look for.
    fn check(&mut self) -> anyhow::Result<bool> {
        let length = fs::metadata(&self.history)?.len();
        if length == 0 {
            // The recorder has not flushed yet.
            return Ok(false);
        }
        let file_max = self.allowance().file_max;
        if length > file_max && self.wanted.is_none() {
            return Ok(true);
        }
        ensure!(
            length <= file_max,
            "the history grew beyond {} MB, and checking more of it would take memory from the nodes",
            file_max >> 20
        );

        let history = read_history(&self.history)?;
        let judgements = check_run(&without_longest_lists(&history)).judgements;
        let Some(violation) = first_violation(&judgements, &history) else { return Ok(false) };
        if !self.has_reported {
            self.has_reported = true;
            self.events.emit(Event::ViolationFound(violation));
        }

        let Some(wanted) = self.wanted else { return Ok(true) };
        let found = find_wanted(&judgements, &history, wanted, self.first_in_force());
        self.proven.send_replace(found);
        Ok(found.is_some())
    }

    /// Returns when the first fault became active.
    fn first_in_force(&self) -> Option<Micros> {
        let mut subscription = self.events.lock().as_ref()?.subscribe();
        let is_in_force =
            |event: &Event| matches!(event, Event::Fault { step: FaultStep::InForce, .. });
        std::iter::from_fn(|| subscription.try_recv().ok())
            .find(|record| is_in_force(&record.event))
            .map(|record| record.us)
    }
}

/// Returns the violation that became provable first.
fn first_violation(judgements: &[Judgement], history: &History) -> Option<EarlyViolation> {
    let (proven, anomaly) = judgements
        .iter()
        .flat_map(|judgement| &judgement.anomalies)
        .filter(|anomaly| is_provable_early(anomaly.kind))
        .filter_map(|anomaly| Some((proven_at(anomaly, history)?, anomaly)))
        .min_by_key(|(proven, _)| proven.seq)?;

    Some(EarlyViolation {
        kind: anomaly.kind,
        key: anomaly.key.clone(),
        at: proven.at,
        what: anomaly.explanation.join(" "),
    })
}

/// Returns the last invocation or completion among the operations that prove an anomaly.
fn proven_at(anomaly: &Anomaly, history: &History) -> Option<Timestamp> {
    let operations = anomaly.operations.iter().map(|id| history.operation(*id));
    let stamps = operations.map(|operation| operation.completed.unwrap_or(operation.invoked));
    stamps.max_by_key(|stamp| stamp.seq)
}

/// If a proven anomaly matches `wanted`, returns its kind.
fn find_wanted(
    judgements: &[Judgement],
    history: &History,
    wanted: StopTrigger,
    first_in_force: Option<Micros>,
) -> Option<AnomalyKind> {
    let is_late_enough = |culprit: &OperationId| {
        let began = history.operation(*culprit).invoked.at;
        !wanted.after_effect || first_in_force.is_some_and(|first| began >= first)
    };

    for (&kind, culprits) in judgements.iter().flat_map(|judgement| &judgement.culprits) {
        let is_wanted = wanted.kind.is_none_or(|wanted| wanted == kind);
        if is_provable_early(kind) && is_wanted && culprits.last().is_some_and(is_late_enough) {
            return Some(kind);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use splitbrain_testbed::clock::Clock;

    use super::*;

    /// A stale read that begins at 50 ms, in a history that is still being written.
    const STALE: &str = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":10000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":1}}}
{"seq":1,"us":20000,"client":1,"ok":"written"}
{"seq":2,"us":30000,"client":1,"node":"n1","invoke":{"write":{"key":"r1","value":2}}}
{"seq":3,"us":40000,"client":1,"ok":"written"}
{"seq":4,"us":50000,"client":2,"node":"n2","invoke":{"read":{"key":"r1"}}}
{"seq":5,"us":60000,"client":2,"ok":{"read":1}}
{"seq":6,"us":70000,"client":3,"node":"n2","invoke":{"re"#;

    const STALE_READ: StopTrigger =
        StopTrigger { kind: Some(AnomalyKind::StaleRead), after_effect: false };

    struct Run {
        directory: tempfile::TempDir,
        events: Arc<EventLog>,
    }

    impl Run {
        fn with_history(text: &str) -> Run {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join("history"), text).unwrap();
            let events = EventLog::create(&directory.path().join("events"), Clock::start());
            Run { directory, events: Arc::new(events.unwrap()) }
        }

        fn only_event(&self) -> Event {
            let mut events = self.events.subscribe();
            let record = events.try_recv().unwrap();
            assert!(events.is_empty());
            record.event
        }

        fn check(&self, wanted: Option<StopTrigger>) -> LiveCheck {
            let history = self.directory.path().join("history");
            LiveCheck::start(history, wanted, self.events.clone())
        }
    }

    #[tokio::test]
    async fn a_wanted_violation_is_reported_and_stops_the_run() {
        let run = Run::with_history(STALE);
        let check = run.check(Some(STALE_READ));
        assert_eq!(check.proven().await, AnomalyKind::StaleRead);
        let Event::ViolationFound(violation) = run.only_event() else { panic!("wrong event") };
        insta::assert_snapshot!(
            format!("{} {}: {}", violation.at.0, violation.kind, violation.what),
            @"60000 stale-read: c1 wrote r1=2 at n1, acknowledged at 0.040 s; c2 read r1=1 at n2 from 0.050 s to 0.060 s, although 1 was there before 2 was sent, so 2 overwrote it."
        );
    }

    #[tokio::test]
    async fn a_history_that_is_too_large_ends_the_check_with_an_event() {
        let run = Run::with_history(STALE);
        let file = File::options().write(true).open(run.directory.path().join("history"));
        file.unwrap().set_len(URGENT.file_max + 1).unwrap();
        let check = run.check(Some(StopTrigger { kind: None, after_effect: false }));
        let ended = check.proven.clone().changed().await;
        ended.expect_err("the thread has ended");
        let Event::LiveCheckFailed(why) = run.only_event() else { panic!("wrong event") };
        insta::assert_snapshot!(
            why,
            @"the history grew beyond 128 MB, and checking more of it would take memory from the nodes"
        );
    }

    #[test]
    fn a_missing_write_is_not_reported_as_lost_before_the_end() {
        let history = r#"{"history":1,"workload":"set","nodes":3}
{"seq":0,"us":10000,"client":1,"node":"n1","invoke":{"write":{"key":"s/7","value":7}}}
{"seq":1,"us":20000,"client":1,"ok":"written"}
{"seq":2,"us":30000,"client":2,"node":"n2","invoke":{"list":{"prefix":"s/"}}}
{"seq":3,"us":40000,"client":2,"ok":{"listed":[]}}"#;
        let run = Run::with_history(history);
        let history = read_history(&run.directory.path().join("history")).unwrap();
        let judgements = check_run(&history).judgements;
        assert_eq!(first_violation(&judgements, &history).unwrap().kind, AnomalyKind::StaleRead);

        let loss = StopTrigger { kind: Some(AnomalyKind::LostWrite), after_effect: false };
        assert_eq!(find_wanted(&judgements, &history, loss, None), None);
    }

    #[test]
    fn a_canary_stops_only_for_its_anomaly_and_only_after_a_fault() {
        let run = Run::with_history(STALE);
        let history = read_history(&run.directory.path().join("history")).unwrap();
        let judgements = check_run(&history).judgements;
        let found = |kind, after_effect, in_force: Option<u64>| {
            let wanted = StopTrigger { kind, after_effect };
            find_wanted(&judgements, &history, wanted, in_force.map(Micros))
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
