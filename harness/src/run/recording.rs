//! The two files that a run writes, and the subscriber that feeds the progress display.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_reports::record::{Event, EventRecord, Phase};
use splitbrain_workloads::history::{Header, Micros};
use tokio::task::JoinHandle;

use super::recorder::Recorder;
use crate::results::directory::RunDirectory;
use crate::testbed::clock::Clock;
use crate::testbed::events::EventLog;

/// A progress callback. It gets the time, the event (`None` for a periodic tick) and the number of
/// operations that have succeeded.
pub type Listener = Box<dyn Fn(Micros, Option<&Event>, u64) + Send + Sync>;

/// The time between two periodic calls of the listener.
const TICK: Duration = Duration::from_millis(250);

/// The history and the event stream of a run in progress.
pub(super) struct Recording {
    pub(super) recorder: Arc<Recorder>,
    pub(super) events: Arc<EventLog>,
    progress: JoinHandle<()>,
}

impl Recording {
    /// Creates both files, and subscribes `listener` to the events.
    pub(super) fn start(
        directory: &RunDirectory,
        header: &Header,
        clock: Clock,
        listener: Listener,
    ) -> anyhow::Result<Recording> {
        let (history, events) = (directory.history(), directory.events());
        let recorder = Recorder::create(&history, header, clock)
            .with_context(|| format!("cannot write {}", history.display()))?;
        let events = EventLog::create(&events, clock)
            .with_context(|| format!("cannot write {}", events.display()))?;
        let (recorder, mut subscription) = (Arc::new(recorder), events.subscribe());
        let counter = recorder.clone();
        let progress = tokio::spawn(async move {
            loop {
                let tick = tokio::time::Instant::now() + TICK;
                while let Ok(record) = tokio::time::timeout_at(tick, subscription.recv()).await {
                    let Some(EventRecord { us, event }) = record else { return };
                    listener(us, Some(&event), counter.succeeded());
                    if event == Event::Phase(Phase::Stopped) {
                        return;
                    }
                }
                listener(clock.now(), None, counter.succeeded());
            }
        });
        Ok(Recording { recorder, events: Arc::new(events), progress })
    }

    /// Emits the last event, and waits until the listener has seen it and both files are written.
    pub(super) async fn finish(self) -> anyhow::Result<()> {
        let Recording { recorder, events, progress } = self;
        events.emit(Event::Phase(Phase::Stopped));
        let written = tokio::task::spawn_blocking(move || {
            events.flush().context("cannot write the events")?;
            recorder.finish().context("cannot write the history")
        });
        progress.await.context("the progress display crashed")?;
        written.await.context("writing the files of the run crashed")?
    }
}
