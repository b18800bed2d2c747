//! Makes a whole description of what a suite or a file says: follows `like`, and finds the files that
//! its commands name.

use std::path::{Path, PathBuf};

use crate::config::{self, Document, DocumentError, Problem, from_json, similar};
use crate::store::description::{Description, to_json};
use crate::store::keys::anchor_files;
use crate::store::merge::merge;
use crate::store::spec::TargetKind;

/// A description as it is written.
pub(crate) struct Source<'a> {
    /// The file that contains it.
    pub document: &'a Document,
    /// Its path in that file.
    pub at: config::Path,
    /// What was read from them.
    pub own: &'a Description,
}

impl Source<'_> {
    /// The description with everything that it inherits. `including` are the files that lead here
    /// through `like`.
    pub(crate) fn whole(
        &self,
        kinds: &[TargetKind],
        including: &[PathBuf],
    ) -> Result<Description, DocumentError> {
        let directory = Path::new(&self.document.file).parent().unwrap_or(Path::new(""));
        let anchored = |mut json| {
            anchor_files(&mut json, directory);
            json
        };
        let whole = match &self.own.like {
            Some(like) => {
                let mut whole = to_json(&self.base(like, directory, kinds, including)?);
                let own = serde_json::to_value(Description { like: None, ..self.own.clone() });
                let written = self.document.root.follow(&self.at);
                merge(&mut whole, &anchored(written.written_in(&own.expect("plain data"))));
                whole
            }
            None => anchored(to_json(self.own)),
        };
        from_json(&whole).map_err(|why| self.error(why, "docs/targets.md explains `like`".into()))
    }

    fn base(
        &self,
        like: &str,
        directory: &Path,
        kinds: &[TargetKind],
        including: &[PathBuf],
    ) -> Result<Description, DocumentError> {
        if let Some(kind) = kinds.iter().find(|kind| kind.name == like) {
            return Ok(Description::clone(&kind.description));
        }
        let file = directory.join(like);
        let including =
            [including, Path::new(&self.document.file).canonicalize().ok().as_slice()].concat();
        if file.canonicalize().is_ok_and(|file| including.contains(&file)) {
            let message = format!("`like: {like}` leads back to this description");
            return Err(self.error(message, "remove one `like` of the cycle".into()));
        }
        in_file(&file, kinds, &including)?.ok_or_else(|| {
            let names = kinds.iter().map(|kind| kind.name.as_str());
            let help =
                "name a target of `splitbrain list targets`, or a .yaml file beside this one";
            self.error(
                format!("there is no description `{like}`"),
                similar(like, names, help).unwrap_or_default(),
            )
        })
    }

    fn error(&self, message: String, help: String) -> DocumentError {
        let problem = Problem::new(self.at.key("like"), message);
        self.document.error(Problem { help: Some(help), ..problem })
    }
}

/// The whole description in a file; `None` if there is no such file.
pub(crate) fn in_file(
    file: &Path,
    kinds: &[TargetKind],
    including: &[PathBuf],
) -> Result<Option<Description>, DocumentError> {
    if file.extension().is_none_or(|extension| extension != "yaml") || !file.is_file() {
        return Ok(None);
    }
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let (own, document) = config::parse::<Description>(&file.display().to_string(), &text)?;
    let whole = Source { document: &document, at: config::Path::root(), own: &own }
        .whole(kinds, including)?;
    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    Ok(Some(Description { name: own.name.or(stem), ..whole }))
}
