//! The file layer as a file system, for programs that know nothing of it: what they do in a folder goes
//! through it to the same folder, and a loss of power, a full or a failing disk can be ordered as for a
//! node of the built-in store.
//!
//! It behaves as ext4 and XFS do where these give more than POSIX promises: a sync of any file or folder
//! also makes every earlier change of names durable, since the journal of such a file system is written
//! in order. Bytes need a sync of their own file. `syncfs(2)` is not told to file systems of this kind,
//! and extended attributes are not supported.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuse_mt::{
    CallbackResult, CreatedEntry, DirectoryEntry, FileAttr, FileType, FilesystemMT, RequestInfo,
    ResultCreate, ResultData, ResultEmpty, ResultEntry, ResultOpen, ResultReaddir, ResultSlice,
    ResultStatfs, ResultWrite, Statfs,
};
use fuser::consts::FOPEN_KEEP_CACHE;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag};
use nix::sys::signal::Signal;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use splitbrain_disk::{Faulty, journal_in, kept_in, parent};

/// For how long the kernel may take an answer for true: not at all, as others see and change the same
/// folder without it.
const REMEMBERED: Duration = Duration::ZERO;

/// A folder whose disk can be made to fail.
pub(super) struct Mounted {
    disk: Arc<Faulty>,
    /// The folder, as it is without this file system over it.
    data: PathBuf,
    open: Mutex<Open>,
}

/// Files that programs have open, by the number that the kernel knows them by.
#[derive(Default)]
struct Open {
    last: u64,
    files: BTreeMap<u64, OpenFile>,
}

struct OpenFile {
    path: PathBuf,
    file: Arc<fs::File>,
    inode: u64,
    /// Whether it got a name that another file had. The kernel may then know it as two files.
    replaces: bool,
}

impl Mounted {
    pub(super) fn new(disk: Arc<Faulty>, data: PathBuf) -> Mounted {
        Mounted { disk, data, open: Mutex::default() }
    }

    /// Where a path of the file system really is.
    fn real(&self, path: &Path) -> PathBuf {
        self.data.join(path.strip_prefix("/").unwrap_or(path))
    }

    fn open_files(&self) -> MutexGuard<'_, Open> {
        self.open.lock().expect("no holder of this lock panics")
    }

    /// The number of a file that was opened, and what the kernel is to do with the pages that it has of
    /// it.
    ///
    /// It keeps them while others have the file open. If it forgot a page whose write is still on its way
    /// to us, whoever read that page next would get what stood there before, also long after the write.
    /// When nobody has the file open it reads them again, since others may have changed it.
    fn keep_open(&self, path: PathBuf, file: fs::File) -> io::Result<(u64, u32)> {
        let inode = file.metadata()?.ino();
        let mut open = self.open_files();
        let mut others = open.files.values().filter(|other| other.inode == inode).peekable();
        let keeps = others.peek().is_some() && !others.any(|other| other.replaces);
        open.last += 1;
        let number = open.last;
        open.files.insert(number, OpenFile { path, file: Arc::new(file), inode, replaces: false });
        Ok((number, if keeps { FOPEN_KEEP_CACHE } else { 0 }))
    }

    fn opened(&self, number: u64) -> io::Result<Arc<fs::File>> {
        let open = self.open_files();
        open.files.get(&number).map(|open| open.file.clone()).ok_or(Errno::EBADF.into())
    }

    /// What is known of a file; a removed one is still known to those who have it open.
    fn metadata(&self, path: &Path, number: Option<u64>) -> io::Result<fs::Metadata> {
        if let Some(number) = number {
            return self.opened(number)?.metadata();
        }
        match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let open = self.open_files();
                let removed = open.files.values().find(|open| open.path == path);
                removed.map_or(Err(error), |open| open.file.metadata())
            }
            found => found,
        }
    }

    fn entry(&self, path: &Path) -> ResultEntry {
        Ok((REMEMBERED, attributes(&answer(fs::symlink_metadata(path))?)))
    }

    /// Adds something to a folder; it belongs to whoever asked for it.
    fn add<T>(
        &self,
        asked: RequestInfo,
        path: &Path,
        make: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, i32> {
        let made = self.disk.add(path, |path| {
            let made = make(path)?;
            let now = fs::symlink_metadata(path)?;
            if (now.uid(), now.gid()) != (asked.uid, asked.gid) {
                std::os::unix::fs::lchown(path, Some(asked.uid), Some(asked.gid))?;
            }
            Ok(made)
        });
        answer(made)
    }
}

