//! Reads a typed value from a YAML file, and finds all errors in it instead of only the first.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::advice::{Advice, Failure, Format};
use super::de::{self, Error, ErrorKind};
use super::error::{DocumentError, LocatedProblem};
use super::schema::Schema;
use super::tree::Node;
use super::{Problem, Step, yaml};

/// The number of problems after which reading stops.
const PROBLEMS_MAX: usize = 50;

/// Reads a value from a YAML text. The error lists every problem; `file` names the text in it.
pub fn parse<T: DeserializeOwned + JsonSchema>(
    file: &str,
    text: &str,
) -> Result<(T, Document), DocumentError> {
    let mut document = Document::parse(file, text)?;
    let value = document.read(&Format { schema: &Schema::of::<T>, refine: |_, _| () });
    document.finish(value).map(|value| (value, document))
}

/// A YAML file, its tree, and the problems found in it so far.
#[derive(Debug)]
pub struct Document {
    /// The name of the file, as errors show it.
    pub file: String,
    pub(crate) root: Node,
    text: String,
    problems: Vec<LocatedProblem>,
}

impl Document {
    /// Parses a text. Fails on a syntax error.
    pub(crate) fn parse(file: &str, text: &str) -> Result<Document, DocumentError> {
        // Some editors write a byte order mark.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text).to_string();
        let file = file.to_string();
        match yaml::parse(&text) {
            Ok((root, mut problems)) => {
                problems.truncate(PROBLEMS_MAX);
                Ok(Document { file, root, text, problems })
            }
            Err(error) => {
                Err(DocumentError { file, text, problems: vec![*error], is_incomplete: true })
            }
        }
    }

    /// Reads as much of a value as possible; returns `None` if too little is valid.
    ///
    /// serde stops at the first error. So each error is recorded and fixed in the tree, by a repair
    /// if the intent is clear and otherwise by removing the bad value, and the tree is read again.
    pub(crate) fn read<T: DeserializeOwned>(&mut self, format: &Format<'_>) -> Option<T> {
        let mut schema = None;
        loop {
            let error = match de::from_tree(&self.root) {
                Ok(value) => return Some(value),
                Err(error) => error,
            };
            let schema = schema.get_or_insert_with(format.schema);
            if self.problems.len() >= PROBLEMS_MAX || !self.recover(&error, schema, format) {
                return None;
            }
        }
    }

    /// Records an error and edits the tree to get past it. Returns whether that was possible.
    fn recover(&mut self, error: &Error, schema: &Schema, format: &Format<'_>) -> bool {
        if self.fix_indentation(&error.path, schema).is_some() {
            return true;
        }
        // Do not report errors caused by our own removal or repair of a bad value.
        let (node, span) = (self.root.follow(&error.path), self.root.span_of(&error.path));
        let is_our_doing = match error.kind {
            ErrorKind::MissingKey(key) => node.removed_keys.iter().any(|removed| removed == key),
            _ => node.is_partial,
        };
        let mut repair = None;
        if !is_our_doing && self.problems.iter().all(|reported| reported.span != span) {
            let failure =
                Failure { kind: &error.kind, path: &error.path, root: &self.root, schema };
            let mut advice = Advice::on(&failure);
            (format.refine)(&failure, &mut advice);
            repair = advice.repair;
            self.report(advice.problem);
        }
        match repair {
            Some(repair) => self.root.repair(&error.path, repair),
            None if error.path.is_empty() => return false,
            None => self.root.remove(&error.path),
        }
        true
    }

    /// Fixes an error that comes from a key which is not indented below its parent. `path` leads to
    /// the parent's empty value, or to the key.
    fn fix_indentation(&mut self, path: &[Step], schema: &Schema) -> Option<()> {
        let (last, map) = path.split_last()?;
        let entries = self.root.follow(map).entries();
        let position = |key: &str| entries.iter().position(|entry| entry.key == key);
        let index = match last {
            Step::Key(key) => position(key)?,
            Step::Name(key) => position(key)?.checked_sub(1)?,
            Step::Index(_) => return None,
        };
        let [parent, child] = entries.get(index..index + 2)? else { return None };
        // The key after an empty value may well be in its right place.
        if matches!(last, Step::Key(_)) && !schema.at(path).keys().contains(&child.key.as_str()) {
            return None;
        }
        let is_first = parent.value.entries().is_empty();
        let (parent, key) = (&parent.key, &child.key);
        let located = LocatedProblem::new(
            child.key_span,
            format!("`{key}` is at the same level as `{parent}`, not inside it"),
            format!("indent the keys of `{parent}` further than `{parent}` itself"),
        );
        self.root.indent(map, index).then(|| self.problems.extend(is_first.then_some(located)))
    }

    /// Records a problem.
    pub(crate) fn report(&mut self, problem: Problem) {
        self.problems.push(self.locate(problem));
    }

    /// Returns whether a problem was recorded.
    pub(crate) fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Returns the value from [`Document::read`] if no problem was recorded.
    pub(crate) fn finish<T>(&self, value: Option<T>) -> Result<T, DocumentError> {
        let is_incomplete = value.is_none() || self.root.is_partial;
        let value = value.filter(|_| !self.has_problems());
        value.ok_or_else(|| self.error_of(self.problems.clone(), is_incomplete))
    }

    /// Returns an error that shows only this problem.
    pub fn error(&self, problem: Problem) -> DocumentError {
        self.error_of(vec![self.locate(problem)], false)
    }

    fn locate(&self, problem: Problem) -> LocatedProblem {
        LocatedProblem { span: self.root.span_of(&problem.path), problem, first: None }
    }

    fn error_of(&self, mut problems: Vec<LocatedProblem>, is_incomplete: bool) -> DocumentError {
        problems.sort_by_key(|located| located.span.start.index());
        DocumentError { file: self.file.clone(), text: self.text.clone(), problems, is_incomplete }
    }
}
