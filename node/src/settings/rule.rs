//! Validation rules, which every model uses to list the combinations of values that it rejects.

use std::time::Duration;

use super::ConfigError;

/// The longest time that the rules allow for a timeout or a delay.
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// A constraint on some switches, already evaluated for particular settings.
pub(super) struct Rule {
    pub(super) is_broken: bool,
    /// The switches to show in the error message, along with their values.
    pub(super) switches: &'static [&'static str],
    /// Why the combination makes no sense.
    pub(super) why: &'static str,
    /// What the user can set instead.
    pub(super) help: &'static str,
}

impl Rule {
    /// Builds the error for settings that break this rule. `values` holds each switch's name and
    /// value.
    pub(super) fn refusal(&self, values: &[(&'static str, String)]) -> ConfigError {
        let mut assignments = Vec::new();
        for switch in self.switches {
            if let Some((name, value)) = values.iter().find(|(name, _)| name == switch) {
                assignments.push(format!("{name}={value}"));
            }
        }
        ConfigError::Invalid { what: assignments.join(", "), why: self.why, help: self.help }
    }
}
