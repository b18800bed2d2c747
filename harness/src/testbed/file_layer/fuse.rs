//! The file layer as a FUSE file system. It passes all calls through to the real directory, and can
//! simulate a power failure, a full disk or I/O errors for any program.
//!
//! It follows ext4 and XFS where they guarantee more than POSIX: syncing any file or directory also
//! makes all earlier directory changes durable, because the journal is written in order. File
//! contents need a sync of their own file. Extended attributes are not supported.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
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
use parking_lot::Mutex;
use splitbrain_disk::{FaultyDisk, journal_in, kept_in, parent};

use super::root::Root;

/// How long the kernel may cache attributes and names: not at all, because other processes change
/// the real directory.
const TTL: Duration = Duration::ZERO;

/// A pass-through file system with fault injection.
pub(super) struct PassThrough {
    disk: Arc<FaultyDisk>,
    root: Arc<Root>,
    open_files: Mutex<OpenFiles>,
}

/// The open files, by FUSE file handle.
#[derive(Default)]
struct OpenFiles {
    last_handle: u64,
    files: BTreeMap<u64, OpenFile>,
}

struct OpenFile {
    path: PathBuf,
    file: Arc<fs::File>,
    inode: u64,
    /// Whether the file was renamed over another one. The kernel may then cache it as two files.
    replaces: bool,
}

impl PassThrough {
    pub(super) fn new(disk: Arc<FaultyDisk>, root: Arc<Root>) -> PassThrough {
        PassThrough { disk, root, open_files: Mutex::default() }
    }

    /// Translates a path in the mount to the real path.
    fn real(&self, path: &Path) -> PathBuf {
        self.root.path.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Registers an open file, and returns its handle and the flags for the kernel's page cache.
    ///
    /// The cache is kept while the file is open elsewhere. Dropping a page whose write is still in
    /// flight would let a reader cache the old contents indefinitely. On the first open the cache
    /// is dropped, because the real file may have changed.
    fn register(&self, path: PathBuf, file: fs::File) -> io::Result<(u64, u32)> {
        let inode = file.metadata()?.ino();
        let mut open = self.open_files.lock();

        let mut others = open.files.values().filter(|other| other.inode == inode).peekable();
        let keeps_cache = others.peek().is_some() && !others.any(|other| other.replaces);

        open.last_handle += 1;
        let handle = open.last_handle;
        open.files.insert(handle, OpenFile { path, file: Arc::new(file), inode, replaces: false });
        Ok((handle, if keeps_cache { FOPEN_KEEP_CACHE } else { 0 }))
    }

    fn opened(&self, handle: u64) -> io::Result<Arc<fs::File>> {
        let open = self.open_files.lock();
        open.files.get(&handle).map(|open| open.file.clone()).ok_or(Errno::EBADF.into())
    }

    /// Returns the metadata of a file, even if it has been unlinked and is only still open.
    fn metadata(&self, path: &Path, handle: Option<u64>) -> io::Result<fs::Metadata> {
        if let Some(handle) = handle {
            return self.opened(handle)?.metadata();
        }

        match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let open = self.open_files.lock();
                let removed = open.files.values().find(|open| open.path == path);
                removed.map_or(Err(error), |open| open.file.metadata())
            }
            found => found,
        }
    }

    /// Sets the length of a file, which need not be open.
    fn set_len(&self, path: &Path, handle: Option<u64>, size: u64) -> io::Result<()> {
        let file = match handle {
            Some(handle) => self.opened(handle)?,
            None => Arc::new(fs::File::options().read(true).write(true).open(self.real(path))?),
        };
        self.disk.set_len(&file, file.metadata()?.ino(), size)
    }

    fn entry(&self, path: &Path) -> ResultEntry {
        Ok((TTL, attributes(&errno(fs::symlink_metadata(path))?)))
    }

    /// Creates a directory entry that is owned by the calling process's user.
    fn add<T>(
        &self,
        request: RequestInfo,
        path: &Path,
        make: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, i32> {
        let created = self.disk.add(path, |path| {
            let created = make(path)?;
            let now = fs::symlink_metadata(path)?;
            if (now.uid(), now.gid()) != (request.uid, request.gid) {
                std::os::unix::fs::lchown(path, Some(request.uid), Some(request.gid))?;
            }
            Ok(created)
        });
        errno(created)
    }
}

/// Returns whether a path is one of the layer's own files, which live in the same directory.
fn is_hidden(path: &Path) -> bool {
    let own = [journal_in(Path::new("/")), kept_in(Path::new("/"))];
    own.iter().any(|own| path == own)
}

/// Converts an I/O error to an errno for the kernel.
pub(super) fn errno<T>(result: io::Result<T>) -> Result<T, i32> {
    result.map_err(|error| error.raw_os_error().unwrap_or(Errno::EIO as i32))
}

