//! Random file operations, and a program that executes them in one directory.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use nix::mount::{MsFlags, mount};
use proptest::prelude::*;
use proptest::sample::select;
use rustix::fs::{
    self as sys, AtFlags, CWD, FallocateFlags, FlockOperation, Mode, OFlags, RenameFlags,
    XattrFlags,
};

/// We use only a few names, so that operations collide.
const NAMES: [&[u8]; 7] = [b"a", b"b", b"\xff", b"d", b"d/a", b"d/d", b"a/b"];

const ATTRIBUTE: &str = "user.tag";

/// An index into [`NAMES`].
type Name = usize;

/// One of the files that the program holds open.
type Slot = usize;

#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    Open(Slot, Name, OFlags),
    OpenUnnamed(Slot),
    Close(Slot),
    OnFile(Slot, FileOperation),
    Copy { from: Slot, to: Slot, length: usize },
    Unlink(Name),
    Mkdir(Name),
    Rmdir(Name),
    Link(Name, Name),
    Symlink(Name, Name),
    Rename(Name, Name, RenameFlags),
    DropCaches,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum FileOperation {
    Write { at: u64, length: usize, byte: u8 },
    Truncate(u64),
    Allocate(FallocateFlags, u64, u64),
    LinkTo(Name),
    SetAttribute(u8, XattrFlags),
    RemoveAttribute,
    Lock,
    Chmod(u32),
    SetTime(u32),
    Sync,
}

pub(super) fn sequences() -> impl Strategy<Value = Vec<Operation>> {
    use Operation::*;

    let slot = || 0..3usize;
    let name = || 0..NAMES.len();
    let create = OFlags::RDWR | OFlags::CREATE;
    let flags = select(vec![
        create,
        create | OFlags::EXCL,
        create | OFlags::TRUNC,
        create | OFlags::APPEND,
        OFlags::RDONLY,
        OFlags::WRONLY,
        OFlags::PATH | OFlags::NOFOLLOW,
    ]);
    let renames = select(vec![RenameFlags::empty(), RenameFlags::NOREPLACE, RenameFlags::EXCHANGE]);

    let operation = prop_oneof![
        8 => (slot(), name(), flags).prop_map(|(slot, name, flags)| Open(slot, name, flags)),
        2 => prop_oneof![slot().prop_map(OpenUnnamed), slot().prop_map(Close)],
        16 => (slot(), file_operations()).prop_map(|(slot, operation)| OnFile(slot, operation)),
        1 => (slot(), slot(), 1..9000usize).prop_map(|(from, to, length)| Copy { from, to, length }),
        4 => prop_oneof![name().prop_map(Unlink), name().prop_map(Rmdir)],
        2 => name().prop_map(Mkdir),
        3 => (name(), name()).prop_map(|(from, to)| Link(from, to)),
        1 => (name(), name()).prop_map(|(target, name)| Symlink(target, name)),
        8 => (name(), name(), renames).prop_map(|(from, to, flags)| Rename(from, to, flags)),
        2 => Just(DropCaches),
    ];
    prop::collection::vec(operation, 0..100)
}

fn file_operations() -> impl Strategy<Value = FileOperation> {
    use FileOperation::*;

    let offset = || 0..10_000u64;
    let keep = FallocateFlags::KEEP_SIZE;
    let modes = select(vec![
        FallocateFlags::empty(),
        keep,
        keep | FallocateFlags::PUNCH_HOLE,
        FallocateFlags::ZERO_RANGE,
    ]);
    let flags = select(vec![XattrFlags::empty(), XattrFlags::CREATE, XattrFlags::REPLACE]);

    prop_oneof![
        6 => (offset(), 0..9000usize, any::<u8>()).prop_map(|(at, length, byte)| Write { at, length, byte }),
        2 => offset().prop_map(Truncate),
        3 => (modes, offset(), offset()).prop_map(|(mode, at, length)| Allocate(mode, at, length)),
        2 => (0..NAMES.len()).prop_map(LinkTo),
        2 => (any::<u8>(), flags).prop_map(|(value, flags)| SetAttribute(value, flags)),
        1 => (0..0o1000u32).prop_map(|mode| Chmod(mode | 0o700)),
        1 => any::<u32>().prop_map(SetTime),
        3 => select(vec![RemoveAttribute, Lock, Sync]),
    ]
}

pub(super) struct Program {
    root: PathBuf,
    files: BTreeMap<Slot, File>,
}

impl Program {
    pub(super) fn new(root: &Path) -> Program {
        Program { root: root.into(), files: BTreeMap::new() }
    }

    /// Executes an operation, and returns its result or error as text.
    pub(super) fn execute(&mut self, operation: Operation) -> String {
        format!("{:?}", self.try_execute(operation))
    }

    fn path(&self, name: Name) -> PathBuf {
        self.root.join(OsStr::from_bytes(NAMES[name]))
    }

    fn file(&self, slot: Slot) -> io::Result<&File> {
        self.files.get(&slot).ok_or(io::ErrorKind::NotFound.into())
    }

