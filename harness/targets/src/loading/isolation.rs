//! Cuts a description down to what one `when` patch needs.
//!
//! We validate a target once with each patch. If each of those descriptions kept all the other patches
//! and their settings, ten times the patches would take a hundred times as long.

use std::collections::BTreeMap;

use crate::description::Description;
use crate::processes::Settings;
use crate::template;

pub(super) struct PatchIsolation<'d> {
    whole: &'d Description,
    /// The description without its patches, and without the settings that only they need.
    base: Description,
}

impl PatchIsolation<'_> {
    pub(super) fn new(whole: &Description) -> PatchIsolation<'_> {
        let mut base = whole.clone();
        base.general.when.clear();
        let used = base.used_settings();
        base.general.set.retain(|name, _| used.contains(name));
        PatchIsolation { whole, base }
    }

    /// Returns the description with only the patches that `settings` select.
    pub(super) fn only(&self, settings: &Settings) -> Description {
        let mut part = self.base.clone();
        for (name, value) in settings {
            let Some(patch) = self.whole.patch_for(name, value) else { continue };
            part.general
                .when
                .insert(name.clone(), BTreeMap::from([(value.clone(), patch.clone())]));

            let needed = template::names_in(patch).into_iter().chain([name.as_str()]);
            let declared = needed.filter_map(|name| self.whole.general.set.get_key_value(name));
            part.general
                .set
                .extend(declared.map(|(name, setting)| (name.clone(), setting.clone())));
        }
        part
    }
}
