//! Searches a file that another program wrote, and that we therefore couldn't mask as it was written.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::spelling::ESCAPE_MAX;
use super::{Scope, known};
use crate::url_password::URL_MAX;

/// How many bytes we search at a time.
const CHUNK: usize = 1 << 20;

/// Calls `visit` with the position of each secret in a file, and with its variable. A password that
/// we only know by its position in a URL has none.
pub(crate) fn search(
    file: &File,
    scope: Scope,
    mut visit: impl FnMut(Range<u64>, Option<&str>) -> io::Result<()>,
) -> io::Result<()> {
    let secrets = known();
    let longest = secrets.spellings.keys().map(String::len).max();
    if longest.is_none() && scope == Scope::Data {
        return Ok(());
    }

    // Chunks overlap, so that we find a secret that spans a boundary even if every byte is escaped.
    let overlap = URL_MAX.max(ESCAPE_MAX * longest.unwrap_or(0));
    let mut chunk = vec![0; (CHUNK + overlap).min(file.metadata()?.len() as usize)];
    let mut offset = 0;
    loop {
        offset = match seek(file, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => return Ok(()),
            data => data?,
        };

        let length = file.read_at(&mut chunk, offset)?;
        for found in secrets.find(&chunk[..length], scope) {
            let Range { start, end } = found.range;
            visit(offset + start as u64..offset + end as u64, found.variable)?;
        }
        offset += CHUNK as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_found_across_chunks_and_after_a_hole() {
        crate::secret::remember("TOKEN", "tiger-lily-77");
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![b'x'; CHUNK], 0).unwrap();
        let offsets = [CHUNK as u64 - 3, 1 << 30];
        offsets.iter().for_each(|at| file.write_all_at(b"tiger-lily-77", *at).unwrap());

        let mut found = Vec::new();
        search(&file, Scope::Data, |range, _| {
            found.push(range);
            Ok(())
        })
        .unwrap();
        assert_eq!(found, offsets.map(|at| at..at + 13));
    }
}
