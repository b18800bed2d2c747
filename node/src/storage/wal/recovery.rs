//! Reads the log after a stop or crash and distinguishes a torn tail from corruption.
//! The rules are described in [`super`]. Nothing on disk changes unless the whole log is valid.

use std::path::{Path, PathBuf};

use super::first::{self, FirstSegment};
use super::frame::{self, FrameDefect, FramePosition};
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
    /// The offset of the next frame in `segment`.
    pub(super) end: u64,
    /// The sequence of the last frame; 0 when there is none.
    pub(super) sequence: u64,
    /// The next blank segment, if one was already prepared.
    pub(super) next: Option<Segment>,
    /// The segments before it.
    pub(super) closed: Vec<ClosedSegment>,
}

/// The unmodified contents of a log directory.
struct LogDirectory {
    scan: Scan,
    purged: bool,
    /// Purged segments that have not been removed yet.
    gone: Vec<u64>,
}

/// Unsynced frames that survived a power failure behind a hole.
#[derive(Default)]
struct UnsyncedFrames {
    /// The contents of the active segment from the hole onwards.
    bytes: Vec<u8>,
    /// The later segments in ascending order, each with whether it holds data.
    segments: Vec<(Segment, bool)>,
}

/// Reads all segments and changes nothing in them.
fn find(
    disk: &Disk,
    dir: &Path,
    identity: Identity,
    (fsync, bugs): (Fsync, Bugs),
) -> Result<LogDirectory, LogError> {
    let first = FirstSegment::read(dir, identity)?;
    let purged = first != FirstSegment::WHOLE;
    // A crash during a purge leaves segments before the first one. They are removed last.
    let (gone, numbers): (Vec<u64>, Vec<u64>) =
        segment::list(dir)?.into_iter().partition(|number| *number < first.segment);
    if purged && numbers.is_empty() {
        let expected = format!("segment {} behind it", first.segment);
        return Err(damaged(&first::path_in(dir), 24, expected, "no segment".to_owned()));
    }
    for (expected, &got) in (first.segment..).zip(&numbers) {
        if got != expected {
            return Err(LogError::MissingSegment { dir: dir.to_owned(), expected, got });
        }
    }
    let promises = fsync == Fsync::Always;
    let mut scan = Scan { sequence: first.sequence, promises, bugs, ..Scan::default() };
    let mut buffer = Vec::new();
    for &number in &numbers {
        let segment = Segment::open(disk, dir, identity, number, &mut buffer)?;
        scan.segment(segment, &buffer)?;
    }
    Ok(LogDirectory { scan, purged, gone })
}

/// Reads all segments without modifying them, even if the tail is torn.
pub(super) fn read(disk: &Disk, dir: &Path, identity: Identity) -> Result<Recovered, LogError> {
    let LogDirectory { scan, purged, .. } = find(disk, dir, identity, (Fsync::Always, Bugs::NONE))?;
    let torn_bytes = scan.torn.as_ref().map_or(0, |torn| torn.to - torn.from);
    let torn_at = scan.torn.map(|torn| (torn.path, torn.from));
    // Only `recover` saves loose frames.
    let loose = Vec::new();
    Ok(Recovered { records: scan.records, torn_bytes, torn_at, loose, purged })
}

