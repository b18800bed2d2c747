//! Reads functions from the ELF symbol tables in C, C++ and Rust programs.

use std::collections::BTreeMap;

use cpp_demangle::DemangleOptions;
use object::{Object as _, ObjectSymbol as _, SymbolKind};

use super::{Elf, Function, runtimes};

/// Returns a file's functions. For a stripped file, we only find the exported ones.
pub(super) fn functions(elf: &Elf<'_>) -> Vec<Function> {
    let mut by_address = BTreeMap::new();
    for symbol in elf.symbols().chain(elf.dynamic_symbols()) {
        let is_function =
            symbol.kind() == SymbolKind::Text && symbol.is_definition() && symbol.size() > 0;

        // Skip `.cold` symbols. The compiler creates them for a function's rarely taken branches.
        if is_function
            && let Ok(name) = symbol.name()
            && !name.contains(".cold")
        {
            by_address.entry(symbol.address()).or_insert(name);
        }
    }

    by_address.into_iter().map(|(address, symbol)| demangled(symbol, address)).collect()
}

fn demangled(symbol: &str, address: u64) -> Function {
    if let Some(name) = demangle_rust(symbol) {
        Function { in_runtime: runtimes::in_rust_runtime(&name), name, address }
    } else if let Some(name) = demangle_cpp(symbol) {
        Function { in_runtime: runtimes::in_cpp_runtime(&name), name, address }
    } else {
        Function { in_runtime: runtimes::in_c_runtime(symbol), name: symbol.to_string(), address }
    }
}

/// Demangles a Rust name, leaving out the hash, which differs between builds. C++ names don't
/// parse, because they end with parameter types.
fn demangle_rust(symbol: &str) -> Option<String> {
    rustc_demangle::try_demangle(symbol).ok().map(|demangled| format!("{demangled:#}"))
}

fn demangle_cpp(symbol: &str) -> Option<String> {
    // Without this check, the demangler would mistake a C name such as `i` for a type name.
    if !symbol.starts_with("_Z") {
        return None;
    }

    let parsed = cpp_demangle::Symbol::new(symbol).ok()?;
    parsed.demangle_with_options(&DemangleOptions::new().no_params().no_return_type()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_demangled_and_those_of_runtimes_are_marked() {
        for (symbol, name, in_runtime) in [
            ("_ZN2kv3Log6append17h0123456789abcdefE", "kv::Log::append", false),
            ("_ZN4core3fmt5write17h0123456789abcdefE", "core::fmt::write", true),
            ("_ZN2kv3Log6appendEPKcm", "kv::Log::append", false),
            ("_ZNSt6thread4joinEv", "std::thread::join", true),
            ("appendEntries", "appendEntries", false),
            ("__libc_csu_init", "__libc_csu_init", true),
        ] {
            assert_eq!(
                demangled(symbol, 1),
                Function { name: name.into(), address: 1, in_runtime }
            );
        }
    }
}
