//! The embedded target descriptions, and the built-in store's metadata. The harness shares no types
//! with that store, so it reads the metadata from `splitbrain node --describe`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::anyhow;
use serde::Deserialize;
use splitbrain_config::from_json;
use splitbrain_record::Diagnostic;

use super::known_targets::KnownTargets;
use super::like::inline_files;
use crate::description::merge::merge;
use crate::description::{Description, to_json};
use crate::embedded;

/// The built-in store's name.
pub const BUILTIN: &str = "store";

/// The built-in store's directory. All other directories are named after their store.
const BUILTIN_DIRECTORY: &str = "builtin";

/// The embedded descriptions, which suites can use by name. The built-in store is the first.
static EMBEDDED: LazyLock<KnownTargets> = LazyLock::new(|| {
    let mut files: Vec<(&str, &str)> = embedded::descriptions().collect();
    files.sort_by_key(|(directory, _)| *directory != BUILTIN_DIRECTORY);

    let mut targets = KnownTargets::default();
    for (directory, text) in files {
        let name = if directory == BUILTIN_DIRECTORY { BUILTIN } else { directory };
        targets.insert(name, move || {
            load(directory, text).unwrap_or_else(|error| panic!("{directory}/target.yaml: {error}"))
        });
    }
    targets
});

/// Resolves the embedded description in the directory `store`. Its `like` refers to another
/// directory.
fn load(store: &str, text: &str) -> anyhow::Result<Description> {
    let (mut own, document) = splitbrain_config::parse::<Description>(store, text)?;
    let mut read = |name: &str| embedded_file(store, name);

    let Some(like) = own.general.like.take() else {
        let mut whole = to_json(&own);
        inline_files(&mut whole, &mut read)?;
        return Ok(from_json(&whole)?);
    };

    let base = load(&like, &embedded_file(&like, "target.yaml")?)?;
    let mut patch = document.root.written_in(&serde_json::to_value(own).expect("plain data"));
    inline_files(&mut patch, &mut read)?;

    let mut whole = to_json(&base);
    merge(&mut whole, &patch);
    Ok(from_json(&whole)?)
}

fn embedded_file(store: &str, name: &str) -> anyhow::Result<String> {
    embedded::file(store, name)
        .map(String::from)
        .ok_or_else(|| anyhow!("there is no {store}/{name}"))
}

/// Returns the embedded descriptions, without the built-in store's metadata.
#[doc(hidden)]
pub fn embedded_targets() -> &'static KnownTargets {
    &EMBEDDED
}

/// Returns the embedded descriptions, including the built-in store's profiles, bugs and switches.
pub fn kinds() -> Result<KnownTargets, Diagnostic> {
    kinds_of(&program()?)
}

/// Like [`kinds`], but asks `program` for the metadata. Tests need this, because a test binary
/// doesn't contain the store.
pub fn kinds_of(program: &Path) -> Result<KnownTargets, Diagnostic> {
    let store = described_by(program)?;
    let names = [
        ("profile", store.profiles.into_iter().map(|profile| profile.name).collect::<Vec<_>>()),
        ("bug", store.bugs.into_iter().map(|bug| bug.name).collect()),
    ];

    let mut builtin = EMBEDDED.get(BUILTIN).expect("the built-in store is embedded").clone();
    for (setting, names) in names {
        builtin.general.set.entry(setting.to_string()).or_default().values = names;
    }
    builtin.general.switches = Some(store.switches.into_iter().map(|switch| switch.name).collect());

    let mut kinds = EMBEDDED.clone();
    kinds.insert(BUILTIN, || builtin);
    Ok(kinds)
}

/// The output of `splitbrain node --describe`.
#[derive(Deserialize)]
pub struct StoreMetadata {
    /// Named sets of values for all switches.
    pub profiles: Vec<Profile>,
    /// The individual safeguards.
    pub switches: Vec<Switch>,
    /// The bugs that can be enabled.
    pub bugs: Vec<Bug>,
}

/// A named set of values for all switches.
#[derive(Deserialize)]
pub struct Profile {
    /// The name in suites.
    pub name: String,
    /// A one-line description.
    pub meaning: String,
    /// The value of each switch.
    pub settings: BTreeMap<String, String>,
    /// The anomalies that these values allow.
    pub may_show: Vec<PredictedAnomaly>,
}

/// An anomaly that may occur.
#[derive(Deserialize)]
pub struct PredictedAnomaly {
    /// The anomaly's name.
    pub anomaly: String,
    /// Why the anomaly can occur.
    pub why: String,
    /// The switches that allow the anomaly.
    pub switches: Vec<String>,
    /// Whether the anomaly can occur without a fault.
    pub without_faults: bool,
}

/// A safeguard in the built-in store that can be turned off.
#[derive(Deserialize)]
pub struct Switch {
    /// The name in suites.
    pub name: String,
    /// A one-line description.
    pub meaning: String,
    /// The accepted values, as text.
    pub values: String,
}

/// A seeded bug in the built-in store.
#[derive(Deserialize)]
pub struct Bug {
    /// The name in suites.
    pub name: String,
    /// A one-line description.
    pub meaning: String,
    /// The anomaly that the bug causes.
    pub anomaly: String,
    /// Where the bug is in the store's code.
    pub place: String,
}

/// Returns the anomalies that the store predicts for three nodes with `profile` and one changed
/// switch; `None` if the store rejects the change.
pub fn predicted(profile: &str, set: &str) -> Option<Vec<PredictedAnomaly>> {
    #[derive(Deserialize)]
    struct Prediction {
        may_show: Vec<PredictedAnomaly>,
    }

    let mut command = Command::new(program().ok()?);
    command.args(["node", "--predict", "3", "--profile", profile, "--set", set]);
    let output = command.output().ok().filter(|output| output.status.success())?;
    let prediction: Prediction = serde_json::from_slice(&output.stdout).ok()?;
    Some(prediction.may_show)
}

/// Returns the built-in store's metadata.
pub fn describe() -> Result<StoreMetadata, Diagnostic> {
    described_by(&program()?)
}

fn described_by(program: &Path) -> Result<StoreMetadata, Diagnostic> {
    let output = Command::new(program).args(["node", "--describe"]).output();
    let described = match &output {
        Ok(output) if output.status.success() => serde_json::from_slice(&output.stdout).ok(),
        _ => None,
    };
    described.ok_or_else(|| Diagnostic {
        message: format!("{} node --describe printed no valid target", program.display()),
        help: "the program may be incomplete: build splitbrain again".to_string(),
    })
}

fn program() -> Result<PathBuf, Diagnostic> {
    std::env::current_exe().map_err(|error| Diagnostic {
        message: format!("cannot find the running program: {error}"),
        help: "start splitbrain by its path, on a machine where /proc is mounted".to_string(),
    })
}
