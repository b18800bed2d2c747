//! Decides which of a run's files must not be shared, and records that in `withheld.json`.
//!
//! We mask our own files as we write them, but a store writes its data by itself, and needs the real
//! secrets in its configuration. Only the harness that executes a run knows all of its secrets, so
//! it reviews those files when the run ends. Until then, and thus after SIGKILL, all of them are
//! withheld.
//!
//! For example, if n1 saved an API token in its write-ahead log, the [archive](crate::archive) leaves
//! out `nodes/n1/data`, and `replay` can tell why it is missing.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::directory::{IMAGE, RECORDING, RunDirectory, SCRATCH};
use super::nofollow::{Access, Dir};
use super::origin::{Origin, origin};
use super::secret::{self, Scope};
use super::tree::walk;

const FILE: &str = "withheld.json";

const VERSION: u32 = 1;

/// The contents of `withheld.json`. A run without that file withholds nothing.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Withheld {
    version: u32,
    /// The withheld files and directories, each with the reason. `None` until the run is reviewed.
    paths: Option<BTreeMap<String, String>>,
    /// Whether the logs await the review too, because clients log in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_logins: bool,
}

impl Withheld {
    /// Reads the record in a directory. One that we can't understand counts as not reviewed.
    pub(crate) fn read(run: &Dir) -> Option<Withheld> {
        let file = match run.file(FILE, Access::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            file => file.ok(),
        };
        let parsed = file.and_then(|file| serde_json::from_reader(io::BufReader::new(file)).ok());
        Some(parsed.filter(|read: &Withheld| read.version == VERSION).unwrap_or_default())
    }

    fn write(&self, run: &Dir) -> io::Result<()> {
        run.write(FILE, &serde_json::to_vec_pretty(self)?)
    }

    /// Returns whether the run ended before its files were searched.
    pub(crate) fn is_unreviewed(&self) -> bool {
        self.paths.is_none()
    }

    /// If the file at this path in the run directory is withheld, says why.
    pub(crate) fn reason(&self, path: &Path) -> Option<&str> {
        if origin(path) == Origin::Masked && !(self.has_logins && is_log(path)) {
            return None;
        }
        let Some(paths) = &self.paths else { return Some(NOT_REVIEWED) };
        path.ancestors().find_map(|it| paths.get(&*it.to_string_lossy())).map(String::as_str)
    }
}

fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

const NOT_REVIEWED: &str = "the run ended before it was searched for secrets";

/// A withheld file or directory that this copy of a run lacks.
#[derive(Debug, PartialEq, Eq)]
pub struct Missing {
    /// The path in the run directory.
    pub path: String,
    /// Why it was withheld.
    pub reason: String,
}

impl Missing {
    /// Returns whether it belongs to the crash image that the run started from.
    pub fn is_in_image(&self) -> bool {
        Path::new(&self.path).starts_with(IMAGE)
    }
}

impl RunDirectory {
    /// Withholds every file that we don't mask, until [`RunDirectory::review_secrets`]. A store
    /// may log a token before we know it, so with `has_logins`, that includes the logs.
    pub fn withhold_unmasked_files(&self, has_logins: bool) -> io::Result<()> {
        Withheld { version: VERSION, paths: None, has_logins }.write(&self.open_dir()?)
    }

    /// Searches the files that we couldn't mask, once all processes have exited. We overwrite a
    /// secret if the file is no longer needed, and otherwise withhold the file.
    ///
    /// Returns the withheld paths, each with the reason.
    pub fn review_secrets(&self) -> io::Result<BTreeMap<String, String>> {
        let run = self.open_dir()?;
        let is_recorded = run.dir(RECORDING).is_ok();
        let has_logins = Withheld::read(&run).is_some_and(|withheld| withheld.has_logins);

        let mut paths = BTreeMap::new();
        walk(&run, &mut |parent, path, metadata| {
            // A node recovers from a crash image with the configuration that it had.
            let starts_images = is_recorded || path.starts_with(IMAGE);
            let (unit, may_change) = match origin(path) {
                Origin::Masked if has_logins && is_log(path) && metadata.is_file() => {
                    let name = Path::new(path.file_name().expect("a log has a name"));
                    return overwrite_secrets(parent, name, Scope::MaskedLog).map(|()| false);
                }
                Origin::Masked => return Ok(true),
                Origin::Data(directory) => (directory, false),
                Origin::Configuration => (path.to_path_buf(), !starts_images),
                Origin::Other => (path.to_path_buf(), true),
            };

            let reviewed = review(parent, path, metadata, may_change);
            let reason = reviewed.unwrap_or_else(|error| Some(unsearchable(&error)));
            let Some(reason) = reason else { return Ok(true) };
            paths.entry(without_secret(&unit)).or_insert(reason);
            Ok(false)
        })?;

        // A recording holds the same data, but in pieces that we may not recognize.
        if is_recorded && let Some(reason) = paths.values().next().cloned() {
            paths.entry(RECORDING.to_string()).or_insert(reason);
        }

        if paths.is_empty() {
            run.remove(FILE)?;
        } else {
            Withheld { version: VERSION, paths: Some(paths.clone()), has_logins: false }
                .write(&run)?;
        }
        Ok(paths)
    }

    /// Returns what an archive has left out of this run.
    pub fn missing_files(&self) -> Vec<Missing> {
        let Some(withheld) = self.open_dir().ok().as_ref().and_then(Withheld::read) else {
            return Vec::new();
        };

        let mut paths = withheld.paths.unwrap_or_else(|| {
            let image = self.image().path().exists().then(|| format!("{IMAGE}/nodes"));
            image.into_iter().map(|path| (path, NOT_REVIEWED.to_string())).collect()
        });
        paths.retain(|path, _| self.path().join(path).symlink_metadata().is_err());
        paths.into_iter().map(|(path, reason)| Missing { path, reason }).collect()
    }
}

