//! Lists the results stored by earlier commands, and decides which can be pruned.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use anyhow::Context as _;
use chrono::{Local, NaiveDateTime, TimeDelta};
use nix::unistd::geteuid;
use splitbrain_config::usage::usage;
use splitbrain_record::{Diagnostic, RunResult, SuiteRecord};

use super::directory::{LATEST, SuiteDirectory, created_at};
use super::nofollow::Dir;
use super::sparse::on_disk;
use super::{claim, edited, in_use, latest};

/// How a directory's name begins while `prune` is removing it.
const DOOMED: &str = ".pruned-";

/// The results of one earlier command.
#[derive(Clone, Debug)]
pub struct StoredRun {
    /// The directory name, which starts with a timestamp.
    pub name: String,
    /// The summary, if any. `shrink` and `cluster up` don't write one.
    pub summary: Option<SuiteRecord>,
    /// Whether the command is still running.
    pub running: bool,
    /// The size on disk.
    pub bytes: u64,
}

/// Lists the results in `out`, oldest first. Ignores directories that hold no results.
pub fn list(out: &Path) -> anyhow::Result<Vec<StoredRun>> {
    if !out.is_dir() {
        return Err(usage(Diagnostic::new(
            format!("{} is not a directory", out.display()),
            "give the --out of earlier commands; `splitbrain run` creates runs",
        )));
    }

    let unreadable = || format!("cannot read {}", out.display());
    let mut runs = Vec::new();
    for entry in fs::read_dir(out).with_context(unreadable)? {
        let entry = entry.with_context(unreadable)?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        // False for a link such as `latest`.
        let is_directory = entry.file_type().with_context(unreadable)?.is_dir();
        if !is_directory || created_at(&name).is_none() || !SuiteDirectory::has_results(&path) {
            continue;
        }

        runs.push(StoredRun {
            name,
            summary: SuiteDirectory::at(&path).read_summary().ok(),
            running: in_use::writer(&path).is_some_and(|writer| writer.alive),
            bytes: on_disk(&path),
        });
    }

    // Names start with the creation time.
    runs.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(runs)
}

/// Counts the result directories in `out` that belong to other users. We may be unable to look inside
/// them, so we go by their names.
pub fn count_foreign(out: &Path) -> usize {
    let is_foreign = |entry: &fs::DirEntry| {
        let has_our_name = entry.file_name().to_str().and_then(created_at).is_some();
        has_our_name
            && entry
                .metadata()
                .is_ok_and(|found| found.is_dir() && found.uid() != geteuid().as_raw())
    };
    fs::read_dir(out).into_iter().flatten().flatten().filter(is_foreign).count()
}

/// A retention policy. Results are kept if any of its rules applies.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// How many of the newest results to keep.
    pub last: usize,
    /// Keep all results for this many days.
    pub days: u16,
    /// Keep results that didn't pass for this many days.
    pub failed_days: u16,
}

impl Retention {
    /// Returns the results that this policy doesn't keep. `runs` is the [`list`] of `out`.
    pub fn outdated<'a>(self, out: &Path, runs: &'a [StoredRun]) -> Vec<&'a StoredRun> {
        let latest = latest::resolve(&out.join(LATEST)).canonicalize().unwrap_or_default();
        let mut expired = self.expired(runs, Local::now().naive_local());
        expired.retain(|run| latest.file_name() != Some(run.name.as_ref()));
        expired
    }

    fn expired(self, runs: &[StoredRun], now: NaiveDateTime) -> Vec<&StoredRun> {
        let older = &runs[..runs.len().saturating_sub(self.last)];
        older.iter().filter(|run| !run.running && self.is_too_old(run, now)).collect()
    }

    fn is_too_old(self, run: &StoredRun, now: NaiveDateTime) -> bool {
        // A directory without a summary, such as one from `shrink`, may hold a failure.
        let passed = run.summary.as_ref().is_some_and(|suite| suite.result == RunResult::Pass);
        let days = if passed { self.days } else { self.days.max(self.failed_days) };
        created_at(&run.name).is_some_and(|time| now - time > TimeDelta::days(days.into()))
    }
}

impl StoredRun {
    /// Returns whether this directory in `out` is as Splitbrain left it for the current user: not a
    /// copy, not renamed and not edited. No other may be removed.
    pub fn is_untouched(&self, out: &Path) -> bool {
        let Ok(dir) = Dir::open(&out.join(&self.name)) else { return false };
        claim::is_ours(&dir) && !self.is_renamed() && !edited::is_edited(&dir)
    }

    /// Removes this directory from `out`. We rename it first, so that [`finish_removals`] can tell the rest
    /// from edited results, if we are interrupted.
    pub fn remove(&self, out: &Path) -> anyhow::Result<()> {
        let remove = || {
            let _lock = in_use::lock_exclusively(&Dir::open(&out.join(&self.name))?)?;
            let doomed = format!("{DOOMED}{}", self.name);
            fs::rename(out.join(&self.name), out.join(&doomed))?;
            remove_doomed(&Dir::trusted(out)?, doomed.as_ref())
        };
        remove().with_context(|| format!("cannot remove {}", out.join(&self.name).display()))
    }

