//! Reads a typed value from a YAML file, reporting every error rather than just the first.
//!
//! For example, say a file misspells `duration` as `duraton` and also has a bad value further down.
//! serde stops at the unknown key. We record that error, rename the key in the tree, and
//! deserialize again. The second attempt reaches the bad value, so the user sees both errors at
//! once.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::advice::{Advice, Failure, Format};
use super::de::{self, Error, ErrorKind};
use super::error::{DocumentError, LocatedProblem};
use super::limits::{Limits, SEE_LIMITS, is_plan};
use super::schema::Schema;
use super::tree::{Entry, Node};
use super::{Problem, Step, yaml};

/// We stop reading after this many problems.
const PROBLEMS_MAX: usize = 50;

/// Finding and showing each problem takes a pass over the document, so a large one gets fewer: as
/// many as it takes to pass over this many bytes.
const PASSES_BYTES: usize = 500_000;

/// A value takes about as long to read as this many bytes take to show.
const BYTES_PER_VALUE: usize = 10;

/// How often we may read the tree for each problem. Removing a bad value can cause further errors,
/// which we don't report.
const PASSES_PER_PROBLEM: usize = 4;

/// Reads a value from YAML text. The error lists every problem, using `file` as the file name.
pub fn parse<T: DeserializeOwned + JsonSchema>(
    file: &str,
    text: &str,
) -> Result<(T, Document), DocumentError> {
    let mut document = Document::parse(file, text)?;
    document.value().map(|value| (value, document))
}

/// A YAML file, its tree, and the problems found in it so far.
#[derive(Debug)]
pub struct Document {
    /// The file name to show in errors.
    pub file: String,
    /// The top-level value.
    pub root: Node,
    text: String,
    problems: Vec<LocatedProblem>,
    /// The number of problems after which we stop recording them.
    problems_max: usize,
}

impl Document {
    /// Parses YAML text. Fails on a syntax error.
    pub fn parse(file: &str, text: &str) -> Result<Document, DocumentError> {
        // Some editors write a byte order mark.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        if text.len() > Limits::for_text(text).bytes {
            let message =
                format!("{file} is larger than {} MiB", Limits::for_text(text).bytes >> 20);
            return Err(DocumentError::about_file(file, message, SEE_LIMITS));
        }

        let file = file.to_string();
        let text = text.to_string();
        let yaml::Parsed { root, size, duplicates: mut problems } = match yaml::parse(&text) {
            Ok(parsed) => parsed,
            Err(error) => {
                let problems = vec![*error];
                return Err(DocumentError { file, text, problems, is_incomplete: true });
            }
        };

        let pass = text.len().max(size.bytes + size.values * BYTES_PER_VALUE);
        let problems_max = (PASSES_BYTES / pass).clamp(1, PROBLEMS_MAX);
        problems.truncate(problems_max);
        Ok(Document { file, root, text, problems, problems_max })
    }

    /// Reads the value, in a format that has no advice of its own. The error lists every problem.
    pub fn value<T: DeserializeOwned + JsonSchema>(&mut self) -> Result<T, DocumentError> {
        let value = self.read(&Format { schema: &Schema::generate::<T>, refine: |_, _| () });
        self.finish(value)
    }

    /// Reads as much of the value as possible. Returns `None` if too little of it is valid.
    ///
    /// serde stops at the first error, so we record each error, patch the tree, and try again. We
    /// repair the bad value if the user's intent is clear, and remove it otherwise.
    pub fn read<T: DeserializeOwned>(&mut self, format: &Format<'_>) -> Option<T> {
        let mut schema = None;
        for _ in 0..self.problems_max * PASSES_PER_PROBLEM {
            let error = match de::from_tree(&self.root) {
                Ok(value) => return Some(value),
                Err(error) => error,
            };
            let schema = schema.get_or_insert_with(format.schema);
            if !self.recover(&error, schema, format) || self.is_full() {
                break;
            }
        }
        None
    }

    /// Records an error and edits the tree to get past it. Returns whether that was possible.
    fn recover(&mut self, error: &Error, schema: &Schema, format: &Format<'_>) -> bool {
        if self.fix_indentation(&error.path, schema) {
            return true;
        }

        let mut repair = None;
        if self.is_worth_reporting(error) {
            let failure =
                Failure { kind: &error.kind, path: &error.path, root: &self.root, schema };
            let mut advice = Advice::for_failure(&failure);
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

    /// Returns false for follow-on errors that we caused by removing or repairing a bad value.
    fn is_worth_reporting(&self, error: &Error) -> bool {
        let node = self.root.follow(&error.path);
        let follows_removal = match error.kind {
            ErrorKind::MissingKey(key) => {
                node.removed_keys.iter().any(|removed| removed.replace('_', "-") == key)
            }
            _ => node.is_partial,
        };

        let span = self.root.span_of(&error.path);
        !follows_removal && self.problems.iter().all(|reported| reported.span != span)
    }

    /// Fixes an error caused by a key that should have been indented under its parent. `path`
    /// points either to the parent's empty value or to the key. Returns whether the tree changed.
    fn fix_indentation(&mut self, path: &[Step], schema: &Schema) -> bool {
        let Some((_, map)) = path.split_last() else { return false };
        let Some(index) = self.find_intended_parent(path, schema) else { return false };

        let entries = self.root.follow(map).entries();
        let is_first_child = entries[index].value.entries().is_empty();
        let parent = &entries[index].key;
        let Entry { key, key_span, .. } = &entries[index + 1];
        let located = LocatedProblem::new(
            *key_span,
            format!("`{key}` is at the same level as `{parent}`, not inside it"),
            format!("indent the keys of `{parent}` further than `{parent}` itself"),
        );

        let is_moved = self.root.indent(map, index);
        // Only report the parent's first misplaced key.
        if is_moved && is_first_child {
            self.problems.push(located);
        }
        is_moved
    }

    /// Searches the map containing the error at `path` for an entry that may have been meant as the
    /// next entry's parent. Returns that parent's index.
    fn find_intended_parent(&self, path: &[Step], schema: &Schema) -> Option<usize> {
        let (last, map) = path.split_last()?;
        let entries = self.root.follow(map).entries();
        let position = |key: &str| entries.iter().position(|entry| entry.key == key);

        match last {
            Step::Key(parent) => {
                let index = position(parent)?;
                let next = entries.get(index + 1)?;
                // A key that follows an empty value may be exactly where it belongs.
                let fits_inside = schema.at(path).keys().contains(&next.key.as_str());
                if fits_inside { Some(index) } else { None }
            }
            Step::Name(child) => position(child)?.checked_sub(1),
            Step::Index(_) => None,
        }
    }

    /// Records a problem.
    pub fn report(&mut self, problem: Problem) {
        let is_exempt = problem.spares_plans && self.is_plan();
        if !is_exempt && !self.is_full() {
            self.problems.push(self.locate(problem));
        }
    }

    fn is_full(&self) -> bool {
        self.problems.len() >= self.problems_max
    }

    /// Returns whether the document is a plan that we saved, rather than a file that a user wrote.
    pub fn is_plan(&self) -> bool {
        is_plan(&self.text)
    }

    /// Returns whether a problem was recorded.
    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Returns the value from [`Document::read`] if no problem was recorded.
    pub fn finish<T>(&self, value: Option<T>) -> Result<T, DocumentError> {
        let is_incomplete = value.is_none() || self.root.is_partial || self.is_full();
        match value {
            Some(value) if !self.has_problems() => Ok(value),
            _ => Err(self.error_of(self.problems.clone(), is_incomplete)),
        }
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
