//! Resolves a target description: follows `like`, inlines `include`, and makes file paths absolute.
//!
//! For example, `{ like: etcd, timeouts: { start: 2m } }` resolves to the whole etcd description
//! with one timeout changed. If the new target uses `addresses` instead of `run`, we also drop the
//! inherited keys that only apply to local processes.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use serde_json::Value as Json;
use splitbrain_config::{Document, DocumentError, Problem, SEE_LIMITS, Size, from_json, similar};
use splitbrain_results::nofollow::{Access, Dir};

use super::anchor::anchor_files;
use super::known_targets::KnownTargets;
use super::limits::{self, Budget, Excess, NESTING_MAX};
use super::spec::TargetSpec;
use super::{as_written, by_url};
use crate::description::merge::merge;
use crate::description::{Description, LOCAL_KEYS, to_json};
use crate::template;

/// Further keys that need local processes, besides [`LOCAL_KEYS`], separated by spaces. They
/// involve scripts that expect the programs and data to be on this machine.
const MORE_LOCAL_KEYS: &str = "nodes client-port kinds services env files vars before host version check package install console \
    backup restore on-disk snapshots members voters learners add promote-learner remove exits-when-removed rejoin-empty";

/// The keys that would reconfigure a cluster that is not ours.
const OPERATOR_KEYS: [&str; 4] = ["after", "after-each", "tasks", "promote"];

/// An unresolved description and its position in a file.
pub struct Source<'a> {
    /// The file that contains the description.
    pub document: &'a Document,
    /// The description's path within that file.
    pub at: splitbrain_config::Path,
    /// The keys as written, without inherited ones.
    pub own: &'a Description,
}

/// The state of loading one target, with the files that it names.
struct Loader<'k> {
    kinds: &'k KnownTargets,
    /// The file of each description that we are resolving, outermost first.
    chain: Vec<PathBuf>,
    budget: Budget,
}

impl<'k> Loader<'k> {
    fn new(kinds: &'k KnownTargets) -> Loader<'k> {
        Loader { kinds, chain: Vec::new(), budget: Budget::new() }
    }
}

impl Source<'_> {
    /// Returns the resolved description.
    pub fn resolve(&self, kinds: &KnownTargets) -> Result<Description, DocumentError> {
        self.resolve_with(&mut Loader::new(kinds))
    }

    fn resolve_with(&self, loader: &mut Loader<'_>) -> Result<Description, DocumentError> {
        if loader.chain.len() > NESTING_MAX {
            return Err(self.too_large("like", Excess::Nesting));
        }
        let services = &self.own.launch.services;
        loader
            .budget
            .add_services(services.len())
            .map_err(|why| self.too_large("services", why))?;

        loader.chain.push(Path::new(&self.document.file).canonicalize().unwrap_or_default());
        let mut whole = match &self.own.general.like {
            Some(like) => self.inherit(&self.base(like, loader)?, loader)?,
            None => self.resolve_files(to_json(self.own), loader)?,
        };
        for (name, written) in services {
            whole["services"][name] = self.resolve_service(name, written, loader)?;
        }
        loader.chain.pop();

        // Every plan must be readable again. One that we have saved has passed this check already.
        let is_outermost = loader.chain.is_empty();
        if is_outermost
            && !self.document.is_plan()
            && let Some(excess) = Size::in_plan(&whole).excess_over(Size::PLAN_PART)
        {
            let message = format!("in a plan, this target and its files would take up {excess}");
            return Err(self.too_large("include", message));
        }

        from_json(&whole).map_err(|why| {
            self.error("like", why, "docs/reference/targets.md explains `like`".into())
        })
    }

    /// Resolves a user-defined service, whether inline or in a file, so that a saved plan needs no
    /// other file. A shipped target is still referred to by name.
    fn resolve_service(
        &self,
        name: &str,
        written: &Json,
        loader: &mut Loader<'_>,
    ) -> Result<Json, DocumentError> {
        let source = Source { at: self.at.key("services"), ..*self };
        let mut written = written.clone();
        as_written::restore(&mut written, self.document.root.follow(&source.at.key(name)), &[]);

        let help = "write a target from `splitbrain list targets`, or `run` and `ready` for a single process";
        let mut spec: TargetSpec =
            from_json(&written).map_err(|why| source.error(name, why, help.into()))?;

        let mut description = match &spec.own {
            Some(own) => Source { at: source.at.key(name), own, ..*self }.resolve_with(loader)?,
            None if is_yaml(spec.kind.as_ref()) => source.base(&spec.kind, loader)?,
            None => return Ok(written),
        };
        description.general.name.get_or_insert(name.to_string());
        if spec.nodes == 0 {
            spec.nodes = description.size().unwrap_or(1);
        }
        let spec = spec.with_description(description, loader.kinds);
        Ok(serde_json::to_value(spec).expect("plain data"))
    }

