//! Damage to the data of a node while it is down, and the node's answer to it: the action of the
//! faults `disk-flip`, `disk-truncate` and `disk-rollback`.
//!
//! A node can refuse its data loudly, take what it lacks from the others, or serve what is wrong.
//! The first is seen here. Between the other two the checkers decide.
//!
//! What has changed is read from the files, held against a copy from before the damage.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use splitbrain_reports::units;
use splitbrain_workloads::operation::NodeId;

use super::disk_counters::DiskWatch;
use super::replaced::Replaced;
use super::stored_byte::{Bytes, LEAST, StoredByte};
use crate::faults::{Action, Evidence, FaultContext, Feature, Needs, Problem, Selector};
use crate::results::nofollow::{self, Dir};
use crate::results::sparse::{self, Links};
use crate::store::files::{FilePattern, FileRole, Files, files_of};

/// How long a node may take to start on its damaged data or to end of it, beyond its time in force.
const STARTS_WITHIN: Duration = Duration::from_secs(10);

/// How many changed files are named.
const NAMED: usize = 2;

/// What is done to the data.
#[derive(Clone, Debug)]
pub(crate) enum Damage {
    /// A bit of a byte is flipped.
    Flip(Bytes, u32),
    /// A file ends at a byte in its first half.
    Truncate(u32),
    /// Files are as they were so long before.
    Rollback(Duration),
}

/// Returns the needs of a fault that damages `files`.
pub(crate) fn needs(files: Option<&Files>) -> Needs {
    let files = files.and_then(Files::role);
    Needs { files, blocks_clients: true, ..Needs::of(&[Feature::OwnProcesses]) }
}

/// Only one node may be damaged: no store can survive damage on a majority of disks.
pub(crate) fn problems(node: &Selector) -> Vec<Problem> {
    let many = node.several("only one disk can be damaged");
    let help = "name one node or a role: `leader`, `follower`, `random`";
    Problem::found(&[(node.is_many(), &["node"], &many, help)])
}

/// The files that are meant, in words.
pub(crate) fn in_files(files: Option<&Files>) -> String {
    match files {
        None => String::new(),
        Some(Files::Role(role)) => format!(" in the files for {}", role.name()),
        Some(Files::Pattern(pattern)) => format!(" in {}", String::from(pattern.clone())),
    }
}

/// The action.
pub(crate) struct Damaging {
    node: NodeId,
    damage: Damage,
    files: Option<Files>,
    /// Their names.
    pattern: Option<FilePattern>,
    before: Replaced,
    watch: DiskWatch,
    /// Where a file was damaged, with the byte that stood there.
    place: Option<StoredByte>,
    /// How files differ from what they were before the damage.
    changes: Vec<String>,
    /// What the node made of it.
    answer: String,
}

impl Damaging {
    pub(crate) fn new(node: NodeId, damage: Damage, files: Option<Files>) -> Damaging {
        let (before, watch) = (Replaced::default(), DiskWatch::default());
        let (pattern, place, changes, answer) = (None, None, Vec::new(), String::new());
        Damaging { node, damage, files, pattern, before, watch, place, changes, answer }
    }

    /// Damages the data, and keeps a copy of what it was.
    async fn damage(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        let data = site.data(self.node);
        let (files, kept, older) = (self.pattern.clone(), undamaged(&data), older(&data));
        let (of, seed) = match self.damage {
            Damage::Flip(of, seed) => (of, seed),
            Damage::Truncate(seed) => (Bytes::Any, seed),
            Damage::Rollback(_) => (Bytes::Any, 0),
        };
        let found = {
            let (data, files) = (data.clone(), files.clone());
            // These are written as a whole, and may be small.
            let role = self.files.as_ref().and_then(Files::role);
            let is_whole = matches!(role, Some(FileRole::Snapshot | FileRole::Metadata));
            let least = if is_whole { 1 } else { LEAST };
            let draw = u64::from(seed >> 3);
            aside(move || StoredByte::find(&data, draw, of, (files.as_ref(), least))).await?
        };
        // What cannot be read is missing, and the evidence says so.
        let place = found.ok().flatten();
        let (damage, at) = (self.damage.clone(), place.clone());
        let change = move |data: &Path| {
            if !data.exists() {
                return Ok(());
            }
            sparse::copy(data, &undamaged(data), Links::Keep)?;
            match (damage, at) {
                (Damage::Rollback(_), _) => put_back(&older, data, files.as_ref())?,
                (Damage::Flip(Bytes::Any, seed), Some(at)) => {
                    at.write(data, at.byte ^ (1 << (seed & 7)))?;
                }
                // With this bit a digit becomes its neighbour.
                (Damage::Flip(Bytes::Digits, _), Some(at)) => at.write(data, at.byte ^ 1)?,
                (Damage::Truncate(_), Some(at)) => at.end_file(data)?,
                (_, None) => {}
            }
            Ok(())
        };
        site.change_data(self.node, Box::new(change)).await?;
        self.changes = aside(move || changes(&kept, &data)).await??;
        self.place = place.filter(|_| !matches!(self.damage, Damage::Rollback(_)));
        Ok(())
    }

