//! What is wrong with a suite, shown with its place in the text.

use std::fmt;
use std::ops::Range;

use annotate_snippets::{AnnotationKind, Level, Renderer, Snippet};
use splitbrain_reports::{text, units};

use super::form::Mistake;
use super::tree::Place;
use crate::suite::advice::Advice;

/// A name is suggested when it is at least this similar (Jaro-Winkler, from 0 to 1): one or two
/// letters wrong, or a longer form of the same word.
const SIMILAR: f64 = 0.8;

/// A label behind the underlined place is no longer than this; what is longer, such as the names of
/// all switches, is told below the frame.
const LABEL_MAX: usize = 64;

/// What stands before the lines of a note, in columns: the frame's margin and `= help: `.
const NOTE_INDENT: &str = "             ";

/// One thing that is wrong with a suite.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostic {
    /// What is wrong.
    pub message: String,
    /// Where, in bytes of the text; within one line.
    pub span: Range<usize>,
    /// Line and column of its beginning, both from one; columns count characters.
    pub at: (usize, usize),
    /// What was expected there; empty when the message says it.
    pub label: String,
    /// What to do about it.
    pub help: Option<String>,
    /// Where the same stood before, in bytes of the text.
    pub before: Option<Range<usize>>,
}

impl Diagnostic {
    /// A mistake in a text.
    pub(crate) fn new(text: &str, mistake: Mistake) -> Diagnostic {
        let (span, at) = place(text, mistake.at);
        let before = mistake.before.map(|before| place(text, before).0);
        let Advice { message, label, help, .. } = mistake.advice;
        Diagnostic { message, span, at, label, help: (!help.is_empty()).then_some(help), before }
    }
}

/// Everything that is wrong with a suite. The plain text of it (`Display`) shows each problem with
/// file, line, column and the line itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentError {
    /// The name of the file.
    pub file: String,
    /// In the order of the text; never empty.
    pub problems: Vec<Diagnostic>,
    /// Whether something could not be read, so that nobody looked for problems in it.
    is_cut_short: bool,
    text: String,
}

impl DocumentError {
    /// Everything that is wrong with a suite.
    pub(crate) fn new(file: &str, text: &str, mut problems: Vec<Diagnostic>) -> DocumentError {
        problems.sort_by_key(|problem| problem.span.start);
        let (file, text) = (file.to_string(), text.to_string());
        DocumentError { file, problems, is_cut_short: false, text }
    }

    /// The same when something could not be read.
    pub(crate) fn cut_short(self, is_cut_short: bool) -> DocumentError {
        DocumentError { is_cut_short, ..self }
    }

    /// The text for people, with colors for a terminal.
    pub fn render(&self, color: bool) -> String {
        let renderer = if color { Renderer::styled() } else { Renderer::plain() };
        let mut out = String::new();
        for problem in &self.problems {
            let mut annotation = AnnotationKind::Primary.span(problem.span.clone());
            let is_long = problem.label.chars().count() > LABEL_MAX;
            if !problem.label.is_empty() && !is_long {
                annotation = annotation.label(problem.label.as_str());
            }
            let before = problem.before.clone();
            let before =
                before.map(|it| AnnotationKind::Context.span(it).label("given here first"));
            let snippet = Snippet::source(self.text.as_str())
                .path(self.file.as_str())
                .annotation(annotation)
                .annotations(before);
            let mut group = Level::ERROR.primary_title(problem.message.as_str()).element(snippet);
            let expected = wrapped(&problem.label);
            if is_long {
                group = group.element(Level::NOTE.message(expected.as_str()));
            }
            let help = problem.help.as_deref().map(wrapped);
            if let Some(help) = &help {
                group = group.element(Level::HELP.message(help.as_str()));
            }
            out.push_str(&renderer.render(&[group]));
            out.push_str("\n\n");
        }
        let count = units::counted(self.problems.len() as u64, "problem");
        let found = match self.is_cut_short {
            true => format!("{count}, and perhaps more in what could not be read"),
            false => count,
        };
        out.push_str(&format!("{}: {found}; nothing was run\n", self.file));
        out
    }
}

/// A long text over several lines, for a note below the frame.
fn wrapped(text: &str) -> String {
    let lines = text::wrapped(NOTE_INDENT, text);
    lines.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join("\n")
}

impl fmt::Display for DocumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(false))
    }
}

impl std::error::Error for DocumentError {}

/// The nearest of some names, when one is near enough to have been meant.
pub(crate) fn nearest<'a>(got: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // Letters in common are not enough: `dynamodb` is no `store`.
    let is_like = |name: &&str| {
        let most = got.chars().count().max(name.chars().count());
        name.starts_with(got) || got.starts_with(name) || strsim::levenshtein(got, name) * 2 < most
    };
    names
        .into_iter()
        .filter(|name| *name != got && !got.is_empty() && is_like(name))
        .map(|name| (strsim::jaro_winkler(got, name), name))
        .filter(|(similarity, _)| *similarity >= SIMILAR)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, name)| name)
}

/// [`nearest`] as a help text, or another one where none is near.
pub(crate) fn similar<'a>(
    got: &str,
    names: impl IntoIterator<Item = &'a str>,
    otherwise: &str,
) -> Option<String> {
    let name = nearest(got, names).map(|name| format!("did you mean `{name}`?"));
    name.or_else(|| Some(otherwise.to_string()))
}

/// Bytes to underline, and line and column, of a line and a column. A place behind the end, where the
/// parser misses something, counts as the end.
fn place(text: &str, (line, column): Place) -> (Range<usize>, Place) {
    let mut lines = text.split_inclusive('\n');
    let mut start: usize = lines.by_ref().take(line - 1).map(str::len).sum();
    let mut rest = lines.next().unwrap_or("");
    // The parser counts characters, the frame counts bytes.
    let mut offset = rest.char_indices().nth(column - 1).map_or(rest.len(), |(offset, _)| offset);
    if rest.is_empty() {
        start = text.trim_end().rfind('\n').map_or(0, |end| end + 1);
        rest = text[start..].trim_end();
        offset = rest.len();
    }
    let at = (text[..start].matches('\n').count() + 1, rest[..offset].chars().count() + 1);
    let start = start + offset;
    (start..start + token(rest[offset..].trim_end()), at)
}

/// The length of the scalar, the key or the bracketed group that a line's rest begins with.
fn token(rest: &str) -> usize {
    let first = rest.chars().next();
    match first {
        Some(quote @ ('"' | '\'')) => match rest[1..].find(quote) {
            Some(end) => end + 2,
            None => rest.len(),
        },
        Some('{' | '[') => {
            let mut depth = 0_usize;
            for (at, c) in rest.char_indices() {
                match c {
                    '{' | '[' => depth += 1,
                    '}' | ']' => depth -= 1,
                    _ => {}
                }
                if depth == 0 {
                    return at + 1;
                }
            }
            rest.trim_end().len()
        }
        _ => {
            let ends = [",", "}", "]", ": ", " #"];
            let end = ends.iter().filter_map(|end| rest.find(end)).min().unwrap_or(rest.len());
            rest[..end].trim_end().trim_end_matches(':').len()
        }
    }
}
