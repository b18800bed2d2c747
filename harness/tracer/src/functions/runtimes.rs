//! Distinguishes a store's own code from its language's runtime and standard library. For example,
//! a stall in `main.(*Log).Append` can expose a race in the store, but a stall in `runtime.gopark`
//! tells us little.

use std::path::Path;

/// File name prefixes for virtual machines and interpreters, each with the name to show the user.
const VIRTUAL_MACHINES: [(&str, &str); 9] = [
    ("libjvm.", "the JVM"),
    ("beam.", "Erlang's BEAM"),
    ("python2", "Python"),
    ("python3", "Python"),
    ("pypy", "Python"),
    ("libnode.", "Node.js"),
    ("nodejs", "Node.js"),
    ("libruby", "Ruby"),
    ("libcoreclr.", ".NET"),
];

/// Shared libraries, by their names up to the first `.` or `-`.
#[rustfmt::skip]
const SYSTEM_LIBRARIES: &[&str] = &[
    "ld", "libc", "libm", "libdl", "librt", "libpthread", "libgcc_s", "libstdc++", "libc++",
    "libc++abi", "libatomic", "libjemalloc", "libtcmalloc", "libtcmalloc_minimal", "libssl",
    "libcrypto", "libz", "liblzma", "libzstd", "liblz4", "libsystemd", "libuv", "libevent",
    "libevent_core",
];

/// The top-level directories in Go's standard library.
#[rustfmt::skip]
const GO_PACKAGES: &[&str] = &[
    "archive", "bufio", "bytes", "cmp", "compress", "container", "context", "crypto", "database",
    "debug", "embed", "encoding", "errors", "expvar", "flag", "fmt", "go", "hash", "html", "image",
    "index", "internal", "io", "iter", "log", "maps", "math", "mime", "net", "os", "path", "plugin",
    "reflect", "regexp", "runtime", "slices", "sort", "strconv", "strings", "structs", "sync",
    "syscall", "text", "time", "unicode", "unique", "vendor", "weak",
];

#[rustfmt::skip]
const RUST_CRATES: &[&str] = &[
    "std", "core", "alloc", "hashbrown", "__rustc", "tokio", "tokio_util", "mio", "futures_core",
    "futures_util", "futures_channel", "parking_lot", "parking_lot_core",
];

const CPP_NAMESPACES: &[&str] =
    &["std", "__gnu_cxx", "__cxxabiv1", "boost", "absl", "tcmalloc", "operator"];

const C_ALLOCATORS: &[&str] = &["malloc", "calloc", "realloc", "free", "je", "tc", "mi"];

/// Returns the name of the virtual machine that a mapped file implements, if it is one.
pub(super) fn virtual_machine(path: &Path) -> Option<&'static str> {
    let file = path.file_name()?.to_str()?;
    VIRTUAL_MACHINES.iter().find(|(prefix, _)| file.starts_with(prefix)).map(|(_, name)| *name)
}

pub(super) fn is_system_library(path: &Path) -> bool {
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    file.contains(".so") && begins_with_one_of(&file, SYSTEM_LIBRARIES, &['.', '-'])
}

pub(super) fn in_go_runtime(name: &str) -> bool {
    // These functions are compiler-generated.
    if ["type:", "type..", "go:"].iter().any(|prefix| name.starts_with(prefix)) {
        return true;
    }

    // `go.example.org/kv.Put` is not in the package `go`.
    let first = name.split(['/', '[', '(']).next().unwrap_or_default();
    let is_domain = first.contains('.') && name[first.len()..].starts_with('/');
    if is_domain {
        return name.starts_with("golang.org/x/");
    }

    // Assembly functions have no package.
    !name.contains('.') || begins_with_one_of(name, GO_PACKAGES, &['.', '/'])
}

/// Returns whether a Rust function belongs to the runtime. A trait method belongs to its type's
/// crate, or to the trait's crate if the type is generic or primitive.
pub(super) fn in_rust_runtime(name: &str) -> bool {
    let before_first_colon = name.split(':').next().unwrap_or_default();
    let first_crate =
        before_first_colon.rsplit(|glyph: char| !glyph.is_alphanumeric() && glyph != '_').next();
    first_crate.is_some_and(|name| RUST_CRATES.contains(&name))
}

pub(super) fn in_cpp_runtime(name: &str) -> bool {
    begins_with_one_of(name, CPP_NAMESPACES, &[':', ' '])
}

/// Returns whether a C function belongs to the runtime. C reserves names that start with two
/// underscores for the implementation.
pub(super) fn in_c_runtime(name: &str) -> bool {
    name.starts_with("__") || name == "_start" || begins_with_one_of(name, C_ALLOCATORS, &['_'])
}

/// Returns whether a name, up to its first separator, is one of `words`.
fn begins_with_one_of(name: &str, words: &[&str], separators: &[char]) -> bool {
    let first = name.split(separators).next().unwrap_or_default();
    words.contains(&first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_go_module_is_not_taken_for_the_standard_library() {
        let runtime_functions = [
            "runtime.gopark",
            "net/http.(*conn).serve",
            "type:.eq.a.b/c.T",
            "slices.Sort[a.b/c.T]",
        ];
        let store_functions = ["main.main", "go.example.org/kv.(*Log).Append", "kv/log.Append"];

        assert!(runtime_functions.into_iter().all(in_go_runtime));
        assert!(!store_functions.into_iter().any(in_go_runtime));
    }

    #[test]
    fn the_method_of_a_trait_belongs_to_its_type() {
        assert!(!in_rust_runtime("<kv::Log as core::ops::Drop>::drop"));
        assert!(in_rust_runtime("<T as core::convert::Into<U>>::into"));
        assert!(in_rust_runtime("<&mut alloc::vec::Vec<kv::Entry> as core::fmt::Debug>::fmt"));
    }
}
