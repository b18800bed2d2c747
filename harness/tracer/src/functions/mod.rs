//! Finds function entry points in a running process, so that we can set breakpoints on them.
//!
//! For example, to find `Log::append`, we list the code that the process has mapped, and read each
//! file's function table. We then match the names, and convert each match's file offset to an
//! address in the process.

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
use splitbrain_record::Diagnostic;

pub use pattern::FunctionPattern;

type Elf<'a> = ElfFile64<'a, object::Endianness>;

/// A function in a program or a shared library.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Function {
    /// The demangled name, without parameters.
    name: String,
    /// The function's virtual address in the file.
    address: u64,
    /// Whether the function belongs to its language's runtime or standard library.
    in_runtime: bool,
}

/// A file's functions, each with the file offset of its first instruction.
type Table = Arc<Vec<(u64, Function)>>;

/// A file range that a process has mapped as code.
struct CodeMapping {
    path: PathBuf,
    map: MemoryMap,
}

/// Identifies one version of one file, as a cache key.
#[derive(PartialEq, Eq, Hash)]
struct FileVersion {
    device: u64,
    inode: u64,
    ctime: i64,
    ctime_nsec: i64,
}

/// The functions that we found in a process.
pub(super) struct Located {
    pub pid: u32,
    /// Each function's address and name.
    pub functions: Vec<(u64, String)>,
}

/// Finds the functions in a process that `pattern` selects, so that we can set breakpoints. Without
/// a pattern, we select everything outside the language runtime. Returns no functions if the
/// process has exited.
///
/// # Errors
///
/// If the program runs on a virtual machine, has no function names, or has none that match.
pub(super) fn locate(pid: u32, pattern: Option<&FunctionPattern>) -> anyhow::Result<Located> {
    let gone = Located { pid, functions: Vec::new() };
    let Some((program, code)) = code_of(pid) else { return Ok(gone) };
    if let Some(machine) = code.iter().find_map(|mapping| runtimes::virtual_machine(&mapping.path))
    {
        let message = format!(
            "the store runs on {machine}, so its functions have no machine code at which a thread \
             could be stalled"
        );
        bail!(Diagnostic::new(message, "`pause` and `slow` stop all of its threads"));
    }

    // Read the function table from each file that is mapped as code. If we can't open any, we
    // assume that the process has exited.
    let mut tables = Vec::new();
    for CodeMapping { path, map } in &code {
        if runtimes::is_system_library(path) {
            continue;
        }
        let Ok(file) = open(pid, path, &program) else { continue };
        let table = table_of(file).with_context(|| format!("cannot read {}", path.display()))?;
        tables.push((map, table));
    }
    if tables.is_empty() {
        return Ok(gone);
    }

    // The tables have file offsets, which `mapped` converts to addresses in the process.
    let all: Vec<_> = tables.iter().flat_map(|(map, table)| mapped(map, table)).collect();
    let functions = select(&all, pattern);
    if functions.is_empty() {
        bail!(explain_no_match(&program, &all, pattern));
    }
    Ok(Located { pid, functions })
}

/// Explains why we didn't select any of a program's functions.
fn explain_no_match(
    program: &Path,
    all: &[(u64, &Function)],
    pattern: Option<&FunctionPattern>,
) -> Diagnostic {
    let has_own_functions = all.iter().any(|(_, function)| !function.in_runtime);
    match pattern {
        Some(pattern) if has_own_functions => Diagnostic::new(
            format!("{} has no function `{pattern}`", program.display()),
            "it may have been inlined; `nm --demangle` lists the functions that exist",
        ),
        _ => Diagnostic::new(
            format!("{} has no function symbols", program.display()),
            "use a build that is not stripped",
        ),
    }
}

/// Returns a process's program, and its executable file mappings.
fn code_of(pid: u32) -> Option<(PathBuf, Vec<CodeMapping>)> {
    let process = Process::new(pid as i32).ok()?;

    let mut code = Vec::new();
    for map in process.maps().ok()? {
        let is_code = map.perms.contains(MMPermissions::EXECUTE | MMPermissions::PRIVATE);
        if is_code && let MMapPath::Path(path) = &map.pathname {
            code.push(CodeMapping { path: path.clone(), map });
        }
    }

    let program = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
    Some((program, code))
}

/// Opens a file that a process has mapped. For its program, this works even if the file was since
/// replaced.
fn open(pid: u32, path: &Path, program: &Path) -> std::io::Result<File> {
    if path == program {
        File::open(format!("/proc/{pid}/exe"))
    } else {
        File::open(format!("/proc/{pid}/root{}", path.display()))
    }
}

/// Returns the functions in `table` that lie within `map`, with their addresses in the process.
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

/// Selects the functions named exactly `pattern`. If there are none, selects all matching functions
/// outside language runtimes.
fn select(all: &[(u64, &Function)], pattern: Option<&FunctionPattern>) -> Vec<(u64, String)> {
    let Some(pattern) = pattern else {
        return select_by(all, |function| !function.in_runtime);
    };

    let exact = select_by(all, |function| pattern.as_str() == function.name);
    if !exact.is_empty() {
        return exact;
    }
    select_by(all, |function| !function.in_runtime && pattern.matches(&function.name))
}

/// Returns each selected function's address and name.
fn select_by(
    all: &[(u64, &Function)],
    is_selected: impl Fn(&Function) -> bool,
) -> Vec<(u64, String)> {
    let selected = all.iter().filter(|(_, function)| is_selected(function));
    selected.map(|(address, function)| (*address, function.name.clone())).collect()
}

/// Returns a file's functions. We cache the result, because all nodes and runs use the same
/// programs.
fn table_of(mut file: File) -> anyhow::Result<Table> {
    static TABLES: LazyLock<Mutex<HashMap<FileVersion, Table>>> = LazyLock::new(Mutex::default);

    let metadata = file.metadata()?;
    let version = FileVersion {
        device: metadata.dev(),
        inode: metadata.ino(),
        ctime: metadata.ctime(),
        ctime_nsec: metadata.ctime_nsec(),
    };
    let mut tables = TABLES.lock();
    if let Some(table) = tables.get(&version) {
        return Ok(table.clone());
    }

    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let table = Arc::new(parse(&bytes)?);
    tables.insert(version, table.clone());
    Ok(table)
}

fn parse(bytes: &[u8]) -> anyhow::Result<Vec<(u64, Function)>> {
    let elf = Elf::parse(bytes)?;
    let functions = match go::functions(&elf) {
        Some(go_functions) => go_functions?,
        None => symbols::functions(&elf),
    };

    let with_offset = |function: Function| Some((file_offset(&elf, function.address)?, function));
    Ok(functions.into_iter().filter_map(with_offset).collect())
}

/// Converts a virtual address to the file offset that it is loaded from.
fn file_offset(elf: &Elf<'_>, address: u64) -> Option<u64> {
    for segment in elf.segments() {
        let (offset, size) = segment.file_range();
        if let Some(within) = address.checked_sub(segment.address())
            && within < size
        {
            return Some(offset + within);
        }
    }
    None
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
