//! A node's log and snapshot, and the actions that wait for a sync.
//!
//! Each log record holds a key's whole entry after a change, so recovery just keeps the last record
//! for each key. For example, a put logs the key's new entry, and we hold the reply until that
//! record is synced.
//!
//! We don't log the removal of a tombstone or a delivered hint. After a restart, the node simply
//! drops the tombstone again, and redelivers the hint.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use super::message::{BootId, Message};
use super::placement::Place;
use super::store::{Entries, Entry, Sequence, Store};
use crate::codec;
use crate::replica::{Effect, Job, Startup};
use crate::request::RequestId;
use crate::settings::Bug;
use crate::settings::eventual::EventualSettings;
use crate::state::Answer;
use crate::storage::wal::{self, Token};

/// The format version, used as every log record's kind and as a snapshot's first byte. It differs
/// from the values that the single-leader model uses.
const FORMAT: u8 = 0xe1;

/// We take a snapshot after this many log bytes, or after twice the data size if that is more.
const SNAPSHOT_AFTER_BYTES: u64 = 8 << 20;

/// The node stops taking requests when this many bytes, or `HELD_MAX` actions, are waiting for the
/// disk.
const UNFLUSHED_BYTES_MAX: u64 = 64 << 20;
const HELD_MAX: usize = 65_536;

/// An action that must wait until a change is on disk.
#[derive(Debug)]
pub(super) enum AfterSync {
    Reply(RequestId, Answer),
    Send(Place, Message),
    /// Confirms a position in the feed from a peer's process.
    Confirm(Place, BootId, Sequence),
}

/// How much log this process has written.
#[derive(Clone, Copy, Debug, Default)]
struct Length {
    records: u64,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct Disk {
    settings: EventualSettings,
    gathered: Vec<wal::Record>,
    /// The last change that is on disk. Each batch uses its last change as its token.
    durable: Sequence,
    held: VecDeque<(Sequence, AfterSync)>,
    written: Length,
    flushed_bytes: u64,
    /// The value of `written.bytes` after each batch that isn't on disk yet.
    batch_ends: VecDeque<(Sequence, u64)>,
    /// How much log the newest snapshot replaces.
    snapshot: Length,
    is_saving: bool,
}

impl Disk {
    /// Decodes the snapshot and the log.
    pub(super) fn recover(startup: &Startup, settings: &EventualSettings) -> Result<(Disk, Store)> {
        let store = recover_store(startup, settings)?;
        let disk = Disk {
            settings: *settings,
            gathered: Vec::new(),
            durable: store.sequence(),
            held: VecDeque::new(),
            written: Length { records: startup.records.len() as u64, bytes: 0 },
            flushed_bytes: 0,
            batch_ends: VecDeque::new(),
            snapshot: Length::default(),
            is_saving: false,
        };
        Ok((disk, store))
    }

    /// Logs an entry. The caller inserts it into the store.
    pub(super) fn write(&mut self, key: &str, entry: &Entry) {
        let payload = codec::encode(&(key, entry));
        self.written.records += 1;
        self.written.bytes += payload.len() as u64;
        self.gathered.push(wal::Record { kind: FORMAT, payload });
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.written.bytes - self.flushed_bytes >= UNFLUSHED_BYTES_MAX
            || self.held.len() >= HELD_MAX
    }

    /// Holds an action until change `needs` is on disk. Returns the action if that change is
    /// already there.
    pub(super) fn hold(&mut self, needs: Sequence, action: AfterSync) -> Option<AfterSync> {
        if needs <= self.durable || self.settings.bugs.has(Bug::ReplyBeforeFsync) {
            return Some(action);
        }
        let at = self.held.partition_point(|(other, _)| *other <= needs);
        self.held.insert(at, (needs, action));
        None
    }

    pub(super) fn on_flushed(&mut self, Token(sequence): Token) {
        self.durable = self.durable.max(sequence);
        while let Some(&(_, bytes)) = self.batch_ends.front().filter(|(end, _)| *end <= sequence) {
            self.flushed_bytes = bytes;
            self.batch_ends.pop_front();
        }
    }

    /// Takes the next action that no longer has to wait.
    pub(super) fn next_due(&mut self) -> Option<AfterSync> {
        let (needs, _) = self.held.front()?;
        if *needs > self.durable {
            return None;
        }
        self.held.pop_front().map(|(_, action)| action)
    }

    pub(super) fn on_saved(&mut self) -> Effect {
        self.is_saving = false;
        Effect::Purge { records: self.snapshot.records }
    }

    /// Ends a batch: persists its changes together, and saves a snapshot if one is due.
    pub(super) fn finish(&mut self, store: &Store, effects: &mut Vec<Effect>) {
        if self.gathered.is_empty() {
            return;
        }

        self.batch_ends.push_back((store.sequence(), self.written.bytes));
        let records = std::mem::take(&mut self.gathered);
        effects.push(Effect::Persist { records, token: Token(store.sequence()) });

        if !self.is_saving && self.is_snapshot_due(store.entries()) {
            self.snapshot = self.written;
            self.is_saving = true;

            let number = self.written.records;
            let entries = store.entries().clone();
            let image = Job::new(move || encode_image(&entries));
            effects.push(Effect::Save { number, image, stands_alone: true, blocks_log: false });
        }
    }

    /// The snapshot interval grows with the data, so that we don't keep rewriting a large data set.
    fn is_snapshot_due(&self, entries: &Entries) -> bool {
        let records_max = self.settings.snapshot_entries.max(entries.len() as u64);
        let bytes_max = SNAPSHOT_AFTER_BYTES.max(2 * entries.bytes() as u64);
        self.written.records - self.snapshot.records >= records_max
            || self.written.bytes - self.snapshot.bytes >= bytes_max
    }
}

/// Builds a store from the snapshot's entries, then replays the log on top.
fn recover_store(startup: &Startup, settings: &EventualSettings) -> Result<Store> {
    const HELP: &str = "help: start the node with the settings and the version of splitbrain \
                        that wrote it, or with an empty data directory";

    ensure!(
        !startup.purged || startup.snapshot.is_some(),
        "expected a snapshot, because the start of the log was deleted; help: restore it, or \
         start with an empty data directory"
    );

    let mut store = Store::default();
    if let Some(image) = &startup.snapshot {
        let entries = decode_image(image).with_context(|| {
            format!("expected an intact snapshot of leaders=many or none; {HELP}")
        })?;
        entries.into_iter().for_each(|(key, entry)| store.insert(key, entry));
    }

    for (at, record) in startup.records.iter().enumerate() {
        let (key, entry) = decode_change(record).with_context(|| {
            format!("record {at}: expected a change of leaders=many or none; {HELP}")
        })?;
        store.insert(key, entry);
    }

    ensure!(
        store.entries().iter().all(|(_, entry)| entry.record.fits(settings)),
        "the data was written with another value of `conflicts`; {HELP}"
    );
    Ok(store)
}

fn decode_change(record: &wal::Record) -> Option<(Arc<str>, Entry)> {
    if record.kind != FORMAT {
        return None;
    }
    postcard::from_bytes(&record.payload).ok()
}

/// Encodes a snapshot image: [`FORMAT`], the body's CRC32C, and the body in postcard.
fn encode_image(entries: &Entries) -> Vec<u8> {
    let body = codec::encode(entries);
    [&[FORMAT][..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat()
}

fn decode_image(image: &[u8]) -> Option<Vec<(Arc<str>, Entry)>> {
    let (checksum, body) = image.strip_prefix(&[FORMAT])?.split_first_chunk()?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    postcard::from_bytes(body).ok()
}
