//! Finds command lines that would not do what they seem to do.
//!
//! For example, `kv --listen {client} # for clients` may have been followed by more lines, which YAML
//! has folded into the comment. We can't tell, so we refuse it.

use splitbrain_config::{Invisible, Path, Problem};
use splitbrain_record::Diagnostic;

use super::operators::{first_operator, mask_quoted};
use crate::template::words::CommandLine;
use crate::{script, template};

/// Returns the first problem in a command line, with an empty path.
pub fn problem(line: &str) -> Option<Problem> {
    let problem =
        |Diagnostic { message, help }| Problem::new(Path::root(), message).with_help(help);

    if let Err(mistake) = check_words(line) {
        return Some(Problem { spares_plans: true, ..problem(mistake) });
    }

    let operator = first_operator(line)?;
    Some(problem(Diagnostic::new(
        format!("`{operator}` needs a shell, but commands run without one"),
        "write `sh -c '...'`, or put quotes around it if it is an argument",
    )))
}

fn check_words(line: &str) -> Result<(), Diagnostic> {
    // An unclosed quote is reported when the line is expanded.
    let Some(parsed) = CommandLine::parse(line) else { return Ok(()) };

    if let Some(comment) = parsed.comment {
        return Err(Diagnostic::new(
            format!("a command cannot have a comment, and this would be one: `{comment}`"),
            "move the comment above the key, or put quotes around an argument that starts with `#`",
        ));
    }
    if let Some(invisible) = Invisible::first_in(&mask_quoted(line)) {
        return Err(Diagnostic::new(
            format!("this command has {invisible}, which does not separate arguments"),
            "type the line again, or put quotes around an argument that needs this character",
        ));
    }

    let mut written = parsed.words.iter().map(|word| &line[word.span.clone()]);
    if let Some(word) = written.find(|word| has_folded_continuation(word)) {
        return Err(Diagnostic::new(
            format!("`{word}` would be a single argument"),
            "write a space before a `\\` that continues a line, or put the argument in quotes",
        ));
    }

    let words: Vec<String> =
        parsed.words.iter().map(|word| template::with_paths(&word.text)).collect();
    script::check_command(&words)
}

/// Returns whether a word has an escaped space before an option. In `--dir data\ --fast`, the
/// backslash probably ended a line, and YAML has folded the next one into it.
fn has_folded_continuation(word: &str) -> bool {
    let starts_option =
        |rest: &str| rest.starts_with(|c: char| c == '-' || c.is_ascii_alphabetic());
    !word.contains(['"', '\'']) && word.split("\\ -").skip(1).any(starts_option)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_would_lose_or_join_arguments_is_refused() {
        for (line, expected) in [
            ("kv --color #fff --name n1", "`#fff --name n1`"),
            ("kv # it's fast\n--fsync", "`# it's fast`"),
            ("kv\u{a0}--fast", "no-break space"),
            (r"kv --dir data\ --fast", "single argument"),
            ("kv && other", "needs a shell"),
        ] {
            assert!(problem(line).expect(line).message.contains(expected), "{line}");
        }
        for line in ["kv '#fff' a#b", r"kv \ --fast my\ -\ file", "kv '\u{a0}'", "sh -c 'a # b'"] {
            assert_eq!(problem(line), None, "{line}");
        }
    }
}
