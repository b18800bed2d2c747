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

/// Programs that run their arguments as shell code.
const EVALUATORS: [&str; 3] = ["eval", "trap", "ssh"];

/// Programs that run one of their arguments as a command.
const WRAPPERS: [&str; 9] =
    ["command", "env", "exec", "nice", "nohup", "setsid", "sudo", "time", "timeout"];

/// Marks the position of a variable. No argument or script can contain this character.
const MARK: char = '\0';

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

/// Returns whether the arguments of a shell are all options, are complete, and include `-c`.
fn awaits_script(arguments: &[String]) -> bool {
    let mut has_c = false;
    let mut needs_argument = false;
    for word in arguments {
        if !is_option(word) && !needs_argument {
            return false;
        }
        has_c |= word.starts_with('-') && !word.starts_with("--") && word.contains('c');
        // As in `-o pipefail`.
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

/// Returns whether a text runs the file `name` with a shell, as `bash -e dir/name` and `. name` do.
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
    let mut marked = MarkedScript::default();
    for part in parts {
        marked.push(part)?;
    }

    let assignments = marked.assignments();
    let MarkedScript { text, variables, .. } = marked;
    let body = Scanner { rest: &text, out: String::new(), variables }.copy_script()?;

    // The assignments share the first line of code, because a shebang must stay in front.
    let start = if body.starts_with("#!") { body.find('\n').map_or(0, |end| end + 1) } else { 0 };
    let (shebang, code) = body.split_at(start);
    Ok(format!("{shebang}{assignments}{code}"))
}

/// A script with a [`MARK`] wherever a variable is needed.
#[derive(Default)]
struct MarkedScript<'p> {
    text: String,
    /// The variable for each mark, in order.
    variables: VecDeque<String>,
    /// The distinct values that need a variable: those of `splitbrain_1`, `splitbrain_2` and so on.
    values: Vec<&'p str>,
}

impl<'p> MarkedScript<'p> {
    fn push(&mut self, part: &'p Part) -> Result<(), String> {
        match part {
            Part::Code(text) | Part::Value(text) if text.contains(MARK) => {
                return Err("a script cannot contain a zero byte".to_string());
            }
            Part::Code(text) => self.text.push_str(text),
            Part::Value(text) if is_plain(text) => self.text.push_str(text),
            Part::Value(text) => {
                let number = self.number_value(text);
                self.push_variable(format!("splitbrain_{number}"));
            }
            // `sudo` removes variables. The script must then fail instead of using an empty string.
            Part::Variable(name) => self.push_variable(format!("{name}?")),
        }
        Ok(())
    }

    fn push_variable(&mut self, variable: String) {
        self.text.push(MARK);
        self.variables.push_back(variable);
    }

    /// Returns the number of the variable for a value. A new value gets the next one.
    fn number_value(&mut self, value: &'p str) -> usize {
        if let Some(index) = self.values.iter().position(|known| *known == value) {
            return index + 1;
        }
        self.values.push(value);
        self.values.len()
    }

    /// Returns the commands that assign the values to their variables.
    fn assignments(&self) -> String {
        let mut commands = String::new();
        for (value, number) in self.values.iter().zip(1..) {
            commands += &format!("splitbrain_{number}='{}'; ", value.replace('\'', r"'\''"));
        }
        commands
    }
}

/// The quoting at a place of a script.
#[derive(Clone, Copy)]
enum Quoting {
    Unquoted,
    /// In single quotes, which must be closed before a variable and opened again after it.
    Single,
    /// In double quotes or a here-document, where a variable needs no quotes of its own.
    Expanding,
}

impl Quoting {
    /// Returns the code that expands a variable to a single word at such a place.
    fn expansion(self, variable: &str) -> String {
        match self {
            Quoting::Unquoted => format!("\"${{{variable}}}\""),
            Quoting::Single => format!("'\"${{{variable}}}\"'"),
            Quoting::Expanding => format!("${{{variable}}}"),
        }
    }
}

