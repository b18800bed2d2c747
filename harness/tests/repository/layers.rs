//! Checks that imports only go one way, in places where no crate boundary enforces that.
//!
//! For example, in `harness/runner`, `run` may import from `suite`, but `suite` may not import from
//! `run`.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::sources::sources;

/// Each folder's top-level modules, highest layer first. Modules in the same layer must not import
/// each other.
const LAYERS: [(&str, &[&str]); 6] = [
    (
        "harness/src/cli",
        &[
            "driver explore run",
            "archive check cluster conform database explain init install list logs merge plan prune replay report shrink validate",
            "output subject topics",
            "final_code panic pool progress results sources",
            "arguments failure program screen",
            "style",
        ],
    ),
    (
        "harness/targets/src",
        &[
            "direct status_probe",
            "resolved",
            "client members names programs",
            "loading topology value_size",
            "driver",
            "description program",
            "installed script",
            "disk embedded launcher no_proxy processes replaced request_error role status template versions",
        ],
    ),
    (
        "harness/results/src",
        &[
            "abandoned archive",
            "log_index stored withheld",
            "changes configuration damage latest origin plan summary",
            "directory",
            "in_use log_cap",
            "edited logs write_behind",
            "claim compressed secret sparse temporary tree",
            "draft hash input private relocation space url_password",
        ],
    ),
    (
        "harness/runner/src",
        &["probe", "batch", "pool", "run", "exchanges", "images inputs", "evaluate panics suite"],
    ),
    (
        "workloads/checker/src",
        &[
            "api recheck",
            "check",
            "types",
            "final_state transactions",
            "linearizable",
            "listings search",
            "support",
        ],
    ),
    (
        "node/src",
        &[
            "server",
            "sharded",
            "single_leader eventual",
            "replica",
            "storage transport",
            "request settings",
            "state",
            "codec fnv types",
        ],
    ),
];

/// A module path below a folder in `LAYERS`, such as `["faults", "disk", "wipe"]`.
type Module = Vec<String>;

/// Returns a folder's production code by module, without comments and test modules.
fn modules(folder: &str) -> BTreeMap<Module, String> {
    let mut modules = BTreeMap::new();
    let mut test_modules = Vec::new();
    for source in sources(&[folder]) {
        let path = &source.path[folder.len() + 1..];
        let path = path.trim_end_matches(".rs").split('/');
        let module: Module =
            path.filter(|name| !["mod", "lib"].contains(name)).map(Into::into).collect();
        let mut code = String::new();
        let mut lines = source.text.lines();
        while let Some(line) = lines.next() {
            if line != "#[cfg(test)]" {
                code += line.split("//").next().unwrap_or_default();
                code += "\n";
                continue;
            }
            let item = lines.next().unwrap_or_default();
            if item.ends_with('{') {
                lines.find(|line| line.starts_with('}'));
            } else if let Some((_, name)) = item.trim_end_matches(';').split_once("mod ") {
                test_modules.push([&module[..], &[name.to_string()]].concat());
            }
        }
        // The CLI's root is `cli`.
        let code = code.replace("pub(in crate::cli)", "pub").replace("crate::cli::", "crate::");
        modules.insert(module, code);
    }
    modules.retain(|module, _| !test_modules.iter().any(|test| module.starts_with(test)));
    modules.retain(|module, _| !module.is_empty() && module != &["main"]);
    modules
}

/// Returns every path in `code` that starts with `crate` or `super`, made absolute and with braces
/// expanded.
fn imports(module: &Module, code: &str) -> Vec<Module> {
    let mut found = Vec::new();
    for (start, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        if !code[..start].ends_with(':') {
            expand(module.clone(), &mut &code[start..], &mut found);
        }
    }
    found
}

/// Parses one path or `use` tree from the front of `rest`, relative to `path`.
fn expand(mut path: Module, rest: &mut &str, found: &mut Vec<Module>) {
    loop {
        if let Some(group) = rest.strip_prefix('{') {
            *rest = group.trim_start();
            while !rest.starts_with('}') {
                expand(path.clone(), rest, found);
                *rest = rest.trim_start_matches(|c| c != ',' && c != '}');
                *rest = rest.trim_start_matches(',').trim_start();
            }
            *rest = &rest[1..];
            return;
        }
        let after = rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        match &rest[..rest.len() - after.len()] {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            name => path.push(name.to_string()),
        }
        *rest = after.trim_start_matches("::");
        if rest.len() == after.len() {
            return found.push(path);
        }
    }
}

/// Describes every upward import.
fn violations(layers: &[&str], modules: &BTreeMap<Module, String>) -> Vec<String> {
    let layer = |name: &str| layers.iter().position(|layer| layer.split(' ').any(|n| n == name));
    let mut violations = BTreeSet::new();
    for (module, code) in modules {
        let Some(own) = layer(&module[0]) else {
            violations.insert(format!("{} is in no layer", module[0]));
            continue;
        };
        for import in imports(module, code) {
            if import
                .first()
                .is_some_and(|to| *to != module[0] && layer(to).is_some_and(|used| used <= own))
            {
                violations.insert(format!("{} imports {}", module.join("::"), import.join("::")));
            }
        }
    }
    violations.into_iter().collect()
}

#[test]
fn imports_go_one_way_in_every_crate() {
    let found = LAYERS.map(|(folder, layers)| violations(layers, &modules(folder))).concat();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn an_upward_import_is_found_in_every_crate() {
    for (folder, layers) in LAYERS {
        let (top, low) = (
            layers[0].split(' ').next().unwrap(),
            layers[(layers.len() - 2).max(1)].split(' ').next().unwrap(),
        );
        for root in ["crate", "super"] {
            let mut modules = modules(folder);
            let code = modules.get_mut(&vec![low.to_string()]).unwrap();
            *code += &format!("use {root}::{{{low}::{{A, B as C}}, {top}::X}};");
            assert!(violations(layers, &modules).contains(&format!("{low} imports {top}::X")));
        }
    }
}

#[test]
fn only_the_arguments_of_the_node_name_its_replication_model() {
    for (module, code) in modules("node/src") {
        for model in ["single_leader", "eventual", "sharded"] {
            let is_host = module[0] == "sharded" && model == "single_leader";
            let may = is_host || module[0] == model || module == ["server", "args"];
            let does = imports(&module, &code).iter().any(|import| import[0] == model);
            assert!(may || !does, "{module:?}");
        }
    }
}

/// The root imports every module, and its re-exports would hide an upward import.
#[test]
fn no_module_imports_from_the_root_of_the_cli_or_the_targets() {
    for folder in ["harness/src/cli", "harness/targets/src"] {
        let modules = modules(folder);
        for (module, code) in &modules {
            for import in imports(module, code).iter().filter(|import| !import.is_empty()) {
                assert!(modules.contains_key(&import[..1]), "{module:?} imports {import:?}");
            }
        }
    }
}
