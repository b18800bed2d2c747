//! [`Problem`] represents any error in a suite or target description, and `Path` says where it is.

use std::fmt::Display;
use std::ops::RangeInclusive;

use super::SEE_LIMITS;

/// An error in a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problem {
    /// The value or key that is wrong.
    pub path: Path,
    /// The error's headline.
    pub message: String,
    /// The text next to the underline, usually "expected ...". May be empty.
    pub label: String,
    /// Advice on how to fix the error.
    pub help: Option<String>,
    /// Whether a saved plan may have this problem. An earlier release ran such suites, and their
    /// plans must still replay.
    pub spares_plans: bool,
}

impl Problem {
    /// Creates a problem with no label or help.
    pub fn new(path: Path, message: impl Into<String>) -> Problem {
        Problem { path, message: message.into(), ..Problem::default() }
    }

    /// Creates a problem with no label or help, located by a sequence of nested keys.
    pub fn at(keys: &[&'static str], message: impl Into<String>) -> Problem {
        Problem::new(Path::from_keys(keys), message)
    }

    /// Returns the problem with this help.
    pub fn with_help(self, help: impl Into<String>) -> Problem {
        Problem { help: Some(help.into()), ..self }
    }

    /// Sets the label.
    pub fn label(&mut self, label: impl Into<String>) -> &mut Problem {
        self.label = label.into();
        self
    }

    /// Sets the help.
    pub fn help(&mut self, help: impl Into<String>) -> &mut Problem {
        self.help = Some(help.into());
        self
    }
}

/// One step in a [`Path`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The value under a key.
    Key(String),
    /// A list item.
    Index(usize),
    /// The key itself, not its value. Only valid as the last step.
    Name(String),
}

/// The route from the document root to a value, such as `tests[0].faults`. If the path names a key
/// that doesn't exist, it refers to the deepest value that does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Path(pub Vec<Step>);

impl Path {
    /// Returns the empty path, which refers to the whole document.
    pub fn root() -> Path {
        Path::default()
    }

    /// Builds a path from a sequence of nested keys.
    pub fn from_keys(keys: &[impl AsRef<str>]) -> Path {
        Path(keys.iter().map(|key| Step::Key(key.as_ref().to_string())).collect())
    }

    /// Appends a [`Step::Key`].
    pub fn key(&self, key: &str) -> Path {
        self.join(&[Step::Key(key.to_string())])
    }

    /// Appends a [`Step::Index`].
    pub fn index(&self, index: usize) -> Path {
        self.join(&[Step::Index(index)])
    }

    /// Appends a [`Step::Name`].
    pub fn name(&self, key: &str) -> Path {
        self.join(&[Step::Name(key.to_string())])
    }

    /// Returns the keys in the path, skipping list indexes.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.iter().filter_map(|step| match step {
            Step::Key(key) | Step::Name(key) => Some(key.as_str()),
            Step::Index(_) => None,
        })
    }

    /// Appends a relative path.
    pub fn join(&self, steps: &[Step]) -> Path {
        Path([&self.0, steps].concat())
    }
}

impl std::ops::Deref for Path {
    type Target = [Step];

    fn deref(&self) -> &[Step] {
        &self.0
    }
}

/// Collects the problems found during validation.
#[derive(Debug, Default)]
pub struct Problems(pub Vec<Problem>);

impl Problems {
    /// Adds a problem and returns it, so that the caller can set its label and help.
    pub fn add(&mut self, path: Path, message: impl Into<String>) -> &mut Problem {
        self.0.push(Problem::new(path, message));
        self.0.last_mut().expect("one was just pushed")
    }

    /// Adds problems whose paths are relative to `parent`.
    pub fn add_under(&mut self, parent: &Path, problems: Vec<Problem>) {
        let absolute = |problem: Problem| Problem { path: parent.join(&problem.path), ..problem };
        self.0.extend(problems.into_iter().map(absolute));
    }

    /// Adds a problem if `value` is outside `range`.
    pub fn range<T: PartialOrd + Display>(
        &mut self,
        path: Path,
        message: impl Into<String>,
        value: T,
        range: RangeInclusive<T>,
    ) -> Option<&mut Problem> {
        if range.contains(&value) {
            return None;
        }

        let expected = format!("expected {} to {}", range.start(), range.end());
        Some(self.add(path, message).label(expected).help(SEE_LIMITS))
    }
}