/// Reads all segments and zeroes a torn tail. Returns `None` if there is no segment yet.
pub(super) fn recover(
    disk: &Disk,
    dir: &Path,
    identity: Identity,
    (fsync, bugs): (Fsync, Bugs),
) -> Result<(Option<Tail>, Recovered), LogError> {
    segment::remove_unfinished(disk, dir)?;
    let LogDirectory { scan, purged, gone } = find(disk, dir, identity, (fsync, bugs))?;
    // A killed process leaves unsynced data and directory entries. Recovered records count as
    // durable, so sync both.
    disk.sync_dir(dir).map_err(LogError::io("sync", dir))?;
    let Scan { records, sequence, active, next, torn, closed, last, loose, .. } = scan;
    let torn_bytes = torn.as_ref().map_or(0, |torn| torn.to - torn.from);
    let Some((segment, end)) = active else {
        let recovered = Recovered { records, torn_bytes, torn_at: None, loose: Vec::new(), purged };
        return Ok((None, recovered));
    };
    let next = if loose.segments.is_empty() { next } else { None };
    let kept = loose.keep(disk, dir, &segment.path, end)?;
    if let Some((at, frame)) = last {
        // After a failed sync the pages are marked clean, and only a rewrite makes them dirty
        // again.
        segment
            .write(&frame, at)
            .and_then(|()| segment.sync())
            .map_err(LogError::io("write again", &segment.path))?;
    }
    if let Some(torn) = &torn {
        // Zero the torn bytes before appending, or they could follow a shorter frame.
        segment
            .zero(torn.from, torn.to)
            .and_then(|()| segment.sync())
            .map_err(LogError::io("cut the torn tail of", &segment.path))?;
    }
    let torn_at = torn.map(|torn| (torn.path, torn.from));
    let loose = kept;
    for number in gone {
        let path = segment::path_of(dir, number);
        disk.remove(&path).map_err(LogError::io("remove", path))?;
    }
    let recovered = Recovered { records, torn_bytes, torn_at, loose, purged };
    Ok((Some(Tail { segment, end, sequence, next, closed }), recovered))
}

/// The state of recovery after the segments read so far.
#[derive(Default)]
struct Scan {
    records: Vec<Record>,
    sequence: u64,
    active: Option<(Segment, u64)>,
    next: Option<Segment>,
    torn: Option<TornTail>,
    closed: Vec<ClosedSegment>,
    /// The last segment in which frames were found.
    read_to: u64,
    /// The offset and bytes of the last frame in the active segment.
    last: Option<(u64, Vec<u8>)>,
    loose: UnsyncedFrames,
    /// Whether every frame is synced under the current options. Decides how a partial frame behind
    /// a hole is treated, since it has no loose mark.
    promises: bool,
    bugs: Bugs,
}

impl UnsyncedFrames {
    /// Saves loose frames to `NUMBER.log.OFFSET.unsynced` files and returns their paths. Works
    /// backwards so that a crash leaves no gap between segments.
    fn keep(
        self,
        disk: &Disk,
        dir: &Path,
        path: &Path,
        end: u64,
    ) -> Result<Vec<PathBuf>, LogError> {
        let mut kept = Vec::new();
        let aside = |path: &Path, at: u64| path.with_extension(format!("log.{at}.unsynced"));
        for (segment, is_used) in self.segments.into_iter().rev() {
            if is_used {
                let to = aside(&segment.path, PAGE_BYTES);
                disk.rename(&segment.path, &to)
                    .map_err(LogError::io("put aside", &segment.path))?;
                kept.push(to);
            } else {
                disk.remove(&segment.path).map_err(LogError::io("remove", &segment.path))?;
            }
            disk.sync_dir(dir).map_err(LogError::io("sync", dir))?;
        }
        if !self.bytes.is_empty() {
            let to = aside(path, end);
            disk.replace(&to, &[&self.bytes]).map_err(LogError::io("write", &to))?;
            kept.push(to);
        }
        kept.reverse();
        Ok(kept)
    }
}

/// Bytes behind the last frame that are neither frames nor zeros.
struct TornTail {
    path: PathBuf,
    number: u64,
    bytes: Vec<u8>,
    from: u64,
    to: u64,
    flaw: FrameDefect,
}