/// The layer's own files are in the same folder.
fn is_hidden(path: &Path) -> bool {
    let own = [journal_in(Path::new("/")), kept_in(Path::new("/"))];
    own.iter().any(|own| path == own)
}

/// An answer in the words of the kernel.
fn answer<T>(result: io::Result<T>) -> Result<T, i32> {
    result.map_err(|error| error.raw_os_error().unwrap_or(Errno::EIO as i32))
}

/// Whether a process has been sent SIGKILL. The kernel lets it go only when the file system has answered.
fn is_killed(pid: u32) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    let pending = status.lines().filter_map(|line| {
        let bits = line.strip_prefix("SigPnd:").or(line.strip_prefix("ShdPnd:"))?;
        u64::from_str_radix(bits.trim(), 16).ok()
    });
    pending.fold(0, |all, bits| all | bits) >> (Signal::SIGKILL as i32 - 1) & 1 == 1
}

fn attributes(found: &fs::Metadata) -> FileAttr {
    let time = |seconds: i64, nanoseconds: i64| {
        UNIX_EPOCH + Duration::new(seconds.max(0) as u64, nanoseconds as u32)
    };
    FileAttr {
        size: found.size(),
        blocks: found.blocks(),
        atime: time(found.atime(), found.atime_nsec()),
        mtime: time(found.mtime(), found.mtime_nsec()),
        ctime: time(found.ctime(), found.ctime_nsec()),
        crtime: UNIX_EPOCH,
        kind: kind(found.file_type()),
        perm: (found.mode() & 0o7777) as u16,
        nlink: found.nlink() as u32,
        uid: found.uid(),
        gid: found.gid(),
        rdev: found.rdev() as u32,
        flags: 0,
    }
}

fn kind(found: fs::FileType) -> FileType {
    match found {
        it if it.is_dir() => FileType::Directory,
        it if it.is_symlink() => FileType::Symlink,
        it if it.is_fifo() => FileType::NamedPipe,
        it if it.is_socket() => FileType::Socket,
        it if it.is_block_device() => FileType::BlockDevice,
        it if it.is_char_device() => FileType::CharDevice,
        _ => FileType::RegularFile,
    }
}

impl FilesystemMT for Mounted {
    fn init(&self, _: RequestInfo) -> ResultEmpty {
        Ok(())
    }

    fn getattr(&self, _: RequestInfo, path: &Path, file: Option<u64>) -> ResultEntry {
        if is_hidden(path) {
            return Err(Errno::ENOENT as i32);
        }
        let found = answer(self.metadata(&self.real(path), file))?;
        Ok((REMEMBERED, attributes(&found)))
    }

    fn chmod(&self, _: RequestInfo, path: &Path, _: Option<u64>, mode: u32) -> ResultEmpty {
        answer(fs::set_permissions(self.real(path), fs::Permissions::from_mode(mode)))
    }

    fn chown(
        &self,
        _: RequestInfo,
        path: &Path,
        _: Option<u64>,
        uid: Option<u32>,
        gid: Option<u32>,
    ) -> ResultEmpty {
        answer(std::os::unix::fs::lchown(self.real(path), uid, gid))
    }

    fn truncate(&self, _: RequestInfo, path: &Path, file: Option<u64>, size: u64) -> ResultEmpty {
        let cut = || {
            let file = match file {
                Some(number) => self.opened(number)?,
                None => Arc::new(fs::File::options().read(true).write(true).open(self.real(path))?),
            };
            self.disk.set_len(&file, file.metadata()?.ino(), size)
        };
        answer(cut())
    }

