//! Writes a run's history and event files, and feeds the progress display.

use crate::exchanges::ExchangeLog;
use crate::run::shared::recorder::Recorder;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::join_all;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Event, EventRecord, Phase, RunSetup};
use splitbrain_results::directory::RunDirectory;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::{EventLog, Subscription};
use tokio::task::JoinHandle;

/// A progress callback. It gets the time, the event (`None` for a periodic tick) and the number of
/// operations that have succeeded.
pub type Listener = Box<dyn Fn(Micros, Option<&Event>, u64) + Send + Sync>;

/// How often we call the listener with a periodic tick.
const TICK: Duration = Duration::from_millis(250);

/// The history and event stream for a run in progress.
pub(crate) struct Recording {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) events: Arc<EventLog>,
    pub(crate) directory: RunDirectory,
    /// The recordings for any additional workloads.
    pub(crate) alongside: Vec<Recording>,
    progress: JoinHandle<()>,
}

impl Recording {
    /// Creates the files, and subscribes `listener` to the events. The history continues from
    /// `past`.
    pub(crate) fn start(
        directory: &RunDirectory,
        past: &History,
        clock: Clock,
        listener: Listener,
    ) -> anyhow::Result<Recording> {
        let exchanges_path = directory.exchanges();
        let exchanges = ExchangeLog::create(&exchanges_path)
            .with_context(|| format!("cannot write {}", exchanges_path.display()))?;

        let history_path = directory.history();
        let recorder = Recorder::create(&history_path, exchanges, past, clock)
            .map(Arc::new)
            .with_context(|| format!("cannot write {}", history_path.display()))?;

        let events_path = directory.events();
        let events = EventLog::create(&events_path, clock)
            .with_context(|| format!("cannot write {}", events_path.display()))?;

        let progress =
            tokio::spawn(report_progress(listener, events.subscribe(), recorder.clone(), clock));
        Ok(Recording {
            recorder,
            events: Arc::new(events),
            directory: directory.clone(),
            alongside: Vec::new(),
            progress,
        })
    }

    /// Creates the directory and files for an additional workload.
    pub(crate) fn add_workload(
        &mut self,
        directory: &RunDirectory,
        past: &History,
        setup: RunSetup,
        clock: Clock,
    ) -> anyhow::Result<()> {
        let path = directory.path().display();
        directory.create(0).with_context(|| format!("cannot create {path}"))?;

        let other = Recording::start(directory, past, clock, Box::new(|_, _, _| {}))?;
        other.events.emit_own(Event::Setup(Box::new(setup)));
        self.events.copy_to(other.events.clone());
        self.alongside.push(other);
        Ok(())
    }

    /// Emits the last event, and waits until the listener has seen it and all files are written.
    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        let others = std::mem::take(&mut self.alongside);
        let all = std::iter::once(self).chain(others);
        join_all(all.map(Recording::finish_own)).await.into_iter().collect()
    }

    /// Like [`Recording::finish`], but only for this workload.
    async fn finish_own(self) -> anyhow::Result<()> {
        let Recording { recorder, events, progress, .. } = self;
        events.emit_own(Event::Phase(Phase::Stopped));

        let written = tokio::task::spawn_blocking(move || {
            events.flush().context("cannot write the events")?;
            recorder.finish().context("cannot write the history")
        });
        progress.await.context("the progress display crashed")?;
        written.await.context("the writer of the run's files crashed")?
    }
}

/// Calls `listener` for each event and after each [`TICK`], until the run has stopped.
async fn report_progress(
    listener: Listener,
    mut events: Subscription,
    recorder: Arc<Recorder>,
    clock: Clock,
) {
    loop {
        let tick = tokio::time::Instant::now() + TICK;
        while let Ok(record) = tokio::time::timeout_at(tick, events.recv()).await {
            let Some(EventRecord { us, event }) = record else { return };
            listener(us, Some(&event), recorder.succeeded());
            if event == Event::Phase(Phase::Stopped) {
                return;
            }
        }
        listener(clock.now(), None, recorder.succeeded());
    }
}