    /// Returns `base`, patched with the keys that are written here.
    fn inherit(&self, base: &Description, loader: &mut Loader<'_>) -> Result<Json, DocumentError> {
        // The tests must use the settings that the user wrote, not the safe ones that we ship.
        let mut base = base.clone();
        let exploration = &mut base.general.explore;
        let guaranteed = exploration.guarantees.iter_mut().map(|guarantee| &mut guarantee.set);
        for settings in guaranteed.chain([&mut exploration.set]) {
            settings.retain(|name, _| !self.own.general.set.contains_key(name));
        }

        // Another store's tolerance would hide this store's bugs.
        base.general.known.clear();

        let mut whole = to_json(&base);
        if base.has_own_processes() && !self.own.has_own_processes() {
            keep_clients_only(&mut whole, self.own);
        }

        let mut own = self.own.clone();
        own.general.like = None;
        let with_defaults = serde_json::to_value(own).expect("plain data");
        let written = self.document.root.follow(&self.at).written_in(&with_defaults);

        merge(&mut whole, &self.resolve_files(written, loader)?);
        Ok(whole)
    }

    /// Makes paths to the user's files absolute, and inlines the included files. `description` has
    /// the keys that are written here.
    fn resolve_files(
        &self,
        mut description: Json,
        loader: &mut Loader<'_>,
    ) -> Result<Json, DocumentError> {
        as_written::restore(&mut description, self.document.root.follow(&self.at), &[]);

        let directory = self.directory();
        anchor_files(&mut description, directory);

        let help = "name a file in the target's directory";
        inline_files(&mut description, &mut |name| read(&directory.join(name), &mut loader.budget))
            .map_err(|why| self.error("include", why, help.into()))?;
        Ok(description)
    }

    /// Returns the resolved description that `like` names: a known target, or else a file.
    fn base(&self, like: &str, loader: &mut Loader<'_>) -> Result<Description, DocumentError> {
        let kinds = loader.kinds;
        if let Some(kind) = kinds.get(like) {
            // A local target's driver expects its own users and tables.
            if self.own.has_pods()
                && let Some(by_url) = by_url::description(like)
            {
                if self.own.pod_url().is_some() {
                    return Ok(by_url);
                }
                if kind.client.driver.is_some() {
                    let help = format!(
                        "add `url: \"{like}://USER:{{env.PASSWORD}}@{{client}}/DATABASE\"`"
                    );
                    return Err(self.error(
                        "kubernetes",
                        format!("{like} on Kubernetes needs a login"),
                        help,
                    ));
                }
            }
            return Ok(kind.clone());
        }

        let file = self.directory().join(like);
        if file.canonicalize().is_ok_and(|file| loader.chain.contains(&file)) {
            let message = format!("`like: {like}` leads back to this target");
            return Err(self.error("like", message, "remove one `like` of the cycle".into()));
        }

        load_file(&file, loader)?.ok_or_else(|| {
            let fallback =
                "name a target from `splitbrain list targets`, or a .yaml file beside this one";
            let help = similar(like, kinds.names(), fallback).unwrap_or_default();
            self.error("like", format!("there is no target `{like}`"), help)
        })
    }

    /// Returns the directory that the description's paths are relative to.
    fn directory(&self) -> &Path {
        Path::new(&self.document.file).parent().unwrap_or(Path::new(""))
    }

    fn too_large(&self, key: &str, message: impl ToString) -> DocumentError {
        self.error(key, message, SEE_LIMITS.to_string())
    }

    fn error(&self, key: &str, message: impl ToString, help: String) -> DocumentError {
        let problem = Problem::new(self.at.key(key), message.to_string());
        self.document.error(Problem { help: Some(help), ..problem })
    }
}

/// Strips `base` of the keys for starting local processes, and the settings that only those keys
/// used. We do this when the inheriting target, `heir`, starts its nodes in another way.
fn keep_clients_only(base: &mut Json, heir: &Description) {
    remove_local_keys(base, heir);

    // The built-in store's switches are passed on its command line, so they go away too.
    let settings = base["set"].clone();
    if let Some(Json::Object(when)) = base.get_mut("when") {
        when.retain(|name, _| settings.get(name).is_some());
    }

    // Remove the settings that nothing uses any more.
    let mut used = heir.used_settings();
    used.extend(template::names_in(base).into_iter().map(String::from));
    used.extend(base["when"].as_object().into_iter().flat_map(|when| when.keys().cloned()));
    if let Some(Json::Object(settings)) = base.get_mut("set") {
        settings.retain(|name, _| used.contains(name));
    }

    let settings = base["set"].clone();
    if let Some(explore) = base.get_mut("explore") {
        keep_declared_settings(explore, &settings);
    }
}

