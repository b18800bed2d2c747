//! Reads and sets switches by name.
//!
//! The command line sets switches through the tables, and `/status` and `--describe` print them.

mod syntax;
mod table;

use super::{ConfigError, Settings};

pub use table::SWITCHES;
pub(super) use table::{EVENTUAL, LEADERLESS, MULTI_LEADER, SHARDED};

/// One switch in the settings type `S`.
#[derive(Debug)]
pub struct Switch<S = Settings> {
    /// The switch's name in `--set name=value`.
    pub name: &'static str,
    /// A one-sentence description.
    pub meaning: &'static str,
    /// Describes the allowed values to users.
    pub values: fn() -> String,
    read: fn(&S) -> String,
    write: fn(&mut S, &str) -> Option<()>,
}

impl Switch {
    /// Looks up a switch by name.
    /// # Errors
    /// If no switch has that name.
    pub fn named(name: &str) -> Result<&'static Switch, ConfigError> {
        SWITCHES
            .iter()
            .find(|switch| switch.name == name)
            .ok_or_else(|| ConfigError::Switch(name.to_string()))
    }
}

impl<S> Switch<S> {
    /// Formats the switch's value in `settings`.
    pub fn get(&self, settings: &S) -> String {
        (self.read)(settings)
    }

    /// Parses a value and stores it in `settings`.
    /// # Errors
    /// If the value is invalid for this switch.
    pub fn set(&self, settings: &mut S, value: &str) -> Result<(), ConfigError> {
        (self.write)(settings, value).ok_or_else(|| ConfigError::Value {
            name: self.name,
            expected: (self.values)(),
            got: value.to_string(),
        })
    }
}

/// Sets the switch called `name`. Returns `None` if the table has no such switch.
pub(super) fn set<S>(
    table: &[Switch<S>],
    settings: &mut S,
    name: &str,
    value: &str,
) -> Option<Result<(), ConfigError>> {
    table.iter().find(|switch| switch.name == name).map(|switch| switch.set(settings, value))
}

/// Returns the name and value for every switch in a table.
pub(super) fn values<S>(table: &[Switch<S>], settings: &S) -> Vec<(&'static str, String)> {
    table.iter().map(|switch| (switch.name, switch.get(settings))).collect()
}
