//! Finds the entries of functions in a running process.

mod go;
mod pattern;
mod runtimes;
mod symbols;

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use anyhow::{Context as _, bail};
use object::read::elf::ElfFile64;
use object::{Object as _, ObjectSegment as _};
use parking_lot::Mutex;
use procfs::process::{MMPermissions, MMapPath, MemoryMap, Process};

pub use pattern::FunctionPattern;

type Elf<'a> = ElfFile64<'a, object::Endianness>;

/// A function of a program or a shared library.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Function {
    /// Its demangled name, without parameters.
    name: String,
    /// Its virtual address in the file.
    address: u64,
    /// Whether it belongs to the runtime or the standard library of its language.
    is_of_runtime: bool,
}

/// The functions of a file, each with the offset of its first instruction in that file.
type Table = Arc<Vec<(u64, Function)>>;

/// Some functions of a process.
pub(super) struct Located {
    pub pid: u32,
    /// The address and the name of each.
    pub functions: Vec<(u64, String)>,
}

/// Returns the functions of a process that `pattern` selects, or all apart from those of runtimes. A process
/// that has exited has none.
///
/// # Errors
///
/// If the program runs on a virtual machine, has no names of functions, or has none that match.
pub(super) fn locate(pid: u32, pattern: Option<&FunctionPattern>) -> anyhow::Result<Located> {
    let gone = Located { pid, functions: Vec::new() };
    let Some((program, code)) = code_of(pid) else { return Ok(gone) };
    if let Some(machine) = code.iter().find_map(|(path, _)| runtimes::virtual_machine(path)) {
        bail!(
            "the store runs on {machine}, so its functions have no machine code at which a thread \
             could be stalled\n  = help: `pause` and `slow` stop all of its threads"
        );
    }

    let mut tables = Vec::new();
    for (path, map) in code.iter().filter(|(path, _)| !runtimes::is_system_library(path)) {
        let Ok(file) = open(pid, path, &program) else { continue };
        let table = table_of(file).with_context(|| format!("cannot read {}", path.display()))?;
        tables.push((map, table));
    }
    if tables.is_empty() {
        return Ok(gone);
    }

    let all: Vec<_> = tables.iter().flat_map(|(map, table)| mapped(map, table)).collect();
    let functions = select(&all, pattern);
    match pattern {
        _ if !functions.is_empty() => Ok(Located { pid, functions }),
        Some(pattern) if !select(&all, None).is_empty() => bail!(
            "{} has no function `{pattern}`\n  = help: it may have been inlined; \
             `splitbrain explore --stall-points` lists the functions that run",
            program.display()
        ),
        _ => bail!(
            "{} has no names of its functions\n  = help: use a build that is not stripped",
            program.display()
        ),
    }
}

/// Returns the program of a process, and the executable mappings of files.
fn code_of(pid: u32) -> Option<(PathBuf, Vec<(PathBuf, MemoryMap)>)> {
    let process = Process::new(pid as i32).ok()?;
    let with_path = |map: MemoryMap| match &map.pathname {
        MMapPath::Path(path)
            if map.perms.contains(MMPermissions::EXECUTE | MMPermissions::PRIVATE) =>
        {
            Some((path.clone(), map))
        }
        _ => None,
    };

    let code = process.maps().ok()?.into_iter().filter_map(with_path).collect();
    Some((fs::read_link(format!("/proc/{pid}/exe")).ok()?, code))
}

/// Opens a file that a process has mapped. Its program can be opened even after it was replaced.
fn open(pid: u32, path: &Path, program: &Path) -> std::io::Result<File> {
    if path == program {
        File::open(format!("/proc/{pid}/exe"))
    } else {
        File::open(format!("/proc/{pid}/root{}", path.display()))
    }
}

/// Returns the functions of a file that are in one of its mappings, with their addresses there.
fn mapped<'a>(
    map: &MemoryMap,
    table: &'a Table,
) -> impl Iterator<Item = (u64, &'a Function)> + use<'a> {
    let (start, end) = map.address;
    let first = map.offset;

    table.iter().filter_map(move |(offset, function)| {
        let address = start + offset.checked_sub(first)?;
        (address < end).then_some((address, function))
    })
}

/// Selects the functions with exactly the name `pattern`, or else all that match it outside of runtimes.
fn select(all: &[(u64, &Function)], pattern: Option<&FunctionPattern>) -> Vec<(u64, String)> {
    let those = |is_selected: &dyn Fn(&Function) -> bool| -> Vec<(u64, String)> {
        let selected = all.iter().filter(|(_, function)| is_selected(function));
        selected.map(|(address, function)| (*address, function.name.clone())).collect()
    };

    let exact = those(&|function| pattern.is_some_and(|pattern| pattern.as_str() == function.name));
    if !exact.is_empty() {
        return exact;
    }
    those(&|function| {
        !function.is_of_runtime && pattern.is_none_or(|pattern| pattern.matches(&function.name))
    })
}

/// Returns the functions of a file. Each file is read once, because all nodes and runs share their programs.
fn table_of(mut file: File) -> anyhow::Result<Table> {
    type Identity = (u64, u64, i64, i64);
    static TABLES: LazyLock<Mutex<HashMap<Identity, Table>>> = LazyLock::new(Mutex::default);

    let metadata = file.metadata()?;
    let identity = (metadata.dev(), metadata.ino(), metadata.ctime(), metadata.ctime_nsec());
    let mut tables = TABLES.lock();
    if let Some(table) = tables.get(&identity) {
        return Ok(table.clone());
    }

    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let table = Arc::new(parse(&bytes)?);
    tables.insert(identity, table.clone());
    Ok(table)
}

fn parse(bytes: &[u8]) -> anyhow::Result<Vec<(u64, Function)>> {
    let elf = Elf::parse(bytes)?;
    let functions = match go::functions(&elf) {
        Some(of_go) => of_go?,
        None => symbols::functions(&elf),
    };

    let segments: Vec<_> = elf.segments().map(|one| (one.address(), one.file_range())).collect();
    let offset_of = |address: u64| {
        segments.iter().find_map(|(start, (offset, size))| {
            let within = address.checked_sub(*start).filter(|within| within < size)?;
            Some(offset + within)
        })
    };
    Ok(functions.into_iter().filter_map(|one| Some((offset_of(one.address)?, one))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[inline(never)]
    fn function_to_find() {}

    fn locate_here(pattern: &str) -> anyhow::Result<Vec<(u64, String)>> {
        let pattern = FunctionPattern::try_from(pattern.to_string()).unwrap();
        Ok(locate(std::process::id(), Some(&pattern))?.functions)
    }

    #[test]
    fn a_function_is_found_at_the_address_at_which_it_runs() {
        let address = std::hint::black_box(function_to_find as fn()) as usize as u64;
        let name = format!("{}::function_to_find", module_path!());

        assert_eq!(locate_here("functions::*::function_to_find").unwrap(), [(address, name)]);
        assert!(locate_here("no such name").unwrap_err().to_string().contains("has no function"));
    }
}
