//! What validation finds, and the paths that say where in the document it is.

use std::fmt::Display;
use std::ops::RangeInclusive;

/// Something that makes no sense, by its path in the document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// The way to it from the root.
    pub(crate) path: Vec<Step>,
    /// What is wrong.
    pub(crate) message: String,
    /// What was expected; empty when the message says it.
    pub(crate) label: String,
    /// What to do about it.
    pub(crate) help: Option<String>,
}

impl Finding {
    /// Says what was expected.
    pub(crate) fn label(&mut self, label: impl Into<String>) -> &mut Finding {
        self.label = label.into();
        self
    }

    /// Says what to do about it.
    pub(crate) fn help(&mut self, help: impl Into<String>) -> &mut Finding {
        self.help = Some(help.into());
        self
    }
}

/// A step into a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Into the value of a key.
    Key(String),
    /// Into an element of a list.
    Index(usize),
    /// To a key itself; the last step.
    Name(String),
}

/// A way into a document. Where the document ends before it does, the last place reached counts,
/// so a path may lead to a key that is not there.
#[derive(Clone, Debug)]
pub(crate) struct Path(Vec<Step>);

impl Path {
    pub(crate) fn root() -> Path {
        Path(Vec::new())
    }

    pub(crate) fn key(&self, key: &str) -> Path {
        self.step(Step::Key(key.to_string()))
    }

    pub(crate) fn index(&self, index: usize) -> Path {
        self.step(Step::Index(index))
    }

    pub(crate) fn name(&self, key: &str) -> Path {
        self.step(Step::Name(key.to_string()))
    }

    fn step(&self, step: Step) -> Path {
        let mut steps = self.0.clone();
        steps.push(step);
        Path(steps)
    }
}

/// The findings so far.
#[derive(Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    /// Adds one, to be completed with [`Finding::label`] and [`Finding::help`].
    pub(crate) fn add(&mut self, path: Path, message: impl Into<String>) -> &mut Finding {
        let message = message.into();
        self.0.push(Finding { path: path.0, message, label: String::new(), help: None });
        self.0.last_mut().expect("one was just pushed")
    }

    /// Adds that a value is out of range, if it is.
    pub(crate) fn range<T: PartialOrd + Display>(
        &mut self,
        path: Path,
        message: impl Into<String>,
        got: T,
        range: RangeInclusive<T>,
    ) -> Option<&mut Finding> {
        let expected = format!("expected {} to {}", range.start(), range.end());
        let help = "docs/suite-reference.md lists all limits";
        (!range.contains(&got)).then(|| self.add(path, message).label(expected).help(help))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn into_list(self) -> Vec<Finding> {
        self.0
    }
}
