//! File operations that never follow a symbolic link.
//!
//! We often run as root, in directories that are writable by a store running as another user, or
//! even by everyone. For example, a store could replace `nodes/n1/data` with a link to `/etc`, and
//! a disk fault would then damage system files. Checking for links first would be racy, so a
//! [`Dir`] holds a file descriptor and resolves one name at a time with `O_NOFOLLOW` (see
//! openat(2)).

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, openat, renameat_with};
use rustix::io::Errno;

/// An open directory. It keeps referring to the same directory even if its path is renamed or
/// replaced.
#[derive(Debug)]
pub struct Dir(File);

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read-only.
    Read,
    /// Read and write in place. Fails if the file has other hard links.
    Update,
    /// Like `Update`, but for a file that may have several names.
    UpdateLinked,
    /// Like `Update`, but creates the file if needed, so that only its owner can access it.
    UpdatePrivate,
    /// Append, creating the file if needed. Fails if the file has other hard links.
    Append,
    /// Write a new file. Fails if it already exists.
    Create,
}

impl Dir {
    /// Opens a directory that the user named. We trust the user's own links, so we follow any in
    /// this path.
    pub fn trusted(path: &Path) -> io::Result<Dir> {
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Dir(openat(CWD, path, flags, Mode::empty())?.into()))
    }

    /// Opens a directory whose last path component may have been replaced by a link.
    pub fn open(path: &Path) -> io::Result<Dir> {
        match split(path) {
            Ok((parent, name)) => Dir::trusted(parent)?.dir(name),
            // A path that ends in `.` or `..` is never a link.
            Err(_) => Dir::trusted(path),
        }
    }

    /// Opens a directory below this one. Fails for a link, `..` or an absolute path.
    pub fn dir(&self, below: impl AsRef<Path>) -> io::Result<Dir> {
        let mut dir = Dir(self.0.try_clone()?);
        for component in below.as_ref().components() {
            let name = match component {
                Component::Normal(name) => Path::new(name),
                Component::CurDir => continue,
                _ => return Err(outside_error(below.as_ref())),
            };
            dir = Dir(dir.open_entry(name, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?);
        }
        Ok(dir)
    }

    /// Like [`Dir::dir`], but creates the directories that are missing.
    pub fn create_dir_all(&self, below: &Path) -> io::Result<Dir> {
        let mut dir = self.dir("")?;
        for name in below.components().filter(|name| *name != Component::CurDir) {
            match fs::create_dir(dir.entry(name)?.path()) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => dir = dir.dir(name)?,
            }
        }
        Ok(dir)
    }

    /// Opens a regular file below this directory.
    pub fn file(&self, below: impl AsRef<Path>, access: Access) -> io::Result<File> {
        let below = below.as_ref();
        let (parent, name) = split(below)?;
        let flags = match access {
            Access::Read => OFlags::RDONLY,
            Access::Update | Access::UpdateLinked => OFlags::RDWR,
            Access::UpdatePrivate => OFlags::RDWR | OFlags::CREATE,
            Access::Append => OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE,
            Access::Create => OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL,
        };
        let mode = Mode::from(if access == Access::UpdatePrivate { 0o600 } else { 0o666 });

        // Without NONBLOCK a FIFO in the file's place would block forever.
        let file = self.dir(parent)?.open_entry(name, flags | OFlags::NONBLOCK, mode)?;
        rustix::fs::fcntl_setfl(&file, flags & OFlags::APPEND)?;

        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::other(format!("{} is not a regular file", below.display())));
        }
        let may_be_linked = matches!(access, Access::Read | Access::UpdateLinked);
        if !may_be_linked && metadata.nlink() > 1 {
            let what = format!("{} has other hard links, which would change too", below.display());
            return Err(io::Error::new(io::ErrorKind::TooManyLinks, what));
        }
        Ok(file)
    }

    /// Replaces a file or link below this directory with a new file. Readers see the change
    /// atomically.
    pub fn write(&self, below: impl AsRef<Path>, contents: &[u8]) -> io::Result<()> {
        self.replace(below.as_ref(), |mut file| file.write_all(contents))
    }

    /// Like [`Dir::write`], but the file is only ever accessible to its owner.
    pub fn write_private(&self, below: impl AsRef<Path>, contents: &[u8]) -> io::Result<()> {
        let target = self.entry(below)?;
        let mut fresh = tempfile::NamedTempFile::new_in(target.parent.path())?;
        fresh.write_all(contents)?;
        fresh.persist(target.path()).map(drop).map_err(|failed| failed.error)
    }

    /// Like [`Dir::write`], but calls `fill` to write the contents.
    pub fn replace(
        &self,
        below: &Path,
        fill: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        let target = self.entry(below)?;
        let create = |path: &Path| File::create_new(path);
        let fresh = tempfile::Builder::new().make_in(target.parent.path(), create)?;
        fill(fresh.as_file())?;
        fresh.persist(target.path()).map(drop).map_err(|failed| failed.error)
    }

    /// Removes a file, link or whole tree below this directory. It's not an error if the path
    /// doesn't exist.
    pub fn remove(&self, below: impl AsRef<Path>) -> io::Result<()> {
        match self.entry(below).and_then(|entry| entry.remove()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Lists this directory's entries with their file types. Links are reported as links, not
    /// resolved.
    pub fn list(&self) -> io::Result<Vec<(OsString, fs::FileType)>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.path())? {
            let entry = entry?;
            entries.push((entry.file_name(), entry.file_type()?));
        }
        Ok(entries)
    }

    /// Lists the subdirectory names, excluding links to directories.
    pub fn subdirectories(&self) -> io::Result<Vec<OsString>> {
        let entries = self.list()?.into_iter();
        Ok(entries.filter(|(_, kind)| kind.is_dir()).map(|(name, _)| name).collect())
    }

    /// Resolves a path below this directory, for use with system calls that don't follow the last
    /// component.
    pub fn entry(&self, below: impl AsRef<Path>) -> io::Result<Entry> {
        let (parent, name) = split(below.as_ref())?;
        Ok(Entry { parent: self.dir(parent)?, name: name.to_path_buf() })
    }

    /// The descriptor, for `fstat`, `fchmod` and `fchown`.
    pub fn as_file(&self) -> &File {
        &self.0
    }

    fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.0.as_raw_fd()))
    }

    fn open_entry(&self, name: &Path, flags: OFlags, mode: Mode) -> io::Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        match openat(&self.0, name, flags, mode) {
            Err(Errno::LOOP | Errno::NOTDIR) if self.path().join(name).is_symlink() => {
                let name = name.display();
                Err(io::Error::other(format!("`{name}` is a symbolic link, which is not followed")))
            }
            opened => Ok(opened?.into()),
        }
    }
}

