//! Recognizes shell scripts, and keeps values from becoming code in them.
//!
//! We only insert plain values into a script, such as `127.0.0.1:7001`. A value like `a; rm x`
//! would run as code, so we reject it and tell the user to pass it through a variable.

use super::TemplateError;

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

/// Programs that hand the argument of `-c` to a shell.
const SHELL_CALLERS: [&str; 4] = ["su", "runuser", "flock", "script"];

/// Returns whether a program, given by its name or path, is a shell.
pub(crate) fn is_shell(program: &str) -> bool {
    is_one_of(program, &SHELLS)
}

fn is_one_of(word: &str, programs: &[&str]) -> bool {
    programs.contains(&word.rsplit('/').next().unwrap_or(word))
}

/// Returns whether `argument` is a script when it follows `words`, as after `sh -ec`.
pub(crate) fn is_script_after(words: &[String], argument: &str) -> bool {
    if words.iter().any(|word| is_one_of(word, &SHELL_CALLERS))
        && words.last().is_some_and(|last| last == "-c" || last == "--command")
    {
        return true;
    }

    let Some(shell) = words.iter().rposition(|word| is_one_of(word, &SHELLS)) else { return false };
    awaits_script(&words[shell + 1..]) && !is_option(argument)
}

/// Returns whether a shell's next argument is its script. That is the case if the arguments so far
/// are all options, include `-c`, and the last one doesn't expect a value.
fn awaits_script(arguments: &[String]) -> bool {
    let mut has_c = false;
    let mut needs_argument = false;
    for word in arguments {
        if !is_option(word) && !needs_argument {
            return false;
        }
        has_c |= word.starts_with('-') && !word.starts_with("--") && word.contains('c');
        // `-o` and `-O` take a value, as in `-o pipefail`.
        needs_argument = is_option(word) && word.ends_with(['o', 'O']);
    }
    has_c && !needs_argument
}

fn is_option(word: &str) -> bool {
    word.starts_with(['-', '+'])
}

/// Returns whether a file is a shell script: by its name, by its shebang, or because one of the
/// `callers` passes it to a shell.
pub(crate) fn is_script_file<'t>(
    name: &str,
    text: &str,
    mut callers: impl Iterator<Item = &'t str>,
) -> bool {
    let interpreter = text.lines().next().and_then(|line| line.strip_prefix("#!"));
    name.rsplit_once('.').is_some_and(|(_, extension)| SHELLS.contains(&extension))
        || interpreter.is_some_and(|line| line.split(' ').any(|word| is_one_of(word, &SHELLS)))
        || callers.any(|caller| passes_to_shell(caller, name))
}

/// Returns whether `text` runs the file `name` with a shell, as `bash -e dir/name` and `. name` do.
fn passes_to_shell(text: &str, name: &str) -> bool {
    let words = text.split(|c: char| c.is_whitespace() || "\"';&|()".contains(c));
    let operands: Vec<&str> =
        words.filter(|word| !word.is_empty() && !word.starts_with('-')).collect();
    operands.windows(2).any(|pair| {
        let is_shell = is_one_of(pair[0], &SHELLS) || [".", "source"].contains(&pair[0]);
        is_shell && is_one_of(pair[1], &[name])
    })
}

/// Returns whether a string is a valid variable name.
pub(crate) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Returns the placeholder's value if it is safe to insert anywhere in a script without quoting.
///
/// # Errors
///
/// For any other value. The message explains how to pass the value, but doesn't show it, as it may
/// be secret.
pub(crate) fn plain(name: &str, value: String) -> Result<String, TemplateError> {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:,=@+%".contains(c)) {
        return Ok(value);
    }

    let (source, variable) = match super::path(name) {
        Some(_) => ("./FILE".to_string(), "FILE".to_string()),
        None => (format!("{{{name}}}"), name.to_uppercase().replace(['.', '-'], "_")),
    };
    Err(TemplateError::UnsafeInScript { placeholder: source, variable })
}

/// Escapes text for use between single quotes.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('\'', r"'\''")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_distinguished_from_other_arguments_and_files() {
        let is_script = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_string).collect();
            is_script_after(&words, "echo")
        };
        for line in ["sh -c", "env A=1 /bin/bash -euo pipefail -c", "sh -ec --", "su admin -c"] {
            assert!(is_script(line), "{line}");
        }
        for line in ["sh start.sh -c", "kv -c", "sh -c script", "bash -co", "sh"] {
            assert!(!is_script(line), "{line}");
        }
        let callers = || ["bash -e {folder}/start x", "kv {folder}/conf"].into_iter();
        assert!(is_script_file("a.sh", "", callers()) && is_script_file("start", "", callers()));
        assert!(is_script_file("stop", "#!/usr/bin/env bash\n", callers()));
        assert!(!is_script_file("conf", "port 1\n", callers()));
    }
}