/// Returns why a directory entry must be withheld, if it must.
fn review(
    parent: &Dir,
    path: &Path,
    metadata: &std::fs::Metadata,
    may_change: bool,
) -> io::Result<Option<String>> {
    let name = Path::new(path.file_name().expect("an entry has a name"));
    let mut names = name.to_string_lossy().into_owned();
    if metadata.is_symlink() {
        names += &std::fs::read_link(parent.entry(name)?.path())?.to_string_lossy();
    }
    if let Some(variable) = secret::first_in(&names) {
        return Ok(Some(holds(Some(&variable))));
    }

    if metadata.is_dir() {
        // A directory that we can't open is withheld as a whole.
        return parent.dir(name).map(|_| None);
    }
    if !metadata.is_file() {
        return Ok(None);
    }
    if !may_change {
        return first_secret(parent, name, Scope::Data);
    }

    // An embedded database may keep its data in the scratch directory.
    let scope = if path.starts_with(SCRATCH) { Scope::Data } else { Scope::Output };
    overwrite_secrets(parent, name, scope).map(|()| None)
}

/// Searches a file, and returns the reason to withhold it.
pub(crate) fn first_secret(parent: &Dir, name: &Path, scope: Scope) -> io::Result<Option<String>> {
    let mut reason = None;
    secret::file::search(&parent.file(name, Access::Read)?, scope, |_, variable| {
        reason.get_or_insert_with(|| holds(variable));
        Ok(())
    })?;
    Ok(reason)
}

fn overwrite_secrets(parent: &Dir, name: &Path, scope: Scope) -> io::Result<()> {
    let file = parent.file(name, Access::Read)?;
    secret::file::search(&file, scope, |range, _| {
        // Programs often make credential files read-only.
        if file.metadata()?.permissions().readonly() {
            file.set_permissions(Permissions::from_mode(0o600))?;
        }
        let stars = vec![b'*'; (range.end - range.start) as usize];
        parent.file(name, Access::Update)?.write_all_at(&stars, range.start)
    })
}

fn holds(variable: Option<&str>) -> String {
    variable.map_or("it holds a URL with a password".to_string(), |name| {
        format!("it holds the value of {name}")
    })
}

fn unsearchable(error: &io::Error) -> String {
    secret::masked(&format!("it can't be searched for secrets: {error}"))
}

/// Returns the path or, if its name has a secret, the nearest directory whose name has none.
fn without_secret(path: &Path) -> String {
    let mut paths = path.ancestors().map(Path::to_string_lossy);
    paths.find(|path| secret::first_in(path).is_none()).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const SECRET: &str = "snapdragon-41";

    fn run_with(files: &[&str]) -> (tempfile::TempDir, RunDirectory) {
        secret::remember("SHARD_KEY", SECRET);
        let folder = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| folder.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, SECRET).unwrap();
        }

        let run = RunDirectory::at(folder.path());
        run.withhold_unmasked_files(true).unwrap();
        (folder, run)
    }

    #[test]
    fn what_a_run_starts_from_is_withheld_and_other_files_are_overwritten() {
        let kept = ["nodes/n1/data/wal", "image/nodes/n2/data/a/b", "image/nodes/n2/made.conf"];
        let overwritten = ["nodes/n1/made.conf", "nodes/n1/assertions/1/a.jsonl", "scratch/orders"];
        let (folder, run) = run_with(&[&kept[..], &overwritten].concat());

        let withheld = run.review_secrets().unwrap();

        let has_secret = |file| fs::read_to_string(folder.path().join(file)).unwrap() == SECRET;
        assert_eq!(kept.map(has_secret), [true; 3]);
        assert_eq!(overwritten.map(has_secret), [false; 3]);
        let paths: Vec<_> = withheld.into_keys().collect();
        assert_eq!(paths, ["image/nodes/n2/data", "image/nodes/n2/made.conf", "nodes/n1/data"]);

        assert_eq!(run.missing_files(), []);
        fs::remove_dir_all(folder.path().join("nodes/n1/data")).unwrap();
        let reason = "it holds the value of SHARD_KEY".to_string();
        assert_eq!(run.missing_files(), [Missing { path: "nodes/n1/data".into(), reason }]);
    }

    #[test]
    fn a_log_is_withheld_until_its_login_tokens_are_overwritten() {
        let log = Path::new("nodes/n1/stdout.log");
        let (folder, run) = run_with(&[log.to_str().unwrap()]);
        fs::write(folder.path().join(log), "issued sess-41c7d2").unwrap();
        secret::remember_login("sess-41c7d2");
        let withheld = || Withheld::read(&run.open_dir().unwrap());
        assert_eq!(withheld().unwrap().reason(log), Some(NOT_REVIEWED));

        run.review_secrets().unwrap();

        assert_eq!(fs::read_to_string(folder.path().join(log)).unwrap(), "issued ***********");
        assert!(withheld().is_none());
    }

    #[test]
    fn a_secret_in_a_name_is_withheld_and_no_link_is_followed() {
        let (folder, run) = run_with(&[]);
        let (outside, _) = run_with(&["file"]);
        fs::create_dir_all(folder.path().join("nodes/n1/data/users").join(SECRET)).unwrap();
        std::os::unix::fs::symlink(outside.path().join("file"), folder.path().join("link"))
            .unwrap();

        let withheld = run.review_secrets().unwrap();

        assert_eq!(withheld.into_keys().collect::<Vec<_>>(), ["nodes/n1/data"]);
        assert_eq!(fs::read_to_string(outside.path().join("file")).unwrap(), SECRET);
    }
}
