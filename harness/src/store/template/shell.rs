//! Puts values into shell scripts so that the shell never reads them as code.
//!
//! A value of letters, digits and harmless punctuation is inserted as it is. Any other becomes a variable,
//! which is assigned before the first command and quoted to suit the place where it is used:
//!
//! ```text
//! echo {name} '{name}'    ->    splitbrain_1='a b'; echo "${splitbrain_1}" ''"${splitbrain_1}"''
//! ```
//!
//! A shell does not parse the result of an expansion again. So if this module misjudges the quoting of a
//! script, a value is split or garbled, but not executed. The rules are those of POSIX, Shell Command
//! Language, sections 2.2 to 2.7.

use std::collections::VecDeque;

/// A part of a script.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    /// Code that the script's author wrote.
    Code(String),
    /// The value of a placeholder.
    Value(String),
    /// The name of an environment variable whose value must not appear in the script.
    Variable(String),
}

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];

/// Programs that hand the argument of `-c` to a shell.
const SHELL_CALLERS: [&str; 4] = ["su", "runuser", "flock", "script"];

/// Marks the position of a variable. No argument or script can contain this character.
const MARK: char = '\0';

fn is_one_of(word: &str, programs: &[&str]) -> bool {
    programs.contains(&word.rsplit('/').next().unwrap_or(word))
}

/// Returns whether `argument` is a script when it follows `words`, as after `sh -ec`.
pub(crate) fn is_script_after(words: &[String], argument: &str) -> bool {
    let is_option = |word: &str| word.starts_with(['-', '+']);
    let is_c = |word: &str| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    if words.iter().any(|word| is_one_of(word, &SHELL_CALLERS))
        && words.last().is_some_and(|last| last == "-c" || last == "--command")
    {
        return true;
    }
    let Some(shell) = words.iter().rposition(|word| is_one_of(word, &SHELLS)) else { return false };
    let (mut has_c, mut needs_argument) = (false, false);
    for word in &words[shell + 1..] {
        if !is_option(word) && !needs_argument {
            return false;
        }
        has_c |= is_c(word);
        needs_argument = is_option(word) && word.ends_with(['o', 'O']);
    }
    has_c && !needs_argument && !is_option(argument)
}

/// Returns whether a file is a shell script: by its name, by its shebang, or because one of the
/// `callers` passes it to a shell.
pub(crate) fn is_script_file<'t>(
    name: &str,
    text: &str,
    mut callers: impl Iterator<Item = &'t str>,
) -> bool {
    let interpreter = text.lines().next().and_then(|line| line.strip_prefix("#!"));
    let is_called_in = |caller: &str| {
        let words = caller.split(|c: char| c.is_whitespace() || "\"';&|()".contains(c));
        let words: Vec<&str> =
            words.filter(|word| !word.is_empty() && !word.starts_with('-')).collect();
        words.windows(2).any(|pair| {
            let is_shell = is_one_of(pair[0], &SHELLS) || [".", "source"].contains(&pair[0]);
            is_shell && is_one_of(pair[1], &[name])
        })
    };
    name.rsplit_once('.').is_some_and(|(_, extension)| SHELLS.contains(&extension))
        || interpreter.is_some_and(|line| line.split(' ').any(|word| is_one_of(word, &SHELLS)))
        || callers.any(is_called_in)
}

/// Returns whether a string is a valid variable name.
pub(crate) fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Returns whether a value needs no quoting anywhere in a script.
fn is_plain(value: &str) -> bool {
    value.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:,=@+%".contains(c))
}

/// Joins the parts into a script, preserving its line numbers.
///
/// # Errors
///
/// For a value in a position where even a quoted variable would be unsafe.
pub(crate) fn script(parts: &[Part]) -> Result<String, String> {
    let (mut marked, mut variables) = (String::new(), VecDeque::new());
    let mut values: Vec<&str> = Vec::new();
    for part in parts {
        let variable = match part {
            Part::Code(text) | Part::Value(text) if text.contains(MARK) => {
                return Err("a script cannot contain a zero byte".to_string());
            }
            Part::Code(text) => {
                marked.push_str(text);
                continue;
            }
            Part::Value(text) if is_plain(text) => {
                marked.push_str(text);
                continue;
            }
            Part::Value(text) => {
                if !values.contains(&text.as_str()) {
                    values.push(text);
                }
                let number = values.iter().take_while(|known| *known != text).count() + 1;
                format!("splitbrain_{number}")
            }
            // `sudo` removes variables. The script must then fail instead of using an empty string.
            Part::Variable(name) => format!("{name}?"),
        };
        marked.push(MARK);
        variables.push_back(variable);
    }
    let body = Scanner { rest: &marked, out: String::new(), variables }.script()?;
    let assignments = values
        .iter()
        .zip(1..)
        .map(|(value, number)| format!("splitbrain_{number}='{}'; ", value.replace('\'', r"'\''")));
    let start = if body.starts_with("#!") { body.find('\n').map_or(0, |end| end + 1) } else { 0 };
    Ok([&body[..start], &assignments.collect::<String>(), &body[start..]].concat())
}

