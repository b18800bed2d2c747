//! Cleans up after a harness that was killed.
//!
//! Such a harness leaves its [lock file](crate::in_use) behind, unlocked. The next sweep removes the
//! nodes' data from the runs that were cut short, where it only wastes space. Nobody has searched
//! their configuration for secrets, so if a run had any, that goes too. All other files stay.
//!
//! We only remove things if [`is_ours`] holds, and we never follow links.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};

use super::claim::{RUNNING, is_ours};
use super::directory::{has_nodes, remove_data};
use super::edited;
use super::nofollow::{Access, Dir};
use super::origin::{Origin, origin};
use super::tree::walk;
use super::withheld::Withheld;

/// How deep a run directory can be nested in a suite directory. A search puts its runs two levels
/// down.
const DEPTH_MAX: usize = 4;

/// Removes node data from every directory in `out` whose harness was killed, and returns those
/// directories. If this fails, the next sweep tries again. `kept` is given such a directory, and returns the
/// runs in it that keep their data.
pub fn sweep(out: &Path, kept: &dyn Fn(&Path) -> Vec<PathBuf>) -> io::Result<Vec<PathBuf>> {
    let mut swept = Vec::new();
    let parent = Dir::trusted(out)?;
    for name in parent.subdirectories()? {
        // Another harness may be sweeping the same directory, or exiting right now.
        let Some(dir) = parent.dir(&name).ok().filter(is_ours) else { continue };
        let Ok(file) = dir.file(RUNNING, Access::Update) else { continue };
        let Ok(lock) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else { continue };
        // On a normal exit, the harness removes the file before unlocking it.
        if lock.metadata()?.nlink() == 0 {
            continue;
        }

        let was_edited = edited::is_edited(&dir);
        let path = out.join(&name);
        remove_data_of_runs(&dir, &path, &kept(&path), DEPTH_MAX)?;
        dir.remove(RUNNING)?;
        if !was_edited {
            edited::seal(&dir)?;
        }
        swept.push(path);
    }

    swept.sort();
    Ok(swept)
}

fn remove_data_of_runs(dir: &Dir, path: &Path, kept: &[PathBuf], depth: usize) -> io::Result<()> {
    for name in dir.subdirectories()? {
        let path = path.join(&name);
        let inner = dir.dir(name)?;
        if kept.contains(&path) {
            continue;
        }

        if has_nodes(&inner) {
            remove_data(&inner)?;
            remove_unreviewed_configuration(&inner)?;
        } else if depth > 0 {
            remove_data_of_runs(&inner, &path, kept, depth - 1)?;
        }
    }
    Ok(())
}

