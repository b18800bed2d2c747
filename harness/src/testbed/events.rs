//! `events.jsonl`: what happened around the clients, written as it happens.
//!
//! Phases, processes, roles and faults; never an operation. Everything that acts on the cluster
//! reports here, and nothing reads it during a run except whoever waits for the end.

use std::convert::Infallible;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_reports::record::json;
use splitbrain_reports::record::{Event, EventRecord, FaultStep, Phase};
use splitbrain_workloads::history::Micros;

use crate::results::write_behind::WriteBehind;
use crate::run::recorder::{Clock, Recorder};

/// Told of each event as it comes, of none every now and then, and how many operations have succeeded by
/// that time.
pub type Listener = Box<dyn Fn(Micros, Option<&Event>, u64) + Send + Sync>;

/// How often the listener is told how far the run is: whoever watches sees it go on.
const TOLD_EVERY: Duration = Duration::from_millis(250);

/// Takes events of a run, in the order in which they are reported.
pub struct Journal {
    clock: Clock,
    recorder: Arc<Recorder>,
    lines: Mutex<Lines>,
    listener: Listener,
}

struct Lines {
    file: WriteBehind,
    events: Vec<EventRecord>,
}

impl Journal {
    /// Opens an event file for writing.
    ///
    /// # Errors
    ///
    /// When the file cannot be created.
    pub fn create(
        path: &Path,
        clock: Clock,
        recorder: Arc<Recorder>,
        listener: Listener,
    ) -> io::Result<Journal> {
        let mut file = WriteBehind::create(path)?;
        json::write_events_header(&mut file)?;
        let lines = Mutex::new(Lines { file, events: Vec::new() });
        Ok(Journal { clock, recorder, lines, listener })
    }

    /// Reports an event. Events are rare, so each is written at once; nobody waits for that.
    pub fn report(&self, event: Event) {
        let record = {
            let mut lines = self.lines.lock().expect("no holder of this lock panics");
            let record = EventRecord { us: self.clock.now(), event };
            // One write a line, so that a killed run tears at most its last one.
            let mut line = Vec::new();
            let written =
                json::write_event(&record, &mut line).and_then(|()| lines.file.write_all(&line));
            // `events` tells the first error of the file.
            written.ok();
            lines.file.hurry();
            lines.events.push(record.clone());
            record
        };
        (self.listener)(record.us, Some(&record.event), self.recorder.succeeded());
    }

    /// What the clock of the run says.
    pub fn now(&self) -> Micros {
        self.clock.now()
    }

    /// Tells the listener again and again how far the run is.
    pub async fn keep_telling(&self) -> Infallible {
        loop {
            tokio::time::sleep(TOLD_EVERY).await;
            (self.listener)(self.clock.now(), None, self.recorder.succeeded());
        }
    }

    /// When the first fault was in force, if one was.
    pub fn first_in_force(&self) -> Option<Micros> {
        let lines = self.lines.lock().expect("no holder of this lock panics");
        let in_force = |record: &&EventRecord| {
            matches!(record.event, Event::Fault { step: FaultStep::InForce, .. })
        };
        lines.events.iter().find(in_force).map(|record| record.us)
    }

    /// Says that the run is over, and waits until its files are written.
    ///
    /// # Errors
    ///
    /// The first error of any write of either; a full disk, most likely.
    pub async fn finish(self: Arc<Self>) -> anyhow::Result<Vec<EventRecord>> {
        self.report(Event::Phase(Phase::Stopped));
        // The runtime's threads are for those who do not wait for a disk.
        let written = tokio::task::spawn_blocking(move || {
            let events = self.events().context("cannot write the events")?;
            self.recorder.finish().context("cannot write the history")?;
            Ok(events)
        });
        written.await.context("the end of the files crashed")?
    }

    /// All events so far, which are in the file by then.
    ///
    /// # Errors
    ///
    /// The first error of any write of the file; a full disk, most likely.
    pub fn events(&self) -> io::Result<Vec<EventRecord>> {
        let (mut file, events) = {
            let lines = self.lines.lock().expect("no holder of this lock panics");
            (lines.file.clone(), lines.events.clone())
        };
        file.flush()?;
        Ok(events)
    }
}
