//! Reads the log after a stop or crash, and tells a torn tail from corruption. [`super`] describes
//! the rules.
//!
//! For example, if frames 1-8 parse and frame 9 doesn't, we search the remaining bytes for an
//! intact frame. Finding one that isn't loose proves that frame 9 was synced, so we fail. Otherwise
//! we return frames 1-8, and zero the rest.
//!
//! Nothing on disk changes unless the whole log is valid.

use std::path::{Path, PathBuf};

use super::first::{self, FirstSegment};
use super::frame::{self, FrameDefect, FramePosition, SequenceWindow};
use super::segment::{self, Segment, damaged};
use super::{
    ClosedSegment, Fsync, Identity, LogError, MAX_SEGMENT_BYTES, PAGE_BYTES, Record, Recovered,
};
use crate::settings::{Bug, Bugs};
use splitbrain_disk::Disk;

/// The position at which appending resumes.
pub(super) struct Tail {
    /// The segment that takes the next frame.
    pub(super) segment: Segment,
    /// The next frame's offset in `segment`.
    pub(super) end: u64,
    /// The last frame's sequence number; 0 if there is none.
    pub(super) sequence: u64,
    /// The next blank segment, if one was already prepared.
    pub(super) next: Option<Segment>,
    /// The segments before `segment`.
    pub(super) closed: Vec<ClosedSegment>,
}

/// A log directory's contents, before any repair.
struct LogDirectory {
    scan: Scan,
    purged: bool,
    /// Purged segments that have not been removed yet.
    leftovers: Vec<u64>,
}

/// Reads all segments without modifying them.
fn scan_directory(
    disk: &Disk,
    dir: &Path,
    identity: Identity,
    fsync: Fsync,
    bugs: Bugs,
) -> Result<LogDirectory, LogError> {
    let first = FirstSegment::read(dir, identity)?;
    let purged = first != FirstSegment::WHOLE;
    // A crash during a purge can leave segments before the first one. We remove them last.
    let (leftovers, numbers): (Vec<u64>, Vec<u64>) =
        segment::list(dir)?.into_iter().partition(|number| *number < first.segment);

    if purged && numbers.is_empty() {
        let expected = format!("segment {} behind it", first.segment);
        let at = first::SEGMENT_AT as u64;
        return Err(damaged(&first::path_in(dir), at, expected, "no segment".to_owned()));
    }
    for (expected, &got) in (first.segment..).zip(&numbers) {
        if got != expected {
            return Err(LogError::MissingSegment { dir: dir.to_owned(), expected, got });
        }
    }

    let syncs_every_frame = fsync == Fsync::Always;
    let mut scan = Scan { sequence: first.sequence, syncs_every_frame, bugs, ..Scan::default() };
    let mut buffer = Vec::new();
    for &number in &numbers {
        let segment = Segment::open(disk, dir, identity, number, &mut buffer)?;
        scan.read_segment(segment, &buffer)?;
    }
    Ok(LogDirectory { scan, purged, leftovers })
}

/// Reads all segments without modifying them, even if the tail is torn.
pub(super) fn read(disk: &Disk, dir: &Path, identity: Identity) -> Result<Recovered, LogError> {
    let LogDirectory { scan, purged, .. } =
        scan_directory(disk, dir, identity, Fsync::Always, Bugs::NONE)?;
    Ok(summarize(scan.records, scan.torn.as_ref(), purged))
}

/// Reads all segments and repairs what a crash left behind: zeroes a torn tail, sets aside any
/// unsynced frames after it, and finishes an interrupted purge. The [`Tail`] is `None` if there is
/// no segment yet.
pub(super) fn recover(
    disk: &Disk,
    dir: &Path,
    identity: Identity,
    fsync: Fsync,
    bugs: Bugs,
) -> Result<(Option<Tail>, Recovered), LogError> {
    segment::remove_unfinished(disk, dir)?;
    let LogDirectory { scan, purged, leftovers } =
        scan_directory(disk, dir, identity, fsync, bugs)?;
    // A killed process leaves unsynced data and directory entries. Recovered records count as
    // durable, so sync both.
    disk.sync_dir(dir).map_err(LogError::io("sync", dir))?;

    let Scan { records, sequence, active, next, torn, closed, last_frame, loose, .. } = scan;
    let mut recovered = summarize(records, torn.as_ref(), purged);
    let Some(ActiveSegment { segment, end }) = active else { return Ok((None, recovered)) };

    // `loose` is whatever was written after the torn frame before that frame was synced. If it
    // includes later segments, we remove them all, so there is no preallocated `next` segment left.
    let next = if loose.segments.is_empty() { next } else { None };
    recovered.loose = loose.set_aside(disk, dir, &segment.path, end)?;
    repair_tail(&segment, last_frame.as_ref(), torn.as_ref())?;

    for number in leftovers {
        let path = segment::path_of(dir, number);
        disk.remove(&path).map_err(LogError::io("remove", path))?;
    }
    Ok((Some(Tail { segment, end, sequence, next, closed }), recovered))
}

