//! The recipes in each store's `install.yaml`, which say where a package's programs come from.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use splitbrain_targets::embedded;

use super::registry::Registry;
use super::tools::Tool;

/// How to install one package. `install.yaml` maps package names to recipes.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(super) struct Recipe {
    /// The Debian packages for the default version. Each is a name or an APT pattern, which begins
    /// with `?`.
    pub(super) debian: Vec<String>,
    /// Glob patterns for any nonstandard program directories in the Debian packages.
    pub(super) debian_path: Vec<String>,
    /// Where to get `NAME@VERSION`, and also the default version if Debian's packages are not
    /// available.
    pub(super) registry: Option<Registry>,
    /// Where to get the versions that `registry` lacks.
    pub(super) fallback: Option<Registry>,
    /// The default version in the registry; by default the newest.
    pub(super) version: Option<String>,
    /// The server's program name, if it is a single program. The `upgrade` fault needs this.
    pub(super) program: Option<String>,
    /// The tools that `script` or the store's own scripts run.
    pub(super) needs: Vec<Tool>,
    /// A script that completes the installation. It runs in a copy of the store's directory, and
    /// gets the installation directory as its argument.
    pub(super) script: Option<String>,
    /// The directory in `workloads/stores/` that contains the recipe.
    #[serde(skip)]
    pub(super) store: &'static str,
}

/// Returns all recipes by package name.
pub(super) fn all() -> BTreeMap<String, Recipe> {
    let mut recipes = BTreeMap::new();
    for (path, text) in embedded::below("stores") {
        let Some(store) = path.strip_suffix("/install.yaml") else { continue };
        let (store_recipes, _) = splitbrain_config::parse::<BTreeMap<String, Recipe>>(path, text)
            .unwrap_or_else(|error| panic!("{error}"));

        for (name, recipe) in store_recipes {
            recipes.insert(name, Recipe { store, ..recipe });
        }
    }
    recipes
}

#[cfg(test)]
mod tests {
    use splitbrain_runner::suite;
    use splitbrain_targets::installed::VERSION;
    use splitbrain_targets::loading::catalog::embedded_targets;

    use super::*;

    #[test]
    fn a_description_offers_versions_if_its_recipe_has_a_registry() {
        let recipes = all();
        let with_package = embedded_targets()
            .iter()
            .filter_map(|kind| Some((kind, kind.general.package.as_ref()?)));

        let mut checked = 0;
        for (description, package) in with_package {
            let offers_versions = description.general.set.contains_key(VERSION);
            assert_eq!(offers_versions, recipes[package].registry.is_some(), "{package}");
            checked += 1;
        }
        assert!(checked > 20, "only {checked} descriptions have a package");
    }

    /// A "not installed" error tells the user to install the package by its name.
    #[test]
    fn every_package_has_a_suite_with_its_name() {
        for (name, recipe) in all() {
            assert!(suite::named(&name).is_some(), "{name}");
            if let Some(script) = &recipe.script {
                assert!(embedded::file(recipe.store, script).is_some(), "{name}: {script}");
            }
        }
    }
}