/// Returns whether a process has SIGKILL pending. It cannot exit until the file system has replied.
pub(super) fn is_killed(pid: u32) -> bool {
    let status = procfs::process::Process::new(pid as i32).and_then(|process| process.status());
    status.map_or(true, |status| {
        (status.sigpnd | status.shdpnd) >> (Signal::SIGKILL as i32 - 1) & 1 == 1
    })
}

/// Reads until the buffer is full or the file ends, and returns the number of bytes.
fn read_fully(file: &fs::File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Converts a time for utimensat(2). `None` leaves the file's time as it is.
fn timespec(time: Option<SystemTime>) -> TimeSpec {
    let Some(time) = time else { return TimeSpec::UTIME_OMIT };
    TimeSpec::from_duration(time.duration_since(UNIX_EPOCH).unwrap_or_default())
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
        kind if kind.is_dir() => FileType::Directory,
        kind if kind.is_symlink() => FileType::Symlink,
        kind if kind.is_fifo() => FileType::NamedPipe,
        kind if kind.is_socket() => FileType::Socket,
        kind if kind.is_block_device() => FileType::BlockDevice,
        kind if kind.is_char_device() => FileType::CharDevice,
        _ => FileType::RegularFile,
    }
}

impl FilesystemMT for PassThrough {
    fn init(&self, _: RequestInfo) -> ResultEmpty {
        Ok(())
    }

    fn getattr(&self, _: RequestInfo, path: &Path, file: Option<u64>) -> ResultEntry {
        if is_hidden(path) || !self.root.exists() {
            return Err(Errno::ENOENT as i32);
        }
        let found = errno(self.metadata(&self.real(path), file))?;
        Ok((TTL, attributes(&found)))
    }

    fn chmod(&self, _: RequestInfo, path: &Path, _: Option<u64>, mode: u32) -> ResultEmpty {
        errno(fs::set_permissions(self.real(path), fs::Permissions::from_mode(mode)))
    }

    fn chown(
        &self,
        _: RequestInfo,
        path: &Path,
        _: Option<u64>,
        uid: Option<u32>,
        gid: Option<u32>,
    ) -> ResultEmpty {
        errno(std::os::unix::fs::lchown(self.real(path), uid, gid))
    }

    fn truncate(&self, _: RequestInfo, path: &Path, file: Option<u64>, size: u64) -> ResultEmpty {
        errno(self.set_len(path, file, size))
    }

    fn utimens(
        &self,
        _: RequestInfo,
        path: &Path,
        _: Option<u64>,
        atime: Option<SystemTime>,
        mtime: Option<SystemTime>,
    ) -> ResultEmpty {
        let path = self.real(path);
        let flags = UtimensatFlags::NoFollowSymlink;
        let result = utimensat(AT_FDCWD, &path, &timespec(atime), &timespec(mtime), flags);
        errno(result.map_err(io::Error::from))
    }

    fn readlink(&self, _: RequestInfo, path: &Path) -> ResultData {
        let target = errno(fs::read_link(self.real(path)))?;
        Ok(target.as_os_str().as_bytes().to_vec())
    }

    fn mkdir(
        &self,
        request: RequestInfo,
        directory: &Path,
        name: &OsStr,
        mode: u32,
    ) -> ResultEntry {
        let path = self.real(directory).join(name);
        self.add(request, &path, |path| {
            fs::create_dir(path)?;
            fs::set_permissions(path, fs::Permissions::from_mode(mode))
        })?;
        self.entry(&path)
    }

    /// Creates the name of a Unix socket or a FIFO. The kernel carries their data itself.
    fn mknod(
        &self,
        request: RequestInfo,
        directory: &Path,
        name: &OsStr,
        mode: u32,
        _: u32,
    ) -> ResultEntry {
        let kind = SFlag::from_bits_truncate(mode) & SFlag::S_IFMT;
        if ![SFlag::S_IFSOCK, SFlag::S_IFIFO].contains(&kind) {
            return Err(Errno::EPERM as i32);
        }

        let path = self.real(directory).join(name);
        self.add(request, &path, |path| {
            mknod(path, kind, Mode::empty(), 0)?;
            fs::set_permissions(path, fs::Permissions::from_mode(mode))
        })?;
        self.entry(&path)
    }

    fn unlink(&self, _: RequestInfo, directory: &Path, name: &OsStr) -> ResultEmpty {
        errno(self.disk.remove(&self.real(directory).join(name)))
    }

    fn rmdir(&self, _: RequestInfo, directory: &Path, name: &OsStr) -> ResultEmpty {
        errno(self.disk.remove(&self.real(directory).join(name)))
    }

    fn symlink(
        &self,
        request: RequestInfo,
        directory: &Path,
        name: &OsStr,
        target: &Path,
    ) -> ResultEntry {
        let path = self.real(directory).join(name);
        self.add(request, &path, |path| std::os::unix::fs::symlink(target, path))?;
        self.entry(&path)
    }