/// A name in an open directory.
#[derive(Debug)]
pub struct Entry {
    parent: Dir,
    name: PathBuf,
}

impl Entry {
    /// Returns a path that's valid for as long as this value lives. Only pass it to calls that
    /// don't follow the last component: `mkdir`, `symlink`, `readlink`, `rename`, `unlink`,
    /// `lchown`.
    pub fn path(&self) -> PathBuf {
        self.parent.path().join(&self.name)
    }

    /// Returns the entry's metadata, without following links.
    pub fn metadata(&self) -> io::Result<Metadata> {
        fs::symlink_metadata(self.path())
    }

    /// Renames the entry, replacing any file at `to`.
    pub(crate) fn rename(&self, to: &Entry) -> io::Result<()> {
        fs::rename(self.path(), to.path())
    }

    /// Swaps two entries atomically.
    pub(crate) fn exchange(&self, other: &Entry) -> io::Result<()> {
        Ok(renameat_with(CWD, self.path(), CWD, other.path(), RenameFlags::EXCHANGE)?)
    }

    /// Opens the entry, which must be a directory.
    pub(crate) fn dir(&self) -> io::Result<Dir> {
        self.parent.dir(&self.name)
    }

    fn remove(&self) -> io::Result<()> {
        if self.metadata()?.is_dir() {
            // Since Rust 1.58.1, this is safe against links being created concurrently
            // (CVE-2022-21658).
            fs::remove_dir_all(self.path())
        } else {
            fs::remove_file(self.path())
        }
    }
}