/// Copies a script, and writes a quoted variable in place of each [`MARK`].
struct Scanner<'s> {
    rest: &'s str,
    out: String,
    variables: VecDeque<String>,
}

/// A here-document whose text begins at the next line.
struct HereDocument {
    delimiter: String,
    /// Whether the delimiter is quoted, which disables expansion.
    is_quoted: bool,
    /// Whether another shell executes it.
    is_code: bool,
}

impl Scanner<'_> {
    fn script(mut self) -> Result<String, String> {
        self.commands(None)?;
        Ok(self.out)
    }

    /// Copies the next character. A mark becomes its variable, enclosed in `before` and `after`.
    fn next(&mut self, (before, after): (&str, &str)) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        match c {
            MARK => {
                let name = self.variables.pop_front().expect("each mark has a variable");
                self.out.push_str(&format!("{before}${{{name}}}{after}"));
            }
            c => self.out.push(c),
        }
        Some(c)
    }

    fn skip(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        self.out.push_str(text);
        true
    }

    /// Copies unquoted code, up to and including `end`.
    fn commands(&mut self, end: Option<char>) -> Result<(), String> {
        const QUOTES: (&str, &str) = ("\"", "\"");
        let mut pending = Vec::new();
        // Where the current simple command begins, and whether its current word is read as code again.
        let (mut start, mut is_code) = (self.out.len(), false);
        loop {
            let starts_word = self.out.len() == start || self.out.ends_with(ends_word);
            if starts_word {
                is_code = evaluates(&self.words_from(start), self.rest);
            }
            let unused = self.variables.len();
            let c = self.next(QUOTES);
            match c {
                None => return Ok(()),
                c if c == end => return Ok(()),
                Some('\\') => drop(self.next(QUOTES)),
                Some('#') if starts_word => {
                    while !self.rest.starts_with('\n') && self.next(QUOTES).is_some() {}
                    continue;
                }
                Some('\'') => while self.next(("'\"", "\"'")).is_some_and(|c| c != '\'') {},
                Some('"') => self.expanding('"')?,
                Some('`') => self.commands(Some('`'))?,
                Some('(') => self.parentheses()?,
                Some('<') if self.skip("<<") => {}
                Some('<') if self.skip("<") => pending.push(self.delimiter(start)),
                Some('\n') => pending.drain(..).try_for_each(|next| self.here_document(&next))?,
                Some(_) => {}
            }
            if c.is_some_and(|c| ";&|)\n".contains(c)) {
                start = self.out.len();
            } else if is_code && self.variables.len() < unused {
                return Err(misplaced("code for `eval`, `trap`, `ssh` or another shell"));
            }
        }
    }

    /// Returns the words that were copied since an offset.
    fn words_from(&self, start: usize) -> Vec<String> {
        shlex::split(&self.out[start..]).unwrap_or_default()
    }

    /// Copies the code after an opening parenthesis: commands, or arithmetic after a second one.
    fn parentheses(&mut self) -> Result<(), String> {
        if !self.skip("(") {
            return self.commands(Some(')'));
        }
        let mut depth = 2;
        while depth > 0 {
            match self.next(("", "")) {
                None => break,
                // Bash executes commands in the value of a variable here.
                Some(MARK) => return Err(misplaced("`$((...))`")),
                Some('(') => depth += 1,
                Some(')') => depth -= 1,
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Copies text in double quotes or a line of a here-document, up to and including `end`.
    fn expanding(&mut self, end: char) -> Result<(), String> {
        while let Some(c) = self.next(("", "")).filter(|c| *c != end) {
            match c {
                '\\' => drop(self.next(("", ""))),
                '`' => self.commands(Some('`'))?,
                '$' if self.skip("(") => self.parentheses()?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Parses the delimiter after `<<`, in the command that begins at `start`.
    fn delimiter(&self, start: usize) -> HereDocument {
        let word = self.rest.strip_prefix('-').unwrap_or(self.rest).trim_start_matches([' ', '\t']);
        let word = word.split(ends_word).next().unwrap_or_default();
        let delimiter = word.replace(['\'', '"', '\\'], "");
        let command = self.words_from(start);
        let reader = command.iter().rfind(|word| !word.starts_with(['-', '<']));
        let is_code =
            reader.is_some_and(|word| is_one_of(word, &SHELLS)) || evaluates(&command, "");
        HereDocument { is_quoted: delimiter != word, delimiter, is_code }
    }

    fn here_document(&mut self, document: &HereDocument) -> Result<(), String> {
        while let Some(line) = self.rest.split_inclusive('\n').next() {
            if line.trim_matches(['\t', '\n']) == document.delimiter {
                self.skip(line);
                break;
            } else if document.is_code && line.contains(MARK) {
                return Err(misplaced("a here-document for another shell"));
            } else if !document.is_quoted {
                self.expanding('\n')?;
            } else if line.contains(MARK) {
                return Err(misplaced("a here-document with a quoted delimiter"));
            } else {
                self.skip(line);
            }
        }
        Ok(())
    }
}

/// Returns whether the next argument of a command is evaluated as shell code.
fn evaluates(command: &[String], next: &str) -> bool {
    const BEFORE_A_COMMAND: [&str; 11] =
        ["!", "{", "if", "then", "else", "elif", "while", "until", "do", "exec", "sudo"];
    let program = command.iter().find(|word| !BEFORE_A_COMMAND.contains(&word.as_str()));
    program.is_some_and(|word| is_one_of(word, &["eval", "trap", "ssh"]))
        || is_script_after(command, next)
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || ";&|()<>".contains(c)
}

fn misplaced(place: &str) -> String {
    format!(
        "a secret, or a value with spaces or special characters, cannot stand in {place}; assign it to a \
         variable first, and quote that yourself"
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn filled(template: &str, value: &str) -> Result<String, String> {
        let parts = template
            .split('@')
            .flat_map(|code| [Part::Value(value.to_string()), Part::Code(code.to_string())]);
        script(&parts.skip(1).collect::<Vec<_>>())
    }

    #[test]
    fn a_value_arrives_unchanged_in_every_quoting_context() {
        let directory = tempfile::tempdir().unwrap();
        let templates = [
            "printf %s @",
            "printf %s \"@\"",
            "printf %s '@'",
            "#!/bin/sh\n# don't use @\nprintf %s @ # it's here",
            "printf %s \"$(printf %s @)\"",
            "printf %s \"$(printf %s \"@\")\"",
            "x=`printf %s '@'`; printf %s \"$x\"",
            ": $((1 << (2))) \\' \"'\" $#; printf %s @",
            "trap : EXIT; sh -c 'printf %s \"$1\"' - @",
            "cat <<END | head -c -1\n@\nEND",
            ": <<-'END'\n\tit's\n\tEND\ncase a in a) printf %s @ ;; esac",
        ];
        let values = ["a  b", "$(touch x)", "`touch x`", "'; touch x; '", "\"; touch x; \"", "*"];
        for value in values.into_iter().chain(["a\nEND\ntouch x", "\\", "plain/1.2:3"]) {
            for template in templates {
                let script = filled(template, value).unwrap();
                let mut shell = Command::new("sh");
                let output = shell.args(["-c", &script]).current_dir(&directory).output().unwrap();
                assert_eq!(String::from_utf8_lossy(&output.stdout), value, "{script}");
            }
        }
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_special_value_is_refused_where_no_variable_is_safe() {
        assert_eq!(filled("echo $((@ + 1))", "2").unwrap(), "echo $((2 + 1))");
        assert!(filled("echo \"$((@ + 1))\"", "a[$(touch x)]").is_err());
        assert!(filled("cat <<'END'\n@\nEND", "a\nEND\ntouch x").is_err());
        let nested = [
            "eval echo @",
            "if :; then trap 'rm @' EXIT; fi",
            "x=$(sh -c \"echo @\")",
            "bash <<END\necho @\nEND",
        ];
        for template in nested {
            assert!(filled(template, "$(touch x)").is_err(), "{template}");
            assert!(filled(template, "plain").is_ok(), "{template}");
        }
    }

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