    fn rename(
        &self,
        _: RequestInfo,
        directory: &Path,
        name: &OsStr,
        to_directory: &Path,
        to_name: &OsStr,
    ) -> ResultEmpty {
        let from = self.real(directory).join(name);
        let to = self.real(to_directory).join(to_name);
        let replaces = to.exists();
        errno(self.disk.rename(&from, &to))?;

        for open in self.open_files.lock().files.values_mut().filter(|open| open.path == from) {
            open.path.clone_from(&to);
            open.replaces |= replaces;
        }
        Ok(())
    }

    fn link(&self, _: RequestInfo, path: &Path, directory: &Path, name: &OsStr) -> ResultEntry {
        let old = self.real(path);
        let new = self.real(directory).join(name);
        errno(self.disk.add(&new, |new| fs::hard_link(&old, new)))?;
        self.entry(&new)
    }

    fn open(&self, _: RequestInfo, path: &Path, flags: u32) -> ResultOpen {
        let path = self.real(path);
        // Always open for reading too: the layer saves the old bytes before it overwrites them.
        let writes = flags as i32 & OFlag::O_ACCMODE.bits() != OFlag::O_RDONLY.bits();
        let file = errno(fs::File::options().read(true).write(writes).open(&path))?;
        errno(self.register(path, file))
    }

    fn create(
        &self,
        request: RequestInfo,
        directory: &Path,
        name: &OsStr,
        mode: u32,
        _: u32,
    ) -> ResultCreate {
        let path = self.real(directory).join(name);
        let file = self.add(request, &path, |path| {
            let file = fs::File::options().read(true).write(true).create_new(true).open(path)?;
            file.set_permissions(fs::Permissions::from_mode(mode))?;
            Ok(file)
        })?;

        let attr = attributes(&errno(file.metadata())?);
        let (fh, flags) = errno(self.register(path, file))?;
        Ok(CreatedEntry { ttl: TTL, attr, fh, flags })
    }

    fn read(
        &self,
        _: RequestInfo,
        _: &Path,
        file: u64,
        offset: u64,
        size: u32,
        reply: impl FnOnce(ResultSlice<'_>) -> CallbackResult,
    ) -> CallbackResult {
        let mut bytes = vec![0; size as usize];
        let read = self.opened(file).and_then(|file| read_fully(&file, &mut bytes, offset));
        match errno(read) {
            Ok(filled) => reply(Ok(&bytes[..filled])),
            Err(error) => reply(Err(error)),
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
        let file = errno(self.opened(file))?;
        let inode = errno(file.metadata())?.ino();
        errno(self.disk.write(&file, inode, &bytes, offset))?;
        Ok(bytes.len() as u32)
    }

    fn flush(&self, _: RequestInfo, _: &Path, _: u64, _: u64) -> ResultEmpty {
        Ok(())
    }

    fn release(&self, _: RequestInfo, _: &Path, file: u64, _: u32, _: u64, _: bool) -> ResultEmpty {
        self.open_files.lock().files.remove(&file);
        Ok(())
    }

    fn fsync(&self, request: RequestInfo, _: &Path, file: u64, _: bool) -> ResultEmpty {
        let inode = errno(self.opened(file).and_then(|file| file.metadata()))?.ino();
        errno(self.disk.sync_journal(Some(inode), || is_killed(request.pid)))
    }

    fn opendir(&self, _: RequestInfo, _: &Path, _: u32) -> ResultOpen {
        Ok((0, 0))
    }

    fn readdir(&self, _: RequestInfo, path: &Path, _: u64) -> ResultReaddir {
        let directory = self.real(path);
        let dots = |name: &str| DirectoryEntry { name: name.into(), kind: FileType::Directory };
        let mut entries = vec![dots("."), dots("..")];

        for entry in errno(fs::read_dir(directory))? {
            let entry = errno(entry)?;
            if !is_hidden(&path.join(entry.file_name())) {
                let kind = kind(errno(entry.file_type())?);
                entries.push(DirectoryEntry { name: entry.file_name(), kind });
            }
        }
        Ok(entries)
    }

    fn releasedir(&self, _: RequestInfo, _: &Path, _: u64, _: u32) -> ResultEmpty {
        Ok(())
    }

    fn fsyncdir(&self, request: RequestInfo, _: &Path, _: u64, _: bool) -> ResultEmpty {
        errno(self.disk.sync_journal(None, || is_killed(request.pid)))
    }

    fn statfs(&self, _: RequestInfo, path: &Path) -> ResultStatfs {
        let real = self.real(path);
        let at = if real.exists() { real.as_path() } else { parent(&real) };
        let found = errno(nix::sys::statvfs::statvfs(at).map_err(io::Error::from))?;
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