    fn open(&mut self, slot: Slot, path: PathBuf, flags: OFlags) -> io::Result<()> {
        self.files.insert(slot, sys::open(path, flags, Mode::from(0o666))?.into());
        Ok(())
    }

    fn try_execute(&mut self, operation: Operation) -> io::Result<i64> {
        match operation {
            Operation::Open(slot, name, flags) => self.open(slot, self.path(name), flags)?,
            Operation::OpenUnnamed(slot) => {
                self.open(slot, self.root.clone(), OFlags::TMPFILE | OFlags::RDWR)?
            }
            Operation::Close(slot) => drop(self.files.remove(&slot)),
            Operation::OnFile(slot, operation) => return self.on_file(self.file(slot)?, operation),
            Operation::Copy { from, to, length } => {
                let from = self.file(from)?;
                let to = self.file(to)?;
                return Ok(
                    sys::copy_file_range(from, Some(&mut 0), to, Some(&mut 5000), length)? as i64
                );
            }
            Operation::Unlink(name) => fs::remove_file(self.path(name))?,
            Operation::Mkdir(name) => fs::create_dir(self.path(name))?,
            Operation::Rmdir(name) => fs::remove_dir(self.path(name))?,
            Operation::Link(from, to) => fs::hard_link(self.path(from), self.path(to))?,
            Operation::Symlink(target, name) => {
                symlink(OsStr::from_bytes(NAMES[target]), self.path(name))?
            }
            Operation::Rename(from, to, flags) => {
                sys::renameat_with(CWD, self.path(from), CWD, self.path(to), flags)?
            }
            Operation::DropCaches => self.drop_caches(),
        }
        Ok(0)
    }

    fn on_file(&self, file: &File, operation: FileOperation) -> io::Result<i64> {
        match operation {
            FileOperation::Write { at, length, byte } => {
                return Ok(file.write_at(&vec![byte; length], at)? as i64);
            }
            FileOperation::Truncate(length) => file.set_len(length)?,
            FileOperation::Allocate(mode, at, length) => sys::fallocate(file, mode, at, length)?,
            FileOperation::LinkTo(name) => {
                sys::linkat(CWD, path_to(file), CWD, self.path(name), AtFlags::SYMLINK_FOLLOW)?;
            }
            FileOperation::SetAttribute(value, flags) => {
                sys::fsetxattr(file, ATTRIBUTE, &[value], flags)?
            }
            FileOperation::RemoveAttribute => sys::fremovexattr(file, ATTRIBUTE)?,
            FileOperation::Lock => sys::flock(file, FlockOperation::NonBlockingLockExclusive)?,
            FileOperation::Chmod(mode) => sys::fchmod(file, mode.into())?,
            FileOperation::SetTime(seconds) => {
                file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds.into()))?;
                return Ok(file.metadata()?.mtime());
            }
            FileOperation::Sync => file.sync_all()?,
        }
        Ok(0)
    }

    /// Drops the kernel's caches by remounting, which evicts the layer's unused names and inodes.
    /// `vm.drop_caches` would affect the whole machine.
    fn drop_caches(&self) {
        let none: Option<&str> = None;
        mount(none, "data", none, MsFlags::MS_REMOUNT, none).expect("the layer can be remounted");
        for file in self.files.values() {
            sys::fadvise(file, 0, None, sys::Advice::DontNeed).ok();
        }
    }

    /// Describes every file that the program can reach, by name or by descriptor.
    pub(super) fn observe(&self) -> Vec<String> {
        let mut view = View::default();
        view.add_tree(&self.root, Path::new("."));
        for (slot, file) in &self.files {
            view.add(format!("slot {slot}"), &path_to(file), &file.metadata().unwrap());
        }
        view.lines
    }
}

fn path_to(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

#[derive(Default)]
struct View {
    lines: Vec<String>,
    /// The first label that we saw for each inode. We print it instead of the inode number.
    labels: BTreeMap<u64, String>,
}

impl View {
    fn add_tree(&mut self, root: &Path, name: &Path) {
        let path = root.join(name);
        let metadata = path.symlink_metadata().unwrap();
        self.add(format!("{name:?} {:?}", fs::read_link(&path).ok()), &path, &metadata);

        if metadata.is_dir() {
            let mut names: Vec<_> =
                fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names.iter().for_each(|child| self.add_tree(root, &name.join(child)));
        }
    }

    fn add(&mut self, label: String, path: &Path, metadata: &Metadata) {
        let first = self.labels.entry(metadata.ino()).or_insert(label.clone());
        let mut line =
            format!("{label}: is {first}, mode {:o}, {} links", metadata.mode(), metadata.nlink());

        if !metadata.is_symlink() {
            let mut value = [0];
            let attribute = sys::getxattr(path, ATTRIBUTE, &mut value[..]).map(|_| value);
            line += &format!(", attribute {attribute:?}");
        }
        if metadata.is_file() {
            let mut contents = DefaultHasher::new();
            fs::read(path).unwrap().hash(&mut contents);
            line += &format!(", {} bytes with hash {:x}", metadata.len(), contents.finish());
        }
        self.lines.push(line);
    }
}
