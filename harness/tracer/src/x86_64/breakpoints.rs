//! One-shot breakpoints. We replace an instruction's first byte with `int3`, and put the original
//! byte back when the first thread hits it.
//!
//! A breakpoint that we no longer want stays in place until it is hit. This way, a forked process,
//! which inherits a copy of its parent's breakpoints, needs no separate bookkeeping.

use std::collections::{HashMap, HashSet};
use std::io;

use super::memory::Memory;

/// The `int3` instruction.
const BREAKPOINT: u8 = 0xcc;

#[derive(Default)]
pub(super) struct Breakpoints {
    /// The original byte at every address that has ever had a breakpoint.
    replaced: HashMap<u64, u8>,
    wanted: HashSet<u64>,
}

impl Breakpoints {
    /// Sets a breakpoint at `address`, which must be where an instruction starts. The process may
    /// be running.
    pub(super) fn set(&mut self, memory: &Memory, address: u64) -> io::Result<()> {
        let mut byte = [0];
        memory.read(address, &mut byte)?;
        if byte != [BREAKPOINT] {
            self.replaced.insert(address, byte[0]);
            memory.write(address, &[BREAKPOINT])?;
        }

        self.wanted.insert(address);
        Ok(())
    }

    /// Returns whether an `int3` at this address is ours, and not the program's own.
    pub(super) fn is_at(&self, address: u64) -> bool {
        self.replaced.contains_key(&address)
    }

    /// Removes a breakpoint that a thread hit, and returns whether we still wanted it.
    pub(super) fn hit(&mut self, memory: &Memory, address: u64) -> io::Result<bool> {
        memory.write(address, &[self.replaced[&address]])?;
        Ok(self.wanted.remove(&address))
    }

    /// Ignores all breakpoints from now on.
    pub(super) fn clear(&mut self) {
        self.wanted.clear();
    }
}