/// Summarizes a scan. The result lists no loose-frame files, because only [`recover`] saves those.
fn summarize(records: Vec<Record>, torn: Option<&TornTail>, purged: bool) -> Recovered {
    Recovered {
        records,
        torn_bytes: torn.map_or(0, |torn| torn.to - torn.from),
        torn_at: torn.map(|torn| (torn.path.clone(), torn.from)),
        loose: Vec::new(),
        purged,
    }
}

/// Makes the active segment's last frame durable, and zeroes any torn bytes after it.
fn repair_tail(
    segment: &Segment,
    last_frame: Option<&LastFrame>,
    torn: Option<&TornTail>,
) -> Result<(), LogError> {
    if let Some(frame) = last_frame {
        // After a failed sync the pages are marked clean, and only a rewrite makes them dirty
        // again.
        segment
            .write(&frame.bytes, frame.offset)
            .and_then(|()| segment.sync())
            .map_err(LogError::io("write again", &segment.path))?;
    }

    if let Some(torn) = torn {
        // Zero the torn bytes before appending, or some could remain after a shorter new frame.
        segment
            .zero(torn.from, torn.to)
            .and_then(|()| segment.sync())
            .map_err(LogError::io("cut the torn tail of", &segment.path))?;
    }
    Ok(())
}

/// What recovery has found in the segments read so far.
#[derive(Default)]
struct Scan {
    records: Vec<Record>,
    /// The last frame's sequence number.
    sequence: u64,
    active: Option<ActiveSegment>,
    /// The first blank segment after the active one.
    next: Option<Segment>,
    torn: Option<TornTail>,
    closed: Vec<ClosedSegment>,
    /// The last segment in which frames were found.
    read_to: u64,
    last_frame: Option<LastFrame>,
    loose: UnsyncedFrames,
    /// Whether the current options sync every frame. This decides how we treat a partial frame
    /// after a hole, since it has no loose mark.
    syncs_every_frame: bool,
    bugs: Bugs,
}

/// The segment in which the log ends so far.
struct ActiveSegment {
    segment: Segment,
    /// The offset just after the segment's last frame.
    end: u64,
}

/// The last frame in the active segment.
struct LastFrame {
    offset: u64,
    /// The whole frame, with its header.
    bytes: Vec<u8>,
}

/// Bytes after the last frame that are neither frames nor zeros.
struct TornTail {
    /// The segment's path.
    path: PathBuf,
    number: u64,
    /// The segment's bytes at offsets `from..to`.
    bytes: Vec<u8>,
    from: u64,
    to: u64,
    /// Why there is no frame at `from`.
    flaw: FrameDefect,
}

impl Scan {
    /// Adds the records from the next segment, given its whole file in `bytes`. Also records any
    /// *torn tail* after them, that is, what remains from a write that a crash interrupted. Fails
    /// if synced data is damaged.
    fn read_segment(&mut self, segment: Segment, bytes: &[u8]) -> Result<(), LogError> {
        // Segments are zero-filled in advance, and their first page is the header.
        let used = used_bytes(bytes);
        if used <= PAGE_BYTES as usize {
            self.add_blank(segment);
            return Ok(());
        }

        // The log already ended in an earlier segment, so this one adds no records.
        if let Some(torn) = &self.torn {
            self.check_never_synced(torn, &segment, bytes, used)?;
            self.loose.add_segment(torn, self.next.take(), segment);
            return Ok(());
        }

        self.close_earlier_segments();
        let (end, flaw) = self.read_frames(&segment, bytes)?;
        // Recovered records count as durable, but a killed process may not have synced them.
        segment.sync().map_err(LogError::io("sync", &segment.path))?;

        // Anything but zeros after the last frame is a torn tail.
        if end < used {
            let rest = &bytes[end..];
            let torn = TornTail {
                path: segment.path.clone(),
                number: segment.number,
                bytes: bytes[end..used].to_vec(),
                from: end as u64,
                to: used as u64,
                flaw,
            };
            self.examine_torn_tail(&torn, rest)?;

            if self.bugs.has(Bug::ResurrectTornTail)
                && matches!(torn.flaw, FrameDefect::Checksum { .. })
            {
                // The seeded bug skips records that do not decode and keeps the rest.
                let _ = frame::decode(frame::parse_unchecked(rest).body, &mut self.records);
            }
            self.torn = Some(torn);
        }

        self.read_to = segment.number;
        self.active = Some(ActiveSegment { segment, end: end as u64 });
        Ok(())
    }

