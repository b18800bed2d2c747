//! The upgrade that `--upgrade-from` asks for. The target describes the new version, and the option
//! says which settings the old version has instead.

use splitbrain_record::Diagnostic;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::{KnownTargets, Settings};

/// The settings in which two versions differ.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct Upgrade {
    pub old: Settings,
    pub new: Settings,
    /// Whether the store claims that the old version can take over again.
    pub can_roll_back: bool,
}

impl Upgrade {
    /// Returns the upgrade from the `old` settings to `target`'s.
    ///
    /// # Errors
    ///
    /// If the target lacks one of the settings or one of the versions, or they are the same.
    pub(crate) fn new(
        old: &Settings,
        can_roll_back: bool,
        target: &TargetSpec,
        description: &Description,
        kinds: &KnownTargets,
    ) -> Result<Upgrade, Diagnostic> {
        if !description.has_own_processes() {
            return Err(Diagnostic::new(
                "Splitbrain can only upgrade nodes that it starts itself",
                "give the target a `run` command",
            ));
        }

        let current = target.all_settings();
        let mut new = Settings::new();
        for (name, value) in old {
            description.check_setting(name, value)?;
            new.insert(name.clone(), current.get(name).cloned().unwrap_or_default());
        }

        let upgrade = Upgrade { old: old.clone(), new, can_roll_back };
        let previous = splitbrain_targets::open(&upgrade.previous(target, kinds))?;
        if previous.settings() == splitbrain_targets::open(target)?.settings() {
            return Err(Diagnostic::new(
                "the target already has these settings",
                "name the previous release here, and the new one in the target or with --set",
            ));
        }
        Ok(upgrade)
    }

    /// Returns `target` as it was before the upgrade.
    pub(crate) fn previous(&self, target: &TargetSpec, kinds: &KnownTargets) -> TargetSpec {
        target.with_settings(&self.old, kinds).with_defaults(kinds)
    }
}
