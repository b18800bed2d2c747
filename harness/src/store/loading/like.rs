//! Resolves a description: follows `like`, inlines `include`, and makes file paths absolute.

use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use super::anchor::anchor_files;
use crate::config::{self, Document, DocumentError, Problem, from_json, similar};
use crate::results::nofollow::{Access, Dir};
use crate::store::KnownTargets;
use crate::store::description::merge::merge;
use crate::store::description::{Description, LOCAL_KEYS, to_json};
use crate::store::template;

/// An unresolved description and its position in a file.
pub(crate) struct Source<'a> {
    /// The file that contains it.
    pub document: &'a Document,
    /// Its path in that file.
    pub at: config::Path,
    /// The keys that are written there.
    pub own: &'a Description,
}

impl Source<'_> {
    /// Returns the resolved description. `including` lists the files that lead here through `like`,
    /// to detect cycles.
    pub(crate) fn whole(
        &self,
        kinds: &KnownTargets,
        including: &[PathBuf],
    ) -> Result<Description, DocumentError> {
        let directory = Path::new(&self.document.file).parent().unwrap_or(Path::new(""));
        let anchored = |mut json| {
            anchor_files(&mut json, directory);
            inline_files(&mut json, &|name| read(&directory.join(name))).map(|()| json).map_err(
                |why| {
                    self.error(
                        "include",
                        why,
                        "name a file in the directory of the description".into(),
                    )
                },
            )
        };
        let whole = match &self.own.general.like {
            Some(like) => {
                let base = self.base(like, directory, kinds, including)?;
                let mut whole = to_json(&base);
                if base.has_own_processes() && !self.own.has_own_processes() {
                    keep_clients_only(&mut whole, self.own);
                }
                let mut own = self.own.clone();
                own.general.like = None;
                let own = serde_json::to_value(own);
                let written = self.document.root.follow(&self.at);
                merge(&mut whole, &anchored(written.written_in(&own.expect("plain data")))?);
                whole
            }
            None => anchored(to_json(self.own))?,
        };
        from_json(&whole)
            .map_err(|why| self.error("like", why, "docs/targets.md explains `like`".into()))
    }

    fn base(
        &self,
        like: &str,
        directory: &Path,
        kinds: &KnownTargets,
        including: &[PathBuf],
    ) -> Result<Description, DocumentError> {
        if let Some(kind) = kinds.get(like) {
            return Ok(kind.clone());
        }
        let file = directory.join(like);
        let including =
            [including, Path::new(&self.document.file).canonicalize().ok().as_slice()].concat();
        if file.canonicalize().is_ok_and(|file| including.contains(&file)) {
            let message = format!("`like: {like}` leads back to this description");
            return Err(self.error("like", message, "remove one `like` of the cycle".into()));
        }
        in_file(&file, kinds, &including)?.ok_or_else(|| {
            let help =
                "name a target of `splitbrain list targets`, or a .yaml file beside this one";
            self.error(
                "like",
                format!("there is no description `{like}`"),
                similar(like, kinds.names(), help).unwrap_or_default(),
            )
        })
    }

    fn error(&self, key: &str, message: String, help: String) -> DocumentError {
        let problem = Problem::new(self.at.key(key), message);
        self.document.error(Problem { help: Some(help), ..problem })
    }
}

/// Removes from a description how it starts local processes, and the settings that only this used.
/// `heir` starts the nodes in another way.
fn keep_clients_only(base: &mut Json, heir: &Description) {
    /// Scripts, and requests that run them, expect the programs and the data on this machine.
    const ALSO: &str = "nodes kinds services env files vars before host version check install console \
        backup on-disk snapshots members voters learners add promote-learner remove exits-when-removed rejoin-empty";
    fn remove_from(keys: &mut Json) {
        let Json::Object(keys) = keys else { return };
        keys.retain(|key, _| {
            !LOCAL_KEYS.contains(&key.as_str()) && !ALSO.split(' ').any(|local| local == key)
        });
        if let Some(Json::Object(when)) = keys.get_mut("when") {
            when.retain(|_, patches| {
                let mut patches: Vec<_> = patches.as_object_mut().into_iter().flatten().collect();
                patches.iter_mut().for_each(|(_, patch)| remove_from(patch));
                patches
                    .iter()
                    .any(|(_, patch)| patch.as_object().is_some_and(|keys| !keys.is_empty()))
            });
        }
    }
    remove_from(base);
    // Switches of the built-in store are passed on its command line, so they are gone too.
    let settings = base["set"].clone();
    if let Some(Json::Object(when)) = base.get_mut("when") {
        when.retain(|name, _| settings.get(name).is_some());
    }
    let rest = base.clone();
    if let Some(Json::Object(settings)) = base.get_mut("set") {
        settings.retain(|name, _| {
            template::names_in(&rest).contains(&name.as_str())
                || rest["when"].get(name).is_some()
                || heir.uses_setting(name)
        });
    }
}

/// Returns whether a name has the extension of a YAML file.
pub(crate) fn is_yaml(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// Reads and resolves the description in a file; `None` if there is no such file.
pub(crate) fn in_file(
    file: &Path,
    kinds: &KnownTargets,
    including: &[PathBuf],
) -> Result<Option<Description>, DocumentError> {
    if !is_yaml(file) || !file.is_file() {
        return Ok(None);
    }
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let (own, document) = config::parse::<Description>(&file.display().to_string(), &text)?;
    let mut whole = Source { document: &document, at: config::Path::root(), own: &own }
        .whole(kinds, including)?;
    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    whole.general.name = own.general.name.or(stem);
    Ok(Some(whole))
}

/// Replaces `include` by entries of `files`, so that a saved plan depends on no other file.
pub(super) fn inline_files(
    description: &mut Json,
    read: &dyn Fn(&str) -> Result<String, String>,
) -> Result<(), String> {
    let names = description.as_object_mut().and_then(|keys| keys.remove("include"));
    for name in names.iter().filter_map(Json::as_array).flatten().filter_map(Json::as_str) {
        let text = match name.contains('/') {
            true => Err("expected a file name, got a path".to_string()),
            false if description["files"].get(name).is_some() => {
                Err("it is already in `files`".into())
            }
            false => read(name),
        };
        description["files"][name] =
            text.map_err(|why| format!("cannot include `{name}`: {why}"))?.into();
    }
    Ok(())
}

/// Reads an included file. It must not be a symbolic link: `validate` runs on untrusted suites, and could
/// otherwise be made to quote any file of the user.
fn read(file: &Path) -> Result<String, String> {
    let file = std::path::absolute(file).map_err(|error| error.to_string())?;
    let (directory, name) = file.parent().zip(file.file_name()).ok_or("it is not a file")?;
    let opened = Dir::trusted(directory).and_then(|directory| directory.file(name, Access::Read));
    opened.and_then(std::io::read_to_string).map_err(|error| error.to_string())
}
