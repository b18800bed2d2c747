//! Suites as YAML: reading with exact places, and writing. The only file that names `serde_yaml`
//! (docs/decisions/0001-serde-yaml.md).

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::form::Mistake;
use super::syntax;
use super::tree::{Builder, Node, Value};
use crate::suite::advice::Advice;
use crate::suite::{A_SUITE, Suite, limits};

/// The tree of a text, and every key that a map has twice. The first of them counts.
///
/// # Errors
///
/// What makes the text no YAML. The parser does not read on behind it.
pub(crate) fn read(text: &str) -> Result<(Node, Vec<Mistake>), Box<Mistake>> {
    let of_file = |message: &str, label: &str, help: &str| {
        let (message, label, help) = (message.to_string(), label.to_string(), help.to_string());
        let advice = Advice { message, label, help, meant: None };
        Box::new(Mistake { at: (1, 1), before: None, advice })
    };
    if text.len() > limits::FILE_MAX {
        let message = format!("a suite has at most {} bytes, got {}", limits::FILE_MAX, text.len());
        return Err(of_file(&message, "", "split it into several suites"));
    }
    if text.lines().all(|line| line.trim().is_empty() || line.trim_start().starts_with('#')) {
        let help = "`splitbrain init` writes a first suite";
        return Err(of_file("the file is empty", &format!("expected {A_SUITE}"), help));
    }
    let reader = || serde_yaml::Deserializer::from_str(text);
    let built = Builder::build(text, reader()).and_then(|(tree, repeated)| {
        // The builder does not look behind a document that is one scalar.
        let is_scalar = matches!(tree.value, Value::Scalar(..));
        let rest = if is_scalar { IgnoredAny::deserialize(reader()).map(drop) } else { Ok(()) };
        rest.map(|()| (tree, repeated))
    });
    let (tree, repeated) = built.map_err(|error| {
        let at = error.location().map(|at| (at.line(), at.column()));
        Box::new(syntax::explain(text, &error.to_string(), at))
    })?;
    let twice = repeated.into_iter().map(|(key, at, before)| {
        let message = format!("the key `{key}` is given twice in one map");
        let (label, help) = ("given again here".to_string(), "remove one of them".to_string());
        Mistake { at, before: Some(before), advice: Advice { message, label, help, meant: None } }
    });
    Ok((tree, twice.collect()))
}

/// Writes a suite as YAML that reads back to an equal suite, after header lines as comments.
pub fn write(suite: &Suite, header: &[String]) -> String {
    let mut out = Vec::new();
    for line in header.iter().flat_map(|text| text.lines()) {
        out.extend_from_slice(format!("# {line}").trim_end().as_bytes());
        out.push(b'\n');
    }
    let mut serializer = serde_yaml::Serializer::new(&mut out);
    // Without this, enums would be written with `!tags`.
    let written = serde_yaml::with::singleton_map_recursive::serialize(suite, &mut serializer);
    drop(serializer);
    written.expect("a suite is maps, lists and scalars, and memory takes every byte");
    String::from_utf8(out).expect("YAML is written from text")
}
