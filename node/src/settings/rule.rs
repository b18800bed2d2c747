//! The form in which every model lists the combinations of values that it refuses.

use std::time::Duration;

use super::ConfigError;

/// The longest time that the rules allow for a timeout or a delay.
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// A condition on the values of some switches, evaluated for certain settings.
pub(super) struct Rule {
    pub(super) is_broken: bool,
    /// The switches that a refusal shows with their values, by name.
    pub(super) switches: &'static [&'static str],
    /// Why the combination makes no sense.
    pub(super) why: &'static str,
    /// What the user can set instead.
    pub(super) help: &'static str,
}

impl Rule {
    /// The error for settings that break this rule. `values` has the name and value of each switch.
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