    /// Returns whether the user has changed the words after the timestamp, as in `…-release-keep`.
    fn is_renamed(&self) -> bool {
        let Some(summary) = &self.summary else { return false };
        let title = self.name.splitn(3, '-').last().unwrap_or_default();
        let original = Path::new(&summary.directory).file_name().unwrap_or_default();
        original.to_string_lossy().splitn(3, '-').last() != Some(title)
    }
}

/// Removes what an interrupted `prune` has left in `out`.
pub fn finish_removals(out: &Path) -> io::Result<()> {
    let out = Dir::trusted(out)?;
    for name in out.subdirectories()? {
        if name.to_string_lossy().starts_with(DOOMED) {
            let dir = out.dir(&name)?;
            if claim::is_ours(&dir) || dir.list()?.is_empty() {
                remove_doomed(&out, &name)?;
            }
        }
    }
    Ok(())
}

/// The claim goes last, because it allows us to remove the rest.
fn remove_doomed(out: &Dir, name: &OsStr) -> io::Result<()> {
    let dir = out.dir(name)?;
    for (entry, _) in dir.list()?.into_iter().filter(|(entry, _)| entry != claim::CLAIM) {
        dir.remove(entry)?;
    }
    out.remove(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::summary;

    #[test]
    fn lists_only_our_results_and_marks_running_ones() {
        let out = tempfile::tempdir().unwrap();
        let create = |inner: &str| fs::create_dir_all(out.path().join(inner)).unwrap();
        create("20261121-095149-shrink/attempts");
        create("20261121-095148-killed/leader-killed/nodes/n1");
        // The user's own files.
        create("20261121-095148-notes/drafts");
        create("baseline/leader-killed/nodes/n1");
        create("20261121_095148-release/attempts");
        fs::write(out.path().join("20261121-095150-file"), "").unwrap();
        symlink("20261121-095149-shrink", out.path().join("latest")).unwrap();
        let _in_use = SuiteDirectory::resume(&out.path().join("20261121-095149-shrink")).unwrap();
        let runs = list(out.path()).unwrap();
        let runs: Vec<_> = runs.iter().map(|run| (run.name.as_str(), run.running)).collect();
        assert_eq!(runs, [("20261121-095148-killed", false), ("20261121-095149-shrink", true)]);
    }

    #[test]
    fn an_interrupted_removal_is_finished_unless_the_directory_is_not_ours() {
        let out = tempfile::tempdir().unwrap();
        let [ours, theirs] =
            ["ours", "theirs"].map(|name| out.path().join(format!("{DOOMED}{name}")));
        for directory in [&ours, &theirs] {
            fs::create_dir_all(directory.join("kill/nodes")).unwrap();
        }
        claim::claim(&Dir::open(&ours).unwrap()).unwrap();

        finish_removals(out.path()).unwrap();
        assert!(!ours.exists() && theirs.join("kill/nodes").exists());
    }

    fn stored(name: &str, result: Option<RunResult>) -> StoredRun {
        let summary = result.map(summary::empty);
        StoredRun { name: name.to_string(), summary, running: false, bytes: 1 }
    }

    fn expired(runs: &[StoredRun], last: usize) -> Vec<&str> {
        let now = created_at("20261201-120000-now").unwrap();
        let expired = Retention { last, days: 1, failed_days: 30 }.expired(runs, now);
        expired.into_iter().map(|run| run.name.as_str()).collect()
    }

    #[test]
    fn a_pass_expires_after_a_day_and_other_results_after_a_month() {
        let runs = [
            stored("20261030-120000-failed", Some(RunResult::Fail)),
            stored("20261030-120001-search", None),
            stored("20261110-120000-failed", Some(RunResult::Fail)),
            stored("20261110-120001-search", None),
            stored("20261110-120002-undecided", Some(RunResult::Undecided)),
            stored("20261130-110000-passed", Some(RunResult::Pass)),
            stored("20261130-130000-passed", Some(RunResult::Pass)),
        ];
        let [failed, search, passed] = [&runs[0].name, &runs[1].name, &runs[5].name];
        assert_eq!(expired(&runs, 0), [failed, search, passed]);
        assert_eq!(expired(&runs, 6), [failed], "the last six are kept at any age");
        assert_eq!(expired(&runs, 100), Vec::<&str>::new());
    }

    #[test]
    fn a_running_suite_never_expires() {
        let old = stored("20250101-120000-soak", None);
        assert_eq!(expired(&[StoredRun { running: true, ..old.clone() }], 0), Vec::<&str>::new());
        assert_eq!(expired(&[old], 0).len(), 1);
    }
}
