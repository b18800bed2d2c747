//! The setting `value-size`, which makes clients pad the values that they write with leading zeros.
//!
//! For example, `value-size: 4` sends 7 as `0007`, and `value-size: 1..50000` mixes sizes. A value's
//! size depends only on the value, so a compare-and-set expects exactly the text that was written.
//! Histories keep the bare numbers.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use splitbrain_history::operation::Value;
use splitbrain_history::seed::Seed;

use crate::description::{Description, Setting, VALUE_SIZE};
use crate::template;

/// The largest value that we write unless a suite asks for more. It fits the common limit of 64 KiB.
pub const LARGE_VALUE: u32 = 50_000;

/// The largest size that a suite can ask for. A response must fit our own limit of 64 MiB.
const SIZE_MAX: u32 = 16 << 20;

/// A size in bytes, or a range of sizes that includes both ends. The default pads nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueSize {
    smallest: u32,
    largest: u32,
}

/// The error for text that is not a [`ValueSize`].
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a number of bytes up to {SIZE_MAX}, or a range such as 1..{LARGE_VALUE}")]
pub struct InvalidSize;

impl ValueSize {
    /// Returns the range from one byte to `largest`.
    pub fn up_to(largest: u32) -> ValueSize {
        ValueSize { smallest: largest.min(1), largest }
    }

    /// Returns the size that the settings ask for.
    pub fn from_settings(settings: &BTreeMap<String, String>) -> ValueSize {
        let size = settings.get(VALUE_SIZE).and_then(|text| template::setting(text).parse().ok());
        size.unwrap_or_default()
    }

    /// Returns the upper end of the range.
    pub fn largest(self) -> u32 {
        self.largest
    }

    /// Returns whether a target allows this size, given its declaration of the setting.
    pub fn is_allowed_by(self, setting: &Setting) -> bool {
        let covers = |it: ValueSize| it.smallest <= self.smallest && self.largest <= it.largest;
        setting.values.is_empty() || stated_sizes(setting).any(covers)
    }

    /// Formats a key's value.
    pub fn pad(self, value: Value) -> String {
        padded(value, self.size_of(value))
    }

    /// Formats an element of a list, a log or a set of siblings. A store may keep all elements in one
    /// value, and returns them in one response, so they get the smallest size.
    pub(crate) fn pad_element(self, value: Value) -> String {
        padded(value, self.smallest)
    }

    /// Picks a value's size. Each end of the range gets a third of the values, so that large entries
    /// fill batches and buffers quickly, and small ones lie between them.
    fn size_of(self, value: Value) -> u32 {
        let hash = Seed(value.0.cast_unsigned()).child(VALUE_SIZE).0;
        let sizes = u64::from(self.largest - self.smallest) + 1;
        match hash % 3 {
            0 => self.smallest,
            1 => self.largest,
            _ => self.smallest + (hash / 3 % sizes) as u32,
        }
    }
}

impl FromStr for ValueSize {
    type Err = InvalidSize;

    fn from_str(text: &str) -> Result<ValueSize, InvalidSize> {
        let (smallest, largest) = text.split_once("..").unwrap_or((text, text));
        match (smallest.parse(), largest.parse()) {
            (Ok(smallest), Ok(largest)) if smallest <= largest && largest <= SIZE_MAX => {
                Ok(ValueSize { smallest, largest })
            }
            _ => Err(InvalidSize),
        }
    }
}

impl fmt::Display for ValueSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.smallest == self.largest {
            return write!(f, "{}", self.largest);
        }
        write!(f, "{}..{}", self.smallest, self.largest)
    }
}

impl Description {
    /// Returns the sizes for a test with large values: a mix up to [`LARGE_VALUE`], within what the
    /// target allows. Returns `None` if the target does not pad values.
    pub fn mixed_value_size(&self) -> Option<ValueSize> {
        let setting = self.general.set.get(VALUE_SIZE)?;
        // A target with a driver may have inherited the setting along with requests that it never sends.
        let sends_requests = self.client.driver.is_none() && self.has_client();
        if !sends_requests && !self.mentions(|name| name == VALUE_SIZE) {
            return None;
        }
        if setting.values.is_empty() {
            return Some(ValueSize::up_to(LARGE_VALUE));
        }

        let stated = stated_sizes(setting).max_by_key(|size| size.largest)?;
        Some(ValueSize { largest: LARGE_VALUE.clamp(stated.smallest, stated.largest), ..stated })
    }
}