/// Opens a file whose last path component may have been replaced by a link.
pub fn open(path: &Path, access: Access) -> io::Result<File> {
    let (parent, name) = split(path)?;
    Dir::trusted(parent)?.file(name, access)
}

/// Writes a whole file. A link at its path is replaced, not followed.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let (parent, name) = split(path)?;
    Dir::trusted(parent)?.write(name, contents.as_ref())
}

/// Removes a file, link or whole tree. It's not an error if the path doesn't exist.
pub fn remove(path: &Path) -> io::Result<()> {
    let (parent, name) = split(path)?;
    Dir::trusted(parent)?.remove(name)
}

/// Whether a relative path names something strictly below the directory that it is joined to.
pub fn stays_below(path: &Path) -> bool {
    let is_plain = |part| matches!(part, Component::Normal(_) | Component::CurDir);
    path.file_name().is_some() && path.components().all(is_plain)
}

fn split(path: &Path) -> io::Result<(&Path, &Path)> {
    let parts = path.parent().zip(path.file_name().map(Path::new));
    parts.ok_or_else(|| outside_error(path))
}

fn outside_error(path: &Path) -> io::Error {
    let what = format!("`{}` does not name anything inside the directory", path.display());
    io::Error::new(io::ErrorKind::InvalidInput, what)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// Creates `ours/`, containing each kind of link to `theirs/file`.
    fn linked() -> (tempfile::TempDir, Dir, PathBuf) {
        let root = tempfile::tempdir().unwrap();
        let [ours, theirs] = ["ours", "theirs"].map(|name| root.path().join(name));
        fs::create_dir(&ours).unwrap();
        fs::create_dir(&theirs).unwrap();
        let file = theirs.join("file");
        fs::write(&file, "theirs").unwrap();
        symlink(&theirs, ours.join("dir")).unwrap();
        symlink(&file, ours.join("soft")).unwrap();
        fs::hard_link(&file, ours.join("hard")).unwrap();
        (root, Dir::open(&ours).unwrap(), file)
    }

    #[test]
    fn nothing_is_changed_through_a_link_or_outside_the_directory() {
        let (_root, ours, file) = linked();
        for path in ["dir/file", "soft", "hard", "../theirs/file", file.to_str().unwrap()] {
            for access in [Access::Update, Access::UpdatePrivate, Access::Append, Access::Create] {
                assert!(ours.file(path, access).is_err(), "{access:?} {path}");
            }
            let is_own_name = !path.contains('/');
            assert_eq!(ours.write(path, b"ours").is_ok(), is_own_name, "{path}");
            assert_eq!(ours.remove(path).is_ok(), is_own_name, "{path}");
        }
        assert!(ours.create_dir_all(Path::new("dir/new")).is_err());
        assert!(ours.remove("..").is_err() && ours.remove("").is_err());
        ours.remove("dir").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "theirs");
        assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn a_link_that_replaces_an_open_directory_is_not_followed() {
        let (root, ours, file) = linked();
        ours.write("file", b"ours").unwrap();
        fs::rename(root.path().join("ours"), root.path().join("moved")).unwrap();
        symlink("theirs", root.path().join("ours")).unwrap();
        ours.remove("file").unwrap();
        assert!(file.exists() && !root.path().join("moved/file").exists());
        assert!(Dir::open(&root.path().join("ours")).is_err());
    }
}
