//! Accesses a traced process's memory through `/proc/PID/mem`, which even lets us write to its
//! code.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;

use super::kernel::Tid;

/// A process's address space at the time we opened it. After an exec, every access fails.
pub(super) struct Memory(File);

impl Memory {
    pub(super) fn open(thread: Tid) -> io::Result<Memory> {
        File::options().read(true).write(true).open(format!("/proc/{thread}/mem")).map(Memory)
    }

    pub(super) fn read(&self, address: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(bytes, address)
    }

    pub(super) fn write(&self, address: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, address)
    }

    pub(super) fn read_words<const N: usize>(&self, address: u64) -> io::Result<[i64; N]> {
        let mut words = [[0; 8]; N];
        self.read(address, words.as_flattened_mut())?;
        Ok(words.map(i64::from_le_bytes))
    }

    pub(super) fn write_words(&self, address: u64, words: &[i64]) -> io::Result<()> {
        let words: Vec<[u8; 8]> = words.iter().map(|word| word.to_le_bytes()).collect();
        self.write(address, words.as_flattened())
    }

    /// Returns the words from `address` until its mapping ends, each with its own address.
    pub(super) fn words_from(&self, address: u64) -> io::Result<impl Iterator<Item = (u64, u64)>> {
        let mut reader = BufReader::new(&self.0);
        reader.seek(SeekFrom::Start(address))?;

        Ok((address..).step_by(8).map_while(move |address| {
            let mut word = [0; 8];
            reader.read_exact(&mut word).ok()?;
            Some((address, u64::from_le_bytes(word)))
        }))
    }
}