    /// Records a prepared but unused segment. We keep only the first one after the tail.
    fn add_blank(&mut self, segment: Segment) {
        if !self.loose.segments.is_empty() {
            self.loose.segments.push(LaterSegment { segment, has_data: false });
        } else if self.active.is_none() {
            self.active = Some(ActiveSegment { segment, end: PAGE_BYTES });
        } else if self.next.is_none() {
            self.next = Some(segment);
        }
    }

    /// Closes the active segment and a blank one after it, because a later segment has data.
    fn close_earlier_segments(&mut self) {
        let records = self.records.len() as u64;
        let sequence = self.sequence;

        let active = self.active.take().map(|active| active.segment);
        for Segment { number, path, .. } in active.into_iter().chain(self.next.take()) {
            self.closed.push(ClosedSegment { number, path, records, sequence });
        }
    }

    /// Checks a non-blank segment that follows a torn tail. Fails unless its frames could have been
    /// written before the torn frame was synced. `bytes` has only zeros from `used` on.
    fn check_never_synced(
        &self,
        torn: &TornTail,
        segment: &Segment,
        bytes: &[u8],
        used: usize,
    ) -> Result<(), LogError> {
        let frames = &bytes[PAGE_BYTES as usize..];
        let frames_used = used - PAGE_BYTES as usize;
        let place = FramePosition { segment: segment.number, offset: PAGE_BYTES };
        let gap = (segment.number - torn.number) * MAX_SEGMENT_BYTES;
        let window = SequenceWindow { last: self.sequence, gap };

        // A frame that isn't loose proves that all earlier frames were synced.
        let proves_sync = frame::find_intact(frames, frames_used, place, window, false).is_some();
        let has_loose = frame::find_intact(frames, frames_used, place, window, true).is_some();
        if !proves_sync && (has_loose || !self.syncs_every_frame) {
            return Ok(());
        }

        let got = format!("{}, and {} was written after it", torn.flaw, segment.path.display());
        Err(damaged(&torn.path, torn.from, "an intact frame".into(), got))
    }

    /// Searches a torn tail for intact frames. If we find loose frames, we set them aside later.
    /// Any other frame proves that synced data is damaged. `rest` is the segment from the torn tail
    /// on.
    fn examine_torn_tail(&mut self, torn: &TornTail, rest: &[u8]) -> Result<(), LogError> {
        let used = torn.bytes.len();
        let place = FramePosition { segment: torn.number, offset: torn.from };
        let gap = torn.number.saturating_sub(self.read_to) * MAX_SEGMENT_BYTES;
        let window = SequenceWindow { last: self.sequence, gap };

        if let Some(distance) = frame::find_intact(rest, used, place, window, false) {
            return Err(torn.damaged_before(torn.from + distance as u64));
        }

        if frame::find_intact(rest, used, place, window, true).is_some() {
            self.loose.bytes.clone_from(&torn.bytes);
        }
        Ok(())
    }

    /// Adds the records from a segment's intact frames to `self.records`. Returns the offset where
    /// these frames end, and why no further frame follows.
    fn read_frames(
        &mut self,
        segment: &Segment,
        bytes: &[u8],
    ) -> Result<(usize, FrameDefect), LogError> {
        // The first page is the segment header.
        let mut at = PAGE_BYTES as usize;
        let mut last_start = None;
        let flaw = loop {
            let place = FramePosition { segment: segment.number, offset: at as u64 };
            let frame = match frame::parse(&bytes[at..], place) {
                Ok(frame) => frame,
                // With the seeded bug, we accept a damaged frame.
                Err(FrameDefect::Checksum { .. }) if self.bugs.has(Bug::SkipChecksum) => {
                    frame::parse_unchecked(&bytes[at..])
                }
                Err(flaw) => break flaw,
            };

            let expected = self.sequence + 1;
            if frame.sequence != expected {
                break FrameDefect::Gap { expected, got: frame.sequence };
            }
            if frame::decode(frame.body, &mut self.records).is_none() {
                let got = "an intact frame with something else in it".to_owned();
                return Err(damaged(&segment.path, at as u64, "a list of records".into(), got));
            }

            self.sequence = frame.sequence;
            last_start = Some(at);
            at += frame::FRAME_HEADER + frame.body.len();
        };

        self.last_frame = last_start
            .map(|start| LastFrame { offset: start as u64, bytes: bytes[start..at].to_vec() });
        Ok((at, flaw))
    }
}

