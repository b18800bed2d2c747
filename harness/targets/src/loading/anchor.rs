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
use crate::template::words::{CommandLine, Word};
use crate::template::{self, shell};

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
    has_code_extension(file) || is_program(file)
}

/// Returns whether a file's name marks it as code.
pub fn has_code_extension(file: &Path) -> bool {
    file.extension().is_some_and(|extension| CODE.iter().any(|known| extension == *known))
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
        if let ["certificate" | "ca-certificate" | "compose" | "proto"] = path
            && let Some(file) = file_named(text, directory)
        {
            *text = template::from_path(&file);
        } else if let ["set", _] | ["set", _, "default"] = path {
            anchor_program(text, directory);
        } else if let ["env" | "vars", _] = path {
            let whole = anchors.rewrite(path, false, text);
            *text = whole.unwrap_or_else(|| anchors.rewrite_parts(path, text));
        } else if keys::is_command_line(path, keys::scope(path)) {
            *text = anchors.rewrite_command(path, text);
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

/// Rewrites the words that name files, and collects the files that nodes need a copy of.
struct Anchors<'a> {
    directory: &'a Path,
    /// The files to copy into each node's directory, by their names there.
    copies: BTreeMap<String, PathBuf>,
}

impl Anchors<'_> {
    /// Rewrites the words of the command line at `path`, and keeps the rest as it was written.
    fn rewrite_command(&mut self, path: &[&str], line: &str) -> String {
        let Some(parsed) = CommandLine::parse(line) else { return line.to_string() };

        let mut rewritten = String::new();
        let mut earlier: Vec<String> = Vec::new();
        let mut end = 0;
        for Word { text, span } in parsed.words {
            // `first` holds only arguments.
            let is_program = earlier.is_empty() && path != ["first"];
            let whole = file_named(&text, self.directory)
                .filter(|_| !shell::is_script_after(&earlier, &text))
                .and_then(|_| self.rewrite(path, is_program, &text));

            rewritten += &line[end..span.start];
            end = span.end;
            let written = &line[span];
            rewritten += &match whole {
                // A word that stays needs its quotes.
                Some(same) if same == text => written.to_string(),
                Some(replacement) => replacement,
                None => self.rewrite_parts(path, written),
            };
            earlier.push(text);
        }
        rewritten + &line[end..]
    }

    /// Rewrites the parts between spaces in a script or a list of options, such as `-c kv.conf`.
    fn rewrite_parts(&mut self, path: &[&str], text: &str) -> String {
        let rewrite = |part: &str| self.rewrite(path, false, part).unwrap_or_else(|| part.into());
        text.split(' ').map(rewrite).collect::<Vec<_>>().join(" ")
    }

    /// Returns the replacement for a word in the command at `path`, if it names one of the user's
    /// files. The command runs in another directory, so we go by the word's likely meaning:
    ///
    /// - An original, such as the script `kv.py`, becomes its absolute path.
    /// - An input, such as `nodes.conf`, does too, except that nodes get a copy because they could
    ///   rewrite it.
    /// - An output, such as `app.db`, stays as it is, because the process creates its own.
    fn rewrite(&mut self, path: &[&str], is_program: bool, word: &str) -> Option<String> {
        let file = file_named(word, self.directory)?;
        let meaning = if is_program { Meaning::Original } else { Meaning::guess(word, &file) };

        // Whether the word is passed to a cluster process, rather than to a tool such as the
        // driver.
        let is_for_node =
            matches!(path, [.., "run"] | ["first" | "spare"] | ["sidecars" | "env" | "vars", _]);

        let place = format!("`{word}` in `{}`", path.join("."));
        Some(match meaning {
            Meaning::Input if is_for_node => {
                tracing::warn!("{place}: each node starts with a copy of {}", file.display());
                // The copy's name must need no quotes.
                let is_special = |c: char| c.is_whitespace() || "/'\"\\{}&|;$`".contains(c);
                let name = word.trim_start_matches("./").replace(is_special, "-");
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
        })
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

    #[test]
    fn a_file_is_found_in_quotes_at_a_line_end_and_in_a_script() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["my kv.py", "kv.py", "my kv.conf", "my app.db"] {
            std::fs::write(directory.path().join(name), "mine").unwrap();
        }
        let mut description = json!({
            "run": "python3 \"my kv.py\" my\\ kv.conf 'my app.db' kv.py\n",
            "before": ["sh -c 'python3 kv.py --init'"],
            "env": { "SCRIPT": "my kv.py" },
        });

        anchor_files(&mut description, directory.path());

        let script = template::from_path(&directory.path().join("my kv.py"));
        let here = directory.path().display();
        let expected = json!({
            "run": format!("python3 {script} {{folder}}/my-kv.conf 'my app.db' {here}/kv.py\n"),
            "before": [format!("sh -c 'python3 {here}/kv.py --init'")],
            "env": { "SCRIPT": script },
            "copies": { "my-kv.conf": format!("{here}/my kv.conf") },
        });
        assert_eq!(description, expected);
    }
}
