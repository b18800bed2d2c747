//! Replaces the kernel's vDSO in a new program, so that it reads the false time without a system
//! call.
//!
//! Before the program's first instruction, we make it map two pages, and point `AT_SYSINFO_EHDR`
//! (getauxval(3)) at them. The first page holds the code from `vdso.s`. The second holds the false
//! clocks, protected by a sequence lock.
//!
//! For example, when the program calls `clock_gettime`, libc jumps into our code. That code gets
//! the real time from the kernel's vDSO, and applies the offset and rate from the second page.
#![expect(unsafe_code, reason = "the code for the traced process is written in assembly")]

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, ensure};
use nix::libc::{self, clockid_t};
use object::read::elf::ElfFile64;
use object::{Endianness, Object as _, ObjectSymbol as _};
use procfs::process::{MMapPath, Process};

use super::clocks::{self, Clocks};
use super::kernel::Tid;
use super::memory::Memory;
use super::registers::Registers;
use crate::ClockKind;

const PAGE: u64 = 4096;

/// Where we map the two pages in every process. This is below where the kernel randomly places
/// programs, and in a range that the Clang and GCC sanitizers leave to the program.
const BASE: u64 = 0x5510_0000_0000;
const DATA: u64 = BASE + PAGE;

/// The offset in the data page where we store a pointer to the kernel's `clock_gettime`.
const KERNEL_CLOCK_GETTIME: u64 = 0;

/// The offset of [`Clocks::sequence`], which is odd while we are changing the clocks.
const SEQUENCE: u64 = 8;

/// The offset of the two false clocks, wall and then steady. Each takes `CLOCK_SIZE` bytes.
const CLOCKS: u64 = 16;
const CLOCK_SIZE: u64 = 40;

/// The offset of two words, one per clock, that hold the sequence number at which it was last read.
const READ_AT: u64 = 128;

/// The offset in the code page of the routine that restores a system call's arguments.
const RESTORE: u64 = 2048;

/// The bytes below the stack pointer that a function may use (System V ABI, "The Stack Frame").
const RED_ZONE: u64 = 128;

/// The stack frame for a system call that we changed: six arguments, the return address, and room
/// for a new timeout. We keep it small, because a goroutine may have only a few hundred bytes of
/// stack left.
const SAVED_SIZE: u64 = 56;
const TIMEOUT_SIZE: u64 = 32;
const FRAME_SIZE: u64 = SAVED_SIZE + TIMEOUT_SIZE + RED_ZONE;

/// The `syscall` instruction.
const SYSCALL: [u8; 2] = [0x0f, 0x05];

// SAFETY: this only defines read-only data. This process never executes it.
std::arch::global_asm!(
    include_str!("vdso.s"),
    PAGE = const PAGE,
    KERNEL_CLOCK_GETTIME = const KERNEL_CLOCK_GETTIME,
    SEQUENCE = const SEQUENCE,
    CLOCKS = const CLOCKS,
    CLOCK_SIZE = const CLOCK_SIZE,
    READ_AT = const READ_AT,
    RESTORE = const RESTORE,
    REST_OF_FRAME = const FRAME_SIZE - SAVED_SIZE,
    WALL_IDS = const bit_set(&clocks::WALL_IDS),
    STEADY_IDS = const bit_set(&clocks::STEADY_IDS),
    CLOCK_GETTIME = const libc::SYS_clock_gettime,
    SCHED_YIELD = const libc::SYS_sched_yield,
);

// SAFETY: `vdso.s` defines this symbol, with exactly one page of bytes that never change.
unsafe extern "C" {
    #[link_name = "splitbrain_vdso"]
    safe static CODE: [u8; PAGE as usize];
}

const fn bit_set(ids: &[clockid_t]) -> u32 {
    match ids {
        [] => 0,
        [first, rest @ ..] => 1 << *first | bit_set(rest),
    }
}

/// The kernel vDSO's layout, which is the same in all 64-bit processes.
#[derive(Clone, Copy, Debug)]
pub(super) struct KernelVdso {
    size: u64,
    /// The offset of `clock_gettime`.
    clock_gettime: u64,
    /// The offset of any one `syscall` instruction.
    syscall: u64,
}

impl KernelVdso {
    pub(super) fn read() -> anyhow::Result<KernelVdso> {
        let maps = Process::myself()?.maps()?;
        let map = maps.iter().find(|map| map.pathname == MMapPath::Vdso);
        let (start, end) = map.context("the kernel has no vDSO")?.address;
        let mut bytes = vec![0; (end - start) as usize];
        File::open("/proc/self/mem")?.read_exact_at(&mut bytes, start)?;

        let elf = ElfFile64::<Endianness>::parse(&*bytes)?;
        let function =
            elf.dynamic_symbols().find(|symbol| symbol.name() == Ok("__vdso_clock_gettime"));
        let clock_gettime = function.context("the kernel's vDSO has no clock_gettime")?.address();
        let syscall =
            memchr::memmem::find(&bytes, &SYSCALL).context("the kernel's vDSO makes no call")?;
        Ok(KernelVdso { size: end - start, clock_gettime, syscall: syscall as u64 })
    }

    /// Returns whether a thread's system call comes from the kernel's vDSO. This happens when
    /// `vdso.s` reads the real time on a machine whose clock only the kernel can read.
    pub(super) fn has_caller(&self, registers: &Registers, memory: &Memory) -> io::Result<bool> {
        let [clock_gettime] = memory.read_words(DATA + KERNEL_CLOCK_GETTIME)?;
        let start = clock_gettime as u64 - self.clock_gettime;
        Ok((start..start + self.size).contains(&registers.0.rip))
    }
}