/// Only the harness that was killed knew the secrets' values, so we can't overwrite them.
fn remove_unreviewed_configuration(run: &Dir) -> io::Result<()> {
    let plan = run.file("plan.yaml", Access::Read).and_then(io::read_to_string);
    let had_secrets = plan.is_ok_and(|plan| plan.contains("{env."));
    if !had_secrets || !Withheld::read(run).is_some_and(|withheld| withheld.is_unreviewed()) {
        return Ok(());
    }

    // A recording and a service's directories have copies.
    walk(run, &mut |_, path, _| match origin(path) {
        Origin::Configuration | Origin::Data(_) => run.remove(path).map(|()| false),
        Origin::Masked | Origin::Other => Ok(true),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use nix::unistd::geteuid;

    use super::*;
    use crate::claim::{CLAIM, claim};
    use crate::directory::RunDirectory;
    use crate::in_use::{InUseGuard, writer};

    fn sweep(out: &Path) -> io::Result<Vec<PathBuf>> {
        super::sweep(out, &|_| Vec::new())
    }

    /// Creates a suite directory with a history and one node's data.
    fn suite(out: &Path, name: &str) -> (PathBuf, PathBuf) {
        let folder = out.join(name);
        let data = folder.join("leader-killed/nodes/n1/data");
        fs::create_dir_all(&data).unwrap();
        claim(&Dir::open(&folder).unwrap()).unwrap();
        fs::write(data.join("log"), "entries").unwrap();
        fs::write(folder.join("leader-killed/history.jsonl"), "{}").unwrap();
        (folder, data)
    }

    #[test]
    fn a_directory_that_we_did_not_create_is_left_alone() {
        let out = tempfile::tempdir().unwrap();
        let (original, _) = suite(out.path(), "original");
        let [unclaimed, copied, foreign] = ["a", "b", "c"].map(|name| suite(out.path(), name));
        fs::remove_file(unclaimed.0.join(CLAIM)).unwrap();
        fs::copy(original.join(CLAIM), copied.0.join(CLAIM)).unwrap();
        let mut all = vec![unclaimed, copied];
        // Only root can change a directory's owner.
        if geteuid().is_root() {
            std::os::unix::fs::chown(&foreign.0, Some(4242), None).unwrap();
            all.push(foreign);
        }
        all.iter().for_each(|(folder, _)| fs::write(folder.join(RUNNING), "").unwrap());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(all.iter().all(|(_, data)| data.exists()));
    }

    #[test]
    fn no_link_in_our_own_directory_is_followed() {
        let out = tempfile::tempdir().unwrap();
        let (theirs, data) = suite(out.path(), "theirs");
        let (ours, _) = suite(out.path(), "ours");
        fs::write(ours.join(RUNNING), "").unwrap();
        let places = ["", "/nodes", "/nodes/n1", "/nodes/n1/data"];
        for (number, place) in places.into_iter().enumerate() {
            let link = ours.join(format!("run-{number}{place}"));
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(theirs.join(format!("leader-killed{place}")), link).unwrap();
        }
        symlink(&data, ours.join("leader-killed/programs")).unwrap();
        assert_eq!(sweep(out.path()).unwrap(), [ours]);
        assert!(data.join("log").exists());
    }

    #[test]
    fn sweep_removes_the_data_of_a_killed_harness_and_keeps_its_history() {
        let out = tempfile::tempdir().unwrap();
        let (folder, data) = suite(out.path(), "killed");
        // A killed harness leaves the file without a lock.
        fs::write(folder.join(RUNNING), "").unwrap();
        assert_eq!(sweep(out.path()).unwrap(), vec![folder.clone()]);
        assert!(!data.exists());
        assert!(folder.join("leader-killed/history.jsonl").exists());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new(), "once is enough");
    }

    #[test]
    fn configuration_is_removed_only_if_it_may_hold_a_secret() {
        for (plan, stays) in [("token: '{env.TOKEN}'", false), ("token: none", true)] {
            let out = tempfile::tempdir().unwrap();
            let (folder, data) = suite(out.path(), "killed");
            let run = RunDirectory::at(&folder.join("leader-killed"));
            run.withhold_unmasked_files(false).unwrap();
            fs::write(run.path().join("plan.yaml"), plan).unwrap();
            let files = ["kv.conf", "stdout.log"].map(|name| data.with_file_name(name));
            files.iter().for_each(|file| fs::write(file, "").unwrap());
            fs::write(folder.join(RUNNING), "").unwrap();

            sweep(out.path()).unwrap();
            assert_eq!(files.map(|file| file.exists()), [stays, true]);
        }
    }

    #[test]
    fn a_run_that_is_kept_keeps_its_data() {
        let out = tempfile::tempdir().unwrap();
        let (folder, data) = suite(out.path(), "killed");
        fs::write(folder.join(RUNNING), "").unwrap();

        let swept = super::sweep(out.path(), &|suite| vec![suite.join("leader-killed")]).unwrap();
        assert_eq!(swept, [folder]);
        assert!(data.join("log").exists());
    }

    #[test]
    fn results_with_a_stale_summary_stay_unfinished_and_keep_their_data() {
        let out = tempfile::tempdir().unwrap();
        let (folder, data) = suite(out.path(), "full");
        InUseGuard::mark(Dir::open(&folder).unwrap()).unwrap().set_summary_stale(true);

        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists() && writer(&folder).is_some_and(|writer| !writer.alive));

        drop(InUseGuard::resume(Dir::open(&folder).unwrap()).unwrap());
        assert_eq!(writer(&folder), None);
    }

    #[test]
    fn sweep_skips_running_and_finished_suites() {
        let out = tempfile::tempdir().unwrap();
        let (in_use, data) = suite(out.path(), "in-use");
        let mark = InUseGuard::mark(Dir::open(&in_use).unwrap()).unwrap();
        let (_, kept) = suite(out.path(), "finished");
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists() && kept.exists());
        drop(mark);
        assert!(!in_use.join(RUNNING).exists());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists(), "a harness that ended normally decided what to keep");
    }
}