/// Copies a script, and writes a quoted variable in place of each [`MARK`].
struct Scanner<'s> {
    /// The text that is not copied yet.
    rest: &'s str,
    out: String,
    /// The variables for the marks in `rest`.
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

/// The part of a simple command that is copied so far.
#[derive(Default)]
struct SimpleCommand {
    /// The complete words, without quotes. Redirections are left out, because they can stand anywhere.
    words: Vec<String>,
    /// The code of the current word; empty between words.
    word: String,
    /// Whether the next complete word is the target of a redirection.
    awaits_target: bool,
    here_documents: Vec<HereDocument>,
}

impl SimpleCommand {
    /// Adds a token: one character, with the whole construct that it opens.
    fn push(&mut self, token: &str) {
        let is_line_continuation = token == "\\\n";
        if token.starts_with(['<', '>']) {
            self.begin_redirection();
        } else if token.starts_with(ends_word) && !token.starts_with('(') {
            self.end_word();
        } else if !is_line_continuation {
            self.word.push_str(token);
        }

        // The program may follow the redirection, as in `<<END ssh host`.
        for document in &mut self.here_documents {
            document.is_code |= evaluates_input(&self.words);
        }
    }

    fn begin_redirection(&mut self) {
        // As in `2>log`.
        let is_descriptor = self.word.chars().all(|c| c.is_ascii_digit());
        if is_descriptor {
            self.word.clear();
        }

        self.end_word();
        self.awaits_target = true;
    }

    fn end_word(&mut self) {
        if self.word.is_empty() {
            return;
        }

        let code = std::mem::take(&mut self.word);
        if !self.awaits_target {
            // `shlex` does not know `$(...)`, and splits it at its spaces.
            self.words.push(shlex::split(&code).map_or(code, |pieces| pieces.join(" ")));
        }
        self.awaits_target = false;
    }
}

