//! The releases that have a bug.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use splitbrain_history::InvalidValue;

/// A release such as `3.4.23`, a series such as `3.4`, or a range such as `3.5.0 to 3.5.27`.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
#[schemars(with = "String", inline)]
pub struct Versions {
    first: Vec<u32>,
    last: Vec<u32>,
}

impl Versions {
    /// Returns whether the version that a store `reported` is one of these.
    pub fn include(&self, reported: &str) -> bool {
        release_in(reported).and_then(numbers).is_some_and(|version| {
            let series = &version[..version.len().min(self.last.len())];
            self.first <= version && *series <= *self.last
        })
    }
}

/// Returns the first dotted number in a program's version line: `3.4.23` in `etcd Version: 3.4.23`.
pub fn release_in(reported: &str) -> Option<&str> {
    let words = reported.split(|c: char| !c.is_ascii_digit() && c != '.');
    words.map(|word| word.trim_matches('.')).find(|word| word.contains('.'))
}

fn numbers(text: &str) -> Option<Vec<u32>> {
    text.split('.').map(|number| number.parse().ok()).collect()
}

impl FromStr for Versions {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Versions, InvalidValue> {
        let (first, last) = text.split_once(" to ").unwrap_or((text, text));
        let is_ascending =
            |(first, last): &(Vec<u32>, Vec<u32>)| first <= last || first.starts_with(last);
        let bounds = numbers(first).zip(numbers(last)).filter(is_ascending);
        let versions = bounds.map(|(first, last)| Versions { first, last });
        versions
            .ok_or_else(|| InvalidValue::new("a version such as 3.4, or `3.5.0 to 3.5.27`", text))
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dotted =
            |numbers: &[u32]| numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(".");

        f.write_str(&dotted(&self.first))?;
        if self.last != self.first {
            write!(f, " to {}", dotted(&self.last))?;
        }
        Ok(())
    }
}

serde_as_string!(Versions);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_and_a_range_include_only_their_releases() {
        let includes =
            |versions: &str, reported| versions.parse::<Versions>().unwrap().include(reported);

        assert!(includes("3.4", "etcd Version: 3.4.23"));
        assert!(!includes("3.4", "3.40.1"));
        assert!(includes("3.6.0 to 3.6.8", "v3.6.8-rc1"));
        assert!(!includes("3.6.0 to 3.6.8", "3.6.17"));
        assert!(!includes("3.4", "unknown"));
        assert!("3.x".parse::<Versions>().is_err() && "3.6 to 3.4".parse::<Versions>().is_err());
    }
}
