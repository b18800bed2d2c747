//! A run's event stream, which puts phases, processes, roles and faults in a single order.
//!
//! Every event is appended to `events.jsonl` and delivered to all subscribers. Client operations
//! are not events; they are in the history.
//!
//! If a run has several workloads, each additional workload has its own stream. For example, when
//! n1 is killed, every stream gets a copy of that event. An event about a single workload only goes
//! to that workload's stream.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_record::starvation::Starvation;
use splitbrain_record::{Event, EventRecord, Window, json};
use splitbrain_results::write_behind::WriteBehind;
use tokio::sync::mpsc;

use super::clock::Clock;

/// Receives all of a run's events, in file order. The channel is unbounded, so a slow subscriber
/// delays nothing.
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
    /// The additional workloads' streams.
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

    /// Returns whether any event so far satisfies `is_wanted`.
    pub fn any(&self, is_wanted: impl Fn(&Event) -> bool) -> bool {
        self.state.lock().records.iter().any(|record| is_wanted(&record.event))
    }

    /// Returns the events so far.
    pub fn records(&self) -> Vec<EventRecord> {
        self.state.lock().records.clone()
    }

    /// Returns how long the harness or a node has been starved of CPU since `from`.
    pub fn starved_since(&self, from: Micros) -> Micros {
        Starvation::from_events(&self.state.lock().records, from)
            .within(Window { from, to: self.now() })
    }

    /// Timestamps an event, and appends it to this stream and the additional workloads' streams.
    /// Never waits for the disk or a subscriber.
    pub fn emit(&self, event: Event) {
        let mut state = self.state.lock();
        for other in &state.others {
            other.emit(event.clone());
        }
        self.append(&mut state, self.clock.now(), event);
    }

    /// Appends an event that only concerns this stream's workload.
    pub fn emit_own(&self, event: Event) {
        let mut state = self.state.lock();
        self.append(&mut state, self.clock.now(), event);
    }

    /// Like [`EventLog::emit_own`], for something that happened before this log was created.
    pub fn emit_past(&self, at: Micros, event: Event) {
        let mut state = self.state.lock();
        assert!(state.records.last().is_none_or(|last| last.us <= at), "events are in order");
        self.append(&mut state, at, event);
    }

    fn append(&self, state: &mut LogState, us: Micros, event: Event) {
        let record = EventRecord { us, event };

        // One write per line, so that a killed run tears at most its last line. `flush` reports errors.
        let mut line = Vec::new();
        if json::write_event(&record, &mut line).is_ok() {
            state.file.write_all(&line).ok();
        }
        state.file.hurry();

        state.subscribers.retain(|subscriber| subscriber.send(record.clone()).is_ok());
        state.records.push(record);
    }

    /// Subscribes to the stream, starting from its first event.
    pub fn subscribe(&self) -> Subscription {
        let (sender, subscription) = mpsc::unbounded_channel();
        let mut state = self.state.lock();
        for record in &state.records {
            sender.send(record.clone()).ok();
        }
        state.subscribers.push(sender);
        subscription
    }

    /// Returns the time on the run's clock.
    pub fn now(&self) -> Micros {
        self.clock.now()
    }

    /// Blocks until all events so far are in the file, and returns them.
    ///
    /// # Errors
    ///
    /// The first error from writing to the file, most likely a full disk.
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
