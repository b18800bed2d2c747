//! Replaces the kernel's vDSO in a new program, so that it reads the false time without a system call.
//!
//! Before the program's first instruction, the tracer makes it map two pages and points `AT_SYSINFO_EHDR`
//! (getauxval(3)) at them. The first has the code of `vdso.s`, which gets the real time from the kernel's vDSO.
//! The second has the false clocks, under a sequence lock.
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
use super::memory::Memory;
use super::registers::Registers;
use crate::ClockKind;

const PAGE: u64 = 4096;

/// The address of the two pages in every process. It is below the programs that the kernel places at random, and
/// in a range that the sanitizers of Clang and GCC leave to the program.
const BASE: u64 = 0x5510_0000_0000;
const DATA: u64 = BASE + PAGE;

/// The offset of the address of the kernel's `clock_gettime`, in the page of data.
const KERNEL_CLOCK_GETTIME: u64 = 0;

/// The offset of [`Clocks::sequence`], which is odd while the clocks are being changed.
const SEQUENCE: u64 = 8;

/// The offset of the wall clock and the steady clock, and the size of each.
const CLOCKS: u64 = 16;
const CLOCK_SIZE: u64 = 40;

/// The offset of two words: for each clock, the sequence number at which it was last read.
const READ_AT: u64 = 128;

/// The offset of the code that restores the arguments of a system call, in the first page.
const RESTORE: u64 = 2048;

/// The bytes below the stack pointer that a function may use (System V ABI, "The Stack Frame").
const RED_ZONE: u64 = 128;

/// The frame of a changed system call: six arguments, the return address, and room for a new timeout.
/// It is small, because a goroutine may have only some hundred bytes of its stack left.
const SAVED_SIZE: u64 = 56;
const TIMEOUT_SIZE: u64 = 32;
const FRAME_SIZE: u64 = SAVED_SIZE + TIMEOUT_SIZE + RED_ZONE;

/// The instruction `syscall`.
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

/// The layout of the kernel's vDSO, which is the same in all 64-bit processes.
#[derive(Clone, Copy, Debug)]
pub(super) struct KernelVdso {
    size: u64,
    /// The offset of `clock_gettime`.
    clock_gettime: u64,
    /// The offset of some instruction `syscall`.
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

    /// Returns whether a thread makes a system call from there. Such a call reads the real time for `vdso.s`,
    /// on a machine whose clock only the kernel can read.
    pub(super) fn has_caller(&self, registers: &Registers, memory: &Memory) -> io::Result<bool> {
        let [clock_gettime] = memory.read_words(DATA + KERNEL_CLOCK_GETTIME)?;
        let start = clock_gettime as u64 - self.clock_gettime;
        Ok((start..start + self.size).contains(&registers.0.rip))
    }
}

/// The replacement of the vDSO in one process, while that process maps the pages.
pub(super) struct Replacement {
    /// The registers with which the program begins.
    first: Registers,
    /// The address of the value of `AT_SYSINFO_EHDR`.
    entry: u64,
    /// The address of the kernel's `clock_gettime`.
    clock_gettime: u64,
}

impl Replacement {
    /// Changes the registers of a thread that returns from execve(2), so that it calls mmap(2).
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

    /// Fills the pages after mmap(2) has returned `result`. Returns the registers with which the program begins.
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

/// Finds `AT_SYSINFO_EHDR` on the stack of a new program. Returns the address of its value, and that value.
fn find_vdso(stack: u64, memory: &Memory) -> anyhow::Result<(u64, u64)> {
    // The number of arguments, the arguments and the environment come first. Both lists end with 0.
    let mut words = memory.words_from(stack)?.skip(1);
    for _ in ["arguments", "environment"] {
        words.find(|(_, word)| *word == 0);
    }

    // The auxiliary vector follows: pairs of a key and a value, up to the key 0.
    while let (Some((_, key @ 1..)), Some(value)) = (words.next(), words.next()) {
        if key == libc::AT_SYSINFO_EHDR {
            return Ok(value);
        }
    }
    anyhow::bail!("it has no vDSO")
}

/// Makes the threads of a process wait with their readings until the next [`publish`].
pub(super) fn lock(memory: &Memory, clocks: &Clocks) -> io::Result<()> {
    memory.write_words(DATA + SEQUENCE, &[clocks.sequence + 1])
}

/// Gives a process the clocks.
pub(super) fn publish(memory: &Memory, clocks: &Clocks) -> io::Result<()> {
    let words = ClockKind::ALL.map(|clock| clocks.get(clock).to_words());
    memory.write_words(DATA + CLOCKS, words.as_flattened())?;
    memory.write_words(DATA + SEQUENCE, &[clocks.sequence])
}

/// Returns whether a thread makes the call with which `vdso.s` reports its first reading after a change.
pub(super) fn is_report(call: &Registers) -> bool {
    call.call() == libc::SYS_clock_gettime && (BASE..BASE + RESTORE).contains(&call.0.rip)
}

/// Returns the clock of such a report, unless the clocks have changed again since the reading.
pub(super) fn reported_clock(call: &Registers, clocks: &Clocks) -> Option<ClockKind> {
    let [id, _, sequence, ..] = call.arguments();
    if sequence as i64 != clocks.sequence {
        return None;
    }
    clocks::kind_of(id)
}

/// Returns the address at which [`change_call`] puts the new timeout of a call.
pub(super) fn timeout_address(original: &Registers) -> u64 {
    original.0.rsp - FRAME_SIZE + SAVED_SIZE
}

/// Returns the registers with which a thread makes its system call with other arguments, and afterwards
/// restores the original ones without another stop. `timeout` has at most four words.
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

/// Returns whether a thread is in a call that [`change_call`] has changed.
pub(super) fn is_in_changed_call(registers: &Registers) -> bool {
    registers.0.rip == BASE + RESTORE
}

/// Restores the `original` registers of a changed call that has ended, so that a signal handler sees those.
pub(super) fn restore_call(registers: &mut Registers, original: &Registers) {
    if is_in_changed_call(registers) && registers.0.rsp + FRAME_SIZE == original.0.rsp {
        registers.set_arguments(original.arguments());
        registers.0.rsp = original.0.rsp;
        registers.0.rip = original.0.rip;
    }
}
