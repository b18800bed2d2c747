//! Splits a command line into words, as a POSIX shell does before it expands anything. Every command
//! in a suite or a target is split here.
//!
//! For example, `python3 "my kv.py" --name {node}` has four words. Unlike the `shlex` crate, we say
//! where each word is, so that a file name can be replaced, and whether there was a comment.
//!
//! YAML may have folded the lines, which turns the line break after a `\` into a space. So between
//! words, a backslash before any whitespace continues the line.

use std::iter::Peekable;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::str::CharIndices;

/// A command line's words, with their quotes removed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandLine<'l> {
    pub(crate) words: Vec<Word>,
    /// The first comment, from its `#` to the end of its line.
    pub(crate) comment: Option<&'l str>,
}

/// One word of a command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Word {
    pub(crate) text: String,
    /// The word's bytes in the line, including its quotes.
    pub(crate) span: Range<usize>,
}

type Characters<'l> = Peekable<CharIndices<'l>>;

/// Returns a command line's words, or `None` if a quote is not closed.
pub fn split(line: &str) -> Option<Vec<String>> {
    Some(CommandLine::parse(line)?.into_words())
}

/// Puts `program` into a command line. It replaces the word with its file name or its extension, so
/// that `old.py` replaces the script in `python3 kv.py`. Otherwise, it replaces the first word.
pub fn with_program(line: &str, program: &Path) -> String {
    let words = CommandLine::parse(line).unwrap_or_default().words;
    let path = |word: &Word| PathBuf::from(super::with_paths(&word.text));
    let has_name = |word: &&Word| path(word).file_name() == program.file_name();
    let has_extension =
        |word: &&Word| program.extension().is_some_and(|it| path(word).extension() == Some(it));

    let word = words.iter().find(has_name).or(words.iter().find(has_extension)).or(words.first());
    let mut line = line.to_string();
    line.replace_range(word.map_or(0..0, |word| word.span.clone()), &super::from_path(program));
    line
}

impl<'l> CommandLine<'l> {
    /// Parses a command line. Returns `None` if a quote is not closed.
    pub(crate) fn parse(line: &'l str) -> Option<CommandLine<'l>> {
        let mut parsed = CommandLine::default();
        let mut characters = line.char_indices().peekable();

        while let Some(&(start, first)) = characters.peek() {
            let rest = &line[start..];
            let is_continuation = first == '\\' && rest[1..].chars().next().is_none_or(is_blank);

            if is_blank(first) || is_continuation {
                characters.next();
            } else if first == '#' {
                parsed.comment = parsed.comment.or(rest.lines().next());
                characters.find(|(_, character)| *character == '\n');
            } else {
                let text = read_word(&mut characters)?;
                let end = characters.peek().map_or(line.len(), |(end, _)| *end);
                parsed.words.push(Word { text, span: start..end });
            }
        }
        Some(parsed)
    }

    pub(crate) fn into_words(self) -> Vec<String> {
        self.words.into_iter().map(|word| word.text).collect()
    }
}

fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n')
}

/// Reads up to the next blank outside of quotes.
fn read_word(characters: &mut Characters<'_>) -> Option<String> {
    let mut word = String::new();
    let mut quote = None;

    while let Some((_, character)) = characters.next_if(|(_, c)| quote.is_some() || !is_blank(*c)) {
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (Some(open), _) if open == character => quote = None,
            (None | Some('"'), '\\') => match characters.next()?.1 {
                '\n' => {}
                // In double quotes, a backslash before an ordinary character stays.
                other if quote.is_some() && !"$`\"\\".contains(other) => word.extend(['\\', other]),
                escaped => word.push(escaped),
            },
            _ => word.push(character),
        }
    }
    quote.is_none().then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_replaces_the_word_that_it_resembles() {
        let with = |line, program| with_program(line, Path::new(program));
        assert_eq!(with("'/a b/kv' --dir {data}", "/old"), "/old --dir {data}");
        assert_eq!(with("python3 /a/kv.py 'x  y'", "/old.py"), "python3 /old.py 'x  y'");
        assert_eq!(with("env A=1 /a/kv {data}", "/old/kv"), "env A=1 /old/kv {data}");
        assert_eq!(with("python3 {file:///a%20b/kv.py}", "/old/kv.py"), "python3 /old/kv.py");
    }

    #[test]
    fn quotes_and_escapes_work_as_in_a_shell() {
        let line = r#"kv "my kv.py" 'a "b'c my\ file "\$x \d" '' a#b '#c'"#;
        let expected = ["kv", "my kv.py", "a \"bc", "my file", r"$x \d", "", "a#b", "#c"];
        assert_eq!(split(line).unwrap(), expected);

        for line in ["kv 'a", "kv \"a\\\"", "kv a\\"] {
            assert_eq!(split(line), None, "{line}");
        }
    }

    #[test]
    fn a_continued_line_adds_no_word_even_if_it_was_folded() {
        for line in ["kv \\\n  -a", "kv \\ -a", "kv \\  \n-a", "kv\\\n -a", "k\\\nv -a \\"] {
            assert_eq!(split(line).unwrap(), ["kv", "-a"], "{line:?}");
        }
    }

    #[test]
    fn a_comment_is_returned_and_ends_with_its_line() {
        let parsed = CommandLine::parse("'kv' # it's\n-a").unwrap();

        assert_eq!(parsed.comment, Some("# it's"));
        assert_eq!(parsed.words[0], Word { text: "kv".to_string(), span: 0..4 });
        assert_eq!(parsed.into_words(), ["kv", "-a"]);
    }
}
