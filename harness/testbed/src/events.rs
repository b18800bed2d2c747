//! The event stream of a run: phases, processes, roles and faults, in one order.
//!
//! Every event is appended to `events.jsonl` and delivered to all subscribers. Client operations are
//! not events; they are in the history.
//!
//! Each further workload of a run has a stream of its own, which gets a copy of what happens to the cluster.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_judge::measure::Window;
use splitbrain_judge::measure::starvation::Starvation;
use splitbrain_record::{Event, EventRecord, json};
use splitbrain_results::write_behind::WriteBehind;
use tokio::sync::mpsc;

use super::clock::Clock;

/// All events of a run, in the order of the file. It is unbounded, so a slow subscriber delays nothing.
pub type Subscription = mpsc::UnboundedReceiver<EventRecord>;

/// The event stream of one run.
pub struct EventLog {
    clock: Clock,
    state: Mutex<LogState>,
}

struct LogState {
    file: WriteBehind,
    records: Vec<EventRecord>,
    subscribers: Vec<mpsc::UnboundedSender<EventRecord>>,
    /// The streams of the further workloads.
    others: Vec<Arc<EventLog>>,
}

impl EventLog {
    /// Creates the event file.
    pub fn create(path: &Path, clock: Clock) -> io::Result<EventLog> {
        let mut file = WriteBehind::create(path)?;
        json::write_events_header(&mut file)?;
        let state =
            LogState { file, records: Vec::new(), subscribers: Vec::new(), others: Vec::new() };
        Ok(EventLog { clock, state: Mutex::new(state) })
    }

    /// Returns a log with the same clock, whose events are not part of the run.
    pub(crate) fn detached(&self, path: &Path) -> io::Result<EventLog> {
        EventLog::create(path, self.clock)
    }

    /// Makes [`EventLog::emit`] append to `other` too.
    pub fn copy_to(&self, other: Arc<EventLog>) {
        self.state.lock().others.push(other);
    }

    /// Returns whether this event has been emitted.
    pub fn contains(&self, event: &Event) -> bool {
        self.state.lock().records.iter().any(|record| record.event == *event)
    }

    /// Returns whether such an event has been emitted.
    pub fn any(&self, is_wanted: impl Fn(&Event) -> bool) -> bool {
        self.state.lock().records.iter().any(|record| is_wanted(&record.event))
    }

    /// Returns the events so far.
    pub fn records(&self) -> Vec<EventRecord> {
        self.state.lock().records.clone()
    }

    /// Returns for how long since `from` the harness or a node wanted a processor and got none.
    pub fn starved_since(&self, from: Micros) -> Micros {
        Starvation::from_events(&self.state.lock().records, from)
            .within(Window { from, to: self.now() })
    }

    /// Timestamps an event and appends it to the stream, and to those of the further workloads. Waits for
    /// neither the disk nor a subscriber.
    pub fn emit(&self, event: Event) {
        let mut state = self.state.lock();
        for other in &state.others {
            other.emit(event.clone());
        }
        self.append(&mut state, self.clock.now(), event);
    }

    /// Appends an event that is only about the workload of this stream.
    pub fn emit_own(&self, event: Event) {
        let mut state = self.state.lock();
        self.append(&mut state, self.clock.now(), event);
    }

    /// Like [`EventLog::emit_own`], for something that has happened before this log was created.
    pub fn emit_past(&self, at: Micros, event: Event) {
        let mut state = self.state.lock();
        assert!(state.records.last().is_none_or(|last| last.us <= at), "events are in order");
        self.append(&mut state, at, event);
    }

    fn append(&self, state: &mut LogState, us: Micros, event: Event) {
        let record = EventRecord { us, event };

        // One write per line, so that a killed run tears at most its last line. `flush` reports errors.
        let mut line = Vec::new();
        json::write_event(&record, &mut line).and_then(|()| state.file.write_all(&line)).ok();
        state.file.hurry();

        state.subscribers.retain(|subscriber| subscriber.send(record.clone()).is_ok());
        state.records.push(record);
    }

    /// Subscribes to the stream from its first event on.
    pub fn subscribe(&self) -> Subscription {
        let (sender, subscription) = mpsc::unbounded_channel();
        let mut state = self.state.lock();
        for record in &state.records {
            sender.send(record.clone()).ok();
        }
        state.subscribers.push(sender);
        subscription
    }

    /// Returns the time on the clock of the run.
    pub fn now(&self) -> Micros {
        self.clock.now()
    }

    /// Blocks until all events so far are in the file, and returns them.
    ///
    /// # Errors
    ///
    /// The first error of any write to the file, most likely a full disk.
    pub fn flush(&self) -> io::Result<Vec<EventRecord>> {
        let (mut file, records) = {
            let state = self.state.lock();
            (state.file.clone(), state.records.clone())
        };
        file.flush()?;
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_and_late_subscribers_get_all_events_in_the_same_order() {
        let directory = tempfile::tempdir().unwrap();
        let log = EventLog::create(&directory.path().join("events"), Clock::start()).unwrap();
        let emit = || (0..100).for_each(|number| log.emit(Event::Note(number.to_string())));
        let early = log.subscribe();
        let late = std::thread::scope(|scope| {
            scope.spawn(emit);
            emit();
            scope.spawn(emit);
            log.subscribe()
        });
        let records = log.flush().unwrap();
        assert_eq!(records.len(), 300);
        for mut subscription in [early, late] {
            let received: Vec<_> = std::iter::from_fn(|| subscription.try_recv().ok()).collect();
            assert_eq!(received, records);
        }
    }
}