impl Scanner<'_> {
    fn copy_script(mut self) -> Result<String, String> {
        self.copy_commands(None)?;
        Ok(self.out)
    }

    /// Copies the next character and returns it. A mark becomes its variable.
    fn copy_char(&mut self, quoting: Quoting) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        match c {
            MARK => {
                let variable = self.variables.pop_front().expect("each mark has a variable");
                self.out.push_str(&quoting.expansion(&variable));
            }
            c => self.out.push(c),
        }
        Some(c)
    }

    /// Copies `text` if it comes next, and returns whether it does.
    fn accept(&mut self, text: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(text) else { return false };
        self.rest = rest;
        self.out.push_str(text);
        true
    }

    /// Copies shell commands from `rest` to `out`, up to and including `end`, or else to the end of the
    /// script. A [`MARK`] stands where a value is inserted, and becomes the next of `variables`, quoted to
    /// suit its place. Fails if a shell would run such a value as code, as in `eval echo MARK`.
    fn copy_commands(&mut self, end: Option<char>) -> Result<(), String> {
        // The here-documents of the earlier commands of the current line. Their texts follow the line.
        let mut announced: Vec<HereDocument> = Vec::new();
        let mut command = SimpleCommand::default();
        // Whether the current word is read as code again, as an argument of `eval` is.
        let mut is_evaluated = false;

        loop {
            let starts_word = command.word.is_empty();
            if starts_word {
                is_evaluated = evaluates(&command.words, self.rest);
            }

            // Copy one character, and with it the whole construct that it opens.
            let token_start = self.out.len();
            let variables_before = self.variables.len();
            let Some(c) = self.copy_char(Quoting::Unquoted) else { return Ok(()) };
            match c {
                _ if Some(c) == end => return Ok(()),
                '\\' => drop(self.copy_char(Quoting::Unquoted)),
                '#' if starts_word => {
                    self.copy_comment();
                    continue;
                }
                '\'' => self.copy_single_quoted(),
                '"' => self.copy_expanding('"')?,
                '`' => self.copy_commands(Some('`'))?,
                '(' => self.copy_parentheses()?,
                // Two more make `<<<`, a here-string, which needs no special treatment.
                '<' if self.accept("<<") => {}
                // One more makes `<<`, a here-document.
                '<' if self.accept("<") => command.here_documents.push(self.parse_delimiter()),
                // In a redirection such as `2>&1`, the next character does not end the command.
                '<' | '>' => _ = self.accept("&") || self.accept("|"),
                _ => {}
            }
            command.push(&self.out[token_start..]);

            // Copying a mark removes its variable from the queue.
            let has_copied_variable = self.variables.len() < variables_before;
            let is_redirection = c == '&' && self.rest.starts_with('>');
            let ends_command = ";&|)\n".contains(c) && !is_redirection;
            if ends_command {
                announced.append(&mut command.here_documents);
                command = SimpleCommand::default();
            } else if is_evaluated && has_copied_variable {
                return Err(misplaced("code for `eval`, `trap`, `ssh` or another shell"));
            }

            if c == '\n' {
                announced.drain(..).try_for_each(|next| self.copy_here_document(&next))?;
            }
        }
    }

    /// Copies the rest of the line, without its newline.
    fn copy_comment(&mut self) {
        while !self.rest.is_empty() && !self.rest.starts_with('\n') {
            self.copy_char(Quoting::Unquoted);
        }
    }

    /// Copies text in single quotes, up to and including the closing one.
    fn copy_single_quoted(&mut self) {
        while let Some(c) = self.copy_char(Quoting::Single) {
            if c == '\'' {
                break;
            }
        }
    }

    /// Copies the code after an opening parenthesis: commands, or arithmetic after a second one.
    fn copy_parentheses(&mut self) -> Result<(), String> {
        if !self.accept("(") {
            return self.copy_commands(Some(')'));
        }

        let mut depth = 2;
        while depth > 0 {
            match self.copy_char(Quoting::Expanding) {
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
    fn copy_expanding(&mut self, end: char) -> Result<(), String> {
        while let Some(c) = self.copy_char(Quoting::Expanding).filter(|c| *c != end) {
            match c {
                '\\' => drop(self.copy_char(Quoting::Expanding)),
                '`' => self.copy_commands(Some('`'))?,
                '$' if self.accept("(") => self.copy_parentheses()?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Copies the `-` of `<<-`, and parses the delimiter that follows without copying it.
    fn parse_delimiter(&mut self) -> HereDocument {
        self.accept("-");

        let word = self.rest.trim_start_matches([' ', '\t']);
        let word = word.split(ends_word).next().unwrap_or_default();
        let delimiter = word.replace(['\'', '"', '\\'], "");
        HereDocument { is_quoted: delimiter != word, delimiter, is_code: false }
    }

    /// Copies the text of a here-document, up to and including the line with its delimiter.
    fn copy_here_document(&mut self, document: &HereDocument) -> Result<(), String> {
        while let Some(line) = self.rest.split_inclusive('\n').next() {
            if line.trim_matches(['\t', '\n']) == document.delimiter {
                self.accept(line);
                break;
            }

            let has_variable = line.contains(MARK);
            if has_variable && document.is_code {
                return Err(misplaced("a here-document for another shell"));
            }
            if has_variable && document.is_quoted {
                return Err(misplaced("a here-document with a quoted delimiter"));
            }

            if document.is_quoted {
                self.accept(line);
            } else {
                self.copy_expanding('\n')?;
            }
        }
        Ok(())
    }
}

/// Returns whether the next argument of a command is evaluated as shell code.
fn evaluates(command: &[String], next: &str) -> bool {
    runs_evaluator(command) || is_script_after(command, next)
}

/// Returns whether the standard input of a command may be evaluated as shell code.
fn evaluates_input(command: &[String]) -> bool {
    let reader = command.iter().rfind(|word| !word.starts_with('-'));
    reader.is_some_and(|word| is_one_of(word, &SHELLS)) || evaluates(command, "")
}

/// Returns whether a command may run one of the [`EVALUATORS`].
fn runs_evaluator(command: &[String]) -> bool {
    match without_prefix(command) {
        [program, arguments @ ..] if is_one_of(program, &WRAPPERS) => {
            wraps_evaluator(program, arguments)
        }
        [program, ..] => is_one_of(program, &EVALUATORS),
        [] => false,
    }
}

/// Returns whether one of the [`WRAPPERS`] may run one of the [`EVALUATORS`] with these arguments.
fn wraps_evaluator(wrapper: &str, arguments: &[String]) -> bool {
    let command = match arguments {
        [duration, rest @ ..] if is_one_of(wrapper, &["timeout"]) && !is_option(duration) => rest,
        _ => arguments,
    };
    let Some(first) = without_prefix(command).first() else { return false };

    // An option may have an argument, and an expansion may hold options, so any word may be the program.
    if is_option(first) || first.contains(['$', '`']) {
        return command.iter().any(|word| is_one_of(word, &EVALUATORS));
    }
    // The program may be a wrapper that is not listed, as in `sudo chroot /mnt ssh`.
    runs_evaluator(command) || command.iter().any(|word| is_usual_evaluator_name(word))
}

/// Returns whether a word is like `ssh` or `/usr/bin/ssh`, and unlike the directory `/etc/ssh`.
fn is_usual_evaluator_name(word: &str) -> bool {
    EVALUATORS.contains(&word.rsplit("bin/").next().unwrap_or(word))
}

/// Returns a command without the keywords and assignments before its program.
fn without_prefix(command: &[String]) -> &[String] {
    const KEYWORDS: [&str; 9] = ["!", "{", "if", "then", "else", "elif", "while", "until", "do"];

    let is_assignment = |word: &str| word.contains('=') && !is_option(word);
    let is_prefix = |word: &str| KEYWORDS.contains(&word) || is_assignment(word);
    let length = command.iter().take_while(|word| is_prefix(word)).count();
    &command[length..]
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
            "eval echo 2>&1 @",
            "eval echo &>log @",
            "X=1 eval echo @",
            "timeout 5 ssh host echo @",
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
    fn a_redirection_does_not_hide_an_evaluator() {
        let templates = [
            "2>/dev/null eval echo @",
            ">log ssh host @",
            "> 'a b' 2>&1 <in eval echo @",
            "&>log eval echo @",
            ">$(mktemp -d)/log eval echo @",
            "eval>log echo @",
            "sh 2>log -c \\\n  @",
            "<<END ssh host\necho @\nEND",
            "bash >log <<- END\necho @\nEND",
        ];
        for template in templates {
            assert!(filled(template, "$(touch x)").is_err(), "{template}");
        }
        assert!(filled(">ssh echo @", "$(touch x)").is_ok());
    }

    #[test]
    fn a_wrapper_is_refused_only_if_it_may_run_an_evaluator() {
        for template in ["sudo cp -r /etc/ssh @", "timeout 5 env A=1 cp -r /etc/ssh @"] {
            assert!(filled(template, "$(touch x)").is_ok(), "{template}");
        }

        let templates = [
            "sudo env A=1 /opt/ssh host @",
            "sudo -u admin /opt/ssh host @",
            "sudo $OPTIONS /opt/ssh host @",
            "timeout $LIMIT /opt/ssh host @",
            "timeout --signal=KILL 5 /opt/ssh host @",
            "sudo chroot /mnt ssh host @",
            "sudo chroot /mnt /usr/bin/ssh host @",
        ];
        for template in templates {
            assert!(filled(template, "$(touch x)").is_err(), "{template}");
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