    /// Waits, bounded, until the node answers or has ended: only then is it known what it made of its
    /// data. Whether it serves.
    async fn starts(&self, site: &FaultContext<'_>) -> bool {
        let deadline = tokio::time::Instant::now() + STARTS_WITHIN;
        while site.exit(self.node).is_none() && tokio::time::Instant::now() < deadline {
            if site.is_ready(self.node).await {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        false
    }
}

#[async_trait]
impl Action for Damaging {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        let node = self.node;
        self.before = Replaced::look(site, site.victims);
        self.watch = DiskWatch::look(site);
        self.pattern = match self.files.clone() {
            None => None,
            Some(Files::Pattern(pattern)) => Some(pattern),
            Some(Files::Role(role)) => {
                let pattern = site.files_with(role);
                let name = role.name();
                Some(pattern.with_context(|| format!("the target has no files for {name}"))?)
            }
        };
        if let Damage::Rollback(age) = self.damage {
            site.copy_data(node, older(&site.data(node))).await?;
            tokio::time::sleep(age).await;
        }
        site.kill(node).await?;
        self.damage(site).await?;
        site.tolerate_end(node).await?;
        site.launch(node).await
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        let node = self.node;
        let serves = self.starts(site).await;
        self.watch.note_ends(site);
        let place = self.place.clone();
        self.answer = match (serves, self.watch.ended(node)) {
            (_, true) => {
                format!("{} when it was started on the damaged data", self.watch.fate(node))
            }
            (false, false) => format!("{node} did not answer on the damaged data"),
            (true, false) => match place.map(|at| at.read(&site.data(node)) == Some(at.byte)) {
                Some(true) => format!("{node} started on the damaged data and has mended it"),
                Some(false) => {
                    format!("{node} started on the damaged data, and the damage is still there")
                }
                None => format!("{node} started on the damaged data"),
            },
        };
        if !serves {
            site.kill(node).await?;
            site.change_data(node, Box::new(restore)).await?;
        }
        for copy in [undamaged(&site.data(node)), older(&site.data(node))] {
            aside(move || nofollow::remove(&copy)).await??;
        }
        site.revive(node).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        self.before.seen(site)?;
        let (node, answer) = (self.node, &self.answer);
        if self.changes.is_empty() {
            let data = site.data(node);
            if let Some(files) = &self.pattern
                && files_of(&data, Some(files)).is_ok_and(|found| found.is_empty())
            {
                let all = files_of(&data, None).unwrap_or_default();
                let all = all.iter().take(NAMED).map(|file| file.display().to_string());
                let (files, all) =
                    (String::from(files.clone()), all.collect::<Vec<_>>().join(", "));
                return Err(format!("no file of {node} is called {files}, but there are {all}"));
            }
            return Err(match self.damage {
                Damage::Rollback(age) => {
                    format!("the data of {node} was the same as {} s before", age.as_secs_f64())
                }
                _ => format!("{node} had too little data to damage in these files"),
            });
        }
        let named = self.changes[..self.changes.len().min(NAMED)].join(", ");
        let more = match self.changes.len().saturating_sub(NAMED) {
            0 => String::new(),
            more => format!(", and {} changed", units::counted(more as u64, "more file")),
        };
        Ok(format!("{named}{more}; {answer}"))
    }
}

/// The copy of a data directory from before the damage.
fn undamaged(data: &Path) -> PathBuf {
    data.with_file_name("undamaged")
}

/// The copy that a rollback puts back.
fn older(data: &Path) -> PathBuf {
    data.with_file_name("older")
}

/// Does what takes long without keeping the proxies waiting.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> anyhow::Result<T> {
    Ok(tokio::task::spawn_blocking(work).await?)
}

