//! One write-ahead log and one snapshot file, shared by all groups on a node.
//!
//! All groups' records in a batch share one sync, so more groups don't mean more syncs. The price
//! is that we can purge the log only up to the oldest record that any group needs, and that every
//! snapshot rewrites all groups' images.
//!
//! For example, if busy g1 has snapshotted past record 9,000 but idle g2 still needs record 10, we
//! can't purge past record 10. We eventually make g2 take a snapshot too.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};

use super::tag::{tag, untag};
use crate::replica::{Effect, Input, Job, Startup};
use crate::state::GroupId;
use crate::storage::wal::{Record, Token};

/// A flag set in every record's kind, so that an unsharded node rejects the log.
const KIND_SHARDED: u8 = 0x80;

/// The snapshot's first byte. The other models use different values.
const IMAGE_VERSION: u8 = 0xc2;

/// We look for groups that hold back the log at least once per this many log bytes.
const PERIOD_BYTES: usize = 256 << 20;

const OTHER_GROUPS: &str = "this data directory belongs to different shards; help: start \
                            the node with the members and settings that it had";

pub(super) struct SharedDisk {
    groups: BTreeMap<GroupId, GroupDisk>,
    /// The current batch's records.
    gathered: Vec<Record>,
    /// The records in the log, counted as in [`Effect::Purge`], including the gathered ones.
    records: u64,
    purged: u64,
    submitted: Token,
    unflushed: VecDeque<UnflushedBatch>,
    /// The last [`Effect::Save`]'s number. `saved` is the last one that is on disk.
    saves: u64,
    saved: u64,
    /// Set if a group has a new image to save.
    unsaved: Option<Urgency>,
    /// The value of `records` when [`SharedDisk::laggards`] last reported. `period_bytes` counts
    /// the bytes since then.
    period_start: u64,
    period_bytes: usize,
}

/// How soon a new image must be saved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    CanWait,
    BlocksLog,
}

/// One group's batch on its way to the disk.
struct UnflushedBatch {
    /// The shared log's token for the flush that includes this batch.
    shared_token: Token,
    group: GroupId,
    /// The group's own token for this batch.
    own_token: Token,
}

#[derive(Default)]
struct GroupDisk {
    records: u64,
    /// The batches that the group still needs.
    batches: VecDeque<BatchStart>,
    image: Option<Image>,
    saving: Option<PendingSave>,
}

/// Where a group's batch starts, as a count of earlier records.
struct BatchStart {
    /// Earlier records from the same group.
    own: u64,
    /// Earlier records from all groups.
    all: u64,
}

/// A group's image that isn't on disk yet.
struct PendingSave {
    /// The first snapshot file that holds the image, by its save number.
    file: u64,
    /// The group's number for the image.
    number: u64,
}

/// A group's image, as read from the snapshot file.
struct StoredImage {
    group: GroupId,
    stands_alone: bool,
    bytes: Vec<u8>,
}

/// A group's image. We encode it only once, on the thread that saves it.
#[derive(Clone)]
struct Image {
    job: Job<Vec<u8>>,
    bytes: Arc<OnceLock<Vec<u8>>>,
    stands_alone: bool,
}

impl SharedDisk {
    /// Splits the data found on disk into one [`Startup`] per `hosted` group. Each has the node's
    /// seed and no peers.
    pub(super) fn open(
        startup: &Startup,
        hosted: &[GroupId],
    ) -> Result<(Self, BTreeMap<GroupId, Startup>)> {
        let mut disk = SharedDisk::empty(hosted);
        let mut startups: BTreeMap<_, _> =
            hosted.iter().map(|group| (*group, without_data(startup))).collect();

        for Record { kind, payload } in &startup.records {
            // Each record has the sharded flag in its kind, and its group ID in its payload.
            ensure!(kind & KIND_SHARDED != 0, OTHER_GROUPS);
            let mut payload = payload.clone();
            let group = untag(&mut payload).context(OTHER_GROUPS)?;
            let own = startups.get_mut(&group).context(OTHER_GROUPS)?;
            own.records.push(Record { kind: kind & !KIND_SHARDED, payload });
            disk.count(group, 1);
        }

        let images = match &startup.snapshot {
            Some(file) => decode(file).context("cannot read the file snapshot")?,
            None => Vec::new(),
        };
        for StoredImage { group, stands_alone, bytes } in images {
            let own = startups.get_mut(&group).context(OTHER_GROUPS)?;
            own.snapshot = Some(bytes.clone());
            own.snapshot_stands_alone |= stands_alone;

            // One snapshot file holds all groups' images, so the next file needs this image again.
            // It is already encoded, so the placeholder job never runs.
            let bytes = Arc::new(OnceLock::from(bytes));
            disk.group(group).image = Some(Image { job: Job::new(Vec::new), bytes, stands_alone });
        }
        Ok((disk, startups))
    }

