//! One write-ahead log and one snapshot file for all groups of a node.
//!
//! The records of all groups in a batch share one sync, so more groups do not mean more syncs. The
//! price is that the log can be purged only up to the oldest record that any group needs, and that
//! every snapshot rewrites the images of all groups.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, ensure};

use super::tag::{tag, untag};
use crate::replica::{Effect, Input, Job, Startup};
use crate::state::GroupId;
use crate::storage::wal::{Record, Token};

/// Set in the kind of every record, so that a node without shards refuses the log.
const KIND_SHARDED: u8 = 0x80;

/// The first byte of the snapshot. It differs from those of the other models.
const IMAGE_VERSION: u8 = 0xc2;

/// Groups that hold back the log are compacted at least after this many bytes.
const PERIOD_BYTES: usize = 256 << 20;

const OTHER_GROUPS: &str = "the data belongs to other groups than those of this node; help: start \
                            the node with the members and settings that it had";

pub(super) struct SharedDisk {
    groups: BTreeMap<GroupId, GroupDisk>,
    /// The records of the current batch.
    gathered: Vec<Record>,
    /// The records in the log, counted as in [`Effect::Purge`], including the gathered ones.
    records: u64,
    purged: u64,
    submitted: Token,
    /// Which token of which group is on disk with which of this log's tokens.
    unflushed: VecDeque<(Token, GroupId, Token)>,
    /// The number of the last [`Effect::Save`], and of the last one that is on disk.
    saves: u64,
    saved: u64,
    /// Whether a group has a new image, and whether the log must wait for it.
    unsaved: Option<bool>,
    /// The value of `records` when [`SharedDisk::laggards`] last reported, and the bytes since.
    period_start: u64,
    period_bytes: usize,
}

#[derive(Default)]
struct GroupDisk {
    records: u64,
    /// For each batch that the group still needs: its own records and all records before it.
    batches: VecDeque<(u64, u64)>,
    image: Option<Image>,
    /// The number of the first file that holds the image, and the group's number for the image.
    saving: Option<(u64, u64)>,
}

/// The image of one group. It is encoded once, in the thread that saves it.
#[derive(Clone)]
struct Image {
    job: Job<Vec<u8>>,
    bytes: Arc<OnceLock<Vec<u8>>>,
    stands_alone: bool,
}

impl SharedDisk {
    /// Splits what was found on disk into one [`Startup`] for each of the `hosted` groups. They have
    /// the node's seed and no peers.
    pub(super) fn open(
        startup: &Startup,
        hosted: &[GroupId],
    ) -> Result<(Self, BTreeMap<GroupId, Startup>)> {
        let mut disk = SharedDisk {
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
        };
        let empty = || Startup {
            initial_peers: None,
            snapshot: None,
            records: Vec::new(),
            archived: 0,
            ..*startup
        };
        let mut startups: BTreeMap<_, _> = hosted.iter().map(|group| (*group, empty())).collect();

        for Record { kind, payload } in &startup.records {
            ensure!(kind & KIND_SHARDED != 0, OTHER_GROUPS);
            let mut payload = payload.clone();
            let group = untag(&mut payload).context(OTHER_GROUPS)?;
            let own = startups.get_mut(&group).context(OTHER_GROUPS)?;
            own.records.push(Record { kind: kind & !KIND_SHARDED, payload });
            disk.count(group, 1);
        }

        let images = startup.snapshot.as_deref().map(decode).transpose();
        for (group, stands_alone, bytes) in
            images.context("cannot read the file snapshot")?.unwrap_or_default()
        {
            let own = startups.get_mut(&group).context(OTHER_GROUPS)?;
            own.snapshot = Some(bytes.clone());
            own.snapshot_stands_alone |= stands_alone;
            let bytes = Arc::new(OnceLock::from(bytes));
            disk.group(group).image = Some(Image { job: Job::new(Vec::new), bytes, stands_alone });
        }
        Ok((disk, startups))
    }

    fn group(&mut self, group: GroupId) -> &mut GroupDisk {
        self.groups.get_mut(&group).expect("only the groups of this node use its disk")
    }

    fn count(&mut self, group: GroupId, records: u64) {
        let before = self.records;
        self.records += records;

        let own = self.group(group);
        own.batches.push_back((own.records, before));
        own.records += records;
    }

