//! Clock faults through libfaketime, a preloaded library that reads the wall clock's offset from a
//! file (`man 1 faketime`).
//!
//! It works only for programs that get the time from glibc. The ELF headers are checked in advance,
//! because any other program would silently keep the correct time. The monotonic clock is not
//! changed, because the kernel's timers use the real one.

use std::path::{Path, PathBuf};

use object::Endianness;
use object::elf::{DT_NEEDED, FileHeader64, PT_INTERP};
use object::read::elf::{Dyn as _, FileHeader as _, ProgramHeader as _, SectionHeader as _};

use super::SetupError;
use super::clock::ClockControl;

/// The paths at which distributions install the library. `LIBFAKETIME` overrides them.
const PATHS: [&str; 5] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib64/faketime/libfaketime.so.1",
    "/usr/lib/faketime/libfaketime.so.1",
    "/usr/local/lib/faketime/libfaketime.so.1",
];

/// An installed libfaketime that works with the target's program.
#[derive(Clone, Debug)]
pub(super) struct Faketime {
    library: PathBuf,
}

impl Faketime {
    /// Finds the library, and checks that it can change the time of `program`.
    pub(super) fn for_program(program: &Path) -> Result<Faketime, SetupError> {
        let bytes = std::fs::read(program).map_err(|error| SetupError {
            what: format!("cannot read {}: {error}", program.display()),
            help: "splitbrain reads the program once, to see whether libfaketime can change its \
                   time"
                .into(),
        })?;
        if let Some(why) = unsupported_reason(&bytes) {
            return Err(SetupError {
                what: format!("libfaketime cannot change the time of {}: {why}", program.display()),
                help: "remove the clock faults, or use a program that is linked with the shared \
                       glibc"
                    .to_string(),
            });
        }
        let named = std::env::var_os("LIBFAKETIME").map(PathBuf::from);
        let paths = named.map_or_else(|| PATHS.map(PathBuf::from).to_vec(), |path| vec![path]);
        let library = paths.iter().find(|path| path.is_file()).ok_or_else(|| SetupError {
            what: format!("libfaketime was not found at {}", paths[0].display()),
            help: "install it (apt-get install libfaketime), or set LIBFAKETIME to its path"
                .to_string(),
        })?;
        Ok(Faketime { library: library.clone() })
    }

