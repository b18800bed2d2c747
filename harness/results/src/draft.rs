//! A new file that only gets its name once it is whole.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat};
use tempfile::NamedTempFile;

/// A file that is being written. Dropping it leaves nothing behind.
pub struct Draft {
    file: Unnamed,
    path: PathBuf,
}

enum Unnamed {
    /// The kernel removes the file however we end.
    Anonymous(File),
    /// For file systems without `O_TMPFILE`, such as NFS.
    Hidden(NamedTempFile),
}

impl Draft {
    /// Starts a file for `path`, which must not exist.
    pub fn create(path: &Path) -> io::Result<Draft> {
        if path.symlink_metadata().is_ok() {
            return Err(rustix::io::Errno::EXIST.into());
        }

        let path = std::path::absolute(path)?;
        let directory = path.parent().unwrap_or(&path);
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = match rustix::fs::open(directory, flags, Mode::from_raw_mode(0o666)) {
            Ok(descriptor) => Unnamed::Anonymous(descriptor.into()),
            Err(_) => Unnamed::Hidden(NamedTempFile::new_in(directory)?),
        };
        Ok(Draft { file, path })
    }

    /// Returns the file to write to.
    pub fn as_file(&self) -> &File {
        match &self.file {
            Unnamed::Anonymous(file) => file,
            Unnamed::Hidden(file) => file.as_file(),
        }
    }

    /// Gives the file its name. Fails if another file has taken it.
    pub fn publish(self) -> io::Result<File> {
        match self.file {
            Unnamed::Anonymous(file) => {
                let own = format!("/proc/self/fd/{}", file.as_raw_fd());
                linkat(CWD, own, CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?;
                Ok(file)
            }
            Unnamed::Hidden(file) => Ok(file.persist_noclobber(&self.path)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_draft_has_no_name_until_it_is_published_and_replaces_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("runs.tar");
        let (first, second) = (Draft::create(&path).unwrap(), Draft::create(&path).unwrap());
        first.as_file().write_all(b"whole").unwrap();
        assert!(!path.exists());

        first.publish().unwrap();
        assert!(second.publish().is_err() && Draft::create(&path).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), b"whole");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