impl Scan {
    /// Scans the next segment; `bytes` is the whole file.
    fn segment(&mut self, segment: Segment, bytes: &[u8]) -> Result<(), LogError> {
        let used = used_bytes(bytes);
        if used <= PAGE_BYTES as usize {
            // A prepared, unused segment. Only the first one after the tail is kept.
            if !self.loose.segments.is_empty() {
                self.loose.segments.push((segment, false));
                return Ok(());
            }
            match (&self.active, &self.next) {
                (None, _) => self.active = Some((segment, PAGE_BYTES)),
                (Some(_), None) => self.next = Some(segment),
                (Some(_), Some(_)) => {}
            }
            return Ok(());
        }
        if let Some(torn) = &self.torn {
            let behind = &bytes[PAGE_BYTES as usize..];
            let place = FramePosition { segment: segment.number, offset: PAGE_BYTES };
            let gap = (segment.number - torn.number) * MAX_SEGMENT_BYTES;
            let all = used - PAGE_BYTES as usize;
            let firm = frame::find_intact(behind, all, place, (self.sequence, gap), false);
            let loose = frame::find_intact(behind, all, place, (self.sequence, gap), true);
            if firm.is_none() && (loose.is_some() || !self.promises) {
                // A blank segment in between has lost all its frames.
                let blank = self.next.take().map(|blank| (blank, false));
                self.loose.segments.extend(blank);
                self.loose.segments.push((segment, true));
                if self.loose.bytes.is_empty() {
                    self.loose.bytes = torn.bytes.clone();
                }
                return Ok(());
            }
            let got = format!("{}, and {} was written after it", torn.flaw, segment.path.display());
            return Err(damaged(&torn.path, torn.from, "an intact frame".into(), got));
        }
        let (records, sequence) = (self.records.len() as u64, self.sequence);
        let (end, flaw) = self.frames(&segment, bytes)?;
        segment.sync().map_err(LogError::io("sync", &segment.path))?;
        if end < used {
            let place = FramePosition { segment: segment.number, offset: end as u64 };
            let rest = &bytes[end..];
            let unread = segment.number.saturating_sub(self.read_to) * MAX_SEGMENT_BYTES;
            let window = (self.sequence, unread);
            if let Some(gap) = frame::find_intact(rest, used - end, place, window, false) {
                let complain = |expected, got| damaged(&segment.path, end as u64, expected, got);
                if let FrameDefect::Gap { expected, .. } = flaw {
                    return Err(complain(format!("frame {expected}"), flaw.to_string()));
                }
                let got = format!("{flaw}, and an intact frame follows at byte {}", end + gap);
                return Err(complain("an intact frame".into(), got));
            }
            if frame::find_intact(rest, used - end, place, window, true).is_some() {
                self.loose.bytes = rest[..used - end].to_vec();
            }
            if self.bugs.has(Bug::ResurrectTornTail) && matches!(flaw, FrameDefect::Checksum { .. })
            {
                // The seeded bug skips records that do not decode and keeps the rest.
                let _ = frame::decode(frame::believe(rest).body, &mut self.records);
            }
            let (path, number) = (segment.path.clone(), segment.number);
            let bytes = rest[..used - end].to_vec();
            self.torn =
                Some(TornTail { path, number, from: end as u64, to: used as u64, bytes, flaw });
        }
        self.read_to = segment.number;
        let before = self.active.replace((segment, end as u64)).map(|(segment, _)| segment);
        for Segment { number, path, .. } in before.into_iter().chain(self.next.take()) {
            self.closed.push(ClosedSegment { number, path, records, sequence });
        }
        Ok(())
    }

    /// Reads frames from the start of a segment. Returns the offset of the first non-frame and what
    /// was found there.
    fn frames(
        &mut self,
        segment: &Segment,
        bytes: &[u8],
    ) -> Result<(usize, FrameDefect), LogError> {
        let mut at = PAGE_BYTES as usize;
        let mut last = None;
        loop {
            let place = FramePosition { segment: segment.number, offset: at as u64 };
            let frame = match frame::parse(&bytes[at..], place) {
                Ok(frame) => frame,
                Err(FrameDefect::Checksum { .. }) if self.bugs.has(Bug::SkipChecksum) => {
                    frame::believe(&bytes[at..])
                }
                Err(flaw) => {
                    self.last = last.map(|from| (from as u64, bytes[from..at].to_vec()));
                    return Ok((at, flaw));
                }
            };
            let complain = |expected, got| damaged(&segment.path, at as u64, expected, got);
            if frame.sequence != self.sequence + 1 {
                self.last = last.map(|from| (from as u64, bytes[from..at].to_vec()));
                let (expected, got) = (self.sequence + 1, frame.sequence);
                return Ok((at, FrameDefect::Gap { expected, got }));
            }
            if frame::decode(frame.body, &mut self.records).is_none() {
                let got = "an intact frame with something else in it".to_owned();
                return Err(complain("a list of records".into(), got));
            }
            self.sequence = frame.sequence;
            last = Some(at);
            at += frame::FRAME_HEADER + frame.body.len();
        }
    }
}

/// The length of `bytes` without the zeros at their end. Compares page by page, which the
/// compiler turns into a call of `memcmp`: most of a segment may be zeros.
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