/// Gives a node the data that it had before the damage, if it came to that.
fn restore(data: &Path) -> anyhow::Result<()> {
    if undamaged(data).exists() {
        nofollow::remove(data)?;
        fs::rename(undamaged(data), data)?;
    }
    Ok(())
}

/// Makes some files of a data directory what they are in an older copy of it.
fn put_back(older: &Path, data: &Path, pattern: Option<&FilePattern>) -> anyhow::Result<()> {
    let (from, to) = (Dir::open(older)?, Dir::open(data)?);
    for file in files_of(data, pattern)? {
        to.remove(file)?;
    }
    for file in files_of(older, pattern)? {
        sparse::copy_into(&from, &to, &file)?;
    }
    Ok(())
}

/// How the files of a data directory differ from a copy of it, in words; nothing where there is no copy.
fn changes(copy: &Path, data: &Path) -> io::Result<Vec<String>> {
    if !copy.exists() {
        return Ok(Vec::new());
    }
    let mut files = [files_of(copy, None)?, files_of(data, None)?].concat();
    files.sort();
    files.dedup();
    let read = |path: PathBuf| match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => bytes.map(Some),
    };
    let mut changes = Vec::new();
    for file in files {
        let name = file.display();
        changes.push(match (read(copy.join(&file))?, read(data.join(&file))?) {
            (was, is) if was == is => continue,
            (Some(_), None) => format!("{name} is gone"),
            (None, _) => format!("{name} is there again"),
            (Some(was), Some(is)) if was.starts_with(&is) => {
                format!("{name} has only {} of its {} bytes", is.len(), was.len())
            }
            (Some(was), Some(is)) => {
                let mut differ = differences(&was, &is);
                match (differ.next(), differ.next()) {
                    (Some(at), None) if was.len() == is.len() => {
                        format!("byte {at} of {name} was {:02x} and became {:02x}", was[at], is[at])
                    }
                    _ => format!("{name} has other contents"),
                }
            }
        });
    }
    Ok(changes)
}

/// The places where two files differ, as far as both go. Logs are large, and mostly the same.
fn differences(was: &[u8], is: &[u8]) -> impl Iterator<Item = usize> {
    const BLOCK: usize = 4096;
    let blocks = was.chunks(BLOCK).zip(is.chunks(BLOCK)).enumerate();
    blocks.filter(|(_, (was, is))| was != is).flat_map(|(number, (was, is))| {
        let pairs = was.iter().zip(is).enumerate();
        pairs.filter(|(_, (was, is))| was != is).map(move |(at, _)| number * BLOCK + at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changed_is_read_from_the_files() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        fs::create_dir_all(data.join("log")).unwrap();
        for (file, text) in [("log/1", "12345"), ("log/2", "abc"), ("same", "same"), ("old", "")] {
            fs::write(data.join(file), text).unwrap();
        }
        assert!(changes(&undamaged(&data), &data).unwrap().is_empty(), "there is no copy");
        sparse::copy(&data, &older(&data), Links::Keep).unwrap();
        fs::write(data.join("log/1"), "1234567").unwrap();
        fs::write(data.join("log/2"), "abd").unwrap();
        fs::write(data.join("log/3"), "new").unwrap();
        fs::write(data.join("same"), "other").unwrap();
        fs::remove_file(data.join("old")).unwrap();
        sparse::copy(&data, &undamaged(&data), Links::Keep).unwrap();
        assert!(changes(&undamaged(&data), &data).unwrap().is_empty(), "nothing was done");
        let log = FilePattern::try_from("log/*".to_string()).unwrap();
        put_back(&older(&data), &data, Some(&log)).unwrap();
        let found = changes(&undamaged(&data), &data).unwrap();
        let expected = [
            "log/1 has only 5 of its 7 bytes",
            "byte 2 of log/2 was 64 and became 63",
            "log/3 is gone",
        ];
        assert_eq!(found, expected);
        put_back(&older(&data), &data, None).unwrap();
        let found = changes(&undamaged(&data), &data).unwrap();
        assert_eq!(found[3..], ["old is there again", "same has other contents"]);
        restore(&data).unwrap();
        assert_eq!(fs::read_to_string(data.join("same")).unwrap(), "other");
    }
}
