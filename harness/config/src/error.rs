//! [`DocumentError`] lists all the problems in a file, and shows each with its source line, like a
//! compiler.

use std::fmt;
use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};
use saphyr_parser::Span;
use splitbrain_record::{page, units};

use super::{Invisible, Path, Problem};

/// The longest label that fits next to the underlined text. Longer labels become a note below it.
const LABEL_MAX: usize = 64;

/// The longest source line that we show. A longer one was generated, and takes seconds to render.
const LINE_MAX: usize = 10_000;

/// We cut a message or a note after this many characters, because it may quote a value of any length.
const MESSAGE_MAX: usize = 2000;

/// Indents wrapped help text past the margin and its label.
const NOTE_INDENT: &str = "             ";

/// A problem and its position in the text. We resolve the position right away, because removing a
/// list item changes the paths of all later items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocatedProblem {
    pub problem: Problem,
    pub span: Span,
    /// The first occurrence of a duplicate key.
    pub first: Option<Span>,
}

impl LocatedProblem {
    /// Creates a problem that has no path, such as a syntax error.
    pub(super) fn new(
        span: Span,
        message: impl Into<String>,
        help: impl Into<String>,
    ) -> LocatedProblem {
        let problem = Problem { help: Some(help.into()), ..Problem::new(Path::root(), message) };
        LocatedProblem { problem, span, first: None }
    }

    /// Renders the problem with its source line. `text` is the contents of `file`.
    fn render(&self, renderer: &Renderer, file: &str, text: &str) -> String {
        let LocatedProblem { problem, span, first } = self;
        let is_long = problem.label.chars().count() > LABEL_MAX;
        let has_label = !problem.label.is_empty() && !is_long;
        let label = if has_label { Some(problem.label.as_str()) } else { None };
        let note = if is_long { Some(Level::NOTE.message(wrapped(&problem.label))) } else { None };
        let help = problem.help.as_deref().map(|help| Level::HELP.message(wrapped(help)));

        // The line may look right, and still be wrong.
        let line = text.lines().nth(span.start.line().saturating_sub(1)).unwrap_or_default();
        let invisible = Invisible::first_in(line).map(|found| {
            Level::NOTE.message(format!("this line has {found}, which YAML reads as a letter"))
        });

        let title = Level::ERROR.primary_title(format!("{:.MESSAGE_MAX$}", problem.message));
        let group = Group::with_title(title);
        let group = if line.len() > LINE_MAX {
            let origin = Origin::path(file).line(span.start.line().max(1));
            let label = label.map(|label| Level::NOTE.message(label));
            group.element(origin.char_column(span.start.col() + 1)).elements(label)
        } else {
            let underline = AnnotationKind::Primary.span(byte_range(text, *span)).label(label);
            let first_occurrence = first.map(|first| {
                AnnotationKind::Context.span(byte_range(text, first)).label("given here first")
            });
            let snippet = Snippet::source(text).path(file);
            group.element(snippet.annotation(underline).annotations(first_occurrence))
        };
        renderer.render(&[group.elements(note).elements(invisible).elements(help)])
    }
}

/// All the problems found in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentError {
    pub(super) file: String,
    pub(super) text: String,
    /// The problems in source order. Never empty.
    pub(super) problems: Vec<LocatedProblem>,
    /// Whether part of the file was unreadable, and so may hide more problems.
    pub(super) is_incomplete: bool,
}

impl DocumentError {
    /// Returns the error for a file whose text we could not read.
    pub fn about_file(file: &str, message: String, help: &str) -> DocumentError {
        let problems = vec![LocatedProblem::new(Span::default(), message, help)];
        DocumentError { file: file.into(), text: String::new(), problems, is_incomplete: false }
    }

    /// Returns the problems in source order.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().map(|located| &located.problem)
    }

    /// Renders every problem with its file, line and column, and the line itself.
    pub fn render(&self, color: bool) -> String {
        let renderer = if color { Renderer::styled() } else { Renderer::plain() };
        let mut out = String::new();
        for problem in &self.problems {
            out += &problem.render(&renderer, &self.file, &self.text);
            out += "\n\n";
        }

        let count = units::counted(self.problems.len() as u64, "problem");
        let more =
            if self.is_incomplete { ", and possibly more in the unreadable parts" } else { "" };
        format!("{out}{}: {count}{more}; nothing was run\n", self.file)
    }
}

impl fmt::Display for DocumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(false))
    }
}

impl std::error::Error for DocumentError {}

fn wrapped(note: &str) -> String {
    let lines = page::wrapped(NOTE_INDENT, &format!("{note:.MESSAGE_MAX$}"));
    lines.iter().map(|line| line.trim_start()).collect::<Vec<_>>().join("\n")
}

/// Returns the bytes to underline, which is the first line of `span`. If the span lies beyond the
/// text, we point to where the last line ends.
fn byte_range(text: &str, span: Span) -> Range<usize> {
    let mut lines = text.split_inclusive('\n');
    let lines_above = lines.by_ref().take(span.start.line().saturating_sub(1));
    let line_offset: usize = lines_above.map(str::len).sum();
    let Some(line) = lines.next().map(str::trim_end) else {
        return text.trim_end().len()..text.trim_end().len();
    };

    // The parser counts characters, not bytes.
    let offset = |column| line.char_indices().nth(column).map_or(line.len(), |(offset, _)| offset);
    let start = offset(span.start.col());
    let end =
        if span.end.line() == span.start.line() { offset(span.end.col()) } else { line.len() };

    let token = without_comment(line[start..end.max(start)].trim_end());
    line_offset + start..line_offset + start + token.len()
}

/// Cuts off the comment after a quoted scalar, which the parser includes in its span.
fn without_comment(token: &str) -> &str {
    if let Some(quote @ ('"' | '\'')) = token.chars().next()
        && let Some(closing) = token.find(&format!("{quote} "))
        && closing > 0
        && token[closing + 1..].trim_start().starts_with('#')
    {
        return &token[..=closing];
    }
    token
}
