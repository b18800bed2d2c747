//! The standard suite as a search needs it: the tests that it runs first, and what they have measured.
//!
//! With `--focus`, we only run the tests that measure the failover.

use std::sync::OnceLock;

use splitbrain_config::units::Time;
use splitbrain_record::{Resources, RunResult};
use splitbrain_runner::batch::selection::{Globs, Part};

use super::selection::Selection;
use super::survey::{Outcome, Outcomes, Survey};
use super::{Draws, Extent, StandardSuite, is_baseline};
use crate::plans::calibration::Failover;
use crate::plans::space::Space;
use crate::subject::Variant;

/// What the standard tests tell a search.
#[derive(Default)]
pub(crate) struct Measured {
    /// `None` until the measurements have ended.
    pub failover: Option<Failover>,
    /// What the first guarantee's measurements saw in use.
    pub resources: Resources,
    /// Whether a baseline failed, in which case faults would teach us nothing.
    pub fails_without_faults: bool,
}

impl StandardSuite {
    /// Prepares the tests for one `part` of a search. A given `failover` time replaces the measured one.
    pub(crate) fn for_search(
        space: Space,
        part: Part,
        failover: Option<Time>,
        is_focused: bool,
    ) -> Self {
        let mut suite = StandardSuite {
            space,
            selection: Selection { only: Globs::new(&[]), part: Some(part) },
            extent: if is_focused { Extent::Failover } else { Extent::WithoutImages },
            failover,
            repeat: 1,
            seed: None,
            draws: Draws::new(),
            reused: Outcomes::new(),
            assumed: OnceLock::new(),
            latest: Default::default(),
        };
        if is_focused {
            let baselines = suite.ids().filter(is_baseline);
            suite.reused = baselines.map(|test| (test.to_string(), Outcome::assumed())).collect();
        }
        suite
    }

    /// Returns what these outcomes tell a search.
    pub(crate) fn measured(&self, outcomes: &Outcomes) -> Measured {
        let surveys: Vec<Survey> =
            self.needed_surveys(outcomes).into_iter().map(|(_, it)| it).collect();
        let Some(first) = surveys.first() else {
            let failover = Some(self.failover.map_or(Failover::NotMeasurable, Failover::Given));
            return Measured { failover, ..Measured::default() };
        };

        let going_on = surveys.iter().filter(|survey| survey.scope.stopped_by.is_none());
        let failovers: Option<Vec<Failover>> = going_on.map(|survey| survey.failover).collect();
        Measured {
            failover: failovers
                .into_iter()
                .flatten()
                .min_by_key(|it| *it == Failover::NotMeasurable),
            resources: first.scope.resources,
            fails_without_faults: surveys
                .iter()
                .any(|it| it.scope.stopped_by == Some(RunResult::Fail)),
        }
    }

    /// Returns the guarantees whose tests we need, each with its survey.
    pub(super) fn needed_surveys(&self, outcomes: &Outcomes) -> Vec<(&Variant, Survey)> {
        let is_focused = self.extent == Extent::Failover;
        let has_nothing_to_measure =
            |variant: &Variant| self.failover.is_some() || variant.base.target.nodes == 1;

        let mut needed = Vec::new();
        for variant in self
            .space
            .subject
            .variants
            .iter()
            .filter(|it| !(is_focused && has_nothing_to_measure(it)))
        {
            let survey = self.survey(variant, outcomes);
            // One guarantee's failover is enough to scale a search's plans.
            let is_enough = is_focused && survey.failover != Some(Failover::NotMeasurable);
            needed.push((variant, survey));
            if is_enough {
                break;
            }
        }
        needed
    }
}
