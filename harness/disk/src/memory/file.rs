//! A file in memory. Copies of a file share their pages, and a page that was written in one piece
//! stays in the recording, so we only hold its offset.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::hash::{Hash, Hasher as _};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use rustix::fs::FileType;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use crate::extents::is_zeros;
use crate::pending::PAGE;
use crate::rollback::Contents;

/// A file's type, permissions and owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The `st_mode` field; see inode(7).
    pub mode: u32,
    /// The user ID.
    pub user: u32,
    /// The group ID.
    pub group: u32,
}

impl Owner {
    pub(super) fn file_type(self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }
}

impl From<&fs::Metadata> for Owner {
    fn from(metadata: &fs::Metadata) -> Owner {
        Owner { mode: metadata.mode(), user: metadata.uid(), group: metadata.gid() }
    }
}

/// A file of any type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct File {
    pub owner: Owner,
    /// A symbolic link's target.
    pub target: Option<OsString>,
    pub modified: Option<SystemTime>,
    pub attributes: BTreeMap<OsString, Vec<u8>>,
    pub length: u64,
    /// The pages that are not all zeros, by index. Bytes beyond `length` are zero.
    pub pages: BTreeMap<u64, Page>,
    /// A cache, which must be cleared before any change.
    #[serde(skip)]
    pub digest: OnceLock<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Page {
    Recorded { at: u64, digest: u64 },
    Bytes(Arc<serde_bytes::ByteBuf>),
}

impl Page {
    pub(super) fn digest(&self) -> u64 {
        match self {
            Page::Recorded { digest, .. } => *digest,
            Page::Bytes(bytes) => xxh3_64(bytes),
        }
    }
}

impl File {
    pub(super) fn new(owner: Owner, target: Option<OsString>) -> File {
        File {
            owner,
            target,
            modified: None,
            attributes: BTreeMap::new(),
            length: 0,
            pages: BTreeMap::new(),
            digest: OnceLock::new(),
        }
    }

    /// Returns a hash of everything but the timestamp.
    pub(super) fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| {
            let mut hasher = Xxh3Default::new();
            (self.owner, &self.target, &self.attributes, self.length).hash(&mut hasher);
            for (index, page) in &self.pages {
                [*index, page.digest()].hash(&mut hasher);
            }
            hasher.finish()
        })
    }

    pub(super) fn read(&self, recording: &fs::File, buffer: &mut [u8], at: u64) -> io::Result<()> {
        for Piece { page, in_page, in_buffer } in pieces(at, buffer.len()) {
            let part = &mut buffer[in_buffer];
            match self.pages.get(&page) {
                None => part.fill(0),
                Some(Page::Bytes(bytes)) => part.copy_from_slice(&bytes[in_page..][..part.len()]),
                Some(Page::Recorded { at, .. }) => {
                    recording.read_exact_at(part, at + in_page as u64)?
                }
            }
        }
        Ok(())
    }
}

/// A file that is being changed, with the recording that holds its pages.
pub(super) struct OpenFile<'a> {
    pub file: &'a mut File,
    pub recording: &'a fs::File,
}

impl OpenFile<'_> {
    /// Writes bytes, which the recording may have at the offset `recorded`.
    pub(super) fn write_from(
        &mut self,
        bytes: &[u8],
        at: u64,
        recorded: Option<u64>,
    ) -> io::Result<()> {
        self.file.length = self.file.length.max(at + bytes.len() as u64);

        for Piece { page, in_page, in_buffer } in pieces(at, bytes.len()) {
            let part = &bytes[in_buffer.clone()];
            if let Some(start) = recorded
                && part.len() == PAGE as usize
                && !is_zeros(part)
            {
                let at = start + in_buffer.start as u64;
                self.file.pages.insert(page, Page::Recorded { at, digest: xxh3_64(part) });
                continue;
            }

            let mut whole = vec![0; PAGE as usize];
            self.read(&mut whole, page * PAGE)?;
            whole[in_page..][..part.len()].copy_from_slice(part);
            if is_zeros(&whole) {
                self.file.pages.remove(&page);
            } else {
                self.file.pages.insert(page, Page::Bytes(Arc::new(whole.into())));
            }
        }
        Ok(())
    }
}

impl Contents for OpenFile<'_> {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.length)
    }

    fn resize(&mut self, length: u64) -> io::Result<()> {
        if length < self.file.length {
            self.write(&vec![0; (length.next_multiple_of(PAGE) - length) as usize], length)?;
            self.file.pages.split_off(&length.div_ceil(PAGE));
        }
        self.file.length = length;
        Ok(())
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read(self.recording, buffer, at)
    }

    fn write(&mut self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_from(bytes, at, None)
    }

    fn set_attribute(&mut self, name: &OsStr, value: Option<&[u8]>) -> io::Result<()> {
        match value {
            Some(value) => self.file.attributes.insert(name.into(), value.into()),
            None => self.file.attributes.remove(name),
        };
        Ok(())
    }
}

/// The part of a buffer that lies in one page.
struct Piece {
    page: u64,
    in_page: usize,
    in_buffer: std::ops::Range<usize>,
}

/// Splits `length` bytes at the offset `at` into pages.
fn pieces(at: u64, length: usize) -> impl Iterator<Item = Piece> {
    let end = at + length as u64;
    (at / PAGE..end.div_ceil(PAGE)).map(move |page| {
        let from = at.max(page * PAGE);
        let to = end.min((page + 1) * PAGE);
        Piece {
            page,
            in_page: (from % PAGE) as usize,
            in_buffer: (from - at) as usize..(to - at) as usize,
        }
    })
}
