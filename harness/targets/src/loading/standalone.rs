//! Reads and validates a target file on its own, without a suite.

use std::path::Path;

use splitbrain_config::{Document, DocumentError, Limits};

use super::known_targets::KnownTargets;
use super::like::Source;
use super::limits;
use super::problems::problems;
use super::spec::{DEFAULT_NODES, TargetSpec};
use crate::description::Description;

/// Returns `file`'s text if it looks like a target file: it has a key that starts or reaches nodes,
/// and no suite keys.
pub fn text_of(file: &Path) -> Option<String> {
    // Leave pipes and oversized files to the suite reader. A pipe can only be read once, and that
    // reader reports files that are too large.
    let metadata = std::fs::metadata(file).ok()?;
    if !metadata.is_file() || metadata.len() > Limits::FILE.bytes as u64 {
        return None;
    }

    let text = std::fs::read_to_string(file).ok()?;
    let document = Document::parse("", &text).ok()?;
    let has_any = |keys: &[&str]| keys.iter().any(|key| document.root.get(key).is_some());
    let is_description =
        has_any(&["like", "run", "compose", "addresses", "http", "resp", "grpc", "driver"])
            && !has_any(&["suite", "tests", "target"]);
    is_description.then_some(text)
}

/// Returns the target that `text` describes, with its default size.
///
/// # Errors
///
/// Every problem in the description, each at its line in `file`.
pub fn parse(file: &Path, text: &str, kinds: &KnownTargets) -> Result<TargetSpec, DocumentError> {
    let (own, mut document) =
        splitbrain_config::parse::<Description>(&file.display().to_string(), text)?;
    let source = Source { document: &document, at: splitbrain_config::Path::root(), own: &own };
    let whole = source.resolve(kinds)?;

    let nodes = whole.size().unwrap_or(DEFAULT_NODES);
    let spec = TargetSpec { nodes, ..TargetSpec::named("") }.with_description(whole, kinds);
    if let Some(problem) = limits::problem(&spec, kinds) {
        return Err(document.error(problem));
    }

    let kind = spec.kind_in(kinds).expect("the target has its own description");
    let switches = kind.general.switches.as_deref().unwrap_or_default();

    for problem in problems(&spec.with_defaults(kinds), kind, switches) {
        document.report(problem);
    }
    document.finish(Some(spec))
}