    fn utimens(
        &self,
        _: RequestInfo,
        path: &Path,
        _: Option<u64>,
        atime: Option<SystemTime>,
        mtime: Option<SystemTime>,
    ) -> ResultEmpty {
        let time = |given: Option<SystemTime>| {
            given.map_or(TimeSpec::UTIME_OMIT, |time| {
                TimeSpec::from_duration(time.duration_since(UNIX_EPOCH).unwrap_or_default())
            })
        };
        let (path, how) = (self.real(path), UtimensatFlags::NoFollowSymlink);
        answer(utimensat(AT_FDCWD, &path, &time(atime), &time(mtime), how).map_err(io::Error::from))
    }

    fn readlink(&self, _: RequestInfo, path: &Path) -> ResultData {
        let target = answer(fs::read_link(self.real(path)))?;
        Ok(target.as_os_str().as_bytes().to_vec())
    }

    fn mkdir(&self, asked: RequestInfo, folder: &Path, name: &OsStr, mode: u32) -> ResultEntry {
        let path = self.real(folder).join(name);
        self.add(asked, &path, |path| {
            fs::create_dir(path)?;
            fs::set_permissions(path, fs::Permissions::from_mode(mode))
        })?;
        self.entry(&path)
    }

    /// Makes the name of a Unix socket or of a FIFO. The kernel carries their data itself.
    fn mknod(
        &self,
        asked: RequestInfo,
        folder: &Path,
        name: &OsStr,
        mode: u32,
        _: u32,
    ) -> ResultEntry {
        let kind = SFlag::from_bits_truncate(mode) & SFlag::S_IFMT;
        if ![SFlag::S_IFSOCK, SFlag::S_IFIFO].contains(&kind) {
            return Err(Errno::EPERM as i32);
        }
        let path = self.real(folder).join(name);
        self.add(asked, &path, |path| {
            mknod(path, kind, Mode::empty(), 0)?;
            fs::set_permissions(path, fs::Permissions::from_mode(mode))
        })?;
        self.entry(&path)
    }

    fn unlink(&self, _: RequestInfo, folder: &Path, name: &OsStr) -> ResultEmpty {
        answer(self.disk.remove(&self.real(folder).join(name)))
    }

    fn rmdir(&self, _: RequestInfo, folder: &Path, name: &OsStr) -> ResultEmpty {
        answer(self.disk.remove(&self.real(folder).join(name)))
    }

    fn symlink(
        &self,
        asked: RequestInfo,
        folder: &Path,
        name: &OsStr,
        target: &Path,
    ) -> ResultEntry {
        let path = self.real(folder).join(name);
        self.add(asked, &path, |path| std::os::unix::fs::symlink(target, path))?;
        self.entry(&path)
    }

    fn rename(
        &self,
        _: RequestInfo,
        folder: &Path,
        name: &OsStr,
        to_folder: &Path,
        to_name: &OsStr,
    ) -> ResultEmpty {
        let (from, to) = (self.real(folder).join(name), self.real(to_folder).join(to_name));
        let replaces = to.exists();
        answer(self.disk.rename(&from, &to))?;
        for open in self.open_files().files.values_mut().filter(|open| open.path == from) {
            open.path.clone_from(&to);
            open.replaces |= replaces;
        }
        Ok(())
    }

    fn link(&self, _: RequestInfo, path: &Path, folder: &Path, name: &OsStr) -> ResultEntry {
        let (old, new) = (self.real(path), self.real(folder).join(name));
        answer(self.disk.add(&new, |new| fs::hard_link(&old, new)))?;
        self.entry(&new)
    }

    fn open(&self, _: RequestInfo, path: &Path, flags: u32) -> ResultOpen {
        let path = self.real(path);
        // What is overwritten is read first.
        let writes = flags as i32 & OFlag::O_ACCMODE.bits() != OFlag::O_RDONLY.bits();
        let file = answer(fs::File::options().read(true).write(writes).open(&path))?;
        answer(self.keep_open(path, file))
    }