impl TornTail {
    /// Builds the error for a tail that is corrupt rather than torn, as proven by the intact frame
    /// at `intact_at`.
    fn damaged_before(&self, intact_at: u64) -> LogError {
        let TornTail { path, from, flaw, .. } = self;
        if let FrameDefect::Gap { expected, .. } = flaw {
            return damaged(path, *from, format!("frame {expected}"), flaw.to_string());
        }

        let got = format!("{flaw}, and an intact frame follows at byte {intact_at}");
        damaged(path, *from, "an intact frame".into(), got)
    }
}

/// Unsynced frames that survived a power failure, but come after a hole in the log.
#[derive(Default)]
struct UnsyncedFrames {
    /// The active segment's bytes from the hole onwards.
    bytes: Vec<u8>,
    /// The later segments, in ascending order.
    segments: Vec<LaterSegment>,
}

/// A segment after the one with the hole.
struct LaterSegment {
    segment: Segment,
    has_data: bool,
}

impl UnsyncedFrames {
    /// Adds a non-blank segment that follows a torn tail, along with any blank segment between
    /// them.
    fn add_segment(&mut self, torn: &TornTail, blank: Option<Segment>, segment: Segment) {
        // A blank segment in between must have lost all its frames.
        if let Some(blank) = blank {
            self.segments.push(LaterSegment { segment: blank, has_data: false });
        }
        self.segments.push(LaterSegment { segment, has_data: true });

        if self.bytes.is_empty() {
            self.bytes.clone_from(&torn.bytes);
        }
    }

    /// Saves the unsynced frames after a hole to `NUMBER.log.OFFSET.unsynced` files, and returns
    /// their paths. The hole is at offset `hole_at` in the active segment. We remove later segments
    /// from last to first, so that a crash can't leave a gap between segments.
    fn set_aside(
        self,
        disk: &Disk,
        dir: &Path,
        active_path: &Path,
        hole_at: u64,
    ) -> Result<Vec<PathBuf>, LogError> {
        let mut saved = Vec::new();
        for LaterSegment { segment, has_data } in self.segments.into_iter().rev() {
            if has_data {
                let to = unsynced_path(&segment.path, PAGE_BYTES);
                disk.rename(&segment.path, &to)
                    .map_err(LogError::io("put aside", &segment.path))?;
                saved.push(to);
            } else {
                disk.remove(&segment.path).map_err(LogError::io("remove", &segment.path))?;
            }
            disk.sync_dir(dir).map_err(LogError::io("sync", dir))?;
        }

        // The active segment stays in the log, so we copy its part instead.
        if !self.bytes.is_empty() {
            let to = unsynced_path(active_path, hole_at);
            disk.replace(&to, &[&self.bytes]).map_err(LogError::io("write", &to))?;
            saved.push(to);
        }

        saved.reverse();
        Ok(saved)
    }
}

/// The file that we save a segment's loose frames to, starting at offset `at`.
fn unsynced_path(segment_path: &Path, at: u64) -> PathBuf {
    segment_path.with_extension(format!("log.{at}.unsynced"))
}

/// The length of `bytes` without trailing zeros. Most of a segment may be zeros, so we compare page
/// by page, which the compiler turns into `memcmp`.
fn used_bytes(bytes: &[u8]) -> usize {
    const BLANK: [u8; PAGE_BYTES as usize] = [0; PAGE_BYTES as usize];
    let mut end = bytes.len();
    for page in bytes.rchunks(BLANK.len()) {
        if page != &BLANK[..page.len()] {
            let last = page.iter().rposition(|&byte| byte != 0).expect("a byte that is not zero");
            return end - page.len() + last + 1;
        }
        end -= page.len();
    }
    0
}