    fn empty(hosted: &[GroupId]) -> Self {
        SharedDisk {
            groups: hosted.iter().map(|group| (*group, GroupDisk::default())).collect(),
            gathered: Vec::new(),
            records: 0,
            purged: 0,
            submitted: Token::default(),
            unflushed: VecDeque::new(),
            saves: 0,
            saved: 0,
            unsaved: None,
            period_start: 0,
            period_bytes: 0,
        }
    }

    fn group(&mut self, group: GroupId) -> &mut GroupDisk {
        self.groups.get_mut(&group).expect("only the groups of this node use its disk")
    }

    /// Records that the log's next `records` records are a batch from `group`.
    fn count(&mut self, group: GroupId, records: u64) {
        let before = self.records;
        self.records += records;

        let own = self.group(group);
        own.batches.push_back(BatchStart { own: own.records, all: before });
        own.records += records;
    }

    pub(super) fn persist(&mut self, group: GroupId, records: Vec<Record>, token: Token) {
        self.count(group, records.len() as u64);
        let shared_token = Token(self.submitted.0 + 1);
        self.unflushed.push_back(UnflushedBatch { shared_token, group, own_token: token });

        for Record { kind, mut payload } in records {
            tag(group, &mut payload);
            self.period_bytes += payload.len();
            self.gathered.push(Record { kind: kind | KIND_SHARDED, payload });
        }
    }

    /// Marks a group's first `records` records as no longer needed. We always keep the group's last
    /// batch, because it repeats the records that must survive.
    pub(super) fn purge(&mut self, group: GroupId, records: u64) {
        let batches = &mut self.group(group).batches;
        let begun = batches.partition_point(|start| start.own <= records);
        batches.drain(..begun.saturating_sub(1));
    }

    pub(super) fn save(
        &mut self,
        group: GroupId,
        number: u64,
        job: Job<Vec<u8>>,
        stands_alone: bool,
        blocks_log: bool,
    ) {
        let file = self.saves + 1;
        let own = self.group(group);
        own.image = Some(Image { job, bytes: Arc::default(), stands_alone });
        own.saving = Some(PendingSave { file, number });

        let urgency = if blocks_log { Urgency::BlocksLog } else { Urgency::CanWait };
        self.unsaved = self.unsaved.max(Some(urgency));
    }

    /// Ends a batch: saves new images, persists the gathered records, and purges what no group
    /// needs.
    pub(super) fn finish(&mut self, effects: &mut Vec<Effect>) {
        self.save_new_images(effects);
        if self.gathered.is_empty() {
            return;
        }

        self.submitted.0 += 1;
        let records = std::mem::take(&mut self.gathered);
        effects.push(Effect::Persist { records, token: self.submitted });

        if let Some(first_needed) = self.groups.values().filter_map(GroupDisk::first_needed).min()
            && first_needed > self.purged
        {
            self.purged = first_needed;
            effects.push(Effect::Purge { records: first_needed });
        }
    }

    /// Writes a snapshot file with all groups' images, if any image is new. While one file is being
    /// written, we collect new images for the next, unless the log must wait for them.
    fn save_new_images(&mut self, effects: &mut Vec<Effect>) {
        let Some(urgency) = self.unsaved else { return };
        let blocks_log = urgency == Urgency::BlocksLog;
        let is_saving = self.saved != self.saves;
        if is_saving && !blocks_log {
            return;
        }
        self.unsaved = None;
        self.saves += 1;

        let images: Vec<_> = self
            .groups
            .iter()
            .filter_map(|(group, own)| Some((*group, own.image.clone()?)))
            .collect();
        let image = Job::new(move || encode(&images));
        effects.push(Effect::Save { number: self.saves, image, stands_alone: false, blocks_log });
    }

