//! File system ioctl(2) requests. We only pass through requests that concern an inode's properties,
//! because any other request could change data without the undo journal knowing.
#![expect(unsafe_code, reason = "the request number is known only at run time")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

use nix::errno::Errno;
use nix::libc;
use rustix::fs::{IFlags, ioctl_setflags};

/// From linux/fs.h.
const FS_IOC_FSGETXATTR: u32 = 0x801c_581f;

const QUERIES: [u32; 3] =
    [libc::FS_IOC_GETFLAGS as u32, libc::FS_IOC_GETVERSION as u32, FS_IOC_FSGETXATTR];

/// Executes a request, and returns `size` bytes of its result; `None` if it is not supported.
pub(crate) fn execute(
    file: &File,
    request: u32,
    input: &[u8],
    size: u32,
) -> io::Result<Option<Vec<u8>>> {
    if request == libc::FS_IOC_SETFLAGS as u32
        && let Some(flags) = input.first_chunk()
    {
        // Reject these flags: they would stop a power failure from undoing a change, or make
        // changes durable.
        let flags = IFlags::from_bits_retain(u32::from_ne_bytes(*flags));
        if flags.intersects(IFlags::IMMUTABLE | IFlags::APPEND | IFlags::SYNC | IFlags::DIRSYNC) {
            return Ok(None);
        }
        ioctl_setflags(file, flags)?;
        return Ok(Some(Vec::new()));
    }
    if !QUERIES.contains(&request) {
        return Ok(None);
    }

    let mut result = vec![0u8; 64];
    // SAFETY: each of these requests writes at most 28 bytes.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), request as _, result.as_mut_ptr()) })?;
    result.truncate(size as usize);
    Ok(Some(result))
}

/// Returns whether a request is meant for a file system. Programs also use ioctls to ask whether a
/// file is a terminal or a block device, and a real file system rejects those too.
pub(crate) fn is_for_file_system(request: u32) -> bool {
    const BTRFS: u8 = 0x94;
    let family = (request >> 8) as u8;
    matches!(family, b'f' | b'v' | b'X' | BTRFS)
}

pub(crate) fn describe(request: u32) -> String {
    if request == libc::FS_IOC_SETFLAGS as u32 {
        "ioctl(FS_IOC_SETFLAGS)".to_string()
    } else {
        format!("ioctl({request:#x})")
    }
}