/// Removes the undeclared settings from `explore`, and the guarantees that depend on one.
fn keep_declared_settings(explore: &mut Json, declared: &Json) {
    let is_declared = |name: &String| declared.get(name).is_some();

    if let Some(Json::Object(settings)) = explore.get_mut("set") {
        settings.retain(|name, _| is_declared(name));
    }
    if let Some(Json::Array(guarantees)) = explore.get_mut("guarantees") {
        guarantees.retain(|guarantee| {
            guarantee["set"].as_object().is_none_or(|settings| settings.keys().all(is_declared))
        });
    }
}

/// Removes the keys that need local processes from a description and its patches. If all of a
/// setting's patches become empty, we remove it from `when`.
fn remove_local_keys(description: &mut Json, heir: &Description) {
    let Json::Object(keys) = description else { return };
    keys.retain(|key, _| !is_local_key(key));
    if heir.has_pods() {
        keys.retain(|key, _| !OPERATOR_KEYS.contains(&key.as_str()));
    }

    let Some(Json::Object(when)) = keys.get_mut("when") else { return };
    when.retain(|_, patches| {
        let Json::Object(patches) = patches else { return false };
        patches.values_mut().for_each(|patch| remove_local_keys(patch, heir));
        patches.values().filter_map(Json::as_object).any(|patch| !patch.is_empty())
    });
}

fn is_local_key(key: &str) -> bool {
    LOCAL_KEYS.contains(&key) || MORE_LOCAL_KEYS.split(' ').any(|local| local == key)
}

/// Returns whether a file name has a YAML extension.
pub fn is_yaml(file: &Path) -> bool {
    file.extension()
        .is_some_and(|own| ["yaml", "yml"].iter().any(|it| own.eq_ignore_ascii_case(it)))
}

/// Reads and resolves the description in a file; `None` if there is no such file.
pub fn in_file(file: &Path, kinds: &KnownTargets) -> Result<Option<Description>, DocumentError> {
    load_file(file, &mut Loader::new(kinds))
}

fn load_file(file: &Path, loader: &mut Loader<'_>) -> Result<Option<Description>, DocumentError> {
    if !is_yaml(file) || !file.is_file() {
        return Ok(None);
    }

    let name = file.display().to_string();
    let text = limits::read_yaml(file).map_err(|error| {
        DocumentError::about_file(
            &name,
            format!("cannot read the target: {error}"),
            "expected a YAML file in UTF-8",
        )
    })?;
    let counted = loader.budget.add_yaml(text.len());
    counted.map_err(|why| DocumentError::about_file(&name, why.to_string(), SEE_LIMITS))?;

    let mut document = Document::parse(&name, &text)?;
    reject_suite(&document)?;
    let own: Description = document.value()?;
    let source = Source { document: &document, at: splitbrain_config::Path::root(), own: &own };
    let mut whole = source.resolve_with(loader)?;

    let stem = file.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    whole.general.name = own.general.name.or(stem);
    Ok(Some(whole))
}

/// Fails if a file that was named as a target is a suite, such as the one that `init` writes.
fn reject_suite(document: &Document) -> Result<(), DocumentError> {
    let mut suite_keys = ["suite", "tests", "target"].into_iter();
    let Some(key) = suite_keys.find(|key| document.root.get(key).is_some()) else { return Ok(()) };

    let message = format!("{} is a suite, not a target", document.file);
    let help =
        "add your tests to this suite, or move the keys under its `target` to a file of their own";
    Err(document.error(Problem::at(&[key], message).with_help(help)))
}

/// Replaces `include` with entries in `files`, so that a saved plan depends on no other file.
pub(super) fn inline_files(
    description: &mut Json,
    read: &mut dyn FnMut(&str) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let names = description.as_object_mut().and_then(|keys| keys.remove("include"));
    for name in names.iter().filter_map(Json::as_array).flatten().filter_map(Json::as_str) {
        let text = if name.contains('/') {
            Err(anyhow!("expected a file name, got a path"))
        } else if description["files"].get(name).is_some() {
            Err(anyhow!("it is already in `files`"))
        } else {
            read(name)
        };
        description["files"][name] =
            text.map_err(|why| anyhow!("cannot include `{name}`: {why}"))?.into();
    }
    Ok(())
}

/// Reads an included file. We reject symbolic links: `validate` runs on untrusted suites, which
/// could otherwise make it quote any of the user's files.
fn read(file: &Path, budget: &mut Budget) -> anyhow::Result<String> {
    let file = std::path::absolute(file)?;
    let (directory, name) =
        file.parent().zip(file.file_name()).ok_or_else(|| anyhow!("it is not a file"))?;
    let opened = Dir::trusted(directory).and_then(|directory| directory.file(name, Access::Read));
    let opened = opened?;

    budget.add_included(usize::try_from(opened.metadata()?.len())?)?;
    std::io::read_to_string(opened).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => anyhow!("it is not UTF-8 text; list any other file in `copies`"),
        _ => error.into(),
    })
}
