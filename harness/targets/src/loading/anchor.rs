//! Resolves the user's files that a target's commands refer to. Relative paths would otherwise
//! break, because we run those commands in other directories.
//!
//! A word can match a file name by accident. For example, `--db app.db` means a file in each node's
//! own directory, even if the user once ran the store by hand and left an `app.db` behind. So nodes
//! only get the original file if it is code, or if the path leads outside their directory. For
//! other inputs, such as `kv.toml`, each node gets its own copy.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::description::keys;
use crate::template;

/// File extensions for code that needs neither `#!` nor an ELF header.
const CODE: &[&str] = &[
    "awk", "bash", "cjs", "clj", "dll", "escript", "exs", "go", "groovy", "jar", "java", "jl",
    "jq", "js", "kts", "lua", "mjs", "php", "pl", "py", "pyc", "pyz", "rb", "scala", "sh", "sql",
    "tcl", "ts", "war", "wasm",
];

/// File extensions for configuration files and credentials.
const CONFIGURATION: &[&str] = &[
    "cfg",
    "cnf",
    "conf",
    "config",
    "crt",
    "env",
    "hcl",
    "ini",
    "jks",
    "json",
    "key",
    "p12",
    "pem",
    "properties",
    "toml",
    "xml",
    "yaml",
    "yml",
];

/// What a word probably means, when it matches one of the user's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    /// The user's original file.
    Original,
    /// A file with the same contents as the user's. The store may rewrite it.
    Input,
    /// A file that the process creates in its working directory.
    Output,
}

impl Meaning {
    fn guess(word: &str, file: &Path) -> Meaning {
        let extension = file.extension().and_then(|extension| extension.to_str()).unwrap_or("");
        let is_outside = word.starts_with('/') || word.starts_with("../");

        if is_outside || is_code(file) {
            Meaning::Original
        } else if word.starts_with("./") || CONFIGURATION.contains(&extension) {
            Meaning::Input
        } else {
            Meaning::Output
        }
    }
}

/// Returns whether `file` is a script, a program or a library.
pub fn is_code(file: &Path) -> bool {
    let extension = file.extension().and_then(|extension| extension.to_str()).unwrap_or("");
    CODE.contains(&extension) || is_program(file)
}

fn is_program(file: &Path) -> bool {
    let mut magic = [0; 4];
    let is_read = File::open(file).and_then(|mut file| file.read_exact(&mut magic)).is_ok();
    is_read && (magic.starts_with(b"#!") || magic == *b"\x7fELF")
}

/// Rewrites the file names in a target's commands, and adds the files that nodes need to its
/// `copies`. `directory` contains the target file.
pub(crate) fn anchor_files(description: &mut Json, directory: &Path) {
    let mut anchors = Anchors { directory, copies: BTreeMap::new() };
    keys::visit(description, &mut |path, _, text| {
        let path = if let ["when", _, _, patched @ ..] = path { patched } else { path };
        if let ["certificate" | "compose"] = path
            && let Some(file) = file_named(text, directory)
        {
            *text = template::from_path(&file);
        } else if let ["set", _] | ["set", _, "default"] = path {
            anchor_program(text, directory);
        } else if is_command(path) {
            let words = text.split(' ').enumerate();
            let words = words.map(|(position, word)| anchors.rewrite(path, position, word));
            *text = words.collect::<Vec<_>>().join(" ");
        }
    });

    for (name, file) in anchors.copies {
        description["copies"][name] = file.display().to_string().into();
    }
}

/// Makes a setting's value absolute, if it names one of the user's programs or scripts.
pub(crate) fn anchor_program(value: &mut String, directory: &Path) {
    if let Some(file) = file_named(value, directory).filter(|file| is_code(file)) {
        *value = template::from_path(&file);
    }
}

/// Returns whether the string at `path` is a command line, or a variable used by one.
fn is_command(path: &[&str]) -> bool {
    matches!(path, ["env" | "vars", _]) || keys::is_command_line(path, keys::scope(path))
}

/// Rewrites the words that name files, and collects the files that nodes need a copy of.
struct Anchors<'a> {
    directory: &'a Path,
    /// The files to copy into each node's directory, by their names there.
    copies: BTreeMap<String, PathBuf>,
}

impl Anchors<'_> {
    /// Returns the replacement for the word at `position` in the command at `path`. The command
    /// runs in another directory, so if the word names one of the user's files, we go by its likely
    /// meaning:
    ///
    /// - An original, such as the script `kv.py`, becomes its absolute path.
    /// - An input, such as `nodes.conf`, does too, except that nodes get a copy because they could
    ///   rewrite it.
    /// - An output, such as `app.db`, stays as it is, because the process creates its own.
    fn rewrite(&mut self, path: &[&str], position: usize, word: &str) -> String {
        let Some(file) = file_named(word, self.directory) else { return word.to_string() };

        // These keys hold only arguments or values. In all others, the first word is the program.
        let has_no_program = matches!(path, ["first"] | ["env" | "vars", _]);
        let is_program_name = position == 0 && !has_no_program;
        let meaning = if is_program_name { Meaning::Original } else { Meaning::guess(word, &file) };

        // Whether the word is passed to a cluster process, rather than to a tool such as the
        // driver.
        let is_for_node =
            has_no_program || matches!(path, [.., "run"] | ["spare"] | ["sidecars", _]);

        let place = format!("`{word}` in `{}`", path.join("."));
        match meaning {
            Meaning::Input if is_for_node => {
                tracing::warn!("{place}: each node starts with a copy of {}", file.display());
                let name = word.trim_start_matches("./").replace('/', "-");
                self.copies.insert(name.clone(), file);
                format!("{{folder}}/{name}")
            }
            Meaning::Original | Meaning::Input => {
                tracing::info!("{place} is {}", file.display());
                template::from_path(&file)
            }
            Meaning::Output => {
                tracing::warn!(
                    "{place} is not replaced by {}; for that, write `./{word}`",
                    file.display()
                );
                word.to_string()
            }
        }
    }
}

/// If an argument names a file relative to `directory` or the working directory, returns its
/// absolute path. We don't resolve symbolic links, because programs can depend on the name they are
/// called by.
pub fn file_named(word: &str, directory: &Path) -> Option<PathBuf> {
    if !word.contains(['/', '.']) {
        return None;
    }
    let file = [directory.join(word), PathBuf::from(word)].into_iter().find(|path| path.is_file());
    std::path::absolute(file?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_gets_the_original_only_of_code() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["kv.py", "app.db", "seed.db", "nodes.conf"] {
            std::fs::write(directory.path().join(name), "mine").unwrap();
        }
        let mut description = json!({
            "run": "env python3 kv.py app.db ./seed.db nodes.conf",
            "env": { "DB": "app.db" },
        });

        anchor_files(&mut description, directory.path());

        let here = directory.path().display();
        let expected = json!({
            "run": format!("env python3 {here}/kv.py app.db {{folder}}/seed.db {{folder}}/nodes.conf"),
            "env": { "DB": "app.db" },
            "copies": { "nodes.conf": format!("{here}/nodes.conf"), "seed.db": format!("{here}/seed.db") },
        });
        assert_eq!(description, expected);
    }
}
