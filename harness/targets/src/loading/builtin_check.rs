//! Asks the built-in store whether it accepts a combination of settings.
//!
//! This is the only `check` that runs while a suite is validated. The suite may be untrusted, so we
//! don't expand its command line. We start our own program, and pass only the settings' values.

use std::collections::BTreeMap;
use std::process::Command;

use parking_lot::Mutex;

use super::catalog::BUILTIN;
use super::known_targets::KnownTargets;
use super::spec::TargetSpec;
use crate::description::Description;
use crate::template;

/// The store's response to each command line. A search validates the same target hundreds of times.
static REFUSALS: Mutex<BTreeMap<Vec<String>, Option<String>>> = Mutex::new(BTreeMap::new());

/// Returns why the built-in store refuses `spec`'s settings, if `description` has that store's `check`.
pub fn refusal(
    spec: &TargetSpec,
    description: &Description,
    kinds: &KnownTargets,
) -> Option<String> {
    let check = kinds.get(BUILTIN)?.general.check.as_ref()?;
    // A setting that comes from the environment has no value until the target is opened.
    let is_known = spec.all_settings().values().all(|value| template::names(value).is_empty());
    if description.general.check.as_ref() != Some(check) || !is_known {
        return None;
    }

    REFUSALS.lock().entry(arguments(spec)).or_insert_with_key(|words| ask(words)).clone()
}

/// Returns the store's arguments. Each value is attached to its option, so that it can't be one.
fn arguments(spec: &TargetSpec) -> Vec<String> {
    let mut words = vec!["node".to_string(), format!("--predict={}", spec.nodes)];
    for name in ["profile", "bug"] {
        if let Some(value) = spec.settings.get(name).filter(|value| !value.is_empty()) {
            words.push(format!("--{name}={}", template::setting(value)));
        }
    }
    for (switch, value) in &spec.set {
        words.push(format!("--set={switch}={}", template::setting(value)));
    }
    words
}

/// Returns the store's error message. If it can't start or is killed, the settings are not to blame,
/// and opening the target checks them again.
fn ask(arguments: &[String]) -> Option<String> {
    let output = Command::new("/proc/self/exe").args(arguments).output().ok()?;
    if output.status.code()? == 0 {
        return None;
    }
    Some(String::from_utf8_lossy(&output.stderr).trim().to_string())
}