    /// Returns the environment variables that make a program read its clock offset from `file`.
    pub(super) fn environment(&self, file: &Path) -> Vec<(String, String)> {
        let set = |name: &str, value: &str| (name.to_string(), value.to_string());
        vec![
            set("LD_PRELOAD", &self.library.display().to_string()),
            set("FAKETIME_TIMESTAMP_FILE", &file.display().to_string()),
            // Read the file at every call.
            set("FAKETIME_NO_CACHE", "1"),
            // The second variable is for versions before 0.9.9.
            set("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            set("DONT_FAKE_MONOTONIC", "1"),
            // Leave file timestamps unchanged.
            set("NO_FAKE_STAT", "1"),
        ]
    }
}

/// Formats the wall clock offset for libfaketime. Other clock errors are rejected before the run.
pub(super) fn file_contents(control: &ClockControl) -> String {
    let ms = control.wall_offset_ms;
    let sign = if ms < 0 { '-' } else { '+' };
    let ms = ms.unsigned_abs();
    format!("{sign}{}.{:03}\n", ms / 1000, ms % 1000)
}

/// Returns why libfaketime cannot change the time of this executable, or `None` if it can.
fn unsupported_reason(bytes: &[u8]) -> Option<String> {
    match of_elf(bytes) {
        Ok(why) => why,
        Err(_) => Some(
            "it is not an ELF file of 64 bits; if it is a script, give the program that the script \
             starts"
                .into(),
        ),
    }
}

fn of_elf(bytes: &[u8]) -> object::Result<Option<String>> {
    let why = |text: &str| Ok(Some(text.to_string()));
    let elf = FileHeader64::<Endianness>::parse(bytes)?;
    let endian = elf.endian()?;
    let sections = elf.sections(endian, bytes)?;
    let named = |name: &[u8]| {
        sections.iter().any(|section| sections.section_name(endian, section) == Ok(name))
    };
    if named(b".go.buildinfo") || named(b".note.go.buildid") {
        return why("it is a Go program, which reads the clock without the C library");
    }
    let headers = elf.program_headers(endian, bytes)?;
    let interpreter = headers.iter().find(|header| header.p_type(endian) == PT_INTERP);
    let Some(interpreter) = interpreter else {
        return why("it is linked statically, so libfaketime cannot be loaded");
    };
    let interpreter = interpreter.data(endian, bytes).unwrap_or_default();
    if String::from_utf8_lossy(interpreter).contains("musl") {
        return why("its C library is musl, but libfaketime needs glibc");
    }
    let mut needed = Vec::new();
    for section in sections.iter() {
        let Some((dynamic, strings)) = section.dynamic(endian, bytes)? else { continue };
        let strings = sections.strings(endian, bytes, strings)?;
        for entry in dynamic.iter().filter(|entry| entry.tag(endian) == DT_NEEDED) {
            needed.push(String::from_utf8_lossy(entry.string(endian, strings)?).into_owned());
        }
    }
    if !needed.iter().any(|library| library.starts_with("libc.so.")) {
        return why("it does not load glibc (libc.so.6), so it may read the clock in another way");
    }
    // Two versions of jemalloc are known to read the time during libfaketime's initialization,
    // which then aborts with "Unexpected recursive calls to clock_gettime()".
    if needed.iter().any(|library| library.starts_with("libjemalloc.")) {
        return why("it uses jemalloc, which libfaketime does not work with");
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_control_file_has_an_offset_in_seconds() {
        let words = |wall_offset_ms| {
            let mut control = ClockControl::default();
            control.wall_offset_ms = wall_offset_ms;
            file_contents(&control)
        };
        assert_eq!(words(0), "+0.000\n");
        assert_eq!(words(61_005), "+61.005\n");
        assert_eq!(words(-250), "-0.250\n");
    }

    #[test]
    fn the_test_binary_is_supported() {
        let bytes = std::fs::read("/proc/self/exe").unwrap();
        assert_eq!(unsupported_reason(&bytes), None);
    }

    #[test]
    fn scripts_and_truncated_executables_are_rejected() {
        assert!(
            unsupported_reason(b"#!/bin/sh\nexec store").unwrap().contains("if it is a script")
        );
        let mut bytes = std::fs::read("/proc/self/exe").unwrap();
        bytes.truncate(4096);
        assert!(unsupported_reason(&bytes).is_some());
    }

    /// Checks a copy of the test binary in which a string is replaced by another of the same
    /// length.
    fn renamed(from: &[u8], to: &[u8]) -> Option<String> {
        let mut bytes = std::fs::read("/proc/self/exe").unwrap();
        assert_eq!(from.len(), to.len());
        let found = |bytes: &[u8]| bytes.windows(from.len()).position(|window| window == from);
        let mut at = 0;
        while let Some(next) = found(&bytes[at..]) {
            bytes[at + next..at + next + to.len()].copy_from_slice(to);
            at += next + to.len();
        }
        assert!(at > 0, "{} is not in this program", String::from_utf8_lossy(from));
        unsupported_reason(&bytes)
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn go_musl_and_programs_without_glibc_are_rejected_with_the_reason() {
        let why = renamed(b"\0.note.ABI-tag\0", b"\0.go.buildinfo\0").unwrap();
        assert!(why.starts_with("it is a Go program"), "{why}");
        let why = renamed(b"/lib64/ld-linux-x86-64.so.2\0", b"/lib/ld-musl-x86_64.so.1\0\0\0\0");
        assert!(why.unwrap().starts_with("its C library is musl"));
        let why = renamed(b"\0libc.so.6\0", b"\0libd.so.6\0").unwrap();
        assert!(why.starts_with("it does not load glibc"), "{why}");
    }

    /// Returns a minimal ELF file without program headers or sections.
    fn elf_without_interpreter() -> Vec<u8> {
        let mut header = vec![0_u8; 64];
        header[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
        header[16] = 2; // ET_EXEC
        header[18] = 62; // EM_X86_64
        header[20] = 1; // the version
        header[52] = 64; // its own size
        header[54] = 56; // of a program header
        header[58] = 64; // of a section header
        header
    }

    #[test]
    fn a_static_program_is_refused() {
        let why = unsupported_reason(&elf_without_interpreter()).unwrap();
        assert!(why.contains("linked statically"), "{why}");
    }
}
