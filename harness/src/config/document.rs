//! A YAML file that was read into a tree.

use serde::de::DeserializeOwned;

use super::error::{Diagnostic, DocumentError};
use super::form::{self, Mistake};
use super::tree::Node;
use super::{Problem, yaml};

/// A YAML file and its tree.
pub struct Document {
    /// The name of the file, as errors show it.
    pub file: String,
    pub(crate) text: String,
    pub(crate) root: Node,
}

impl Document {
    /// Returns the error that shows `problem` at its place in this file.
    pub fn error(&self, problem: Problem) -> DocumentError {
        error_of(&self.file, &self.text, vec![Mistake::found(problem, &self.root)])
    }
}

/// Reads a value from a YAML text. The error lists every problem found; `file` names the text in it.
pub fn parse<T: DeserializeOwned>(file: &str, text: &str) -> Result<(T, Document), DocumentError> {
    match read(file, text)? {
        (Some(value), document, mistakes) if mistakes.is_empty() => Ok((value, document)),
        (_, _, mistakes) => Err(error_of(file, text, mistakes)),
    }
}

pub(crate) fn read<T: DeserializeOwned>(
    file: &str,
    text: &str,
) -> Result<(Option<T>, Document, Vec<Mistake>), DocumentError> {
    let (mut root, mut mistakes) =
        yaml::read(text).map_err(|mistake| error_of(file, text, vec![*mistake]).cut_short(true))?;
    let (value, more) = form::read(&mut root);
    mistakes.extend(more);
    Ok((value, Document { file: file.to_string(), text: text.to_string(), root }, mistakes))
}

pub(crate) fn error_of(file: &str, text: &str, mistakes: Vec<Mistake>) -> DocumentError {
    let problems = mistakes.into_iter().map(|mistake| Diagnostic::new(text, mistake));
    DocumentError::new(file, text, problems.collect())
}