    /// Translates a log flush into inputs for the groups.
    pub(super) fn on_flushed(&mut self, token: Token) -> Vec<(GroupId, Input)> {
        let count = self.unflushed.partition_point(|batch| batch.shared_token <= token);
        let flushed = self.unflushed.drain(..count);
        flushed.map(|batch| (batch.group, Input::Flushed(batch.own_token))).collect()
    }

    /// Translates a saved snapshot file into inputs for the groups.
    pub(super) fn on_saved(&mut self, file: u64) -> Vec<(GroupId, Input)> {
        self.saved = file;

        let mut inputs = Vec::new();
        for (group, own) in &mut self.groups {
            if let Some(save) = own.saving.take_if(|save| save.file <= file)
                && let Some(image) = &own.image
            {
                let bytes = image.bytes.get().map_or(0, Vec::len) as u64;
                inputs.push((*group, Input::Saved { number: save.number, bytes }));
            }
        }
        inputs
    }

    /// Once every `period` records, returns the groups that still need records from before that
    /// period. A group with few writes never takes a snapshot by itself, so it would keep the whole
    /// log from being purged.
    pub(super) fn laggards(&mut self, period: u64) -> Vec<GroupId> {
        if self.records - self.period_start < period && self.period_bytes < PERIOD_BYTES {
            return Vec::new();
        }
        let start = std::mem::replace(&mut self.period_start, self.records);
        self.period_bytes = 0;

        let lags = |own: &GroupDisk| own.first_needed().is_some_and(|first| first < start);
        self.groups.iter().filter(|(_, own)| lags(own)).map(|(group, _)| *group).collect()
    }
}

impl GroupDisk {
    fn first_needed(&self) -> Option<u64> {
        self.batches.front().map(|start| start.all)
    }
}

/// The node's startup without its peers, its records and its snapshot.
fn without_data(startup: &Startup) -> Startup {
    Startup { initial_peers: None, snapshot: None, records: Vec::new(), archived: 0, ..*startup }
}

/// Encodes the snapshot file: a version byte, the images, and a CRC32C over both. Each image is
/// preceded by its length as a `u32`, and ends with its `stands_alone` flag and its tag. Numbers
/// are little-endian.
fn encode(images: &[(GroupId, Image)]) -> Vec<u8> {
    let mut file = vec![IMAGE_VERSION];
    for (group, Image { job, bytes, stands_alone }) in images {
        let bytes = bytes.get_or_init(|| job.run());
        let mut end = vec![u8::from(*stands_alone)];
        tag(*group, &mut end);

        file.extend(((bytes.len() + end.len()) as u32).to_le_bytes());
        file.extend_from_slice(bytes);
        file.extend(end);
    }
    file.extend(crc32c::crc32c(&file).to_le_bytes());
    file
}

/// The inverse of [`encode`].
fn decode(file: &[u8]) -> Result<Vec<StoredImage>> {
    const DAMAGED: &str =
        "expected an intact snapshot, got other bytes; help: restore it from a copy";

    ensure!(file.first() == Some(&IMAGE_VERSION), OTHER_GROUPS);
    let (summed, sum) = file.split_last_chunk().context(DAMAGED)?;
    ensure!(crc32c::crc32c(summed) == u32::from_le_bytes(*sum), DAMAGED);

    let mut rest = summed.get(1..).context(DAMAGED)?;
    let mut images = Vec::new();
    while let Some((length, after_length)) = rest.split_first_chunk() {
        let length = u32::from_le_bytes(*length) as usize;
        let (image, after_image) = after_length.split_at_checked(length).context(DAMAGED)?;
        rest = after_image;

        let mut bytes = image.to_vec();
        let group = untag(&mut bytes).context(OTHER_GROUPS)?;
        let stands_alone = bytes.pop() == Some(1);
        images.push(StoredImage { group, stands_alone, bytes });
    }
    Ok(images)
}