/// Returns the text for a setting's placeholder. A program takes `{value-size}` as one number, so it
/// gets the largest size in a range.
pub(crate) fn placeholder(name: &str, setting: &str) -> String {
    let text = template::setting(setting);
    match text.parse::<ValueSize>() {
        Ok(size) if name == VALUE_SIZE => size.largest.to_string(),
        _ => text,
    }
}

/// Returns the settings with `value-size` as its [`placeholder`] has it.
pub(crate) fn with_largest(mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
    if let Some(size) = settings.get_mut(VALUE_SIZE) {
        *size = placeholder(VALUE_SIZE, size);
    }
    settings
}

/// Returns the sizes in the setting's `values`.
fn stated_sizes(setting: &Setting) -> impl Iterator<Item = ValueSize> {
    setting.values.iter().filter_map(|text| text.parse().ok())
}

fn padded(value: Value, size: u32) -> String {
    let sign = if value.0 < 0 { "-" } else { "" };
    let digits = value.0.unsigned_abs().to_string();
    let zeros = "0".repeat((size as usize).saturating_sub(sign.len() + digits.len()));
    format!("{sign}{zeros}{digits}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(text: &str) -> ValueSize {
        text.parse().unwrap()
    }

    #[test]
    fn a_size_is_a_number_or_an_ascending_range() {
        for text in ["0", "4000", "1..50000"] {
            assert_eq!(size(text).to_string(), text);
        }
        for text in ["", "50kB", "-1", "9..1", "..5", "1..", "1..2..3", "4000000000"] {
            assert_eq!(text.parse::<ValueSize>(), Err(InvalidSize), "{text}");
        }
    }

    #[test]
    fn one_size_pads_every_value_and_element() {
        assert_eq!(size("4").pad(Value(7)), "0007");
        assert_eq!(size("4").pad(Value(-7)), "-007");
        assert_eq!(size("4").pad(Value(123_456)), "123456");
        assert_eq!(size("4").pad_element(Value(7)), "0007");
    }

    #[test]
    fn any_hundred_consecutive_values_have_mixed_sizes_and_exceed_a_mebibyte() {
        let mix = size("1..50000");
        let sizes: Vec<u32> = (0..10_000).map(|value| mix.size_of(Value(value))).collect();

        for hundred in sizes.windows(100) {
            assert!(hundred.iter().sum::<u32>() > 1 << 20);
            assert!(hundred.contains(&1) && hundred.contains(&50_000));
            assert!(hundred.iter().any(|size| (2..50_000).contains(size)));
        }
        assert_eq!(sizes.iter().max(), Some(&50_000));
        assert!((0..100).all(|value| mix.pad_element(Value(value)) == value.to_string()));
    }

    #[test]
    fn the_mix_stays_within_what_the_target_states() {
        let mix = |setting: &str, client: &str| {
            let text = format!("set: {{ {setting} }}\n{client}");
            Description::parse(&text).unwrap().mixed_value_size().map(|size| size.to_string())
        };
        let http = "http: { write: { PUT: /k } }";

        assert_eq!(mix("other: 1", http), None);
        assert_eq!(mix("value-size: ''", http).unwrap(), "1..50000");
        assert_eq!(mix("value-size: { values: [1..4000] }", http).unwrap(), "1..4000");
        assert_eq!(mix("value-size: { values: [1..900000] }", http).unwrap(), "1..50000");
        assert_eq!(mix("value-size: { values: ['100', '2000'] }", http).unwrap(), "2000");
        assert_eq!(mix("value-size: ''", "driver: kv {value-size}").unwrap(), "1..50000");
        assert_eq!(mix("value-size: ''", &format!("driver: kv\n{http}")), None);
    }

    #[test]
    fn only_the_placeholder_for_value_size_loses_its_range() {
        assert_eq!(placeholder(VALUE_SIZE, "1..4000"), "4000");
        assert_eq!(placeholder("ports", "1..4000"), "1..4000");
    }
}