    pub(super) fn persist(&mut self, group: GroupId, records: Vec<Record>, token: Token) {
        self.count(group, records.len() as u64);
        self.unflushed.push_back((Token(self.submitted.0 + 1), group, token));
        for Record { kind, mut payload } in records {
            tag(group, &mut payload);
            self.period_bytes += payload.len();
            self.gathered.push(Record { kind: kind | KIND_SHARDED, payload });
        }
    }

    /// The group's last batch always stays, because it repeats the records that must survive.
    pub(super) fn purge(&mut self, group: GroupId, records: u64) {
        let batches = &mut self.group(group).batches;
        let begun = batches.partition_point(|(before, _)| *before <= records);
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
        own.saving = Some((file, number));
        self.unsaved = Some(blocks_log || self.unsaved == Some(true));
    }

    /// Ends a batch. While a file is being written, new images are collected for the next.
    pub(super) fn finish(&mut self, effects: &mut Vec<Effect>) {
        if let Some(blocks_log) = self.unsaved.take_if(|blocks| *blocks || self.saved == self.saves)
        {
            self.saves += 1;
            let images = self.groups.iter();
            let images: Vec<_> =
                images.filter_map(|(group, own)| Some((*group, own.image.clone()?))).collect();
            let image = Job::new(move || encode(&images));
            effects.push(Effect::Save {
                number: self.saves,
                image,
                stands_alone: false,
                blocks_log,
            });
        }
        if self.gathered.is_empty() {
            return;
        }
        self.submitted.0 += 1;
        let records = std::mem::take(&mut self.gathered);
        effects.push(Effect::Persist { records, token: self.submitted });
        let needed = self.groups.values().filter_map(GroupDisk::first_needed).min();
        if let Some(records) = needed.filter(|needed| *needed > self.purged) {
            self.purged = records;
            effects.push(Effect::Purge { records });
        }
    }

    /// The inputs that a flush of the log means for the groups.
    pub(super) fn on_flushed(&mut self, token: Token) -> Vec<(GroupId, Input)> {
        let count = self.unflushed.partition_point(|(shared, ..)| *shared <= token);
        self.unflushed.drain(..count).map(|(_, group, own)| (group, Input::Flushed(own))).collect()
    }

    /// The inputs that a saved file means for the groups.
    pub(super) fn on_saved(&mut self, file: u64) -> Vec<(GroupId, Input)> {
        self.saved = file;
        let saved = self.groups.iter_mut().filter_map(|(&group, own)| {
            let (_, number) = own.saving.take_if(|(first, _)| *first <= file)?;
            let bytes = own.image.as_ref()?.bytes.get().map_or(0, Vec::len) as u64;
            Some((group, Input::Saved { number, bytes }))
        });
        saved.collect()
    }

    /// Once per `period` records, the groups that still need records from before that period. A
    /// group with few writes takes no snapshot by itself, and would keep the whole log.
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
        self.batches.front().map(|(_, all)| *all)
    }
}

/// The file is a version byte, the images, and the CRC32C of both. Each image is preceded by its
/// length as a `u32`, and ends with its `stands_alone` flag and its tag. Numbers are little-endian.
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

fn decode(file: &[u8]) -> Result<Vec<(GroupId, bool, Vec<u8>)>> {
    const DAMAGED: &str =
        "expected an intact snapshot, got other bytes; help: restore it from a copy";
    ensure!(file.first() == Some(&IMAGE_VERSION), OTHER_GROUPS);
    let (summed, sum) = file.split_last_chunk().context(DAMAGED)?;
    ensure!(crc32c::crc32c(summed) == u32::from_le_bytes(*sum), DAMAGED);
    let (mut rest, mut images) = (summed.get(1..).context(DAMAGED)?, Vec::new());
    while let Some((length, after)) = rest.split_first_chunk() {
        let split = after.split_at_checked(u32::from_le_bytes(*length) as usize);
        let (image, after) = split.context(DAMAGED)?;
        let mut image = image.to_vec();
        let group = untag(&mut image).context(OTHER_GROUPS)?;
        images.push((group, image.pop() == Some(1), image));
        rest = after;
    }
    Ok(images)
}