/// An in-progress vDSO replacement, while the process maps our pages.
pub(super) struct Replacement {
    /// The program's initial registers.
    first: Registers,
    /// Where the `AT_SYSINFO_EHDR` value is stored.
    entry: u64,
    /// The kernel's `clock_gettime` address.
    clock_gettime: u64,
}

impl Replacement {
    /// Changes a thread's registers as it returns from execve(2), so that it calls mmap(2) first.
    pub(super) fn begin(
        registers: &mut Registers,
        memory: &Memory,
        kernel: &KernelVdso,
    ) -> anyhow::Result<Replacement> {
        let (entry, start) = find_vdso(registers.0.rsp, memory)?;
        let replacement =
            Replacement { first: *registers, entry, clock_gettime: start + kernel.clock_gettime };

        let protection = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE;
        registers.set_arguments([BASE, 2 * PAGE, protection as u64, flags as u64, u64::MAX, 0]);
        registers.0.rax = libc::SYS_mmap as u64;
        registers.0.rip = start + kernel.syscall;
        Ok(replacement)
    }

    /// Fills the pages after mmap(2) returns `result`. Returns the program's initial registers.
    pub(super) fn finish(
        &self,
        result: i64,
        memory: &Memory,
        clocks: &Clocks,
    ) -> anyhow::Result<Registers> {
        let error = io::Error::from_raw_os_error(-result as i32);
        ensure!(result == BASE as i64, "it cannot map the code that skews its clocks: {error}");

        memory.write(BASE, &CODE)?;
        memory.write_words(DATA + KERNEL_CLOCK_GETTIME, &[self.clock_gettime as i64])?;
        publish(memory, clocks)?;
        memory.write_words(self.entry, &[BASE as i64])?;
        Ok(self.first)
    }
}

/// Finds `AT_SYSINFO_EHDR` on a new program's stack. Returns where its value is stored, and the
/// value.
fn find_vdso(stack: u64, memory: &Memory) -> anyhow::Result<(u64, u64)> {
    // The argument count, the arguments and the environment come first. Both lists end with 0.
    let mut words = memory.words_from(stack)?.skip(1);
    for _ in ["arguments", "environment"] {
        words.find(|(_, word)| *word == 0);
    }

    // The auxiliary vector follows: key/value pairs, terminated by the key 0.
    while let (Some((_, key @ 1..)), Some(value)) = (words.next(), words.next()) {
        if key == libc::AT_SYSINFO_EHDR {
            return Ok(value);
        }
    }
    anyhow::bail!("it has no vDSO")
}

/// Makes a process's clock reads wait until the next [`publish`].
pub(super) fn lock(memory: &Memory, clocks: &Clocks) -> io::Result<()> {
    memory.write_words(DATA + SEQUENCE, &[clocks.sequence + 1])
}

/// Writes the clocks into a process, and unlocks them.
pub(super) fn publish(memory: &Memory, clocks: &Clocks) -> io::Result<()> {
    let words = ClockKind::ALL.map(|clock| clocks.get(clock).to_words());
    memory.write_words(DATA + CLOCKS, words.as_flattened())?;
    memory.write_words(DATA + SEQUENCE, &[clocks.sequence])
}

/// Returns whether a process has our vDSO. A 32-bit program doesn't.
pub(super) fn is_mapped_in(process: Tid) -> bool {
    let maps = Process::new(process as i32).and_then(|process| process.maps());
    maps.is_ok_and(|maps| maps.iter().any(|map| map.address.0 == BASE))
}

/// Returns whether this is the call that `vdso.s` makes to tell us about its first clock read after
/// a change.
pub(super) fn is_report(call: &Registers) -> bool {
    call.call() == libc::SYS_clock_gettime && (BASE..BASE + RESTORE).contains(&call.0.rip)
}

/// Returns the clock that `vdso.s` reports having read, unless the clocks have changed again since.
pub(super) fn reported_clock(call: &Registers, clocks: &Clocks) -> Option<ClockKind> {
    let [id, _, sequence, ..] = call.arguments();
    if sequence as i64 != clocks.sequence {
        return None;
    }
    clocks::kind_of(id)
}

/// Returns the address at which [`change_call`] puts a call's new timeout.
pub(super) fn timeout_address(original: &Registers) -> u64 {
    original.0.rsp - FRAME_SIZE + SAVED_SIZE
}

/// Returns registers that make a thread run its system call with different arguments. The thread
/// then restores the original arguments itself, which saves us a second stop. `timeout` has at most
/// four words.
pub(super) fn change_call(
    original: &Registers,
    arguments: [u64; 6],
    timeout: &[i64],
    memory: &Memory,
) -> io::Result<Registers> {
    assert!(size_of_val(timeout) as u64 <= TIMEOUT_SIZE, "the timeout fits into the frame");
    let mut changed = *original;
    changed.set_arguments(arguments);
    changed.0.rsp -= FRAME_SIZE;
    changed.0.rip = BASE + RESTORE;

    let saved = original.arguments().map(|argument| argument as i64);
    memory.write_words(changed.0.rsp, &[&saved[..], &[original.0.rip as i64], timeout].concat())?;
    Ok(changed)
}

/// Returns whether a thread is in a call that [`change_call`] changed.
pub(super) fn is_in_changed_call(registers: &Registers) -> bool {
    registers.0.rip == BASE + RESTORE
}

/// Restores the `original` registers after a changed call ends, so that a signal handler sees the
/// program's own values.
pub(super) fn restore_call(registers: &mut Registers, original: &Registers) {
    if is_in_changed_call(registers) && registers.0.rsp + FRAME_SIZE == original.0.rsp {
        registers.set_arguments(original.arguments());
        registers.0.rsp = original.0.rsp;
        registers.0.rip = original.0.rip;
    }
}
