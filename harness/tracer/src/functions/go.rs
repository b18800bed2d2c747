//! Reads a Go program's function table. The Go runtime needs this table, so it survives `strip`,
//! and we can find a function such as `main.(*Log).Append` even in a release build.
//!
//! The layout follows `pcHeader`, `functab` and `moduledata` in Go's `runtime/symtab.go`, since
//! 1.18.

use std::ffi::CStr;

use anyhow::{Context as _, ensure};
use object::{Object as _, ObjectSection as _, ObjectSegment as _};

use super::{Elf, Function, runtimes};

/// The table's first word in Go 1.18, and from 1.20 on.
const MAGIC_NUMBERS: [u32; 2] = [0xffff_fff0, 0xffff_fff1];

/// Field offsets in `pcHeader`.
const COUNT: usize = 8;
const TEXT_START: usize = 24;
const NAMES: usize = 32;
const FUNCTIONS: usize = 64;

/// The offset of `text` in `moduledata`.
const MODULE_TEXT: usize = 176;

/// The `int3` instruction, which the linker uses to fill the gaps between functions.
const PADDING: u8 = 0xcc;

/// Returns a Go program's functions, or `None` for any other file.
pub(super) fn functions(elf: &Elf<'_>) -> Option<anyhow::Result<Vec<Function>>> {
    section(elf, ".go.buildinfo")?;
    Some(read(elf))
}

fn read(elf: &Elf<'_>) -> anyhow::Result<Vec<Function>> {
    let table = section(elf, ".gopclntab").or_else(|| section(elf, ".data.rel.ro.gopclntab"));
    let table = table.context("the function table of this Go program has no section of its own")?;
    let is_known = u32_at(table, 0).is_some_and(|magic| MAGIC_NUMBERS.contains(&magic));
    ensure!(is_known, "its function table has an unknown format; expected Go 1.18 or later");

    // From Go 1.26 on, the header no longer has the code's start address.
    let from_module_data = || u64_at(section(elf, ".go.module")?, MODULE_TEXT);
    let text = u64_at(table, TEXT_START).filter(|start| *start != 0).or_else(from_module_data);

    // Verify the addresses: a breakpoint in the middle of an instruction would crash the node, and
    // look like a store bug.
    text.and_then(|text| entries(table, text))
        .filter(|functions| matches_code(elf, functions))
        .context("its function table does not match its code")
}

/// Returns all functions in the table. `text` is the address at which the code starts.
fn entries(table: &[u8], text: u64) -> Option<Vec<Function>> {
    let names = table.get(u64_at(table, NAMES)? as usize..)?;
    let functab = table.get(u64_at(table, FUNCTIONS)? as usize..)?;
    let count = u64_at(table, COUNT)? as usize;

    let mut functions = Vec::new();
    for index in 0..count {
        // Each entry has two offsets: one to the function's code, and one to its details. The
        // second word in the details is the name's offset.
        let address = text + u64::from(u32_at(functab, 8 * index)?);
        let details = u32_at(functab, 8 * index + 4)? as usize;
        let name_offset = u32_at(functab, details + 4)? as usize;

        let name = string_at(names, name_offset)?;
        functions.push(Function { in_runtime: runtimes::in_go_runtime(&name), name, address });
    }
    Some(functions)
}

/// Returns whether most functions are preceded by padding, as they are if we got their addresses
/// right.
fn matches_code(elf: &Elf<'_>, functions: &[Function]) -> bool {
    let padded = functions.iter().filter(|function| follows_padding(elf, function.address));
    2 * padded.count() > functions.len()
}

fn follows_padding(elf: &Elf<'_>, address: u64) -> bool {
    let before = address.saturating_sub(1);
    elf.segments().any(|segment| segment.data_range(before, 1) == Ok(Some(&[PADDING])))
}

fn section<'a>(elf: &Elf<'a>, name: &str) -> Option<&'a [u8]> {
    elf.section_by_name(name)?.data().ok()
}

fn string_at(bytes: &[u8], offset: usize) -> Option<String> {
    let string = CStr::from_bytes_until_nul(bytes.get(offset..)?).ok()?;
    Some(string.to_string_lossy().into_owned())
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}
