//! Decides which standard tests this machine runs.
//!
//! For example, `--only pause --part 1/2` selects `pause` on the first machine. Both machines run
//! the tests that measure the store, because `pause` is scaled to their results.

use splitbrain_runner::batch::selection::{Globs, Part};

use super::list::{Instance, Test, instances};
use super::survey::test_name;
use crate::subject::{Subject, Variant};

/// The user's choice of standard tests.
#[derive(Clone)]
pub(crate) struct Selection {
    /// Selects tests by name.
    pub only: Globs,
    /// This machine's share, if the tests are split across machines.
    pub part: Option<Part>,
}

impl Selection {
    /// Returns whether this machine runs the test `name`, because the user selected it or because a
    /// selected test depends on its measurement.
    pub(crate) fn includes(
        &self,
        subject: &Subject,
        variant: &Variant,
        template: &Test,
        name: &str,
    ) -> bool {
        let is_selected = |test: &Instance| self.only.matches(&test_name(subject, variant, test));
        let mut selected = instances(variant).filter(is_selected);
        let is_needed = selected.any(|other| template.prepares(other.template));
        is_needed || (self.only.matches(name) && self.is_in_part(subject, name))
    }

    /// Returns whether the user has picked out this test, and not just selected all.
    pub(super) fn names(&self, name: &str) -> bool {
        self.only.matches(name) && !self.only.matches("")
    }

    /// Returns whether a test belongs to this machine's share. Every part measures the store for
    /// itself, so only the other tests are divided. The shares don't depend on those measurements.
    pub(super) fn is_in_part(&self, subject: &Subject, name: &str) -> bool {
        let Some(part) = self.part else { return true };

        let mut divided = Vec::new();
        for variant in &subject.variants {
            let tests = instances(variant).filter(|test| test.template.measures.is_none());
            divided.extend(tests.map(|test| test_name(subject, variant, &test)));
        }
        divided.retain(|test| self.only.matches(test));
        !divided.iter().any(|test| test == name)
            || part.share(divided.iter()).any(|test| test == name)
    }
}