    fn create(
        &self,
        asked: RequestInfo,
        folder: &Path,
        name: &OsStr,
        mode: u32,
        _: u32,
    ) -> ResultCreate {
        let path = self.real(folder).join(name);
        let file = self.add(asked, &path, |path| {
            let file = fs::File::options().read(true).write(true).create_new(true).open(path)?;
            file.set_permissions(fs::Permissions::from_mode(mode))?;
            Ok(file)
        })?;
        let attr = attributes(&answer(file.metadata())?);
        let (fh, flags) = answer(self.keep_open(path, file))?;
        Ok(CreatedEntry { ttl: REMEMBERED, attr, fh, flags })
    }

    fn read(
        &self,
        _: RequestInfo,
        _: &Path,
        file: u64,
        offset: u64,
        size: u32,
        tell: impl FnOnce(ResultSlice<'_>) -> CallbackResult,
    ) -> CallbackResult {
        let mut bytes = vec![0; size as usize];
        let read = || {
            let file = self.opened(file)?;
            let mut filled = 0;
            while filled < bytes.len() {
                match file.read_at(&mut bytes[filled..], offset + filled as u64) {
                    Ok(0) => break,
                    Ok(more) => filled += more,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(filled)
        };
        let read = { read }();
        match answer(read) {
            Ok(filled) => tell(Ok(&bytes[..filled])),
            Err(error) => tell(Err(error)),
        }
    }

    fn write(
        &self,
        _: RequestInfo,
        _: &Path,
        file: u64,
        offset: u64,
        bytes: Vec<u8>,
        _: u32,
    ) -> ResultWrite {
        let write = || {
            let file = self.opened(file)?;
            self.disk.write(&file, file.metadata()?.ino(), &bytes, offset)
        };
        answer(write())?;
        Ok(bytes.len() as u32)
    }

    fn flush(&self, _: RequestInfo, _: &Path, _: u64, _: u64) -> ResultEmpty {
        Ok(())
    }

    fn release(&self, _: RequestInfo, _: &Path, file: u64, _: u32, _: u64, _: bool) -> ResultEmpty {
        self.open_files().files.remove(&file);
        Ok(())
    }

    fn fsync(&self, asked: RequestInfo, _: &Path, file: u64, _: bool) -> ResultEmpty {
        let sync = || {
            let inode = self.opened(file)?.metadata()?.ino();
            self.disk.sync_journal(Some(inode), || is_killed(asked.pid))
        };
        answer(sync())
    }

    fn opendir(&self, _: RequestInfo, _: &Path, _: u32) -> ResultOpen {
        Ok((0, 0))
    }

    fn readdir(&self, _: RequestInfo, path: &Path, _: u64) -> ResultReaddir {
        let folder = self.real(path);
        let itself = |name: &str| DirectoryEntry { name: name.into(), kind: FileType::Directory };
        let mut entries = vec![itself("."), itself("..")];
        for entry in answer(fs::read_dir(folder))? {
            let entry = answer(entry)?;
            if !is_hidden(&path.join(entry.file_name())) {
                let kind = kind(answer(entry.file_type())?);
                entries.push(DirectoryEntry { name: entry.file_name(), kind });
            }
        }
        Ok(entries)
    }

    fn releasedir(&self, _: RequestInfo, _: &Path, _: u64, _: u32) -> ResultEmpty {
        Ok(())
    }

    fn fsyncdir(&self, asked: RequestInfo, _: &Path, _: u64, _: bool) -> ResultEmpty {
        answer(self.disk.sync_journal(None, || is_killed(asked.pid)))
    }

    fn statfs(&self, _: RequestInfo, path: &Path) -> ResultStatfs {
        let real = self.real(path);
        let at = if real.exists() { real.as_path() } else { parent(&real) };
        let found = answer(nix::sys::statvfs::statvfs(at).map_err(io::Error::from))?;
        Ok(Statfs {
            blocks: found.blocks(),
            bfree: found.blocks_free(),
            bavail: found.blocks_available(),
            files: found.files(),
            ffree: found.files_free(),
            bsize: found.block_size() as u32,
            namelen: found.name_max() as u32,
            frsize: found.fragment_size() as u32,
        })
    }
}
